//! Clusters of Quorate or, with `BROKER=kafka`, of Apache Kafka.

use std::env;

use quorate_tests::{
    cluster::{Backend, Cluster},
    kafka::Kafka,
};

/// Three nodes of the broker that `BROKER` selects.
pub(crate) enum Brokers {
    Quorate(Cluster),
    Kafka(Kafka),
}

impl Brokers {
    pub(crate) fn start(configs: &str) -> Self {
        if is_broker_kafka() {
            Self::Kafka(start_kafka(3, configs))
        } else {
            Self::Quorate(start_quorate(configs))
        }
    }

    pub(crate) fn bootstrap(&self) -> String {
        match self {
            Self::Quorate(cluster) => cluster.bootstrap(),
            Self::Kafka(kafka) => kafka.bootstrap(),
        }
    }

    pub(crate) fn kill(&mut self, id: u16) {
        match self {
            Self::Quorate(cluster) => cluster.node(id.into()).kill(),
            Self::Kafka(kafka) => kafka.kill(id),
        }
    }

    /// Starts a killed node without waiting for it.
    pub(crate) fn restart(&mut self, id: u16) {
        match self {
            Self::Quorate(cluster) => cluster.node(id.into()).start(),
            Self::Kafka(kafka) => kafka.run(id),
        }
    }
}

impl Drop for Brokers {
    fn drop(&mut self) {
        if let Self::Quorate(cluster) = self
            && std::thread::panicking()
        {
            eprintln!("{}", cluster.logs());
        }
    }
}

/// Starts three nodes, each with its own rack and two log directories.
pub(crate) fn start_quorate(configs: &str) -> Cluster {
    let mut cluster = Cluster::prepare_with(3, &Backend::Raftrs, configs);
    for id in cluster.ids() {
        let node = cluster.node(id);
        node.set("broker.rack", &format!("RACK{id}"));
        node.set("log.dirs", &format!("{0},{0}-2", node.data().display()));
        node.start();
    }
    cluster.wait_ready();
    cluster
}

pub(crate) fn start_kafka(count: u16, configs: &str) -> Kafka {
    let mut kafka = Kafka::formatted(count, configs);
    for id in 1..=count {
        kafka.set(id, "broker.rack", &format!("RACK{id}"));
        kafka.run(id);
    }
    kafka.wait_ready();
    kafka
}

pub(crate) fn is_broker_kafka() -> bool {
    match env::var("BROKER").as_deref() {
        Ok("kafka") => true,
        Ok("quorate") | Err(_) => false,
        Ok(other) => panic!("BROKER is {other}: set it to kafka or quorate"),
    }
}
