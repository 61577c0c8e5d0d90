//! A simulated cluster with a bucket that has faults.

use std::{
    ops::{Deref, DerefMut, Range},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_protocol::bodies::{
    CreateTopicsRequest,
    create_topics_request::{CreatableTopic, CreatableTopicConfig},
    text, topic_name,
};

use crate::{
    broker::{
        PartitionTiers,
        cluster_test::{SimulatedCluster, client_identity, live},
    },
    ids::Offset,
    runtime::Clock,
    tiered::{
        keys,
        manifest::{Manifest, RemoteLog},
        memory::MemoryStore,
        store::{Condition, Depth, Listing, Object, ObjectStore, StoreError, StoreErrorKind, Version},
    },
};

pub(crate) const DELETE_DELAY: Duration = Duration::from_secs(10);
const LATENCY: Duration = Duration::from_millis(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The request has no effect.
    Refuse,
    /// The request takes effect, and fails.
    LoseResponse,
    /// The PUT fails, and takes effect just before the next PUT of its key, or with [`FaultyStore::apply_late`].
    Late,
}

/// A [`MemoryStore`] whose requests take 30 ms.
pub(crate) struct FaultyStore {
    pub(crate) memory: MemoryStore,
    pub(crate) is_down: AtomicBool,
    clock: Clock,
    /// Each applies to the next write whose key has this end.
    faults: Mutex<Vec<(&'static str, Fault)>>,
    late: Mutex<Vec<(String, Bytes, Condition)>>,
    requests: Mutex<Vec<String>>,
    /// The next reads of keys with these ends return a flipped bit.
    pub(crate) damaged_reads: Mutex<Vec<&'static str>>,
}

impl FaultyStore {
    pub(crate) fn inject(&self, key_end: &'static str, fault: Fault) {
        self.faults.lock().push((key_end, fault));
    }

    fn damage(&self, key: &str, bytes: Bytes) -> Bytes {
        let mut ends = self.damaged_reads.lock();
        let Some(at) = ends.iter().position(|end| key.ends_with(end)) else { return bytes };
        ends.remove(at);
        let mut damaged = bytes.to_vec();
        damaged[bytes.len() - 1] ^= 1;
        damaged.into()
    }

    pub(crate) fn has_faults(&self) -> bool {
        !self.faults.lock().is_empty()
    }

    /// Returns the requests of topics since the last call, such as `put manifest` and `part log`.
    pub(crate) fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut *self.requests.lock())
    }

    /// Applies the late PUTs whose keys have this end.
    pub(crate) async fn apply_late(&self, key_end: &str) {
        let due: Vec<_> = self.late.lock().extract_if(.., |(key, ..)| key.ends_with(key_end)).collect();
        for (key, bytes, condition) in due {
            let _ = self.memory.put(&key, bytes, condition).await;
        }
    }

    async fn receive(&self, operation: &str, key: &str) -> Result<(), StoreError> {
        if keys::parse_topic_prefix(key).is_some() {
            let kind = key.rsplit(['.', '/']).next().unwrap();
            self.requests.lock().push(format!("{operation} {kind}").trim().to_owned());
        }
        self.clock.sleep(LATENCY).await;
        if self.is_down.load(Relaxed) { Err(unavailable()) } else { Ok(()) }
    }

    fn take_fault(&self, key: &str) -> Option<Fault> {
        let mut faults = self.faults.lock();
        let at = faults.iter().position(|(end, _)| key.ends_with(end))?;
        Some(faults.remove(at).1)
    }
}

fn unavailable() -> StoreError {
    StoreError::new(StoreErrorKind::Unavailable, "no response")
}

fn rejected() -> StoreError {
    StoreError::new(StoreErrorKind::Rejected, "access denied")
}

#[async_trait]
impl ObjectStore for FaultyStore {
    fn location(&self) -> &str {
        self.memory.location()
    }

    async fn get(&self, key: &str, bytes_max: u64) -> Result<Object, StoreError> {
        self.receive("get", key).await?;
        let mut object = self.memory.get(key, bytes_max).await?;
        object.bytes = self.damage(key, object.bytes);
        Ok(object)
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.receive("get", key).await?;
        Ok(self.damage(key, self.memory.get_range(key, range).await?))
    }

    async fn put(&self, key: &str, bytes: Bytes, condition: Condition) -> Result<Version, StoreError> {
        self.receive("put", key).await?;
        self.apply_late(key).await;
        match self.take_fault(key) {
            None => self.memory.put(key, bytes, condition).await,
            Some(Fault::Refuse) => Err(rejected()),
            Some(Fault::LoseResponse) => self.memory.put(key, bytes, condition).await.and(Err(unavailable())),
            Some(Fault::Late) => {
                self.late.lock().push((key.to_owned(), bytes, condition));
                // The bucket would repeat a PUT after any other error.
                Err(rejected())
            }
        }
    }

    async fn begin_upload(&self, key: &str) -> Result<String, StoreError> {
        self.receive("begin", key).await?;
        self.memory.begin_upload(key).await
    }

    async fn put_part(&self, key: &str, id: &str, index: usize, bytes: Bytes) -> Result<String, StoreError> {
        self.receive("part", key).await?;
        match self.take_fault(key) {
            None => self.memory.put_part(key, id, index, bytes).await,
            Some(_) => Err(rejected()),
        }
    }

    async fn complete_upload(&self, key: &str, id: &str, parts: Vec<String>) -> Result<(), StoreError> {
        self.receive("complete", key).await?;
        self.memory.complete_upload(key, id, parts).await
    }

    async fn abort_upload(&self, key: &str, id: &str) -> Result<(), StoreError> {
        self.receive("abort", key).await?;
        self.memory.abort_upload(key, id).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.receive("delete", key).await?;
        self.memory.delete(key).await
    }

    async fn list(&self, prefix: &str, depth: Depth, token: Option<&str>) -> Result<Listing, StoreError> {
        self.receive("list", prefix).await?;
        self.memory.list(prefix, depth, token).await
    }
}

/// Nodes with a bucket, and the tiered topic `orders`, whose segments are rolled after a second.
pub(crate) struct TieredCluster {
    cluster: SimulatedCluster,
    pub(crate) bucket: Arc<FaultyStore>,
}

impl Deref for TieredCluster {
    type Target = SimulatedCluster;

    fn deref(&self) -> &SimulatedCluster {
        &self.cluster
    }
}

impl DerefMut for TieredCluster {
    fn deref_mut(&mut self) -> &mut SimulatedCluster {
        &mut self.cluster
    }
}

impl TieredCluster {
    /// Returns when the first partition is fenced. Each node has a replica.
    pub(crate) async fn new(nodes: i32, partitions: i32, configs: &[(&str, &str)]) -> Self {
        let mut cluster = SimulatedCluster::new(nodes);
        let bucket = Arc::new(FaultyStore {
            memory: MemoryStore::new(),
            is_down: AtomicBool::new(false),
            clock: cluster.clock.clone(),
            faults: Mutex::default(),
            late: Mutex::default(),
            requests: Mutex::default(),
            damaged_reads: Mutex::default(),
        });
        cluster.store = Some(bucket.clone());
        cluster.configure = |config| {
            let file = [
                ("quorate.tiered.url", "file:///bucket".to_owned()),
                ("quorate.tiered.owner.timeout.ms", "1000".to_owned()),
                ("quorate.tiered.backup.interval.ms", "1000".to_owned()),
                ("quorate.tiered.segment.ms", "1000".to_owned()),
                ("quorate.tiered.delete.delay.ms", DELETE_DELAY.as_millis().to_string()),
                ("log.retention.check.interval.ms", "1000".to_owned()),
            ];
            config.file.extend(file.map(|(key, value)| (key.to_owned(), value)));
        };
        for node in 1..=nodes {
            cluster.start(node).await;
        }
        cluster.until("all brokers run", |image| live(image) == nodes as usize).await;
        cluster
            .eventually("the bucket is claimed", || cluster.broker(1).bucket().unwrap().check().is_ok())
            .await;

        let config = |(key, value): &(&str, &str)| {
            CreatableTopicConfig::default().with_name(text(*key)).with_value(Some(text(*value)))
        };
        let topic = CreatableTopic::default()
            .with_name(topic_name("orders"))
            .with_num_partitions(partitions)
            .with_replication_factor(nodes as i16)
            .with_configs([("remote.storage.enable", "true")].iter().chain(configs).map(config).collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
        let deadline = cluster.clock.now().plus(Duration::from_secs(5));
        let created = cluster.broker(1).forward(&request, &client_identity(), deadline).await.unwrap();
        assert_eq!(created.topics[0].error_code, 0, "{created:?}");
        let tiered = Self { cluster, bucket };
        let (_, leader) = tiered.leader().await;
        tiered.eventually("the manifest is attached", || leader.tiering().remote_log().is_some()).await;
        tiered
    }

    pub(crate) fn manifest_key(&self) -> String {
        keys::manifest(self.partition(), 1)
    }

    /// The stored manifest of the first partition, which must have no pages.
    pub(crate) fn manifest(&self) -> RemoteLog {
        let head = Manifest::decode(&self.bucket.memory.objects()[&self.manifest_key()]).unwrap();
        RemoteLog::assemble(head, &[]).unwrap()
    }

    /// The number of the first partition's objects that its manifest lacks. Panics if one that it refers to is missing.
    pub(crate) fn unreferenced(&self) -> usize {
        let (log, mut objects) = (self.manifest(), self.bucket.memory.objects());
        for key in log.segments().iter().flat_map(|segment| [log.log_key(segment), log.meta_key(segment)]) {
            assert!(objects.remove(&key).is_some(), "{key} is missing");
        }
        let prefix = keys::partition_prefix(self.partition(), 1);
        objects.keys().filter(|key| key.starts_with(&prefix)).count() - 1
    }

    /// Writes a record, and waits until the leader has committed its segment.
    pub(crate) async fn upload(&self, value: &str) -> Offset {
        let offset = self.write(value).await;
        self.uploaded(offset).await;
        offset
    }

    pub(crate) async fn uploaded(&self, offset: Offset) {
        let (_, leader) = self.leader().await;
        self.eventually("it is uploaded", || {
            leader.tiering().remote_log().is_some_and(|log| log.end() > offset)
        })
        .await;
    }

    pub(crate) fn status(&self, node: i32) -> PartitionTiers {
        self.broker(node).tiering_status().first().cloned().unwrap_or_default()
    }

    pub(crate) async fn reports(&self, node: i32, words: &str) {
        self.eventually(words, || self.status(node).problem.is_some_and(|problem| problem.contains(words)))
            .await;
    }
}
