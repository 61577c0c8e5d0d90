//! Makes copies ordinary topics without the source. The records that they lack stay there.

use std::time::Duration;

use quorate_metadata::mirror::MirrorState;

use super::{
    create, fence,
    operator::StepResult,
    promote, selection,
    session::Session,
    status::{MirrorStatus, TopicStatus},
    stop,
    wording::{counted, extent, named, some_of, topic_lag, topics_named},
};
pub use crate::released::failover::*;
use crate::{Error, terminal::units::duration};

/// Promotes the matching copies, after their open transactions are aborted. `limit` applies to the wait for their leaders.
pub async fn try_run(session: &mut Session<'_>, patterns: &[String], limit: Duration) -> Result<(), Error> {
    let mut status = session.try_status().await?;
    let selected = selection::select(&status, patterns)?;
    let copies = |status: &MirrorStatus| selection::in_states(status, patterns, MirrorState::is_copy);
    if copies(&status).is_empty() {
        status = create::close(session, patterns).await?;
    }
    let mut topics = copies(&status);
    if topics.is_empty() {
        session.operator.show(&format!(
            "nothing to fail over: the mirror has no copies, and {} promoted",
            extent(&selected)
        ));
    }
    // The mirror adds topics until it is closed, and the first status may be outdated.
    while !topics.is_empty() {
        Box::pin(fail_over(session, patterns, &topics, limit)).await?;
        status = create::close(session, patterns).await?;
        topics = copies(&status);
        if !topics.is_empty() {
            session.operator.show("The mirror has new topics.");
        }
    }
    promote::show_end(session, &status).await
}

async fn fail_over(
    session: &mut Session<'_>,
    patterns: &[String],
    topics: &[TopicStatus],
    limit: Duration,
) -> Result<(), Error> {
    show_lag(session, topics);
    session.operator.record(StepResult::FailingOver(topics));
    let names = named(topics);
    session
        .operator
        .show(&format!("This makes {names} writable without the source, and aborts open transactions."));
    session.operator.warn("records and offsets that were not copied are missing here, and a transaction may be torn across partitions");
    let mut fences = fence::find_local(session, topics).await?;
    fences.retain(|(_, fence)| fence.denies_write);
    session.operator.confirm()?;
    session.try_set_state(MirrorState::FailingOver, topics).await?;
    let wait = session.wait(Some(limit));
    let again = session.command("failover", &selection::arguments(patterns, ""));
    let remedy = format!("; repeat {again}, or select the topics that have leaders with --topics");
    let advise = |error: Error| error.map(|problem| problem + &remedy);
    let settled = loop {
        let (_, settled) = stop::settle(session, topics, wait).await.map_err(advise)?;
        if stop::promote(session, &settled).await? {
            break settled;
        }
        session.try_pause(wait, "new leaders").await.map_err(advise)?;
    };
    show_aborted(session, &settled);
    session.operator.record(StepResult::FailedOver(&settled));
    session
        .operator
        .show(&format!("failed over {}; keep the applications from writing to the source", extent(&settled)));
    let (denied, opened) = fence::by_acl(&fences);
    if !denied.is_empty() {
        session.operator.warn(&format!(
            "this cluster has the ACL DENY Write for User:* on {}, which stops their producers. If it is the fence of an earlier \
             promotion, run: quorate acl remove '*' --deny --operation Write --topic={}",
            topics_named(&denied),
            denied.join(" --topic=")
        ));
    }
    if !opened.is_empty() {
        session.operator.warn(&format!(
            "if that fence has also created ALLOW All for User:*, then run: quorate acl remove '*' --operation All --topic={}",
            opened.join(" --topic=")
        ));
    }
    Ok(())
}

fn show_lag(session: &mut Session<'_>, topics: &[TopicStatus]) {
    let mut topics = Vec::from_iter(topics);
    topics.sort_by_key(|topic| std::cmp::Reverse(topic.lag()));
    let rows = topics.into_iter().map(|topic| {
        let age_ms = topic.progress().filter_map(|led| led.source_age_ms).max();
        let age = age_ms
            .map_or_else(|| "-".to_owned(), |age| format!("{} ago", duration(Duration::from_millis(age))));
        [topic.name.clone(), topic_lag(topic), age]
    });
    session.show_table(["TOPIC", "LAST KNOWN LAG", "SOURCE SEEN"], rows);
}

fn show_aborted(session: &mut Session<'_>, topics: &[TopicStatus]) {
    let rows = topics.iter().flat_map(|topic| {
        let aborted = topic.progress().filter(|led| !led.aborted_producers.is_empty());
        aborted.map(|led| [format!("{}-{}", topic.name, led.index), some_of(&led.aborted_producers)])
    });
    let rows = Vec::from_iter(rows);
    if !rows.is_empty() {
        session.operator.show(&format!("aborted transactions in {}:", counted(rows.len(), "partition")));
        session.show_table(["PARTITION", "PRODUCER IDS"], rows);
    }
}
