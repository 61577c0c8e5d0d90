//! Removes a mirror, or some of its topics from it.

use quorate_metadata::mirror::{
    Fence, MirrorState,
    action::{MirrorAction, Remove},
};

use super::{
    fence,
    operator::StepResult,
    promote, selection,
    session::Session,
    status::TopicStatus,
    wording::{ROWS_MAX, counted, named},
};

pub use crate::released::delete::*;
use crate::{Error, terminal::shell::quoted};

/// Removes the matching topics, or without patterns the mirror. Copies are deleted, which needs `deletes_topics`.
pub async fn try_run(
    session: &mut Session<'_>,
    patterns: &[String],
    deletes_topics: bool,
) -> Result<(), Error> {
    let Some(status) = session.try_find().await? else {
        session.operator.show(&format!("source '{}' has no mirror", session.name));
        return Ok(());
    };
    let topics = selection::select(&status, patterns)?;
    if let Some(topic) = topics.iter().find(|topic| topic.is_being_returned()) {
        let command = session.command("return", "");
        return Err(format!(
            "the return of topic {} is unfinished: repeat {command}, or add --abort",
            topic.name
        )
        .into());
    }
    if let Some((name, _)) =
        status.leftovers.iter().find(|(_, one)| patterns.is_empty() && !one.saved_configs.is_empty())
    {
        let command = session.command("promote", &format!("--abort --topics {name}"));
        return Err(format!(
            "an unfinished return has left temporary configs on topic {name} of the source: {command} restores them"
        ).into());
    }
    let (copies, kept): (Vec<_>, Vec<_>) = topics.iter().cloned().partition(|topic| topic.state.is_copy());
    if !copies.is_empty() && !deletes_topics {
        return Err(format!(
            "not promoted: {}. Keep the copies with {} or {}, or add --delete-topics",
            named(&copies),
            session.command("promote", ""),
            session.command("failover", "")
        )
        .into());
    }
    let mut source = None;
    if copies.iter().any(TopicStatus::has_fence_acls) {
        let command = session.command("failover", "");
        let explain = |problem| {
            format!(
                "an unfinished promotion has fenced the source; {problem}; if it is lost, run {command} first"
            )
        };
        source = Some(session.try_open_source(&status).await.map_err(|error| error.map(explain))?);
    }
    show_changes(session, patterns.is_empty(), &copies, &kept);
    session.operator.confirm()?;
    if let Some(source) = &mut source {
        let mut stopped = copies.clone();
        stopped.retain(|topic| topic.state != MirrorState::FailingOver);
        // A delayed promotion is rejected from then on.
        session.try_set_state(MirrorState::Mirroring, &stopped).await?;
        Box::pin(fence::try_remove(session, source, &copies)).await?;
    }
    let ids = topics.iter().filter(|_| !patterns.is_empty()).map(|topic| topic.id).collect();
    session.try_alter(MirrorAction::Remove(Remove::new(ids, !copies.is_empty()))).await?;
    session.operator.record(StepResult::Removed { deleted: &copies, kept: &kept });
    session.operator.show(&match patterns {
        [] => format!("deleted mirror '{}'", session.name),
        _ => format!("removed {} from mirror '{}'", counted(topics.len(), "topic"), session.name),
    });
    let mut fences = fence::recorded(&kept);
    if patterns.is_empty() {
        fences.extend(status.leftovers.iter().map(|(name, leftover)| (name, leftover.fence)));
    }
    show_fence(session, &fences, &status.bootstrap_servers);
    Ok(())
}

fn show_changes(session: &mut Session<'_>, is_whole: bool, copies: &[TopicStatus], kept: &[TopicStatus]) {
    promote::show_changes(session, &fence::describe_removal(copies));
    if is_whole {
        session.operator.show(&format!("This deletes mirror '{}'.", session.name));
    }
    if !copies.is_empty() {
        let copies = named(copies);
        session
            .operator
            .show(&format!("This deletes the copy of {copies} in this cluster, with all records."));
    }
    if !kept.is_empty() {
        let kept = named(kept);
        session.operator.show(&format!(
            "This keeps {kept}, and ends the way back: 'quorate mirror return' is no longer possible, and compaction removes tombstones again."
        ));
    }
    let returned = Vec::from_iter(kept.iter().filter(|topic| topic.state == MirrorState::Returned));
    if !returned.is_empty() {
        session
            .operator
            .warn(&format!("both clusters will accept writes to the returned {}", named(returned)));
    }
}

/// Shows the commands that delete the ACLs of promotions.
fn show_fence(session: &mut Session<'_>, fences: &[(&String, Fence)], servers: &[String]) {
    let (denied, opened) = fence::by_acl(fences);
    if !denied.is_empty() {
        session.operator.show("The source stays fenced. To let its producers write again, run:");
    }
    let servers = if servers.is_empty() { "SOURCE".to_owned() } else { quoted(servers.join(",")) };
    for (arguments, names) in [("--deny --operation Write", denied), ("--operation All", opened)] {
        for names in names.chunks(ROWS_MAX) {
            let topics = names.join(" --topic=");
            session
                .operator
                .show(&format!("  quorate acl remove '*' {arguments} --topic={topics} -b {servers}"));
        }
    }
}
