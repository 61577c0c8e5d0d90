//! `quorate mirror return`: brings the records and commits since a promotion back to the source, at the same offsets.
//!
//! The source is an unmodified Kafka, whose producers cannot choose an offset. So committed records are produced in order,
//! every other offset is filled with a transaction marker, and each resulting offset is checked.
//!
//! ```text
//!   here     a  b  [x  y] abort  [c] commit  ·  d        [ ] a transaction, · removed by compaction
//!   source   a  b   m  m  m       c  m       m  d        m   a marker
//! ```

mod chunk;
mod claim;
mod configs;
mod copy;
mod cursor;
mod cut_over;
mod groups;
mod permissions;
mod plan;
mod preparation;
mod producer;
mod proof;
mod read;
mod selection;
mod share_groups;
mod side;
mod validation;
#[cfg(test)]
mod way_back_test;
mod write;

use std::time::Duration;

use quorate_metadata::mirror::{
    MirrorState,
    action::{MirrorAction, SetState, TopicEnds},
};

use self::{
    claim::Claim,
    copy::Copier,
    plan::Plan,
    selection::{Selection, is_completed},
};
use super::{
    Session,
    comparison::{self, Comparison, Difference, Stage},
    fence,
    promote::show_changes,
    selection::{arguments, in_states},
    status::{MirrorStatus, TopicStatus},
    wording::{named, topics_named},
};
pub use crate::released::way_back::*;
use crate::{Error, FailureCause};

/// The interval at which `--follow` looks for new records.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Patterns; none selects the promoted topics. They also select topics that were created in this cluster.
    pub topics: Vec<String>,
    /// Copies until the operator interrupts it, and does not cut over.
    pub follow: bool,
    /// Limits the wait for transactions and consumers, once this cluster refuses writes.
    pub wait_timeout: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self { topics: Vec::new(), follow: false, wait_timeout: Duration::from_mins(5) }
    }
}

/// Returns topics to the source. It continues a run that was interrupted at any point.
///
/// # Errors
/// A sentence for the user. The source is then fenced as before, unless the sentence says otherwise.
pub async fn try_run(session: &mut Session<'_>, options: &Options) -> Result<(), Error> {
    let status = session.try_status().await?;
    let selection = Box::pin(Selection::new(session, &status, &options.topics)).await?;
    if selection.names().is_empty() {
        Box::pin(repeat_completed(session, &status, &selection.completed)).await?;
        comparison::show_unmoved(session, &selection.staying(&status));
        return Ok(());
    }
    let mut copier = Copier::new(session.try_open_source(&status).await?, &selection);
    let plan = Box::pin(Plan::new(session, &mut copier, &status, &selection, options)).await?;
    plan.show(session, &selection, options);
    session.operator.confirm()?;
    session.operator.catch_interrupts();

    let promoted =
        selection.topics.iter().filter(|topic| topic.state == MirrorState::Promoted).map(|topic| topic.id);
    let joining = selection.joining.iter().map(|topic| topic.id.0.into());
    let beginning = Vec::from_iter(promoted.chain(joining).map(|id| TopicEnds::new(id, [])));
    if !beginning.is_empty() {
        session.try_alter(MirrorAction::SetState(SetState::new(MirrorState::Returning, beginning))).await?;
    }
    let mut claim = Claim::take(session, &copier.names).await?;
    if let Some(topic) = claim.topics.iter().find(|topic| is_completed(topic)) {
        return Err(
            format!("another run has returned topic '{}' meanwhile: repeat the command", topic.name).into()
        );
    }
    let differences = match Box::pin(transfer(session, &mut copier, &mut claim, &plan, &status, options))
        .await
    {
        Ok(differences) => differences,
        Err(problem) => return Box::pin(give_up(session, &mut copier, &mut claim, problem, options)).await,
    };
    let again = session.command("return", &arguments(&options.topics, ""));
    let unfinished = |error: Error| {
        error.map(|problem| {
            format!("{problem}. The source has all records, and may still be fenced: repeat {again}")
        })
    };
    claim.update(session, |_, record| record.is_complete = true).await.map_err(unfinished)?;
    let returned = [claim.topics, selection.completed].concat();
    Box::pin(fence::try_remove(session, &mut copier.source, &returned)).await.map_err(unfinished)?;
    let filled = copier.filled();
    if !filled.is_empty() {
        session.operator.warn(&format!(
            "in {} of the source, a search by time may find an earlier offset than here, and never a later one: the markers that fill \
             offsets without a record have the time of the return",
            topics_named(filled)
        ));
    }
    show_completion(session, &returned);
    comparison::show_unmoved(session, &[differences, plan.differences].concat());
    Ok(())
}

/// Ends a return: this cluster accepts writes again, and the source is fenced as before. The records that the source has
/// received stay there, and a later return continues behind them.
///
/// # Errors
/// A sentence for the user. This cluster becomes writable also if the source does not respond.
pub async fn try_abort(session: &mut Session<'_>, patterns: &[String]) -> Result<(), Error> {
    let status = session.try_status().await?;
    let topics = abortable(&status, patterns);
    if topics.is_empty() {
        return Err(format!("no selected topic is returning: see {}", session.command("status", "")).into());
    }
    let completed = Vec::from_iter(topics.iter().filter(|topic| is_completed(topic)));
    if !completed.is_empty() {
        session.operator.warn(&format!(
            "the return of {} is complete. Both clusters will accept writes, and this one lacks what the source has received \
             since; without --abort, 'quorate migrate' moves it here",
            named(completed)
        ));
        session.operator.confirm()?;
    }
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
    let mut claim = Claim::take(session, &names).await?;
    if claim.topics.iter().zip(&topics).any(|(now, before)| is_completed(now) && !is_completed(before)) {
        return Err("the return has just completed: repeat the command to see the consequences".into());
    }
    claim.update(session, |_, record| record.is_complete = false).await?;
    session.try_set_state(MirrorState::Returning, &claim.topics).await?;
    session.operator.show(&format!("this cluster accepts writes to {}", topics_named(&names)));
    let restored = async {
        let mut source = session.try_open_source(&status).await?;
        claim.await_earlier_run(session).await;
        Box::pin(preparation::suspend(session, &mut source, &mut claim)).await
    };
    let restored = restored.await;
    restored.map_err(|error| error.map(|problem| not_restored(session, patterns, &problem)))
}

/// Fails unless the source has only the records of a return after the promotion of `topics`.
pub(super) async fn prove(
    session: &mut Session<'_>,
    status: &MirrorStatus,
    topics: Vec<TopicStatus>,
) -> Result<(), Error> {
    Copier::new(session.try_open_source(status).await?, &Selection::of(topics)).prove(session).await
}

/// An unfinished return is aborted without the complete ones of other topics, whose applications use the source.
fn abortable(status: &MirrorStatus, patterns: &[String]) -> Vec<TopicStatus> {
    let mut topics =
        in_states(status, patterns, |state| matches!(state, MirrorState::Returning | MirrorState::Returned));
    if !topics.iter().all(is_completed) {
        topics.retain(|topic| !is_completed(topic));
    }
    topics
}

/// Returns the differences that remain. With `follow`, it ends only with an error.
async fn transfer(
    session: &mut Session<'_>,
    copier: &mut Copier,
    claim: &mut Claim,
    plan: &Plan,
    status: &MirrorStatus,
    options: &Options,
) -> Result<Vec<Difference>, Error> {
    claim.await_earlier_run(session).await;
    session.check_interrupt()?;
    Box::pin(preparation::prepare(session, copier, claim, plan)).await?;
    // The source may have changed during the confirmation.
    copier.prove(session).await?;
    if !options.follow {
        let left = Box::pin(cut_over::run(session, copier, claim, status, options.wait_timeout)).await?;
        Box::pin(preparation::carry_configs(session, &mut copier.source, claim, &plan.carried.late)).await?;
        // The status has the configs that are about to be restored, which the source's brokers would show only later.
        let status = session.try_status().await?;
        let read =
            Comparison::read(session, Some(&mut copier.source), (&status, &copier.names), Stage::Returned);
        let mut compared = Box::pin(read).await?;
        left.iter().for_each(|(group, kept)| compared.omit_offsets(group, |topic| topic == kept));
        let differences = compared.differences();
        comparison::require(session, &differences)?;
        return preparation::restore_configs(session, &mut copier.source, claim).await.map(|()| differences);
    }
    copier.retry_timeout = None;
    loop {
        copier.catch_up(session, claim).await?;
        session.operator.progress("following: the source has all committed records", None);
        session.cluster.runtime.clock.sleep(FOLLOW_INTERVAL).await;
    }
}

/// Restores the source after an error or an interruption, and names the next command.
async fn give_up(
    session: &mut Session<'_>,
    copier: &mut Copier,
    claim: &mut Claim,
    problem: Error,
    options: &Options,
) -> Result<(), Error> {
    let status = session.try_status().await.ok();
    let problem = status.as_ref().and_then(|status| claim.compare(status).err()).map_or(problem, Error::from);
    if let Err(second) = Box::pin(preparation::suspend(session, &mut copier.source, claim)).await {
        return Err(problem.map(|problem| {
            format!("{problem}; {}", not_restored(session, &options.topics, &second.message))
        }));
    }
    if claim.is_lost {
        return Err(problem);
    }
    if let Err(second) = copier.checkpoint(session, claim).await {
        session.operator.warn(&format!("the next run compares all returned records again: {second}"));
    }
    let [again, abort] =
        ["", "--abort"].map(|flag| session.command("return", &arguments(&options.topics, flag)));
    if options.follow && session.operator.is_interrupted() {
        session.operator.show(&format!("stopped: {again} continues, and cuts over"));
        return Ok(());
    }
    let is_writable = |status: &MirrorStatus| {
        copier.names.iter().filter_map(|name| status.topic(name)).all(|topic| topic.state.is_writable())
    };
    let makes_writable = format!("{abort} makes this cluster writable again");
    let remedy = match (status.as_ref().is_some_and(is_writable), problem.kind == FailureCause::Diverged) {
        (true, true) => "This cluster still accepts writes".to_owned(),
        (true, false) => format!("This cluster still accepts writes; {again} continues"),
        (false, true) => makes_writable,
        (false, false) => format!("{again} continues, and {makes_writable}"),
    };
    Err(problem.map(|problem| format!("{problem}. {remedy}")))
}

/// A run may have been interrupted before it has removed the fence.
async fn repeat_completed(
    session: &mut Session<'_>,
    status: &MirrorStatus,
    topics: &[TopicStatus],
) -> Result<(), Error> {
    if topics.iter().any(|topic| topic.fence.is_some()) {
        let mut source = session.try_open_source(status).await?;
        show_changes(session, &fence::describe_removal(topics));
        session.operator.confirm()?;
        fence::try_remove(session, &mut source, topics).await?;
    }
    show_completion(session, topics);
    Ok(())
}

fn not_restored(session: &Session<'_>, patterns: &[String], problem: &str) -> String {
    let abort = session.command("return", &arguments(patterns, "--abort"));
    format!(
        "the source may still have temporary configs and a lifted fence, which {abort} restores: {problem}"
    )
}

fn show_completion(session: &mut Session<'_>, topics: &[TopicStatus]) {
    session.operator.show(&format!("returned {}", named(topics)));
    session.operator.show("Start the applications with the address of the source");
}
