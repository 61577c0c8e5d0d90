//! The counts of the cluster. Only the active controller reports them, so that a sum over all nodes is correct.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;
use quorate_core::broker::Broker;

use super::{
    Sample, View,
    encoding::{counter, gauge},
    size,
};

/// A sole replica stays the leader when its disk fails, so only its broker can count the partition as offline.
pub(super) fn offline_leaders(broker: &Broker) -> usize {
    let (replicas, image) = (broker.partitions.out_of_service(), broker.image());
    let partitions = replicas.iter().filter_map(|replica| image.partition(replica.partition));
    partitions.filter(|partition| partition.leader == broker.node()).count()
}

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, sample: &Sample) -> fmt::Result {
    let Sample { node, leader, image, counts, .. } = sample;
    let is_active = leader.leader == Some(*node);
    let fenced = image.brokers.values().filter(|broker| broker.fenced).count();
    let mut values = vec![
        ("activecontrollercount", "1 on the active controller", 1),
        (
            "preferredreplicaimbalancecount",
            "Partitions whose leader is not the preferred one",
            counts.displaced,
        ),
        ("fencedbrokercount", "Brokers that are fenced", size(fenced)),
    ];
    // Dashboards also average these, which a 0 of another node would falsify. Without a leader, alerts on their sums need the 0.
    if is_active || leader.leader.is_none() || sample.view == View::Full {
        values.extend([
            ("globalpartitioncount", "Partitions of the cluster", counts.partitions),
            ("globaltopiccount", "Topics of the cluster", size(image.topics.len())),
            ("activebrokercount", "Brokers that are not fenced", size(image.brokers.len() - fenced)),
        ]);
    }
    for (name, help, value) in values {
        let value = if is_active { value } else { 0 };
        gauge(encoder, &format!("kafka_controller_kafkacontroller_{name}"), help, value)?;
    }
    let offline = size(sample.offline_leaders) + if is_active { counts.offline } else { 0 };
    let help = "Partitions without a leader; a broker adds those that it leads with a replica that is out of service";
    gauge(encoder, "kafka_controller_kafkacontroller_offlinepartitionscount", help, offline)?;
    // Every node reports it: a value that jumps on a new controller would look like new elections.
    let help =
        "Elections of leaders that may lack acknowledged records, in the whole cluster; equal on all nodes";
    counter(encoder, "kafka_controller_controllerstats_uncleanleaderelections", help, image.unclean_elections)
}
