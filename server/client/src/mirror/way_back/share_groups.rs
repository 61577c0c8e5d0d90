//! Sets the start offsets of a share group in the source.

use std::collections::BTreeSet;

use quorate_protocol::errors::ErrorCode;

use super::{groups::Commits, side::Offsets};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
    groups::{alter_share_offsets, share_start_offsets},
};

/// Returns the start offsets of a group in `topics`, which is sorted. A partition without one begins at its first record.
pub(super) async fn fetch(
    cluster: &mut ClusterClient,
    group: &str,
    topics: &[String],
) -> Result<Commits, AttemptError> {
    let offsets = share_start_offsets(cluster, group).await?.into_iter();
    let offsets = offsets.filter(|((topic, _), _)| topics.binary_search(topic).is_ok());
    Ok(offsets.map(|(partition, offset)| (partition, (offset.max(0), None))).collect())
}

pub(super) async fn commit(
    source: &mut ClusterClient,
    (group, ours): (&str, &Commits),
    ends: &Offsets,
) -> Result<(), Error> {
    let committed = source.with_retries(async |source| {
        let changes = changes(ours, &share_start_offsets(source, group).await?, ends);
        if changes.is_empty() {
            return Ok(());
        }
        let subject = format!("group '{group}' in the source");
        match alter_share_offsets(source, group, &changes).await? {
            ErrorCode::NON_EMPTY_GROUP => {
                Err(AttemptError::Fatal(format!("{subject} has members: stop them, and repeat the command")))
            }
            error => AttemptError::check(error, &subject, None),
        }
    });
    Box::pin(committed).await
}

/// Covers all partitions of the group's topics, because some releases of Kafka start an added partition at its end. An
/// equal start offset is left out, so that the source keeps the states of the records above it.
pub(super) fn changes(ours: &Commits, theirs: &Offsets, ends: &Offsets) -> Offsets {
    let topics = BTreeSet::from_iter(ours.keys().map(|(topic, _)| topic));
    let partitions = ends.iter().filter(|((topic, _), _)| topics.contains(topic));
    let offsets =
        partitions.map(|(key, end)| (key.clone(), ours.get(key).map_or(0, |(offset, _)| *offset.min(end))));
    offsets.filter(|(key, offset)| theirs.get(key) != Some(offset)).collect()
}
