//! The position of a transactional producer's group in partition 0 of [`LEDGER`]. Its metadata names the transaction that
//! has committed it.

use quorate_core::protocol::{
    bodies::text,
    offset_commit::{OffsetCommitPartition, OffsetCommitRequest},
    offset_fetch::{OffsetFetchGroup, OffsetFetchRequest},
    topics::TopicRef,
};

use super::sender::Sender;
use crate::{
    client::REQUEST_TIMEOUT,
    topics::{LEDGER, OFFSETS},
};

/// Returns a commit without a member.
pub(super) fn commit(
    group: &str,
    (topic, index): (TopicRef, i32),
    offset: i64,
    metadata: &str,
) -> OffsetCommitRequest {
    let partition = OffsetCommitPartition { index, offset, leader_epoch: -1, metadata: Some(text(metadata)) };
    OffsetCommitRequest {
        group: text(group),
        generation: -1,
        member: text(""),
        instance: None,
        retention_ms: -1,
        topics: vec![(topic, vec![partition])],
    }
}

/// Returns the stable position; `None` after an error, or while a transaction has a pending one.
pub(super) async fn fetch(sender: &mut Sender, group: &str) -> Option<i64> {
    let topic = TopicRef::Id(sender.client.metadata(&LEDGER).await?.topic);
    let (coordinator, _) = sender.leader((OFFSETS, 0)).await?;
    // A replaced coordinator would return an old position. A write excludes it, as joining the group does for a member.
    let written =
        coordinator.commit_offsets(&commit(group, (topic, 1), 0, ""), REQUEST_TIMEOUT).await.ok()?;
    written.topics.first()?.1.first().filter(|(_, error)| error.is_none())?;

    let topics = Some(vec![(TopicRef::Name(text(LEDGER.name)), vec![0])]);
    let groups = vec![OffsetFetchGroup { group: text(group), member: None, member_epoch: -1, topics }];
    let request = OffsetFetchRequest { groups, require_stable: true };
    let response = coordinator.fetch_offsets(&request, REQUEST_TIMEOUT).await.ok()?;
    let topics = &response.groups.first().filter(|group| group.error.is_none())?.topics;
    let fetched = topics.first()?.1.first().filter(|fetched| fetched.error.is_none())?;
    sender.history.lock().transactions.published.extend(fetched.metadata.as_deref().map(str::to_owned));
    Some(fetched.offset)
}
