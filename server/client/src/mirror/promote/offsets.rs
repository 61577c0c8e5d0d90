//! The import of the groups' offsets for a promotion.

use std::collections::BTreeMap;

use quorate_consensus::runtime::Moment;
use quorate_metadata::mirror::matches_any;

use super::proof::{self, Observation};
use crate::{
    Error,
    cluster::ClusterClient,
    groups::{self, Position},
    mirror::{
        difference_kind::DifferenceKind,
        session::{Session, Wait},
        status::TopicStatus,
        wording::some_of,
    },
};

/// Waits until the groups of `topics` have stopped in the source and can start here. It needs no fence.
pub(super) async fn await_groups(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    topics: &[TopicStatus],
    mut earlier: (Observation, Moment),
    wait: Wait,
) -> Result<(), Error> {
    loop {
        Box::pin(proof::await_consumers(session, source, topics, &mut earlier, wait)).await?;
        let observed = Box::pin(proof::observe(source, topics)).await?;
        let Err(awaited) = Box::pin(import(session, &observed)).await? else { return Ok(()) };
        session.try_pause(wait, &awaited).await?;
    }
}

/// Imports the offsets, and compares them. Returns the groups of this cluster, and those of them that keep other offsets
/// because they have moved; or the awaited condition.
pub(super) async fn import(
    session: &mut Session<'_>,
    observed: &Observation,
) -> Result<Result<(BTreeMap<String, Position>, Vec<String>), String>, Error> {
    let status = session.try_import_offsets().await?;
    let is_accepted = session.accepted.contains(&DifferenceKind::Offsets);
    let absent = status.absent_brokers.first().map(|(node, reason)| format!("broker {node}: {reason}"));
    let moving = status.misses_groups.then(|| "a coordinator has moved".to_owned());
    let is_affected = observed.ends.keys().any(|(topic, _)| matches_any(&status.groups.failed_topics, topic));
    let failed = status.groups.error.as_ref().filter(|_| is_affected && !is_accepted);
    let failed = failed.map(|problem| format!("{problem} (--accept offsets promotes without them)"));
    if let Some(problem) = failed.or(absent).or(moving) {
        return Ok(Err(format!("the import of the groups' offsets: {problem}")));
    }
    let is_observed = |group: &str| observed.groups.contains_key(group);
    let ours = Box::pin(
        session.cluster.with_retries(async |cluster| groups::positions(cluster, &is_observed).await),
    )
    .await?;
    observed.check_types(&ours)?;
    let (moved, missing): (Vec<_>, Vec<_>) =
        observed.unimported(&ours).into_iter().cloned().partition(|name| {
            let Some((own, theirs)) = ours.get(name).zip(observed.groups.get(name)) else { return false };
            (own.has_members || status.groups.moved.contains(name)) && has_topics_of(own, theirs)
        });
    if missing.is_empty() || is_accepted {
        return Ok(Ok((ours, moved)));
    }
    Ok(Err(format!(
        "the offsets of these groups, which must have no members here and which the login of the nodes must be able to \
         describe: {}",
        some_of(missing)
    )))
}

/// A group without an offset in a topic would start at its `auto.offset.reset`.
fn has_topics_of(own: &Position, theirs: &Position) -> bool {
    theirs.offsets.keys().all(|(topic, _)| own.offsets.keys().any(|(own, _)| own == topic))
}
