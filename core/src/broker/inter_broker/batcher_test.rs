use quorate_protocol::errors::ErrorCode;

use super::*;
use crate::broker::cluster_test::SimulatedCluster;

/// Records its requests. The error of a partition is its index, and broker 9 is unreachable. The caller in the second field
/// cancels its entry while the stamp is read.
#[derive(Default)]
struct Recorder(Mutex<Vec<String>>, Mutex<Option<oneshot::Receiver<Vec<ErrorCode>>>>);

impl BatchedApi for Recorder {
    /// A producer and its epoch, such as `a5`.
    type Header = &'static str;
    type Key = &'static str;
    type Lane = ();
    type Partition = PartitionName;
    type Outcome = ErrorCode;
    type Stamp = ();

    const LOST: ErrorCode = ErrorCode::NETWORK_EXCEPTION;

    fn lane(_: &Self::Header) {}

    fn key(header: &Self::Header) -> Self::Key {
        &header[..1]
    }

    fn stamp(&self) {
        *self.1.lock() = None;
    }

    async fn exchange(
        &self,
        broker: NodeId,
        (): &(),
        entries: Entries<Self::Header>,
    ) -> Result<Results<Self>, ClientError> {
        let (mut request, mut results) = (vec![format!("{broker}:")], BTreeMap::new());
        for (header, partitions) in entries {
            request.push(format!("{header}x{}", partitions.len()));
            for (topic, index) in partitions {
                results.insert((Self::key(&header), (topic, index)), ErrorCode(index as i16));
            }
        }
        self.0.lock().push(request.join(" "));
        if broker == NodeId(9) { Err(ClientError::Closed(String::new())) } else { Ok(results) }
    }
}

fn batcher() -> Arc<Batcher<Recorder>> {
    Batcher::new(Recorder::default(), TaskScope::single_threaded())
}

/// Sends entries of broker, header, partitions and `is_retry` at the same time. Returns the requests.
async fn requests(entries: &[(i32, &'static str, &[i32], bool)]) -> Vec<String> {
    let batcher = &batcher();
    let sent = entries.iter().map(|(broker, header, indexes, is_retry)| async move {
        let partitions: Vec<_> = indexes.iter().map(|index| ("t".into(), *index)).collect();
        let errors = batcher.send(NodeId(*broker), header, &partitions, *is_retry).await;
        assert!(errors.iter().map(|error| i32::from(error.0)).eq(indexes.iter().copied()));
    });
    join_all(sent).await;
    batcher.api.0.lock().clone()
}

#[tokio::test]
async fn entries_for_one_broker_share_a_request_and_those_of_one_producer_are_merged() {
    let sent = requests(&[
        (1, "a5", &[2, 1], false),
        (2, "a5", &[7], false),
        (1, "b0", &[1], false),
        (1, "a5", &[2, 3], false),
    ]);
    assert_eq!(sent.await, ["1: a5x3 b0x1", "2: a5x1"]);
}

#[tokio::test]
async fn a_retry_another_epoch_and_too_many_partitions_need_another_request() {
    assert_eq!(requests(&[(1, "a5", &[1], true), (1, "b0", &[1], false)]).await, ["1: a5x1", "1: b0x1"]);
    assert_eq!(requests(&[(1, "a5", &[1], false), (1, "a6", &[1], false)]).await, ["1: a5x1", "1: a6x1"]);
    let many: Vec<_> = (0..).take(REQUEST_PARTITIONS_MAX).collect();
    assert_eq!(requests(&[(1, "a5", &many, false), (1, "b0", &[1], false)]).await.len(), 2);
}

#[tokio::test]
async fn a_cancelled_entry_is_not_sent_and_a_lost_one_fails() {
    let (batcher, partitions) = (batcher(), [("t".into(), 0)]);
    assert!(batcher.send(NodeId(9), "a5", &partitions, false).now_or_never().is_none());
    assert_eq!(batcher.send(NodeId(9), "b0", &partitions, false).await, [ErrorCode::NETWORK_EXCEPTION]);
    assert_eq!(*batcher.api.0.lock(), ["9: b0x1"]);
}

#[tokio::test]
async fn an_entry_never_has_a_stamp_from_after_its_cancellation() {
    let (batcher, (respond, response)) = (batcher(), oneshot::channel());
    *batcher.api.1.lock() = Some(response);
    let queued = Queued { header: "a5", partitions: vec![("t".into(), 0)], is_retry: false, respond };
    batcher.queues.lock().insert(NodeId(1), vec![queued]);
    batcher.clone().flush(NodeId(1)).await;
    assert!(batcher.api.0.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn stragglers_are_measured_from_the_fastest_entry() {
    let clock = Clock::simulated(0).0;
    let entries = [1_060, 1_000, 1_040].map(|ms| clock.sleep(Duration::from_millis(ms)));
    assert_eq!(join_without_stragglers(&clock, entries.into()).await, [None, Some(()), Some(())]);
}

#[tokio::test(start_paused = true)]
async fn each_thread_of_a_coordinator_adds_a_batcher_and_a_producer_keeps_its_own() {
    let cluster = SimulatedCluster::configured(|config| {
        config.file.insert("group.coordinator.threads".into(), "2".into());
    })
    .await;
    let (batchers, partitions) = (Batchers::new(cluster.broker(1), Recorder::default), [("t".into(), 0)]);
    let send = |(id, header)| batchers.of(id).send(NodeId(2), header, &partitions, false);
    join_all([(0, "a0"), (1, "b0"), (2, "c0"), (3, "d0"), (0, "a1")].map(send)).await;
    let sent: Vec<_> = batchers.0.iter().map(|batcher| batcher.api.0.lock().join(", ")).collect();
    assert_eq!(sent, ["2: a0x1 c0x1, 2: a1x1", "2: b0x1 d0x1"]);
}
