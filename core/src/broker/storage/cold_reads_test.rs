use super::*;
use crate::broker::cluster_test::SimulatedCluster;

const FROM_THE_START: PrefetchTarget = PrefetchTarget::Batches { from: Offset(0), max_bytes: 1 << 20 };

#[tokio::test(start_paused = true)]
async fn a_prefetch_loads_no_more_than_the_response_can_hold() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write(&"x".repeat(1000)).await;
    let (node, leader) = cluster.leader().await;
    for (bytes_max, excluded) in [(0, 2), (1500, 1), (5000, 0)] {
        let reads = vec![(leader.clone(), FROM_THE_START); 3];
        assert_eq!(excluded_if_cached(&reads, bytes_max), Some(excluded));
        assert_eq!(load(reads.clone(), bytes_max, bytes_max, ReadPace::Full).len(), 3 - excluded);
        assert_eq!(cluster.broker(node).prefetch(reads, bytes_max).await, excluded, "{bytes_max} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn only_reads_that_a_read_ahead_may_serve_wait_for_it() {
    let cluster = SimulatedCluster::with_orders().await;
    let ((_, leader), cold_reads) = (cluster.leader().await, ColdReads::default());
    cold_reads.read_aheads.lock().insert(leader.partition, (Offset(5), watch::Sender::new(())));
    let batches = |from| PrefetchTarget::Batches { from: Offset(from), max_bytes: 1 };
    let waits = [batches(4), batches(5), batches(6), PrefetchTarget::Timestamp(0)]
        .map(|target| cold_reads.read_ahead_for(&(leader.clone(), target)).is_some());
    assert_eq!(waits, [false, true, true, false]);
}

/// The pace in each second, for the recent times of fsyncs that usually take `usual_ms`.
fn paces(usual_ms: u64, recent_ms: &[Option<u64>]) -> String {
    let mut pacing = Pacing::default();
    let pace = |(second, recent_ms): (u64, &Option<u64>)| {
        let times = recent_ms.map(|recent| (Duration::from_millis(recent), Duration::from_millis(usual_ms)));
        let pace = pacing.pace(times, Moment(0).plus(Duration::from_secs(second)));
        if pace == ReadPace::Full { 'F' } else { 's' }
    };
    (1..).zip(recent_ms).map(pace).collect()
}

#[test]
fn clients_read_in_steps_only_after_fsyncs_have_become_slow() {
    assert_eq!(paces(1, &[1, 3, 4, 1, 1, 1, 1, 1, 4].map(Some)), "FFsssssFs");
    assert_eq!(paces(10, &[10, 20, 21].map(Some)), "FFs");
    assert_eq!(paces(1, &[Some(9), None]), "sF");
}

#[test]
fn clients_return_to_full_pace_if_small_steps_do_not_help() {
    assert_eq!(paces(1, &[Some(20); 36]), format!("sssss{}s", "F".repeat(30)));
    assert_eq!(paces(1, &[20, 20, 20, 20, 20, 40, 41].map(Some)), "sssssFs");
}

#[test]
fn the_read_ahead_grows_with_the_bytes_read_up_to_its_limits() {
    const MIB: u32 = 1 << 20;
    let mebibytes = |behind: u32, ahead: Option<u32>, share: u32| {
        let verified_ahead = ahead.map(|ahead| ahead * MIB);
        let loaded = Prefetched { bytes: MIB, verified_behind: behind * MIB, verified_ahead };
        match read_ahead_target(FROM_THE_START, loaded, share) {
            Some(PrefetchTarget::Batches { max_bytes, .. }) => max_bytes / MIB - 1,
            _ => 0,
        }
    };
    assert_eq!([0, 1, 2, 1000].map(|behind| mebibytes(behind, Some(1), u32::MAX)), [0, 2, 4, 8]);
    assert_eq!([Some(4), Some(5), None].map(|ahead| mebibytes(1000, ahead, u32::MAX)), [8, 0, 0]);
    assert_eq!([2 * MIB, MIB / 2].map(|share| mebibytes(1000, Some(1), share)), [2, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_sequential_consumer_finds_its_next_batches_verified() {
    let cluster = SimulatedCluster::with_orders().await;
    for _ in 0..40 {
        cluster.write(&"x".repeat(5000)).await;
    }
    cluster.clock.sleep(Duration::from_secs(70)).await;
    let (node, leader) = cluster.leader().await;
    let mut misses = 0;
    for from in (0..38).map(Offset) {
        misses += usize::from(leader.cached(from, 5000).is_none());
        let read = (leader.clone(), PrefetchTarget::Batches { from, max_bytes: 5000 });
        assert_eq!(cluster.broker(node).prefetch(vec![read], 1 << 20).await, 0);
        cluster.clock.sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(misses, 2);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_lags_by_minutes_finds_cached_batches_verified() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write(&"x".repeat(300_000)).await;
    let (_, leader) = cluster.leader().await;
    for is_verified in [true, true, false] {
        cluster.clock.sleep(Duration::from_secs(130)).await;
        assert_eq!(leader.cached(Offset(0), 1 << 20).is_some(), is_verified);
    }
}
