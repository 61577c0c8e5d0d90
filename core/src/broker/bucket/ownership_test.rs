//! A simulated cluster beside other owners of its bucket.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;

use super::{
    Bucket,
    inspection::{Inspection, Purpose},
};
use crate::{
    broker::{
        bucket_restore::check_owner_has_stopped, cluster_test::client_identity,
        replication::replication_test::delete, tiering::testing::TieredCluster,
    },
    ids::{NodeId, Offset},
    metadata::{Image, backup, configs::resource_type::BROKER, snapshot, tiered::ownership::token_text},
    runtime::Runtime,
    tiered::{
        backup::MetadataBackup,
        keys,
        manifest::{ObjectKind, Rebuild},
        ownership::{Challenge, Ownership},
    },
};

/// Several timeouts of the owner, and the delay of a deletion.
const SETTLED: Duration = Duration::from_secs(30);

fn owner(cluster: &TieredCluster) -> Ownership {
    Ownership::from_object(&cluster.bucket.memory.objects()[keys::OWNER]).unwrap()
}

/// Makes a restore of the cluster, which does not run, the owner.
async fn lose_bucket(cluster: &TieredCluster) {
    let mut copy = owner(cluster);
    (copy.token, copy.losses) = (7, copy.losses + 1);
    cluster.bucket.memory.insert(keys::OWNER, copy.to_object());
    cluster.clock.sleep(Duration::from_secs(3)).await;
}

fn objects(cluster: &TieredCluster) -> BTreeMap<String, Bytes> {
    let mut objects = cluster.bucket.memory.objects();
    objects.remove(keys::CHALLENGE);
    objects
}

#[tokio::test(start_paused = true)]
async fn a_cluster_changes_nothing_in_the_bucket_of_another_until_its_operator_takes_it_back() {
    let cluster = TieredCluster::new(3, 1, &[]).await;
    cluster.upload("a").await;
    lose_bucket(&cluster).await;
    let before = objects(&cluster);
    let offset = cluster.write("b").await;
    cluster.create(1, "other").await.unwrap();
    cluster.clock.sleep(SETTLED).await;
    assert_eq!(objects(&cluster), before);
    let problem = cluster.broker(2).bucket_problem().unwrap();
    assert!(problem.contains(&format!("quorate.tiered.take.over={}", token_text(7))), "{problem}");

    cluster.set_config((BROKER, ""), "quorate.tiered.take.over", &token_text(7)).await;
    cluster.uploaded(offset).await;
    assert_eq!((cluster.manifest().segments().len(), cluster.broker(2).bucket_problem()), (2, None));
}

#[tokio::test(start_paused = true)]
async fn a_cluster_removes_no_prefix_while_another_has_its_bucket() {
    let cluster = TieredCluster::new(1, 1, &[]).await;
    cluster.upload("a").await;
    cluster.set_config((BROKER, ""), "quorate.tiered.topic.delete.delay.ms", "0").await;
    let manifest = cluster.manifest_key();
    lose_bucket(&cluster).await;
    delete(&cluster, "orders", 1, &client_identity()).await;
    for is_owner in [false, true] {
        cluster.clock.sleep(SETTLED).await;
        assert_eq!(objects(&cluster).contains_key(&manifest), !is_owner);
        cluster.set_config((BROKER, ""), "quorate.tiered.take.over", &token_text(7)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_owner_answers_a_claim_with_a_token_that_no_copy_has_and_reports_it() {
    let cluster = TieredCluster::new(1, 1, &[]).await;
    let (before, mut claim) = (owner(&cluster), Challenge::default());
    (claim.nonce, claim.is_rival, claim.claim, claim.losses) = (1, true, 7, 10);
    cluster.bucket.memory.insert(keys::CHALLENGE, claim.to_object());
    cluster.clock.sleep(Duration::from_secs(1)).await;
    let (after, rival) = (owner(&cluster), || cluster.broker(1).bucket().unwrap().rival());
    assert_eq!((after.answered, after.losses, after.token == before.token), (1, 10, false));
    cluster.eventually("the copy is reported", || rival().is_some()).await;
    cluster.upload("a").await;
    cluster.eventually("the copy is forgotten", || rival().is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn a_restore_is_refused_while_the_owner_runs() {
    let mut cluster = TieredCluster::new(1, 1, &[]).await;
    let runtime = Runtime { clock: cluster.clock.clone(), ..Runtime::real() };
    let bucket = Bucket::standalone(cluster.bucket.clone(), &runtime);
    let refusal = check_owner_has_stopped(&bucket, &runtime).await.unwrap_err().to_string();
    assert!(refusal.contains("--drill"), "{refusal}");
    cluster.kill(1);
    check_owner_has_stopped(&bucket, &runtime).await.unwrap();
}

/// Returns a killed cluster whose bucket was last used at another address.
async fn copy_of_a_stopped_owner() -> TieredCluster {
    killed_with_backup(|image| {
        Arc::make_mut(image.brokers.get_mut(&NodeId(1)).unwrap()).endpoints[0].host = "production".to_owned();
    })
    .await
}

async fn killed_with_backup(edit: fn(&mut Image)) -> TieredCluster {
    let mut cluster = TieredCluster::new(1, 1, &[]).await;
    cluster.upload("a").await;
    cluster.kill(1);
    let memory = &cluster.bucket.memory;
    let mut stored = MetadataBackup::decode(&memory.objects()[keys::METADATA_BACKUP]).unwrap();
    let mut image = backup::decode(&stored.file).unwrap().image;
    edit(Arc::make_mut(&mut image));
    stored.file = backup::encode(&snapshot::encode(image), 0).into();
    memory.insert(keys::METADATA_BACKUP, stored.to_object());
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_cluster_at_new_addresses_changes_nothing_in_its_bucket_without_its_operator() {
    for (is_earlier_release, is_checked) in [(false, true), (true, true), (false, false), (true, false)] {
        let mut cluster = copy_of_a_stopped_owner().await;
        let token = token_text(if is_earlier_release { 0 } else { owner(&cluster).token });
        if is_earlier_release {
            cluster.bucket.memory.remove(keys::OWNER);
        }
        let before = objects(&cluster);
        cluster.start(1).await;
        cluster.clock.sleep(SETTLED).await;
        let offset = cluster.write("b").await;
        cluster.clock.sleep(SETTLED).await;
        assert_eq!(objects(&cluster), before);
        let problem = cluster.broker(1).bucket_problem().unwrap();
        assert!(problem.contains(&format!("quorate.tiered.take.over={token}")), "{problem}");

        let (key, value) = match is_checked {
            true => ("quorate.tiered.take.over", token.as_str()),
            false => ("quorate.tiered.owner.address.check.enable", "false"),
        };
        cluster.set_config((BROKER, ""), key, value).await;
        cluster.uploaded(offset).await;
        cluster.kill(1);
        cluster.start(1).await;
        cluster.clock.sleep(SETTLED).await;
        cluster.upload("c").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_whose_last_backup_precedes_its_brokers_stays_the_owner() {
    let mut cluster = killed_with_backup(|image| {
        (image.brokers, image.topics, image.names, image.tiered) = Default::default();
    })
    .await;
    cluster.start(1).await;
    cluster.clock.sleep(SETTLED).await;
    cluster.upload("b").await;
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_backup_does_not_admit_a_copy() {
    let mut cluster = copy_of_a_stopped_owner().await;
    cluster.bucket.memory.insert(keys::METADATA_BACKUP, Bytes::from_static(b"damaged"));
    let before = (objects(&cluster), owner(&cluster).token);
    cluster.start(1).await;
    cluster.clock.sleep(SETTLED).await;
    cluster.write("b").await;
    cluster.clock.sleep(SETTLED).await;
    assert_eq!((objects(&cluster), owner(&cluster).token), before);
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_is_upgraded_at_its_addresses_becomes_the_owner() {
    let mut cluster = with_remote_records().await;
    cluster.kill(1);
    cluster.bucket.memory.remove(keys::OWNER);
    cluster.start(1).await;
    cluster.clock.sleep(SETTLED).await;
    cluster.upload("d").await;
    assert_ne!(owner(&cluster).token, 0);
}

/// Returns a cluster whose three records are only in the bucket.
async fn with_remote_records() -> TieredCluster {
    let cluster = TieredCluster::new(1, 1, &[("local.retention.ms", "1")]).await;
    for value in ["a", "b", "c"] {
        cluster.upload(value).await;
    }
    cluster.eventually("the disk has no record", || cluster.status(1).local_start == Offset(3)).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_running_owner_takes_the_bucket_and_its_log_start_back_from_a_copy_that_it_has_not_answered() {
    let cluster = with_remote_records().await;
    let (log, mut copy) = (cluster.manifest(), owner(&cluster));
    copy.token = 7;
    cluster.bucket.memory.insert(keys::OWNER, copy.to_object());
    cluster.bucket.memory.insert(&cluster.manifest_key(), log.with_log_start(Offset(3)).encode());
    cluster.clock.sleep(SETTLED).await;
    assert_ne!(owner(&cluster).token, 7);
    assert_eq!((cluster.manifest().segments(), cluster.status(1).log_start), (log.segments(), Offset(0)));
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_takes_the_bucket_back_continues_its_own_manifest() {
    let cluster = with_remote_records().await;
    let (log, memory) = (cluster.manifest(), &cluster.bucket.memory);
    lose_bucket(&cluster).await;
    let (mut other, place) = (Rebuild::of(&log), log.owner());
    other.segments[2].attempt += 1;
    for kind in [ObjectKind::Log, ObjectKind::Meta] {
        let [from, to] = [log.segments()[2], other.segments[2]].map(|segment| segment.name(kind).key(place));
        memory.insert(&to, memory.objects()[&from].clone());
    }
    let replaced = |takeover| keys::replaced_manifest(place.partition, place.tiered_epoch, takeover);
    let foreign = log.rebuilt(&other, 0).unwrap().0.with_takeover(7).encode();
    memory.insert(&replaced(0), log.encode());
    memory.insert(&cluster.manifest_key(), foreign.clone());
    cluster.set_config((BROKER, ""), "quorate.tiered.take.over", &token_text(7)).await;
    cluster.clock.sleep(SETTLED).await;
    assert_eq!((cluster.manifest().segments(), &memory.objects()[&replaced(7)]), (log.segments(), &foreign));

    memory.remove(&cluster.manifest_key());
    let runtime = Runtime { clock: cluster.clock.clone(), ..Runtime::real() };
    let bucket = Bucket::standalone(cluster.bucket.clone(), &runtime);
    let found = Inspection::of(&bucket, place, "orders", Purpose::Verification, 0).await.unwrap();
    found.repair(&bucket, &runtime).await.unwrap();
    assert_eq!(cluster.manifest().segments(), log.segments());
}

#[tokio::test(start_paused = true)]
async fn a_leader_leaves_an_older_manifest_to_the_repair() {
    let cluster = with_remote_records().await;
    let (log, key) = (cluster.manifest(), cluster.manifest_key());
    let mut older = Rebuild::of(&log);
    older.segments.truncate(1);
    let older = log.rebuilt(&older, 0).unwrap().0.encode();
    cluster.bucket.memory.insert(&key, older.clone());
    cluster.write("d").await;
    cluster.reports(1, "bucket verify --repair").await;
    assert_eq!(cluster.bucket.memory.objects()[&key], older);
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_takes_the_bucket_back_uploads_again_what_the_other_has_deleted() {
    let cluster = TieredCluster::new(1, 1, &[]).await;
    let offset = cluster.upload("a").await;
    lose_bucket(&cluster).await;
    let log = cluster.manifest();
    cluster.bucket.memory.remove(&log.log_key(&log.segments()[0]));
    cluster.set_config((BROKER, ""), "quorate.tiered.take.over", &token_text(7)).await;
    cluster.clock.sleep(SETTLED).await;
    let log = cluster.manifest();
    assert!(
        log.end() > offset && cluster.bucket.memory.objects().contains_key(&log.log_key(&log.segments()[0]))
    );
}
