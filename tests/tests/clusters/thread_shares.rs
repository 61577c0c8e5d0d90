//! The shares of the threads in a node's CPU time under an even load. `--nocapture` prints them.
//!
//! A thread with 15 % of the time limits a node to about seven cores. The shares show that on a machine with fewer.

use std::{collections::BTreeMap, fs, time::Duration};

use bytes::Bytes;
use futures_util::future::{join, join_all};
use quorate_consensus::runtime::Runtime;
use quorate_core::{
    ids::TopicId,
    protocol::{
        bodies::{FindCoordinatorRequest, MetadataRequest, text},
        builder::BatchBuilder,
        client::Client,
        compression::Codec,
        errors::ErrorCode,
        fetch::{FetchPartition, FetchRequest},
        offset_commit::{OffsetCommitPartition, OffsetCommitRequest},
        produce::{ProducePartition, ProduceRequest},
        topics::TopicRef,
    },
};
use quorate_tests::cluster::{Backend, Cluster, wait_for};

use super::group_failover::call;

const TIMEOUT: Duration = Duration::from_secs(60);
const PARTITIONS: u32 = 96;
const GROUPS: usize = 96;

/// Leaders stay on a busy machine. Each node leads 16 partitions of `__consumer_offsets`.
const CONFIGS: &str = "quorate.shards=16\nnum.replica.fetchers=16\ngroup.coordinator.threads=16\n\
                       offsets.topic.num.partitions=48\nbroker.session.timeout.ms=60000\n";

const NODE_SHARE_MAX: f64 = 0.15;

/// The prefixes of the names of the configured threads. None may have more than four times its share among its kind.
const KINDS: [&str; 3] = ["network", "replica-fetch", "group-coord"];
const KIND_SHARE_MAX: f64 = 0.25;

/// The name and the CPU time in nanoseconds of each thread of a process, by its id.
type Times = BTreeMap<String, (String, u64)>;

#[test]
fn no_thread_has_more_than_15_percent_of_the_cpu_time_of_its_node() {
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, CONFIGS);
    cluster.wait_ready();
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let load = Load::connect(&mut cluster, &executor);
    let pids: Vec<u32> = cluster.ids().into_iter().map(|id| cluster.node(id).pid()).collect();
    wait_for("leaders and coordinators", TIMEOUT, || executor.block_on(load.round(&batch(1))).ok());
    // Small batches pass through the WAL, and large ones are synced in their segments.
    for (records, rounds) in [(1, 10), (200, 4)] {
        let (batch, before) = (batch(records), pids.iter().copied().map(times).collect::<Vec<_>>());
        for _ in 0..rounds {
            executor.block_on(load.round(&batch)).expect("a round without errors");
        }
        let after: Vec<_> = pids.iter().copied().map(times).collect();
        for (before, after) in before.iter().zip(after) {
            check(&shares(before, after), records == 1);
        }
    }
}

/// The WAL has one thread for a log directory. Its share of small appends depends on the cost of an fsync on this machine.
fn check(shares: &[(String, f64)], is_wal_exempt: bool) {
    println!("{}", summary(shares));
    for (name, share) in shares {
        let is_exempt = is_wal_exempt && name.starts_with("wal");
        assert!(*share <= NODE_SHARE_MAX || is_exempt, "{name} has {share:.3} of the time");
    }
    for kind in KINDS {
        let (sum, max) = sum_and_max(shares, kind);
        assert!(sum > 0.0 && max <= sum * KIND_SHARE_MAX, "a thread of '{kind}' has {max:.3} of {sum:.3}");
    }
}

/// A connection for each partition and for each group.
struct Load {
    topic: TopicRef,
    leaders: Vec<Client>,
    coordinators: Vec<Client>,
}

impl Load {
    fn connect(cluster: &mut Cluster, executor: &tokio::runtime::Runtime) -> Self {
        cluster.create_topic("load", PARTITIONS, 3);
        let topic = wait_for("the topic", TIMEOUT, || {
            let metadata = call(cluster, &MetadataRequest::default().with_topics(None), |_| 0);
            metadata.topics.into_iter().find(|topic| topic.partitions.len() == PARTITIONS as usize)
        });
        let mut partitions = topic.partitions;
        partitions.sort_by_key(|partition| partition.partition_index);
        let groups = (0..GROUPS).map(|number| text(group(number))).collect();
        let found =
            call(cluster, &FindCoordinatorRequest::default().with_coordinator_keys(groups), |found| {
                found.coordinators.iter().map(|one| one.error_code).max().unwrap_or_default()
            });
        let runtime = executor.block_on(async { Runtime::real() });
        let mut connect = |node: i32| {
            let address = cluster.node(node.unsigned_abs()).address();
            executor.block_on(Client::connect(&runtime, &address, "test", TIMEOUT)).expect("a connection")
        };
        Self {
            topic: TopicRef::Id(TopicId(topic.topic_id)),
            leaders: partitions.iter().map(|partition| connect(partition.leader_id.0)).collect(),
            coordinators: found.coordinators.iter().map(|one| connect(one.node_id.0)).collect(),
        }
    }

    /// Produces and consumes a batch in each partition, and commits an offset of each group.
    async fn round(&self, batch: &Bytes) -> Result<(), ErrorCode> {
        let copies =
            (0..).zip(&self.leaders).map(|(index, leader)| self.produce_and_fetch(leader, index, batch));
        let commits =
            self.coordinators.iter().enumerate().map(|(number, client)| self.commit(client, number));
        let (copies, commits) = join(join_all(copies), join_all(commits)).await;
        copies.into_iter().chain(commits).find(|error| !error.is_none()).map_or(Ok(()), Err)
    }

    async fn produce_and_fetch(&self, leader: &Client, index: i32, batch: &Bytes) -> ErrorCode {
        let partition = ProducePartition { topic: self.topic.clone(), index, records: Some(batch.clone()) };
        let partitions = [partition].into_iter().collect();
        let produce = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 60_000, partitions };
        let produced = leader.produce(&produce, TIMEOUT).await.expect("a response").partitions.remove(0);
        if !produced.error.is_none() {
            return produced.error;
        }
        let partitions = vec![FetchPartition::new(self.topic.clone(), index, produced.base_offset, 1 << 20)];
        let fetch = FetchRequest { partitions, max_bytes: 1 << 20, ..FetchRequest::default() };
        let fetched = leader.fetch(&fetch, TIMEOUT).await.expect("a response").partitions.remove(0);
        assert_eq!(fetched.records.len(), batch.len());
        ErrorCode::NONE
    }

    async fn commit(&self, coordinator: &Client, number: usize) -> ErrorCode {
        let offset = OffsetCommitPartition { index: 0, offset: 1, leader_epoch: -1, metadata: None };
        let commit = OffsetCommitRequest {
            group: text(group(number)),
            generation: -1,
            member: text(""),
            instance: None,
            retention_ms: -1,
            topics: vec![(self.topic.clone(), vec![offset])],
        };
        let mut committed = coordinator.commit_offsets(&commit, TIMEOUT).await.expect("a response");
        committed.topics.remove(0).1.remove(0).1
    }
}

/// The hashes of these names are consecutive, so that all partitions of `__consumer_offsets` have as many groups.
fn group(number: usize) -> String {
    format!("group-{}", char::from_u32(0x100 + number as u32).expect("a letter"))
}

fn batch(records: usize) -> Bytes {
    let add = |batch: BatchBuilder, _| batch.simple(-1, None, Some(&[7; 1000]));
    (0..records).fold(BatchBuilder::new(Codec::None.into()), add).build().expect("a batch").into()
}

fn times(pid: u32) -> Times {
    let read = |thread: fs::DirEntry| {
        let [name, times] =
            ["comm", "schedstat"].map(|file| fs::read_to_string(thread.path().join(file)).ok());
        let time = times?.split(' ').next()?.parse().ok()?;
        Some((thread.file_name().into_string().ok()?, (name?.trim().to_owned(), time)))
    };
    fs::read_dir(format!("/proc/{pid}/task")).expect("a running node").flatten().filter_map(read).collect()
}

/// The name of each thread with its share of the time between two readings.
fn shares(before: &Times, after: Times) -> Vec<(String, f64)> {
    let earlier = |id| before.get(&id).map_or(0, |(_, time)| *time);
    let used: Vec<_> = after.into_iter().map(|(id, (name, time))| (name, time - earlier(id))).collect();
    let total: u64 = used.iter().map(|(_, time)| time).sum();
    used.into_iter().map(|(name, time)| (name, time as f64 / total as f64)).collect()
}

fn sum_and_max(shares: &[(String, f64)], kind: &str) -> (f64, f64) {
    let of_kind = shares.iter().filter(|(name, _)| name.starts_with(kind));
    of_kind.fold((0.0, 0.0), |(sum, max), (_, share)| (sum + share, share.max(max)))
}

/// For each kind of thread, the percentage of all and of the busiest one.
fn summary(shares: &[(String, f64)]) -> String {
    let kinds = shares.iter().map(|(name, _)| name.trim_end_matches(|last: char| !last.is_alphabetic()));
    let kinds: BTreeMap<_, _> = kinds.map(|kind| (kind, sum_and_max(shares, kind))).collect();
    let line =
        |(kind, (sum, max)): (&str, (f64, f64))| format!("{kind:16}{:5.1}{:5.1}\n", sum * 100.0, max * 100.0);
    kinds.into_iter().filter(|(_, (sum, _))| *sum >= 0.005).map(line).collect()
}
