//! Handles ElectLeaders requests (KIP-460).

use std::sync::Arc;

use quorate_metadata::{
    Command, Image,
    command::{ElectLeaders, Election, PartitionKey},
    image::Partition,
};

/// A partition of an ElectLeaders request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestedElection {
    pub topic: Arc<str>,
    pub partition: i32,
}

/// Returns the partitions that need an election, of all topics.
#[must_use]
pub fn needed_elections(image: &Image, election: Election) -> Vec<RequestedElection> {
    let is_needed = |partition: &Partition| match election {
        Election::Preferred => partition.replicas.first() != Some(&partition.leader),
        Election::Unclean => !partition.has_leader(),
    };
    let topics = image.names.values().filter_map(|id| image.topics.get(id));
    let partitions = topics.flat_map(|topic| (0_i32..).zip(&topic.partitions).map(move |one| (topic, one)));
    let needed = partitions.filter(|(_, (_, partition))| is_needed(partition));
    needed.map(|(topic, (partition, _))| RequestedElection { topic: topic.name.clone(), partition }).collect()
}

/// Returns the command that elects the leaders. Its output has a result for each partition, in this order.
#[must_use]
pub fn plan_elections(image: &Image, election: Election, requested: &[RequestedElection]) -> Command {
    // Without an id, the result is that the partition is unknown.
    let key = |one: &RequestedElection| PartitionKey {
        topic: image.topic(&one.topic).map(|topic| topic.id.0.into()),
        partition: one.partition,
    };
    let partitions = requested.iter().map(key).collect();
    Command::ElectLeaders(ElectLeaders { election: election.into(), partitions, demoted: Vec::new() })
}

#[cfg(test)]
mod tests {
    use quorate_metadata::{CommandOutput, apply::ElectionError, testing::TestMetadata};

    use super::*;

    #[test]
    fn each_partition_has_a_result_in_the_order_of_the_request() {
        let mut metadata = TestMetadata::with_brokers(2, &[]);
        metadata.create("orders", &[&[1, 2], &[2, 1]], &[]);
        assert_eq!(needed_elections(&metadata.image, Election::Preferred), []);
        metadata.fence(1);
        metadata.unfence(1);
        let of = |topic: &str, partition| RequestedElection { topic: topic.into(), partition };
        assert_eq!(needed_elections(&metadata.image, Election::Preferred), [of("orders", 0)]);
        let requested = [of("orders", 0), of("other", 0), of("orders", 1)];
        let elected = metadata.accept(plan_elections(&metadata.image, Election::Preferred, &requested));
        let errors =
            [ElectionError::PreferredNotAvailable, ElectionError::UnknownPartition, ElectionError::NotNeeded];
        assert_eq!(elected, CommandOutput::Elected(errors.map(Err).to_vec()));
    }
}
