//! A program that runs a node through `quorate_core`, with the paths, fields and struct literals that other programs
//! rely on. If it does not compile any more, restore the interface and leave the program as it is.
#![cfg(test)]

mod config;
mod former_paths;
mod node;
mod probes;
mod stopped;

use std::time::Duration;

use quorate_consensus::ids::TopicId;
use quorate_core::{
    protocol::{
        bodies::{CreateTopicsRequest, create_topics_request::CreatableTopic, topic_name},
        builder::{BatchBuilder, NewRecord},
        client::Client,
        compression::Codec,
        errors::ErrorCode,
        produce::{ProducePartition, ProduceRequest},
        topics::TopicRef,
    },
    runtime::{Clock, Runtime},
};

use self::node::Node;

const TOPIC: &str = "orders";
const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test]
async fn a_program_starts_probes_and_stops_a_node() {
    let (dir, runtime) = (tempfile::tempdir().unwrap(), Runtime::real());
    let config = config::single_node(dir.path());
    let life = async {
        let node = Node::start(config.clone()).await;
        let client = Client::connect(&runtime, &node.addresses[0], "embedded", TIMEOUT).await.unwrap();
        let topic = CreatableTopic::default().with_name(topic_name(TOPIC));
        let topic = topic.with_num_partitions(1).with_replication_factor(1);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
        let created = client.call(&request, TIMEOUT).await.unwrap();
        assert_eq!(ErrorCode(created.topics[0].error_code), ErrorCode::NONE);
        let producer = Client::connect(&runtime, &node.addresses[1], "producer", TIMEOUT).await.unwrap();
        // The replica is opened after the response.
        while produce(&producer, TopicId(created.topics[0].topic_id)).await.is_retriable() {
            runtime.clock.sleep(Duration::from_millis(10)).await;
        }

        probes::check(&node).await;
        node.stop().await;
        assert!(client.call(&request, TIMEOUT).await.is_err());
    };
    runtime.clock.timeout(TIMEOUT, life).await.expect("the node starts and stops in time");
    stopped::check(&runtime, &config);
}

async fn produce(client: &Client, topic: TopicId) -> ErrorCode {
    let record = NewRecord {
        timestamp: Clock::system().wall_ms(),
        key: None,
        value: Some(b"one".to_vec()),
        headers: Vec::new(),
    };
    let batch = BatchBuilder::new(Codec::None.into()).record(&record).build().unwrap();
    let partition = ProducePartition { topic: TopicRef::Id(topic), index: 0, records: Some(batch.into()) };
    let partitions = [partition].into_iter().collect();
    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 30_000, partitions };
    client.produce(&request, TIMEOUT).await.unwrap().partitions[0].error
}
