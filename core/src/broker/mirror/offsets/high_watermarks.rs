//! Reads the high watermarks up to which offsets may be imported, from the leaders of the partitions.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::join_all;
use prost::Message as _;
use quorate_protocol::{client::Client, mirror::DescribeMirrorsRequest};

use crate::{
    broker::node::NodeContext,
    coordinator::group::request::HighWatermarks,
    ids::{LeaderEpoch, NodeId, Offset, PartitionId},
    metadata::mirror::{
        MirrorState,
        report::{MirrorsReport, PartitionProgress},
    },
    runtime::NodeListener,
};

/// The offsets of the other brokers' partitions wait for this time.
const TIMEOUT: Duration = Duration::from_secs(2);
/// After a longer time without a response, the source may have another history, to which its commits refer.
const SOURCE_AGE_MS_MAX: u64 = 3000;

/// The connections to the brokers of this cluster, this one included.
#[derive(Default)]
pub(super) struct Leaders(BTreeMap<NodeId, Client>);

impl Leaders {
    /// Omits the partitions whose leader does not respond, or has not verified its log against the source.
    pub(super) async fn high_watermarks(
        &mut self,
        node: &NodeContext,
        mirror: &str,
        partitions: &BTreeSet<PartitionId>,
    ) -> HighWatermarks {
        let image = node.image_arc();
        self.0.retain(|broker, client| image.brokers.contains_key(broker) && !client.is_closed());
        let leaders: BTreeSet<NodeId> =
            partitions.iter().filter_map(|id| Some(image.partition(*id)?.leader)).collect();
        let requests: Vec<_> =
            leaders.iter().map(|id| describe(node, *id, self.0.remove(id), mirror)).collect();
        let mut found = HighWatermarks::new();
        for (leader, described) in leaders.iter().zip(join_all(requests).await) {
            let Some((client, report)) = described else { continue };
            self.0.insert(*leader, client);
            for topic in report.mirrors.iter().flat_map(|mirror| &mirror.topics) {
                let Some(id) =
                    image.topic(&topic.name).map(|own| own.id).filter(|id| topic.id == id.0.into())
                else {
                    continue;
                };
                let usable = topic.partitions.iter().filter(|one| is_usable(topic.mirrored.state(), one));
                let ends = usable.map(|one| {
                    let end = (LeaderEpoch(one.leader_epoch), Offset(one.high_watermark));
                    (PartitionId { topic: id, index: one.index }, end)
                });
                found.extend(ends.filter(|(id, _)| partitions.contains(id)));
            }
        }
        found
    }
}

/// A stopped topic is not fetched any more. Its ends were compared with the source's before.
fn is_usable(state: MirrorState, progress: &PartitionProgress) -> bool {
    let is_recent = progress.source_age_ms.is_some_and(|age_ms| age_ms <= SOURCE_AGE_MS_MAX);
    state == MirrorState::Stopped || (progress.is_verified && is_recent)
}

async fn describe(
    node: &NodeContext,
    broker: NodeId,
    client: Option<Client>,
    mirror: &str,
) -> Option<(Client, MirrorsReport)> {
    let log = |error: &dyn std::fmt::Display| tracing::debug!(mirror, %broker, "no high watermarks: {error}");
    let client = match client {
        Some(client) => client,
        None => {
            let (listener, endpoint) = (NodeListener::InterBroker, node.inter_broker_endpoint(broker)?);
            let connected =
                Client::connect_node(&node.runtime, listener, &endpoint, "offset-import", TIMEOUT).await;
            connected.inspect_err(|error| log(error)).ok()?
        }
    };
    let mut request = DescribeMirrorsRequest::default();
    request.mirror = mirror.to_owned();
    let response = client.call(&request, TIMEOUT).await.inspect_err(|error| log(error)).ok()?;
    Some((client, MirrorsReport::decode(response.report).inspect_err(|error| log(error)).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirroring_partition_needs_a_verification_and_a_recent_response() {
        let usable = |state, is_verified, source_age_ms| {
            let mut progress = PartitionProgress::default();
            (progress.is_verified, progress.source_age_ms) = (is_verified, source_age_ms);
            is_usable(state, &progress)
        };
        let cases = [(true, Some(500)), (false, Some(500)), (true, Some(3001)), (true, None)];
        assert_eq!(
            cases.map(|case| usable(MirrorState::Mirroring, case.0, case.1)),
            [true, false, false, false]
        );
        assert!(usable(MirrorState::Stopped, false, None));
    }
}
