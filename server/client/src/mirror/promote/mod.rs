//! Makes copies ordinary topics, after a proof that they lack nothing of the source.
//!
//! ```text
//! compare ─► confirm ─► wait for consumers ─► fence ─► wait and prove ─► Stopped ─► prove and compare ─► Promoted
//!                                                            ▲─────────────────────────────┘
//! ```
//! An error before the last step undoes all others. A run that finds the steps of an earlier one repeats the whole proof.

mod cut_over;
mod offsets;
mod promoted;
mod proof;
mod summary;

use std::{collections::BTreeMap, time::Duration};

use quorate_metadata::mirror::{
    Leftover, MirrorState,
    action::{MirrorAction, TopicNames},
    matches_any,
};

use self::cut_over::CutOver;
use super::{
    catch_up,
    comparison::{
        self, Stage,
        copies::{self, Omissions},
    },
    create,
    fence::{self, OldFences},
    selection,
    session::Session,
    source,
    status::{MirrorStatus, TopicStatus},
    topic_configs,
    wording::{extent, named, topics_named},
};
pub use crate::released::promote::*;
use crate::{Error, cluster::ClusterClient};

/// Above the 60 s after which Kafka aborts the transaction of a fenced producer, and the 45 s of a consumer's session.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
/// The names of one request, which has at most 1 MiB.
const NAMES_PER_REQUEST: usize = 3000;

#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Patterns of the topics; none selects all.
    pub topics: Vec<String>,
    /// Limits the time for which the source is fenced without a promotion, and each wait for the copy and the consumers before it.
    pub wait_timeout: Duration,
    /// The source's `allow.everyone.if.no.acl.found`, for a source that hides it.
    pub allows_everyone: Option<bool>,
    /// A migration compares all records before the promotion, and not only the last batches.
    pub verifies_all: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self { topics: Vec::new(), wait_timeout: WAIT_TIMEOUT, allows_everyone: None, verifies_all: false }
    }
}

/// Promotes the selected topics, or completes their promotion.
pub async fn try_run(session: &mut Session<'_>, options: &Options) -> Result<(), Error> {
    session.allows_everyone = options.allows_everyone.or(session.allows_everyone);
    let status = session.try_status().await?;
    let selected = selection::select(&status, &options.topics)?;
    if !selected.iter().any(|topic| topic.state.is_copy()) {
        return Box::pin(repeat(session, &status, &selected, &options.topics)).await;
    }
    if let Some(topic) = selected.iter().find(|topic| topic.state == MirrorState::FailingOver) {
        let command = session.command("failover", &format!("--topics {}", topic.name));
        return Err(format!("topic {} is failing over: repeat {command}", topic.name).into());
    }
    let (again, abort) =
        (selection::arguments(&options.topics, ""), selection::arguments(&options.topics, "--abort"));
    let hint = match selected.iter().any(TopicStatus::is_being_promoted) {
        true => format!(
            "; an earlier promotion is unfinished, and {} undoes it",
            session.command("promote", &abort)
        ),
        false => String::new(),
    };
    session.check_halts(&selected).map_err(|problem| problem + &hint)?;
    let mut source = session.try_open_source(&status).await.map_err(|error| {
        error.map(|problem| format!("{problem}; if it is lost, run {}", session.command("failover", &again)))
    })?;
    let earlier = Box::pin(promoted::differences(session, &mut source, &status, &selected)).await?;
    comparison::require(session, &earlier)?;
    let prepared = Box::pin(prepare(session, &mut source, options)).await;
    let mut cut_over = prepared.map_err(|error| error.map(|problem| problem + &hint))?;
    if let Err(problem) = Box::pin(cut_over.run(session, &mut source)).await {
        let outcome = match Box::pin(undo(session, Some(&mut source), &options.topics)).await {
            // The response to the promotion was lost.
            Ok(status) if cut_over.is_promoted(&status) => None,
            Ok(status) if !follow_again(&selected, &status) => Some(format!(
                "Topics may have been promoted meanwhile: see {}",
                session.command("status", "")
            )),
            Ok(_) => {
                Some("Nothing was promoted: the source is not fenced, and the mirror continues".to_owned())
            }
            Err(other) => {
                let command = session.command("promote", &again);
                Some(format!("The source may still be fenced ({other}): repeat {command}, or add --abort"))
            }
        };
        if let Some(outcome) = outcome {
            return Err(problem.map(|problem| format!("{problem}. {outcome}")));
        }
    }
    let unmoved = Box::pin(cut_over.conclude(session, &mut source, &status)).await;
    finish(session, &options.topics).await?;
    comparison::show_unmoved(session, &[earlier, unmoved].concat());
    Ok(())
}

/// Returns whether an undo that has found `status` has covered all copies among `topics`.
fn follow_again(topics: &[TopicStatus], status: &MirrorStatus) -> bool {
    let is_undone = |now: &TopicStatus| matches!(now.state, MirrorState::Mirroring | MirrorState::Stopped);
    topics.iter().all(|topic| !topic.state.is_copy() || status.topic(&topic.name).is_some_and(is_undone))
}

/// Undoes an unfinished promotion of the matching topics, and the changes that remain of those which have left the mirror.
pub async fn try_abort(session: &mut Session<'_>, patterns: &[String]) -> Result<(), Error> {
    let status = session.try_status().await?;
    let known = status.topics.iter().map(|topic| &topic.name).chain(status.leftovers.keys());
    selection::check_patterns(&status, patterns, &Vec::from_iter(known.map(String::as_str)))?;
    let mut topics = selection::in_states(&status, patterns, |_| true);
    // No pattern selects none: the applications of a topic that has left the mirror may still use this cluster.
    let mut leftovers = status.leftovers.clone();
    leftovers.retain(|name, _| matches_any(patterns, name));
    if !topics.is_empty() && !topics.iter().any(|topic| topic.state.is_copy()) && leftovers.is_empty() {
        let command = session.command("return", "");
        return Err(format!("the promotion is complete: {command} moves the topics back").into());
    }
    topics.retain(TopicStatus::is_being_promoted);
    if topics.is_empty() && leftovers.is_empty() {
        session.operator.show("no promotion is in progress");
        return Ok(());
    }
    let mut source = None;
    if topics.iter().any(TopicStatus::has_fence_acls) || !leftovers.is_empty() {
        let source = source.insert(session.try_open_source(&status).await?);
        let mut changes = fence::describe_removal(&topics);
        if !leftovers.is_empty() {
            let names = topics_named(leftovers.keys());
            changes.push(format!("remove the fence and the temporary configs that remain on {names}"));
        }
        show_changes(session, &changes);
        session.operator.confirm()?;
        Box::pin(undo_leftovers(session, source, &leftovers)).await?;
    }
    if topics.is_empty() {
        session.operator.show("the changes in the source are undone");
        return Ok(());
    }
    Box::pin(undo(session, source.as_mut(), patterns)).await?;
    let topics = named(&topics);
    session.operator.show(&format!(
        "aborted the promotion of {topics}: the source is not fenced, and the mirror continues"
    ));
    Ok(())
}

/// Ends the selection of the promoted topics. Fails if a matching copy is left.
async fn finish(session: &mut Session<'_>, patterns: &[String]) -> Result<(), Error> {
    let status = create::close(session, patterns).await?;
    let added = selection::in_states(&status, patterns, MirrorState::is_copy);
    if !added.is_empty() {
        let again = session.command("promote", &selection::arguments(patterns, ""));
        return Err(format!("the mirror has added {} meanwhile: repeat {again}", named(&added)).into());
    }
    show_end(session, &status).await
}

/// Shows the copies that a command has left out, and the address for the applications.
pub(super) async fn show_end(session: &mut Session<'_>, status: &MirrorStatus) -> Result<(), Error> {
    if status.copies().next().is_some() {
        session.operator.show(&format!("the mirror still copies {}", named(status.copies())));
    }
    summary::show_address(session).await
}

/// Completes the last step of a promotion whose topics are all promoted.
async fn repeat(
    session: &mut Session<'_>,
    status: &MirrorStatus,
    topics: &[TopicStatus],
    patterns: &[String],
) -> Result<(), Error> {
    if topics.is_empty() {
        proof::check_conflicts(session, status, patterns)?;
        return Err(session.no_topics("check"));
    }
    if let Some(topic) = topics.iter().find(|topic| topic.state == MirrorState::Returned) {
        let command = session.command("resync", "");
        return Err(format!(
            "topic {} was returned to the source: run 'quorate migrate' again, or {command}",
            topic.name
        )
        .into());
    }
    let (mut differences, listed) = match session.try_open_source(status).await {
        Ok(mut source) => (
            Box::pin(promoted::differences(session, &mut source, status, topics)).await?,
            source::list_topics(&mut source).await?,
        ),
        Err(problem) => (promoted::noticed(status, topics, &problem.message), source::Listing::new()),
    };
    comparison::require(session, &differences)?;
    differences.extend(promoted::others(&listed, status, &[]));
    session.operator.show(&format!("already promoted: {}", extent(topics)));
    summary::show_promoted(session, topics);
    finish(session, patterns).await?;
    comparison::show_unmoved(session, &differences);
    Ok(())
}

/// Checks all that needs no fence, and lets the operator confirm the changes.
async fn prepare(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    options: &Options,
) -> Result<CutOver, Error> {
    let listed = source::list_topics(source).await?;
    create::refresh(session).await?;
    let mut status = session.try_status().await?;
    proof::check_conflicts(session, &status, &options.topics)?;
    if let Some(name) = proof::unmirrored(&listed, &status, &options.topics).first() {
        let exclusion = create::exclusion_command(session, &status, name);
        return Err(format!(
            "the mirror lacks topic {name} of the source: let the login of the nodes read it, or run {exclusion}"
        ).into());
    }
    let mut topics = selection::in_states(&status, &options.topics, MirrorState::is_copy);
    // The producers would be stopped for the whole copy.
    if !topics.iter().any(TopicStatus::is_being_promoted)
        && topics.iter().any(|topic| topic.lag() > 0 || !topic.is_lag_known())
    {
        status = Box::pin(catch_up::try_wait(session, &options.topics, Some(options.wait_timeout))).await?;
        topics = selection::in_states(&status, &options.topics, MirrorState::is_copy);
    }
    let groups = Box::pin(proof::observe_groups(source, &topics)).await?;
    let old_fences = Box::pin(OldFences::find(session, source, &topics)).await?;
    let omissions = Omissions { acls: &old_fences.acls, groups: &[] };
    Box::pin(copies::require(session, source, &selection::names(&topics), Stage::Copying, omissions)).await?;
    old_fences.describe().iter().for_each(|line| session.operator.show(line));
    let plan = confirm(session, source, &topics).await?;
    // The fence would fail the sends of producers, although a group prevents the promotion.
    if !topics.iter().any(TopicStatus::is_being_promoted) {
        let wait = session.wait(Some(options.wait_timeout));
        let awaited = Box::pin(offsets::await_groups(session, source, &topics, groups, wait)).await;
        awaited.map_err(|error| {
            error.map(|problem| problem + ". Nothing was promoted: the source is not fenced")
        })?;
    }
    session.operator.catch_interrupts();
    Ok(CutOver::new(options, plan, old_fences))
}

/// Shows the changes that promote `topics`, and returns their fence after the operator's confirmation.
async fn confirm(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    topics: &[TopicStatus],
) -> Result<fence::Plan, Error> {
    let plan = fence::try_plan(source, topics, session.allows_everyone).await?;
    show_changes(session, &plan.describe());
    if !plan.is_enforced() {
        session
            .operator
            .warn("the source has no authorizer, so it is not fenced: stop its producers yourself");
    }
    let names = named(topics);
    session
        .operator
        .show(&format!("This promotes {names} once the applications on the source have stopped."));
    session.operator.confirm()?;
    Ok(plan)
}

pub(super) fn show_changes(session: &mut Session<'_>, changes: &[String]) {
    if !changes.is_empty() {
        session.operator.show("This changes the source:");
    }
    changes.iter().for_each(|change| session.operator.show(&format!("  {change}")));
}

/// Lets the matching copies follow the source again, and removes their fence. Returns the status before that.
async fn undo(
    session: &mut Session<'_>,
    source: Option<&mut ClusterClient>,
    patterns: &[String],
) -> Result<MirrorStatus, Error> {
    let status = session.try_status().await?;
    let topics = selection::in_states(&status, patterns, |state| {
        matches!(state, MirrorState::Mirroring | MirrorState::Stopped)
    });
    // The controller rejects this for a promoted topic, whose fence must stay, and afterwards a delayed promotion.
    session.try_set_state(MirrorState::Mirroring, &topics).await?;
    match source {
        Some(source) => fence::try_remove(session, source, &topics).await?,
        None => fence::forget(session, &topics, |topic| !topic.has_fence_acls()).await?,
    }
    Ok(status)
}

/// Undoes the changes in the source that remain of topics which were deleted here, or removed from the mirror.
async fn undo_leftovers(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    leftovers: &BTreeMap<String, Leftover>,
) -> Result<(), Error> {
    let existing =
        source::with_retries(source, async |source| source.existing_topics(leftovers.keys()).await).await?;
    let saved = existing
        .iter()
        .filter_map(|topic| Some((topic.name.as_str(), &leftovers.get(&topic.name)?.saved_configs)));
    topic_configs::alter(source, &Vec::from_iter(saved)).await?;
    let acls = leftovers.iter().flat_map(|(name, leftover)| fence::acls(name, leftover.fence));
    fence::delete(source, acls.collect()).await.map_err(source::attributed)?;
    for names in Vec::from_iter(leftovers.keys().cloned()).chunks(NAMES_PER_REQUEST) {
        session.try_alter(MirrorAction::ForgetLeftovers(TopicNames::new(names.to_vec()))).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_metadata::mirror::MirrorState::{FailingOver, Mirroring, Promoted, Stopped};

    use super::*;
    use crate::mirror::testing::{mirror, topic};

    #[test]
    fn an_undo_does_not_cover_a_topic_that_another_command_has_promoted() {
        let before = [topic("a", Mirroring), topic("b", Promoted)];
        let after = [Stopped, FailingOver, Promoted].map(|state| mirror(vec![topic("a", state)]));
        assert_eq!(after.map(|status| follow_again(&before, &status)), [true, false, false]);
    }
}
