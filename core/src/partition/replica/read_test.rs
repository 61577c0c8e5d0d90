//! Fetch requests that a leader rejects.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_replica_fetch_with_another_epoch_is_rejected_without_effect() {
    let bench = Bench::new(DurabilityLevel::Replicated);
    bench.leader().append_as_leader(&batch("a"), Acks::All).unwrap();
    let mut query = FetchQuery {
        reader: reader(NODES[1], BrokerEpoch(200)),
        from: Offset(1),
        leader_epoch: LeaderEpoch(0),
        last_epoch: LeaderEpoch::NONE,
        max_bytes: 1000,
        at_least_one: true,
    };
    assert_eq!(bench.leader().read(&query).unwrap_err().error_code(), ErrorCode::FENCED_LEADER_EPOCH);
    query.leader_epoch = LeaderEpoch(1);
    query.reader = reader(NODES[1], BrokerEpoch(199));
    assert_eq!(bench.leader().read(&query).unwrap_err().error_code(), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    query.reader = reader(NodeId(9), BrokerEpoch(900));
    assert_eq!(bench.leader().read(&query).unwrap_err().error_code(), ErrorCode::UNKNOWN_LEADER_EPOCH);
    assert_eq!(bench.leader().progress().high_watermark, Offset(0));
}
