//! Checks that a topic can stop being tiered. Its log start offset then becomes the local start of each replica in turn, so all of
//! them must have the records within the local retention.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::future::join_all;
use quorate_protocol::tiers::DescribeTiersRequest;

use crate::{
    broker::{inter_broker::connections::Connections, replication::Replication},
    ids::{NodeId, PartitionId, TopicId},
    metadata::{Image, image::Topic},
};

const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the first conflict in the partitions that this broker leads. Blocks.
pub(in crate::broker) fn local_conflict(
    replication: &Replication,
    image: &Image,
    topic: TopicId,
) -> Option<String> {
    let partitions = (0..).zip(&image.topics.get(&topic)?.partitions);
    partitions.filter(|(_, partition)| partition.leader == replication.node.id()).find_map(|(index, _)| {
        let replica = replication.partitions.get(PartitionId { topic, index });
        let conflict = replica.map_or(Some("its leader has not loaded its log".to_owned()), |replica| {
            replica.tiering().disable_conflict()
        })?;
        Some(format!("partition {index}: {conflict}"))
    })
}

/// Returns the first conflict in all partitions.
pub(in crate::broker) async fn conflict(replication: &Arc<Replication>, topic: &Topic) -> Option<String> {
    let (connections, mut request) =
        (Connections::new(replication, "tiering"), DescribeTiersRequest::default());
    (request.topics, request.checks_disabling) = (vec![topic.name.to_string()], true);
    let of_leader = async |leader: NodeId| {
        if leader == NodeId::NONE {
            return Some("a partition has no leader".to_owned());
        }
        if leader == replication.node.id() {
            let (owned, id) = (replication.clone(), topic.id);
            return replication
                .node
                .runtime
                .tasks
                .run_blocking(move || local_conflict(&owned, &owned.node.image(), id))
                .await
                .flatten();
        }
        let request = request.clone();
        match connections
            .request(leader, TIMEOUT, |client| async move { client.call(&request, TIMEOUT).await })
            .await
        {
            Ok(response) if response.error.is_none() => {
                response.topics.into_iter().find_map(|topic| topic.disable_conflict)
            }
            Ok(response) => Some(format!("broker {leader} has responded with {}", response.error)),
            Err(error) => Some(format!("broker {leader} has not described its partitions: {error}")),
        }
    };
    let leaders = BTreeSet::from_iter(topic.partitions.iter().map(|partition| partition.leader));
    join_all(Vec::from_iter(leaders.into_iter().map(of_leader))).await.into_iter().flatten().next()
}
