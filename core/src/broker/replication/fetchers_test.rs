//! Several replica fetchers, and replication over a long round trip, on whole nodes in one thread.

use std::{cell::Cell, io, net::SocketAddr, sync::Arc, time::Duration};

use async_trait::async_trait;
use quorate_protocol::{
    bodies::{CreateTopicsRequest, create_topics_request::CreatableTopic, topic_name},
    builder::BatchBuilder,
    compression::Codec,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, duplex, split},
    sync::mpsc,
};

use super::reassignment_test::{call, reassign};
use crate::{
    broker::{
        BrokerConfig,
        cluster_test::{SimulatedCluster, live},
    },
    ids::{NodeId, PartitionId},
    metadata::{
        Image,
        configs::resource_type::{BROKER, TOPIC},
        version::{FEATURE, MetadataVersion},
    },
    partition::{
        fetcher_id::FetcherId,
        fetcher_link::{FetchUpdate, FetcherLink},
        replica::Acks,
    },
    runtime::{Clock, Connection, Listener, Network, Runtime, simulated::Fault},
};

const PARTITIONS: i32 = 48;
const ONE_WAY: Duration = Duration::from_millis(15);
/// More than `replica.fetch.wait.max.ms`.
const SETTLING_TIME: Duration = Duration::from_secs(2);

fn four_fetchers(config: &mut BrokerConfig) {
    config.file.insert("num.replica.fetchers".into(), "4".into());
}

fn one_mib_per_fetch(config: &mut BrokerConfig) {
    config.file.insert("replica.fetch.max.bytes".into(), "1048576".into());
}

fn batch(bytes: usize) -> Vec<u8> {
    BatchBuilder::new(Codec::None.into()).simple(0, None, Some(&vec![7; bytes])).build().unwrap()
}

impl SimulatedCluster {
    async fn with_many_partitions() -> Self {
        let cluster = Self::configured(four_fetchers).await;
        cluster.create_many_partitions().await;
        cluster
    }

    /// Returns three nodes, of which those from `first_distant` on connect through a [`DistantNetwork`].
    async fn distant(first_distant: i32, configure: fn(&mut BrokerConfig)) -> Self {
        let cluster = Self::distant_without_topic(first_distant, configure).await;
        cluster.create(1, "orders").await.unwrap();
        cluster
    }

    async fn distant_without_topic(first_distant: i32, configure: fn(&mut BrokerConfig)) -> Self {
        let mut cluster = Self::new(3);
        cluster.network.set_delay(Duration::ZERO..Duration::ZERO);
        cluster.configure = configure;
        for node in 1..=3 {
            if node == first_distant {
                cluster.wrap_network = |runtime| runtime.network = Arc::new(DistantNetwork(runtime.clone()));
            }
            cluster.start(node).await;
        }
        cluster.until("all brokers run", |image| live(image) == 3).await;
        cluster
    }

    async fn create_many_partitions(&self) {
        let topic = CreatableTopic::default().with_name(topic_name("many")).with_replication_factor(3);
        let topics = vec![topic.with_num_partitions(PARTITIONS)];
        call(self, CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(5000)).await;
        self.clock.sleep(SETTLING_TIME).await;
    }

    /// Asserts that all replicas acknowledge a record in each partition without waiting for a long poll.
    async fn write_to_all(&self) {
        self.write_to_all_within(Duration::from_millis(100)).await;
    }

    async fn write_to_all_within(&self, limit: Duration) {
        let image = self.broker(1).image_arc();
        let topic = image.topic("many").unwrap();
        for index in 0..PARTITIONS {
            let state = topic.partition(index).unwrap();
            assert_eq!(state.isr.len(), 3);
            let leader = self.broker(state.leader.0).replica(PartitionId { topic: topic.id, index }).unwrap();
            let written = leader.append_as_leader(&batch(1), Acks::All).unwrap();
            let acknowledged = leader.acknowledged(&written, Acks::All);
            self.clock.timeout(limit, acknowledged).await.unwrap().unwrap();
        }
    }

    /// The fetch sessions on each node, and their partitions.
    async fn sessions(&self) -> Vec<(usize, usize)> {
        self.clock.sleep(SETTLING_TIME).await;
        let metrics = self.nodes.values().map(|node| node.handlers.metrics());
        metrics.map(|metrics| (metrics.fetch_sessions, metrics.fetch_session_partitions)).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn only_running_replicas_need_more_than_one_session() {
    let cluster = SimulatedCluster::with_many_partitions().await;
    assert_eq!(cluster.sessions().await, [(2, 0); 3]);
    cluster.write_to_all().await;
    assert_eq!(cluster.sessions().await, [(8, 32); 3]);
}

#[tokio::test(start_paused = true)]
async fn brokers_without_a_common_partition_have_no_session() {
    let cluster = SimulatedCluster::distant_without_topic(1, |_| {}).await;
    assert_eq!(cluster.sessions().await, [(0, 0); 3]);
    cluster.clock.sleep(Duration::from_secs(60)).await;
    cluster.create(1, "orders").await.unwrap();
    cluster.write("first").await;
    assert_eq!(cluster.state(&cluster.broker(1).image()).partition_epoch.0, 0, "the ISR has changed");
}

#[tokio::test(start_paused = true)]
async fn idle_followers_fetch_rarely_and_get_new_records_at_once() {
    let cluster = SimulatedCluster::with_many_partitions().await;
    let fetches = || {
        let apis = cluster.nodes.values().flat_map(|node| node.handlers.metrics().apis);
        apis.filter(|api| api.is_follower_fetch)
            .flat_map(|api| api.by_version)
            .map(|(_, count)| count)
            .sum::<u64>()
    };
    cluster.write_to_all().await;
    cluster.clock.sleep(2 * SETTLING_TIME).await;
    let before = fetches();
    cluster.clock.sleep(Duration::from_secs(60)).await;
    assert!((24..=24 * 7).contains(&(fetches() - before)), "{}", fetches() - before);
    cluster.write_to_all().await;
}

#[tokio::test(start_paused = true)]
async fn another_number_of_fetchers_applies_while_records_are_written() {
    let cluster = SimulatedCluster::with_many_partitions().await;
    cluster.write_to_all().await;
    for count in [2, 5, 1] {
        let value = count.to_string();
        tokio::join!(
            cluster.write_to_all(),
            cluster.set_config((BROKER, ""), "num.replica.fetchers", &value)
        );
        assert_eq!(cluster.sessions().await, [(2 * count, 32); 3]);
    }
    cluster.write_to_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_has_one_session_while_its_leader_may_be_of_an_older_release() {
    let cluster = SimulatedCluster::with_many_partitions().await;
    cluster.write_to_all().await;
    let node = cluster.controller() % 3 + 1;
    cluster.consensus.hold(NodeId(node));
    let mut older = Image::clone(&cluster.broker(node).image());
    older.features.insert(FEATURE.into(), MetadataVersion::Generations.level());
    cluster.broker(node).publish(older.into());
    let expected: Vec<_> = (1..=3).map(|leader| (if leader == node { 8 } else { 5 }, 32)).collect();
    assert_eq!(cluster.sessions().await, expected);
    cluster.write_to_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_sync_of_a_follower_is_reported_to_its_fetcher() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write("first").await;
    let (node, leader) = cluster.leader().await;
    let link = Arc::<FetcherLink>::default();
    cluster.clock.sleep(SETTLING_TIME).await;
    cluster.replica(node % 3 + 1).unwrap().set_fetcher(Some(link.clone()));
    leader.append_as_leader(&batch(1), Acks::Leader).unwrap();
    cluster.clock.sleep(SETTLING_TIME).await;
    assert!(matches!(link.updates.take_now()[..], [FetchUpdate::Synced(_)]));
}

thread_local! {
    /// The fetcher whose requests a [`DistantNetwork`] loses.
    static STUCK: Cell<Option<FetcherId>> = const { Cell::new(None) };
}

fn is_stuck(piece: &[u8]) -> bool {
    let client_id = STUCK.get().map(FetcherId::client_id);
    client_id.is_some_and(|id| piece.windows(id.len()).any(|bytes| bytes == id.as_bytes()))
}

/// Delays the bytes of outgoing connections by [`ONE_WAY`] in both directions, without limiting their rate.
struct DistantNetwork(Runtime);

#[async_trait]
impl Network for DistantNetwork {
    async fn connect(&self, endpoint: &str) -> io::Result<Connection> {
        let Runtime { network, tasks, clock, .. } = &self.0;
        let (far_read, far_write) = split(network.connect(endpoint).await?);
        let (own, near) = duplex(1 << 20);
        let (near_read, near_write) = split(near);
        tasks.spawn(delay(clock.clone(), near_read, far_write));
        tasks.spawn(delay(clock.clone(), far_read, near_write));
        Ok(Connection::Memory(own))
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Listener> {
        self.0.network.listen(address)
    }
}

async fn delay(clock: Clock, mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
    let (sender, mut pieces) = mpsc::channel(10_000);
    let read = async {
        let (sender, mut piece) = (sender, vec![0; 1 << 16]);
        while let Ok(count @ 1..) = from.read(&mut piece).await {
            _ = sender.send((clock.now().plus(ONE_WAY), piece[..count].to_vec())).await;
        }
    };
    let write = async {
        while let Some((due, piece)) = pieces.recv().await {
            if clock.now() < due {
                clock.sleep_until(due).await;
            }
            if !is_stuck(&piece) {
                _ = to.write_all(&piece).await;
            }
        }
        _ = to.shutdown().await;
    };
    tokio::join!(read, write);
}

#[tokio::test(start_paused = true)]
async fn a_synced_partition_replicates_at_more_than_100_mb_per_second_over_30_ms() {
    const BYTES: usize = 64_000_000;
    let cluster = SimulatedCluster::distant(1, one_mib_per_fetch).await;
    cluster.write("first").await;
    let ((_, leader), begun, batch) = (cluster.leader().await, cluster.clock.now(), batch(500_000));
    let append = |_| leader.append_as_leader(&batch, Acks::All).unwrap();
    let written: Vec<_> = (0..BYTES / 500_000).map(append).collect();
    leader.acknowledged(written.last().unwrap(), Acks::All).await.unwrap();
    let took = cluster.clock.now().since(begun);
    assert!(took > 8 * 2 * ONE_WAY && BYTES as f64 / took.as_secs_f64() > 150e6, "{took:?}");
    assert_eq!(cluster.state(&cluster.broker(1).image()).isr.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_replica_under_a_quota_keeps_the_configured_fetch_size() {
    for side in ["leader", "follower"] {
        let cluster = SimulatedCluster::distant(1, one_mib_per_fetch).await;
        reassign(&cluster, &[1]).await;
        cluster.until("node 1 is alone", |image| cluster.state(image).replicas[..] == [NodeId(1)]).await;
        for _ in 0..16 {
            cluster.write(&"x".repeat(500_000)).await;
        }
        cluster.set_config((TOPIC, "orders"), &format!("{side}.replication.throttled.replicas"), "*").await;
        cluster.set_config((BROKER, ""), &format!("{side}.replication.throttled.rate"), "2000000").await;
        reassign(&cluster, &[1, 2]).await;
        let copied = Cell::new(0);
        let is_copied = || {
            let end = cluster.replica(2).map_or(0, |replica| replica.progress().log_end.0);
            assert!(end - copied.replace(end) <= 2, "{side}: one fetch has more than 1 MiB");
            end == 16
        };
        cluster.eventually("all records are copied", is_copied).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_far_ahead_of_its_disk_waits_for_it() {
    let configure = |config: &mut BrokerConfig| {
        config.file.insert("quorate.log.unsynced.bytes".into(), "1048576".into());
    };
    let cluster = SimulatedCluster::distant(4, configure).await;
    cluster.set_config((TOPIC, "orders"), "flush.messages", &i64::MAX.to_string()).await;
    cluster.write("first").await;
    cluster.clock.sleep(SETTLING_TIME).await;
    let (node, leader) = cluster.leader().await;
    let slow = node % 3 + 1;
    cluster.disks[&slow].inject("orders-0", Fault::HangSync, u32::MAX);
    // The first batch is synced without steps, which holds up the flusher.
    for bytes in [10_000].into_iter().chain([500_000; 12]) {
        let _written = leader.append_as_leader(&batch(bytes), Acks::Leader).unwrap();
        cluster.clock.sleep(Duration::from_millis(30)).await;
    }
    let end = || cluster.replica(slow).unwrap().progress().log_end.0;
    assert_eq!(end(), 7, "the fifth large batch exceeds twice the limit");
    cluster.disks[&slow].heal();
    cluster.eventually("the follower catches up", || end() == 14).await;
}

#[tokio::test(start_paused = true)]
async fn a_stuck_fetcher_takes_only_its_own_partitions_out_of_the_isr() {
    // Without the first fetcher, dormant followers would hear of no record.
    for (index, is_dormant) in [(0, false), (1, false), (1, true)] {
        let configure = |config: &mut BrokerConfig| {
            four_fetchers(config);
            config.file.insert("replica.lag.time.max.ms".into(), "2000".into());
        };
        let cluster = SimulatedCluster::distant(3, configure).await;
        cluster.create_many_partitions().await;
        if !is_dormant {
            // A follower may evict a replica while it connects for its first record, which the next response announces again.
            cluster.write_to_all_within(Duration::from_secs(1)).await;
        }
        let stuck = FetcherId { index, count: 4 };
        STUCK.set(Some(stuck));
        cluster.write_to_all_within(Duration::from_secs(4)).await;
        cluster.clock.sleep(SETTLING_TIME).await;
        let image = cluster.broker(1).image_arc();
        let topic = image.topic("many").unwrap();
        for (index, state) in (0..).zip(&topic.partitions) {
            let fetcher = FetcherId::of(PartitionId { topic: topic.id, index }, 4);
            let is_out = fetcher == stuck && state.leader != NodeId(3);
            assert_eq!(state.isr.len(), if is_out { 2 } else { 3 }, "{stuck:?}: {state:?}");
        }
        STUCK.set(None);
        cluster.clock.sleep(Duration::from_secs(40)).await;
        cluster.write_to_all_within(Duration::from_millis(400)).await;
    }
}
