//! The requests, the claim and the verification of a bucket, on a store with faults.

use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use parking_lot::Mutex;
use quorate_protocol::bodies::{
    CreateTopicsRequest,
    create_topics_request::{CreatableTopic, CreatableTopicConfig},
    text, topic_name,
};
use uuid::Uuid;

use super::*;
use crate::{
    broker::cluster_test::{SimulatedCluster, client_identity},
    runtime::Clock,
    tiered::{keys, marker::ClusterMarker, memory::MemoryStore},
};

#[derive(Clone, Copy, Default, PartialEq)]
enum Fault {
    #[default]
    None,
    Fails(StoreErrorKind),
    IgnoresAbsent,
    IgnoresMatches,
    /// As MinIO.
    MatchesMissingKeys,
    /// As Ceph: it returns versions in quotes, and matches only those without.
    QuotesVersions,
    HangsInParts,
    LosesCompletions,
}

#[derive(Default)]
struct FaultyStore {
    memory: MemoryStore,
    fault: Mutex<Fault>,
}

impl FaultyStore {
    fn with(fault: Fault) -> Arc<Self> {
        Arc::new(Self { fault: Mutex::new(fault), ..Self::default() })
    }

    fn fault(&self) -> Result<Fault, StoreError> {
        match *self.fault.lock() {
            Fault::Fails(kind) => Err(StoreError::new(kind, "a fault")),
            fault => Ok(fault),
        }
    }
}

#[async_trait]
impl ObjectStore for FaultyStore {
    fn location(&self) -> &str {
        "file:///bucket"
    }

    async fn get(&self, key: &str, bytes_max: u64) -> Result<Object, StoreError> {
        self.fault()?;
        self.memory.get(key, bytes_max).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.memory.get_range(key, range).await
    }

    async fn put(&self, key: &str, bytes: Bytes, condition: Condition) -> Result<Version, StoreError> {
        let is_ignored = match (self.fault()?, &condition) {
            (Fault::IgnoresAbsent, Condition::Absent) | (Fault::IgnoresMatches, Condition::Matches(_)) => {
                true
            }
            (Fault::MatchesMissingKeys, _) => !self.memory.objects().contains_key(key),
            _ => false,
        };
        let version =
            self.memory.put(key, bytes, if is_ignored { Condition::None } else { condition }).await?;
        Ok(if self.fault()? == Fault::QuotesVersions { format!("\"{version}\"") } else { version })
    }

    async fn begin_upload(&self, key: &str) -> Result<String, StoreError> {
        self.memory.begin_upload(key).await
    }

    async fn put_part(
        &self,
        key: &str,
        upload: &str,
        index: usize,
        bytes: Bytes,
    ) -> Result<String, StoreError> {
        if self.fault()? == Fault::HangsInParts {
            std::future::pending::<()>().await;
        }
        self.memory.put_part(key, upload, index, bytes).await
    }

    async fn complete_upload(&self, key: &str, upload: &str, parts: Vec<String>) -> Result<(), StoreError> {
        self.memory.complete_upload(key, upload, parts).await?;
        if self.fault()? == Fault::LosesCompletions {
            std::future::pending::<()>().await;
        }
        Ok(())
    }

    async fn abort_upload(&self, key: &str, upload: &str) -> Result<(), StoreError> {
        self.memory.abort_upload(key, upload).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.memory.delete(key).await
    }

    async fn list(&self, prefix: &str, depth: Depth, token: Option<&str>) -> Result<Listing, StoreError> {
        self.memory.list(prefix, depth, token).await
    }
}

fn standalone(store: &Arc<FaultyStore>) -> (Bucket, Clock) {
    let runtime = Runtime { clock: Clock::simulated(0).0, ..Runtime::real() };
    (Bucket::standalone(store.clone(), &runtime), runtime.clock)
}

fn requests(bucket: &Bucket) -> u64 {
    bucket.metrics().operations.iter().map(|operation| operation.requests).sum()
}

/// Starts a node, or restarts it, and gives it the time to report a problem.
async fn start(cluster: &mut SimulatedCluster, node: i32, store: Option<&Arc<FaultyStore>>) {
    if cluster.nodes.contains_key(&node) {
        cluster.kill(node);
    }
    cluster.store = store.map(|store| store.clone() as Arc<dyn ObjectStore>);
    cluster.start(node).await;
    cluster.clock.sleep(Duration::from_secs(10)).await;
}

async fn one_node(store: &Arc<FaultyStore>) -> SimulatedCluster {
    let mut cluster = SimulatedCluster::new(1);
    cluster.configure =
        |config| drop(config.file.insert("quorate.tiered.url".into(), "file:///bucket".into()));
    start(&mut cluster, 1, Some(store)).await;
    cluster
}

/// Returns the result of the check, and the problem.
fn verdict(cluster: &SimulatedCluster, node: i32) -> (bool, String) {
    let broker = cluster.broker(node);
    (
        broker.bucket().is_some_and(|bucket| bucket.check().is_ok()),
        broker.bucket_problem().unwrap_or_default(),
    )
}

#[track_caller]
fn assert_refused(cluster: &SimulatedCluster, node: i32, reason: &str) {
    let (is_usable, problem) = verdict(cluster, node);
    assert!(!is_usable && problem.contains(reason), "{is_usable}: {problem}");
}

async fn create_tiered_topic(cluster: &SimulatedCluster) {
    let config = CreatableTopicConfig::default()
        .with_name(text("remote.storage.enable"))
        .with_value(Some(text("true")));
    let topic = CreatableTopic::default().with_name(topic_name("t".to_owned())).with_configs(vec![config]);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic.with_num_partitions(1).with_replication_factor(1)]);
    let deadline = cluster.clock.now().plus(Duration::from_secs(5));
    cluster.broker(1).forward(&request.with_timeout_ms(5000), &client_identity(), deadline).await.unwrap();
    assert!(cluster.broker(1).image().tiered.is_in_use());
}

#[tokio::test(start_paused = true)]
async fn a_request_is_repeated_after_a_passing_fault_unless_it_could_fail_on_its_own_success() {
    for (kind, condition, attempts) in [
        (StoreErrorKind::Unavailable, Condition::None, 3),
        (StoreErrorKind::Throttled, Condition::None, 3),
        (StoreErrorKind::Rejected, Condition::None, 1),
        (StoreErrorKind::Unavailable, Condition::Absent, 1),
        (StoreErrorKind::Throttled, Condition::Absent, 3),
    ] {
        let (bucket, _) = standalone(&FaultyStore::with(Fault::Fails(kind)));
        assert_eq!(bucket.put("k", "x".into(), condition).await.unwrap_err().kind, kind);
        assert_eq!(
            (requests(&bucket), bucket.metrics().operations[1].errors),
            (attempts, attempts),
            "{kind:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn hanging_uploads_time_out_and_delay_neither_commits_nor_reads() {
    let (bucket, clock) = standalone(&FaultyStore::with(Fault::HangsInParts));
    let parts = join_all((0..100).map(|index| bucket.put_part("k", "u", index, "x".into())));
    let others = async {
        bucket.put("manifest", "x".into(), Condition::Absent).await.unwrap();
        bucket.get("manifest", 1).await.unwrap();
        requests(&bucket)
    };
    let (parts, sent) = tokio::join!(biased; parts, clock.timeout(Duration::from_millis(1), others));
    assert_eq!(sent, Ok(16 + 2));
    assert!(parts.into_iter().all(|part| part.unwrap_err().kind == StoreErrorKind::Unavailable));
}

#[tokio::test(start_paused = true)]
async fn a_completion_whose_response_is_lost_succeeds_and_one_without_an_upload_fails() {
    let (bucket, _) = standalone(&FaultyStore::with(Fault::LosesCompletions));
    let upload = bucket.begin_upload("k").await.unwrap();
    let parts = vec![bucket.put_part("k", &upload, 0, "x".into()).await.unwrap()];
    assert_eq!(bucket.complete_upload("k", &upload, parts.clone()).await, Ok(()));
    assert_eq!(
        bucket.complete_upload("other", &upload, parts).await.unwrap_err().kind,
        StoreErrorKind::NotFound
    );
}

#[tokio::test(start_paused = true)]
async fn a_whole_listing_has_every_page() {
    let store = FaultyStore::with(Fault::None);
    (0..2001).for_each(|index| store.memory.insert(&format!("a/{index}/b"), Bytes::new()));
    let (bucket, _) = standalone(&store);
    assert_eq!(
        (bucket.list_all("a/", Depth::Children).await.unwrap().prefixes.len(), requests(&bucket)),
        (2001, 3)
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_starts_in_an_outage_and_reports_a_later_one_without_a_revocation() {
    let store = FaultyStore::with(Fault::Fails(StoreErrorKind::Unavailable));
    let cluster = one_node(&store).await;
    assert_refused(&cluster, 1, "file:///bucket is unavailable: a fault");
    assert!(cluster.broker(1).was_unfenced());
    let (bucket, settle) =
        (cluster.broker(1).bucket().unwrap(), || cluster.clock.sleep(Duration::from_secs(10)));
    for (fault, problem) in [
        (Fault::MatchesMissingKeys, ""),
        (Fault::Fails(StoreErrorKind::Rejected), "file:///bucket cannot be used: a fault"),
        (Fault::None, ""),
    ] {
        *store.fault.lock() = fault;
        let _ = bucket.get("k", 1).await;
        settle().await;
        assert_eq!(verdict(&cluster, 1), (true, problem.to_owned()));
    }
    settle().await;
    let before = requests(bucket);
    cluster.clock.sleep(Duration::from_secs(60)).await;
    assert_eq!(
        requests(bucket) - before,
        3 * 30,
        "an idle node reads `owner`, and as the controller `owner` and `challenge`"
    );
}

#[tokio::test(start_paused = true)]
async fn a_store_that_ignores_a_condition_is_not_claimed() {
    for (fault, reason) in
        [(Fault::IgnoresAbsent, "ignores If-None-Match"), (Fault::IgnoresMatches, "ignores If-Match")]
    {
        let cluster = one_node(&FaultyStore::with(fault)).await;
        assert_refused(&cluster, 1, reason);
        assert_eq!(cluster.broker(1).image().tiered.bucket, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_matches_versions_only_without_their_quotes_is_used() {
    let cluster = one_node(&FaultyStore::with(Fault::QuotesVersions)).await;
    assert_eq!(verdict(&cluster, 1), (true, String::new()));
    let bucket = cluster.broker(1).bucket().unwrap();
    let first = Condition::Matches(bucket.put("k", "a".into(), Condition::Absent).await.unwrap());
    bucket.put("k", "b".into(), first.clone()).await.unwrap();
    assert_eq!(bucket.put("k", "c".into(), first).await.unwrap_err().kind, StoreErrorKind::ConditionFailed);
}

#[tokio::test(start_paused = true)]
async fn the_prefix_of_another_cluster_is_refused_and_only_told_so() {
    let first = FaultyStore::with(Fault::None);
    let id = one_node(&first).await.broker(1).image().bootstrap.unwrap().cluster;
    for (marker, reason) in [
        (ClusterMarker::new(Uuid::max(), Uuid::max()).encode(), "belongs to another cluster, "),
        (ClusterMarker::new(id, Uuid::max()).encode(), "the same cluster.id"),
        (Bytes::from("a file of another program"), "cannot be read"),
    ] {
        let store = FaultyStore::with(Fault::None);
        store.memory.insert(keys::CLUSTER, marker.clone());
        assert_refused(&one_node(&store).await, 1, reason);
        assert_eq!(store.memory.remove(keys::CHALLENGE).is_some(), reason != "cannot be read");
        assert_eq!(Vec::from_iter(store.memory.objects().into_values()), [marker]);
    }
}

#[tokio::test(start_paused = true)]
async fn another_bucket_is_claimed_only_while_no_topic_is_tiered() {
    let [first, second, third] = [Fault::None; 3].map(FaultyStore::with);
    let mut cluster = one_node(&first).await;
    start(&mut cluster, 1, Some(&second)).await;
    assert_eq!(verdict(&cluster, 1), (true, String::new()));
    create_tiered_topic(&cluster).await;
    start(&mut cluster, 1, Some(&third)).await;
    assert_refused(&cluster, 1, "is not the bucket of this cluster");
    assert!(third.memory.objects().is_empty());
    start(&mut cluster, 1, None).await;
    assert_refused(&cluster, 1, "this node has no quorate.tiered.url");

    second.memory.remove(keys::CLUSTER);
    start(&mut cluster, 1, Some(&second)).await;
    assert_refused(&cluster, 1, "copy the object 'probes/1' to 'cluster'");
    second.memory.insert(keys::CLUSTER, second.memory.objects()["probes/1"].clone());
    cluster.clock.sleep(Duration::from_secs(10)).await;
    assert_eq!(verdict(&cluster, 1), (true, String::new()));
}

#[tokio::test(start_paused = true)]
async fn a_broker_with_a_directory_of_its_own_is_refused() {
    let mut cluster = one_node(&FaultyStore::with(Fault::None)).await;
    cluster.configure = |config| {
        config.roles.controller = false;
        config.voters.retain(|node, _| node.0 == 1);
    };
    start(&mut cluster, 4, Some(&FaultyStore::with(Fault::None))).await;
    assert_refused(&cluster, 4, "all nodes must share that directory");
    assert_eq!(verdict(&cluster, 1), (true, String::new()));
}
