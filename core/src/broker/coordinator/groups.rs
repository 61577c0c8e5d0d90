//! The group coordinators of a node.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::join_all;
use quorate_protocol::{errors::ErrorCode, share::SharePartitionId};
use tokio::sync::oneshot;

use super::{
    metrics::GroupCounters,
    shards::{ReservedCall, Shards},
};
use crate::{
    broker::share_state::ShareStateClient,
    coordinator::{Call, ShareStateChanges, group::GroupShard},
    ids::PartitionId,
    metadata::internal_topics::CONSUMER_OFFSETS,
    runtime::TaskScope,
};

/// The share-partitions of a group whose states are changed together.
const CONCURRENT_CHANGES_MAX: usize = 1000;

/// Changes of share states, with the errors of the partitions that have failed.
pub(super) type ChangedStates = (ShareStateChanges, BTreeMap<PartitionId, ErrorCode>);

/// The coordinators of consumer groups on this node.
pub(crate) type GroupShards = Shards<GroupShard, GroupCounters>;

impl GroupShards {
    pub(crate) fn groups() -> Self {
        Self::new(CONSUMER_OFFSETS)
    }
}

impl ReservedCall<GroupShard> {
    /// Queues the request, and returns a future of its response.
    pub(crate) fn begin<C: Call<GroupShard>>(
        self,
        request: C,
    ) -> impl Future<Output = Result<C::Response, ErrorCode>> + Send + 'static {
        let response = self.send(request.into_request());
        // The types of requests and responses correspond.
        async move { C::response(response.await?).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR) }
    }
}

/// Sends the changes of a share group from a task of the node, because the thread of a group coordinator opens no connections.
/// Dropping the future cancels them. It never completes if the node stops before.
pub(super) async fn change_share_states(
    tasks: TaskScope,
    client: Arc<ShareStateClient>,
    changes: ShareStateChanges,
) -> ChangedStates {
    let (mut respond, response) = oneshot::channel();
    tasks.spawn(async move {
        let changed = tokio::select! { biased;
            () = respond.closed() => return,
            changed = send_changes(client, changes) => changed,
        };
        let _ = respond.send(changed);
    });
    match response.await {
        Ok(changed) => changed,
        Err(_) => std::future::pending().await,
    }
}

async fn send_changes(client: Arc<ShareStateClient>, changes: ShareStateChanges) -> ChangedStates {
    let mut requests: Vec<_> =
        changes.initializations.iter().map(|(id, offset)| (*id, Some(*offset))).collect();
    for (topic, count) in &changes.deletions {
        requests.extend((0..*count).map(|index| (PartitionId { topic: *topic, index }, None)));
    }
    let (client, group, state_epoch) = (&client, &changes.group, changes.state_epoch);
    let send = |(partition, start_offset): (PartitionId, Option<i64>)| async move {
        let id = SharePartitionId::new(group.clone(), partition);
        let result = match start_offset {
            Some(offset) => client.initialize(&id, state_epoch, offset).await,
            // The coordinators remove the states of a deleted topic by themselves.
            None => match client.delete(&id).await {
                Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Ok(()),
                result => result,
            },
        };
        result.err().map(|error| (partition, error))
    };
    let mut errors = BTreeMap::new();
    for chunk in requests.chunks(CONCURRENT_CHANGES_MAX) {
        let sent: Vec<_> = chunk.iter().copied().map(send).collect();
        errors.extend(join_all(sent).await.into_iter().flatten());
    }
    (changes, errors)
}
