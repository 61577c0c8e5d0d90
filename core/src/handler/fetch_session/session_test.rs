//! The work of a request does not grow with the idle partitions of its session.

use super::*;
use crate::{
    handler::testing::{Bench, batch},
    ids::{BrokerEpoch, NodeId},
    metadata::image::DurabilityLevel,
    partition::{fetcher_id::FetcherId, replica::Acks},
};

const FOLLOWER: Fetcher =
    Fetcher::Replica { node: NodeId(2), broker_epoch: BrokerEpoch(200), id: FetcherId::first(1) };

fn position(bench: &Bench, index: i32, offset: i64) -> FetchPartition {
    FetchPartition::new(bench.named(true), index, Offset(offset), 1 << 20)
}

/// Returns a session in which all partitions are idle.
fn open(bench: &Bench, fetcher: Fetcher) -> FetchSession {
    let mut session = FetchSession::new(fetcher == FOLLOWER);
    session.set_caller(Caller::unrestricted());
    for replica in &bench.replicas {
        session.update(position(bench, replica.partition.index, 0), true);
    }
    while partitions_read(bench, &mut session, fetcher) > 0 {}
    session
}

/// Serves a request.
fn partitions_read(bench: &Bench, session: &mut FetchSession, fetcher: Fetcher) -> usize {
    session.begin(0, Moment::default());
    session.set_caller(Caller::unrestricted());
    session.set_isolation(Isolation::default());
    session.set_selector(ReplicaSelector::LeaderOnly, Moment::default());
    session.read_due_partitions(&bench.handlers.broker, fetcher, 1 << 20);
    let count = session.read.len();
    session.take_response(fetcher);
    count
}

fn append(replica: &Arc<Replica>) {
    replica.append_as_leader(&batch(1), Acks::Leader).unwrap();
}

#[tokio::test]
async fn a_record_costs_the_same_reads_beside_any_number_of_idle_partitions() {
    for partitions in [1, 100] {
        let bench = Bench::with_partitions(DurabilityLevel::Replicated, &[1, 2], partitions);
        let (mut follower, mut consumer) = (open(&bench, FOLLOWER), open(&bench, Fetcher::Consumer));
        for end in 1..4 {
            append(&bench.replica);
            assert_eq!(partitions_read(&bench, &mut consumer, Fetcher::Consumer), 0, "not committed");
            // The follower's position raises the high watermark, which fires its own watch too.
            for (session, fetcher, expected) in
                [(&mut follower, FOLLOWER, [1, 1, 0]), (&mut consumer, Fetcher::Consumer, [1, 0, 0])]
            {
                assert_eq!(partitions_read(&bench, session, fetcher), 1);
                session.update(position(&bench, 0, end), true);
                assert_eq!([(); 3].map(|()| partitions_read(&bench, session, fetcher)), expected);
            }
        }
    }
}

#[tokio::test]
async fn a_waiting_request_counts_each_byte_once() {
    let bench = Bench::with_partitions(DurabilityLevel::Replicated, &[1], 2);
    let mut session = open(&bench, Fetcher::Consumer);
    for (batches, index) in (1..).zip([0, 1, 0]) {
        append(&bench.replicas[index]);
        let progress = session.read_due_partitions(&bench.handlers.broker, Fetcher::Consumer, 1 << 20);
        assert_eq!(progress.bytes, batches * batch(1).len());
    }
    session.discard_response();
    assert_eq!(session.response_bytes(), 0);
}

#[tokio::test]
async fn the_end_of_a_fired_watch_leaves_the_watches_of_other_sessions() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1]);
    let first = open(&bench, Fetcher::Consumer);
    append(&bench.replica);
    let progressed = Arc::default();
    let _watch = bench.replica.watch_for_fetch(false, &progressed, 7);
    drop(first);
    append(&bench.replica);
    assert_eq!(progressed.take_now(), [7]);
}
