//! Mirrors between two simulated clusters.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use prost::Message as _;
use quorate_consensus::{
    LogId,
    memory::{MemoryCluster, MemoryConfig},
};
use quorate_protocol::{
    bodies::{DeleteTopicsRequest, delete_topics_request::DeleteTopicState, topic_name},
    builder::BatchBuilder,
    compression::Codec,
    mirror::AlterMirrorRequest,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::{
    broker::{
        cluster_test::{SimulatedCluster, client_identity, live},
        metadata_log::testing::MemoryLogs,
        mirror_source::{MirrorSource, MirrorSources},
    },
    ids::{LeaderEpoch, NodeId, Offset, PartitionId},
    metadata::mirror::{
        Halt, HaltReason, MirrorSpec, MirrorState, OffsetRange,
        action::{MirrorAction, MirrorRequest, SetState, TopicEnds, TopicIds},
        events::MirrorEvent,
        report::PartitionProgress,
    },
    partition::replica::{Acks, FetchQuery, Reader},
    runtime::{Connection, Network, Rng, TaskScope},
};

const SECOND: Duration = Duration::from_secs(1);
/// The network changes this value in a response.
const FRAGILE: &str = "fragile";

/// The way to the source.
#[derive(Clone)]
struct Path {
    network: Arc<dyn Network>,
    /// The number of responses that are still to be damaged.
    damages: Arc<AtomicUsize>,
}

#[async_trait]
impl MirrorSources for Path {
    async fn names(&self) -> Vec<String> {
        vec!["source".into()]
    }

    async fn open(&self, _: &str) -> Result<MirrorSource, String> {
        Ok(MirrorSource::new(
            (1..=3).map(|node| format!("node{node}:9092")).collect(),
            Arc::new(self.clone()),
        ))
    }
}

#[async_trait]
impl Network for Path {
    async fn connect(&self, endpoint: &str) -> io::Result<Connection> {
        let (mut responses, mut requests) = self.network.connect(endpoint).await?.into_split();
        let ((near, far), damages) = (tokio::io::duplex(1 << 20), self.damages.clone());
        let (mut input, mut output) = tokio::io::split(far);
        let respond = async move {
            let mut bytes = Vec::with_capacity(1 << 20);
            while responses.read_buf(&mut bytes).await? > 0 {
                let at =
                    bytes.get(..400).unwrap_or(&bytes).windows(7).position(|seen| seen == FRAGILE.as_bytes());
                if let Some(at) =
                    at.filter(|_| damages.try_update(Relaxed, Relaxed, |n| n.checked_sub(1)).is_ok())
                {
                    bytes[at] = 0;
                }
                output.write_all(&bytes).await?;
                bytes.clear();
            }
            io::Result::Ok(())
        };
        TaskScope::single_threaded().spawn(async move {
            tokio::select! { biased;
                _ = respond => {}
                _ = tokio::io::copy(&mut input, &mut requests) => {}
            }
        });
        Ok(Connection::Memory(near))
    }

    fn listen(&self, address: std::net::SocketAddr) -> io::Result<crate::runtime::Listener> {
        self.network.listen(address)
    }
}

/// Both have the topic `orders`.
pub(super) struct Pair {
    pub(super) source: SimulatedCluster,
    pub(super) target: SimulatedCluster,
    path: Path,
}

impl Pair {
    pub(super) async fn start(throttle: u64) -> Self {
        let mut source = SimulatedCluster::new(3);
        // Other ids than those of the target.
        let mut config = MemoryConfig::timed(3, SECOND / 2);
        config.voters = (1..=3).map(|node| (NodeId(node), format!("node{node}:9093"))).collect();
        config.log_id = LogId([7; 16]);
        source.consensus = MemoryCluster::new(config, source.clock.clone(), Rng::seeded(2));
        source.logs = MemoryLogs::new(source.consensus.clone());
        source.wrap_network = |runtime| runtime.rng = Rng::seeded(runtime.rng.below(u64::MAX));
        for node in 1..=3 {
            source.start(node).await;
        }
        source.until("all brokers run", |image| live(image) == 3).await;
        source.create(1, "orders").await.unwrap();
        source.write("first").await;
        let path = Path { network: source.network.machine("target"), damages: Arc::default() };
        let pair = Self { source, target: SimulatedCluster::of_three().await, path };
        (1..=3).for_each(|node| pair.target.broker(node).mirror_sources.set(Arc::new(pair.path.clone())));
        let mut spec = MirrorSpec::new("source");
        (spec.throttle, spec.replication_factor) = (throttle, 3);
        pair.alter(MirrorAction::Put(spec)).await;
        pair.target.until("the topic is added", |image| image.topic("orders").is_some()).await;
        pair.copied().await;
        pair
    }

    async fn alter(&self, action: MirrorAction) {
        let mut request = AlterMirrorRequest::default();
        request.request = MirrorRequest::new("source", action).encode_to_vec().into();
        let deadline = self.target.clock.now().plus(10 * SECOND);
        let response = self.target.broker(1).forward(&request, &client_identity(), deadline).await.unwrap();
        assert!(response.error.is_none(), "{response:?}");
    }

    /// Waits until partition 0 has the bytes of the source, and returns the time that this took.
    async fn copied(&self) -> Duration {
        let (begun, (_, source)) = (self.target.clock.now(), self.source.leader().await);
        let offsets =
            |progress: crate::partition::replica::Progress| (progress.log_start, progress.high_watermark);
        let is_copied = |node| {
            self.target
                .replica(node)
                .is_some_and(|copy| offsets(copy.progress()) == offsets(source.progress()))
        };
        self.target
            .eventually("the records are copied", || self.target.nodes.keys().all(|node| is_copied(*node)))
            .await;
        let took = self.target.clock.now().since(begun);
        let (leader_epoch, last_epoch, from) =
            (LeaderEpoch::NONE, LeaderEpoch::NONE, source.progress().log_start);
        let query = FetchQuery {
            reader: Reader::Consumer,
            from,
            leader_epoch,
            last_epoch,
            max_bytes: 1 << 30,
            at_least_one: true,
        };
        let both = [source, self.target.leader().await.1];
        let [original, copy] =
            both.map(|replica| replica.read(&query).unwrap().region.map(|region| region.read().unwrap()));
        assert!(original == copy);
        took
    }

    /// Returns the reports of all leaders, by partition.
    async fn progress(&self) -> Vec<PartitionProgress> {
        let mut partitions = Vec::new();
        for node in self.target.nodes.keys() {
            let mut report = self.target.broker(*node).describe_mirrors("", false).await.unwrap();
            partitions.append(&mut report.mirrors[0].topics[0].partitions);
        }
        partitions.sort_by_key(|partition| partition.index);
        partitions
    }

    fn halt(&self, index: i32) -> Option<Halt> {
        let image = self.target.nodes.values().next()?.started.broker().image_arc();
        image.mirrors.partition(PartitionId { index, ..self.target.partition() })?.halt.clone()
    }

    async fn halted(&self) -> Halt {
        self.target.eventually("the partition halts", || self.halt(0).is_some()).await;
        self.halt(0).unwrap()
    }

    pub(super) async fn set_state(&self, state: MirrorState, ends: Vec<(i32, i64)>) {
        let topic = TopicEnds::new(self.target.partition().topic.0.into(), ends);
        self.alter(MirrorAction::SetState(SetState::new(state, vec![topic]))).await;
        self.target.clock.sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_mirror_follows_the_leaders_of_both_sides_and_idle_partitions_stay_dormant() {
    let mut pair = Pair::start(0).await;
    pair.target.clock.sleep(10 * SECOND).await;
    let index = pair.target.broker(1).image().index;
    pair.source.write(&"large".repeat(200_000)).await;
    assert!(pair.copied().await < SECOND / 10);
    pair.target.clock.sleep(30 * SECOND).await;
    let progress = pair.progress().await;
    assert!(progress.iter().all(|one| one.is_verified && one.source_age_ms < Some(600)), "{progress:?}");
    let ends: Vec<_> = progress.iter().map(|one| (one.high_watermark, one.source_end)).collect();
    assert_eq!(ends, [(2, Some(2)), (0, Some(0)), (0, Some(0))]);
    let idle = PartitionId { index: 1, ..pair.target.partition() };
    assert!((1..=3).all(|node| pair.target.broker(node).partitions.is_dormant(idle)));
    assert_eq!(pair.target.broker(1).image().index, index);
    let metrics = pair.target.broker(pair.target.leader().await.0).mirror_metrics();
    assert_eq!((metrics[0].copied_records, metrics[0].lag_offsets, metrics[0].lag), (2, 0, Duration::ZERO));

    // Each broker of the target has a long poll with the one that is left.
    for _ in 0..2 {
        let (leader, _) = pair.source.leader().await;
        pair.source.kill(leader);
        pair.source.write("after the source's leader").await;
        assert!(pair.copied().await < SECOND);
        pair.source.start(leader).await;
        pair.target.clock.sleep(5 * SECOND).await;
    }
    pair.target.kill(pair.target.leader().await.0);
    pair.target.leader().await;
    pair.source.write("after our leader").await;
    assert!(pair.copied().await < SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_new_partition_does_not_wait_for_the_long_poll_of_another() {
    let pair = Pair::start(0).await;
    for round in 0..3 {
        let name = format!("topic-{round}");
        pair.source.create(1, &name).await.unwrap();
        pair.alter(MirrorAction::Refresh(Default::default())).await;
        pair.target.clock.sleep(SECOND / 10).await;
        for node in 1..=3 {
            let report = pair.target.broker(node).describe_mirrors("source", false).await.unwrap();
            let mut partitions = report.mirrors[0].topics.iter().flat_map(|topic| &topic.partitions);
            assert!(
                report.mirrors[0].topics.len() == round + 2 && partitions.all(|one| one.is_verified),
                "{report:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_source_that_restarts_without_a_quorum_halts_nothing_and_a_new_topic_does() {
    let mut pair = Pair::start(0).await;
    for node in 1..=3 {
        pair.source.kill(node);
        pair.source.cut(node);
    }
    pair.source.start(1).await;
    pair.target.clock.sleep(30 * SECOND).await;
    let metrics = pair.target.broker(pair.target.leader().await.0).mirror_metrics();
    assert!(metrics[0].lag >= 30 * SECOND && metrics[0].source_errors > 0, "{metrics:?}");
    assert!(pair.progress().await.iter().all(|partition| !partition.is_verified));
    pair.source.network.heal_all();
    pair.source.start(2).await;
    pair.source.start(3).await;
    pair.source.write("after the restart").await;
    pair.copied().await;
    assert_eq!((0..3).find_map(|index| pair.halt(index)), None);

    let topic = DeleteTopicState::default().with_name(Some(topic_name("orders")));
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
    let deadline = pair.source.clock.now().plus(5 * SECOND);
    pair.source.broker(1).forward(&request, &client_identity(), deadline).await.unwrap();
    pair.source.create(1, "orders").await.unwrap();
    for _ in 0..3 {
        pair.source.write("new").await;
    }
    assert_eq!(pair.halted().await.reason(), HaltReason::TopicRecreated);
    assert_eq!(pair.progress().await[0].log_end, 2);
}

#[tokio::test(start_paused = true)]
async fn a_promoted_copy_that_follows_again_halts_at_the_end_of_the_promotion() {
    let pair = Pair::start(0).await;
    pair.set_state(MirrorState::FailingOver, Vec::new()).await;
    let progress = pair.progress().await;
    assert_eq!((progress[0].source_end, progress[0].is_verified), (Some(1), false));
    pair.set_state(
        MirrorState::Promoted,
        progress.iter().map(|one| (one.leader_epoch, one.log_end)).collect(),
    )
    .await;
    pair.source.write("there").await;
    pair.source.write("there").await;
    pair.target.write("here").await;
    pair.alter(MirrorAction::Follow(TopicIds::new(vec![pair.target.partition().topic.0.into()]))).await;
    let halt = pair.halted().await;
    assert_eq!((halt.reason(), halt.common_end, pair.halt(1)), (HaltReason::Diverged, Some(1), None));
    assert_eq!(pair.progress().await[0].log_end, 2);
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_follows_keeps_its_earlier_records_until_the_source_deletes_some() {
    let pair = Pair::start(0).await;
    pair.source.write("second").await;
    pair.copied().await;
    pair.set_state(MirrorState::Stopped, Vec::new()).await;
    let ends = pair.progress().await.iter().map(|one| (one.leader_epoch, one.log_end)).collect();
    pair.set_state(MirrorState::Promoted, ends).await;
    let (_, source) = pair.source.leader().await;
    source.delete_records(Some(Offset(1))).unwrap();
    pair.alter(MirrorAction::Follow(TopicIds::new(vec![pair.target.partition().topic.0.into()]))).await;
    pair.source.write("third").await;
    pair.target.clock.sleep(5 * SECOND).await;
    assert_eq!(pair.progress().await.first().map(|one| (one.log_start, one.log_end)), Some((0, 3)));
    source.delete_records(Some(Offset(2))).unwrap();
    pair.copied().await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_may_lack_tombstones_continues_and_keeps_its_halt() {
    let pair = Pair::start(0).await;
    let broker = pair.target.broker(pair.target.leader().await.0);
    let fetcher = broker.parts.get().unwrap().mirrors.fetchers.lock()["source"].clone();
    let partition = fetcher.partitions.lock()[&pair.target.partition()].clone();
    fetcher.report(partition, MirrorEvent::Halted(Halt::new(HaltReason::MissedTombstones, "", None)));
    pair.halted().await;
    pair.source.write("second").await;
    pair.copied().await;
    let index = broker.image().index;
    pair.path.damages.store(usize::MAX, Relaxed);
    pair.source.write(FRAGILE).await;
    pair.target.clock.sleep(5 * SECOND).await;
    assert!(pair.progress().await[0].error.as_ref().is_some_and(|error| error.contains("is damaged")));
    assert_eq!((pair.halted().await.reason(), broker.image().index), (HaltReason::MissedTombstones, index));
}

#[tokio::test(start_paused = true)]
async fn a_throttle_limits_the_rate_and_deleted_records_are_reported_as_skipped() {
    let pair = Pair::start(100_000).await;
    let (_, source) = pair.source.leader().await;
    let batch = BatchBuilder::new(Codec::None.into())
        .simple(1_700_000_000_000, None, Some(&[0; 20_000]))
        .build_uncompressed();
    for _ in 0..100 {
        source.append_as_leader(&batch, Acks::All).unwrap();
    }
    pair.target.clock.sleep(10 * SECOND).await;
    // The incomplete batch at the end of a response counts too.
    let copied = pair.progress().await[0].log_end;
    assert!((38..=51).contains(&copied), "{copied}");
    source.delete_records(Some(Offset(10))).unwrap();
    pair.target.clock.sleep(SECOND).await;
    assert_eq!(pair.progress().await[0].log_start, 10);
    source.delete_records(Some(Offset(90))).unwrap();
    pair.copied().await;
    let skipped =
        pair.target.broker(1).image().mirrors.partition(pair.target.partition()).unwrap().skipped.unwrap();
    let metrics = pair.target.broker(pair.target.leader().await.0).mirror_metrics();
    assert_eq!(skipped, OffsetRange::new(90 - metrics[0].skipped_offsets as i64, 90));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_batch_is_fetched_once_more_before_it_halts() {
    let pair = Pair::start(0).await;
    pair.path.damages.store(1, Relaxed);
    pair.source.write(FRAGILE).await;
    pair.copied().await;
    assert_eq!(pair.path.damages.load(Relaxed), 0);
    pair.source.write("intact").await;
    pair.copied().await;
    pair.path.damages.store(usize::MAX, Relaxed);
    pair.source.write(FRAGILE).await;
    let halt = pair.halted().await;
    assert!(halt.reason() == HaltReason::Damaged && halt.text.contains("offset 3"), "{halt:?}");
    pair.target.clock.sleep(SECOND).await;
    assert_eq!(Vec::from_iter(pair.progress().await.iter().map(|one| one.is_verified)), [false, true, true]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_does_not_run_ahead_of_followers_that_are_stopped() {
    let mut pair = Pair::start(0).await;
    let (leader, copy) = pair.target.leader().await;
    let followers = (1..=3).filter(|node| *node != leader);
    followers.clone().for_each(|node| pair.target.kill(node));
    pair.source.write("uncommitted").await;
    pair.target.clock.sleep(3 * SECOND).await;
    pair.source.write("held back").await;
    pair.target.clock.sleep(SECOND).await;
    assert_eq!(copy.progress().log_end, Offset(2));
    for node in followers {
        pair.target.start(node).await;
        pair.target.broker(node).mirror_sources.set(Arc::new(pair.path.clone()));
    }
    pair.copied().await;
}
