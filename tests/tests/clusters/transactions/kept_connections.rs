//! A producer before transaction version 2 whose connections outlast a leadership of its coordinator, as those of kafkajs do.

use std::{
    io::{Read as _, Write as _},
    net::{Shutdown, TcpStream},
    time::Duration,
};

use bytes::{BufMut as _, BytesMut};
use quorate_core::protocol::{
    apis::ApiKey,
    bodies::{self, ElectLeadersRequest, EndTxnRequest},
    errors::ErrorCode,
};
use quorate_tests::cluster::{Backend, Cluster, wait_for};

use super::bad_input::Producer;

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn after_a_second_restart_an_open_connection_commits_and_an_abandoned_one_ends_nothing() {
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, "transaction.state.log.num.partitions=1\n");
    cluster.wait_ready();
    let producer = Producer::start(&cluster, "job");
    let preferred = producer.coordinator();
    let other_coordinator = || Some(producer.coordinator()).filter(|node| *node != preferred);
    producer.add_partition().unwrap();
    cluster.node(preferred).terminate();
    let successor = wait_for("another coordinator", TIMEOUT, other_coordinator);
    let [mut kept, mut abandoned] =
        [(); 2].map(|()| TcpStream::connect(cluster.node(successor).address()).unwrap());
    producer.end(3, true).unwrap();

    cluster.node(preferred).start();
    let election = ElectLeadersRequest::default().with_topic_partitions(None);
    wait_for("the preferred coordinator", TIMEOUT, || {
        producer.call(&election, 2, |_| (0, ())).unwrap();
        (producer.coordinator() == preferred).then_some(())
    });
    producer.add_partition().unwrap();
    cluster.node(preferred).terminate();
    assert_eq!(wait_for("another coordinator", TIMEOUT, other_coordinator), successor);
    // This waits until the coordinator has loaded, and changes nothing.
    producer.add_partition().unwrap();

    send(&mut abandoned, &producer.end_request(false));
    abandoned.shutdown(Shutdown::Write).unwrap();
    assert_eq!(receive(&mut abandoned), ErrorCode::CONCURRENT_TRANSACTIONS);
    send(&mut kept, &producer.end_request(true));
    assert_eq!(receive(&mut kept), ErrorCode::NONE);
}

/// Sends version 1, as kafkajs does.
fn send(connection: &mut TcpStream, request: &EndTxnRequest) {
    let mut frame = BytesMut::new();
    // API key, version, correlation id in two halves, no client id.
    [ApiKey::END_TXN.0, 1, 0, 0, -1].into_iter().for_each(|field| frame.put_i16(field));
    bodies::encode(&mut frame, request, ApiKey::END_TXN, 1).unwrap();
    connection.write_all(&[&(frame.len() as i32).to_be_bytes(), &*frame].concat()).unwrap();
}

fn receive(connection: &mut TcpStream) -> ErrorCode {
    connection.set_read_timeout(Some(TIMEOUT)).unwrap();
    // Size, correlation id, throttle time, error code.
    let mut response = [0; 14];
    connection.read_exact(&mut response).unwrap();
    let [.., high, low] = response;
    ErrorCode(i16::from_be_bytes([high, low]))
}
