//! Fences, uploads and deletions on whole nodes in one thread.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use bytes::Bytes;
use quorate_protocol::{
    batch::Batches,
    bodies::{DeleteTopicsRequest, delete_topics_request::DeleteTopicState, topic_name},
    restore_topic::RestoreTopicRequest,
};

use super::testing::{DELETE_DELAY, Fault, TieredCluster};
use crate::{
    broker::cluster_test::{client_identity, live},
    ids::{LeaderEpoch, Offset},
    metadata::configs::resource_type::{BROKER, TOPIC},
    tiered::{
        manifest::{ObjectKind, ObjectName},
        segment::SegmentMeta,
    },
};

const SECOND: Duration = Duration::from_secs(1);

/// The offsets of all batches in the bucket. Panics unless they are intact, and match their `.meta`.
fn remote_offsets(cluster: &TieredCluster) -> Vec<i64> {
    let (log, objects, mut offsets) = (cluster.manifest(), cluster.bucket.memory.objects(), Vec::new());
    for segment in log.segments() {
        let bytes = &objects[&log.log_key(segment)];
        let meta = SegmentMeta::decode(&objects[&log.meta_key(segment)]).unwrap();
        assert_eq!((meta.bytes(), segment.bytes), (bytes.len() as u64, bytes.len() as u64));
        assert_eq!((meta.end(), meta.max_timestamp()), (segment.end, segment.max_timestamp));
        for batch in Batches::of(bytes).map(Result::unwrap) {
            batch.check_crc().unwrap();
            offsets.push(batch.header().base_offset.0);
        }
    }
    offsets
}

/// Writes ten records of a megabyte into one segment, and closes it.
async fn write_two_parts(cluster: &TieredCluster) {
    cluster.set_config((BROKER, ""), "quorate.tiered.segment.ms", "3600000").await;
    for _ in 0..10 {
        cluster.write(&"x".repeat(1_000_000)).await;
    }
    cluster.set_config((BROKER, ""), "quorate.tiered.segment.ms", "1").await;
}

#[tokio::test(start_paused = true)]
async fn a_segment_costs_three_puts_and_an_idle_partition_one_listing_for_each_interval() {
    let cluster = TieredCluster::new(3, 1, &[]).await;
    let (node, _) = cluster.leader().await;
    assert_eq!(cluster.bucket.take_requests(), ["get manifest", "list", "put manifest"]);
    let index = cluster.broker(node).image().index;
    for value in ["a", "b"] {
        cluster.upload(value).await;
        assert_eq!(cluster.bucket.take_requests(), ["put log", "put meta", "put manifest"]);
    }
    assert_eq!((remote_offsets(&cluster), cluster.broker(node).image().index), (vec![0, 1], index));

    let knows_end = |node| cluster.status(node).tiered_end == Some(Offset(2));
    cluster.eventually("all replicas report the tiered end offset", || (1..=3).all(knows_end)).await;
    let (status, bytes) = (cluster.status(node), cluster.manifest().size_bytes());
    assert_eq!((status.leads, status.remote_segments, status.remote_bytes), (true, 2, bytes));
    assert_eq!((status.pending_bytes, status.lag_bytes, status.problem), (0, 0, None));
    let counts = cluster.broker(node).upload_metrics().topics[0].1;
    assert_eq!((counts.segments, counts.bytes, counts.errors), (2, bytes, 0));

    cluster.set_config((BROKER, ""), "quorate.tiered.sweep.interval.ms", "20000").await;
    cluster.clock.sleep(SECOND * 30).await;
    assert_eq!(cluster.bucket.take_requests(), ["list"]);
}

#[tokio::test(start_paused = true)]
async fn a_large_segment_is_sent_in_parts_at_the_configured_rate_and_a_failed_upload_is_aborted() {
    let cluster = TieredCluster::new(1, 1, &[]).await;
    cluster.set_config((BROKER, ""), "remote.log.manager.copy.max.bytes.per.second", "2000000").await;
    cluster.bucket.take_requests();
    cluster.bucket.inject(".log", Fault::Refuse);
    write_two_parts(&cluster).await;
    let begun = cluster.clock.now();
    cluster.uploaded(Offset(9)).await;
    // Two first parts of 8 MiB, less the burst, are paid for before the last part begins.
    let took = cluster.clock.now().since(begun);
    assert!((SECOND * 7..SECOND * 10).contains(&took), "{took:?}");

    let failed = ["begin log", "part log", "abort log"];
    let repeated = ["begin log", "part log", "part log", "complete log", "put meta", "put manifest"];
    assert_eq!(cluster.bucket.take_requests(), [&failed[..], &repeated].concat());
    assert_eq!(remote_offsets(&cluster), Vec::from_iter(0..10));
    assert_eq!((cluster.bucket.memory.incomplete_uploads(), cluster.unreferenced()), (vec![], 0));
}

#[tokio::test(start_paused = true)]
async fn a_commit_with_an_unknown_outcome_is_applied_once_and_keeps_its_segment() {
    let cluster = TieredCluster::new(1, 1, &[]).await;
    let faults = [Fault::LoseResponse, Fault::Late, Fault::Refuse];
    for (first, second) in faults.into_iter().flat_map(|first| faults.map(|second| (first, second))) {
        cluster.bucket.inject("manifest", first);
        cluster.bucket.inject("manifest", second);
        while cluster.bucket.has_faults() {
            cluster.upload("record").await;
        }
    }
    cluster.bucket.apply_late("").await;
    cluster.clock.sleep(DELETE_DELAY * 2).await;
    let (log, end) = (cluster.manifest(), cluster.replica(1).unwrap().progress().log_end.0);
    assert_eq!((remote_offsets(&cluster), cluster.unreferenced()), (Vec::from_iter(0..end), 0));
    assert_eq!((log.revision().writer, log.revision().sequence), (1, 1 + end as u64));
    assert_eq!(
        i64::from(log.settled_attempts() - log.segments()[0].attempt),
        end,
        "no segment was sent twice"
    );
    assert_eq!(cluster.status(1).problem, None);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_sweeps_the_uncommitted_objects_of_its_predecessor() {
    let mut cluster = TieredCluster::new(3, 1, &[]).await;
    cluster.upload("first").await;
    let (old, _) = cluster.leader().await;
    cluster.bucket.inject("manifest", Fault::Refuse);
    cluster.write("second").await;
    cluster.eventually("the commit has failed", || !cluster.bucket.has_faults()).await;
    cluster.kill(old);
    cluster.bucket.inject("manifest", Fault::LoseResponse);
    cluster.uploaded(Offset(1)).await;
    let (log, epoch) = (cluster.manifest(), cluster.leader().await.1.progress().leader_epoch);
    assert_eq!((log.revision().writer, log.leader_epoch(), log.segments()[1].writer), (2, epoch, 2));

    let later = ObjectName::new(Offset(2), 3, 0, ObjectKind::Log).key(log.owner());
    let others = [later, cluster.manifest_key() + ".copy"];
    others.iter().for_each(|key| cluster.bucket.memory.insert(key, Bytes::new()));
    assert_eq!(cluster.unreferenced(), 4);
    cluster.clock.sleep(SECOND * 60 + DELETE_DELAY - SECOND * 5).await;
    assert_eq!(cluster.unreferenced(), 4, "the delay applies to orphans too");
    cluster.clock.sleep(SECOND * 70).await;
    assert_eq!((remote_offsets(&cluster), cluster.unreferenced()), (vec![0, 1], 2));
    assert!(others.iter().all(|key| cluster.bucket.memory.objects().contains_key(key)));
}

#[tokio::test(start_paused = true)]
async fn a_fence_that_loses_against_a_late_commit_is_repeated() {
    let mut cluster = TieredCluster::new(3, 1, &[]).await;
    let (old, _) = cluster.leader().await;
    cluster.bucket.inject("manifest", Fault::Late);
    cluster.write("record").await;
    cluster.eventually("the commit is on its way", || !cluster.bucket.has_faults()).await;
    cluster.kill(old);
    cluster.uploaded(Offset(0)).await;
    let log = cluster.manifest();
    assert_eq!((log.revision().writer, log.revision().sequence, log.segments()[0].writer), (2, 3, 1));
    assert_eq!((remote_offsets(&cluster), cluster.unreferenced()), (vec![0], 0));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_finds_a_higher_epoch_stops() {
    for is_found_by_reader in [false, true] {
        let cluster = TieredCluster::new(1, 1, &[]).await;
        let newer = cluster.manifest().fenced(LeaderEpoch(7), 1).unwrap();
        cluster.bucket.memory.insert(&cluster.manifest_key(), newer.encode());
        if is_found_by_reader {
            cluster.broker(1).parts.get().unwrap().tiering.reload(cluster.partition());
        } else {
            cluster.write("record").await;
        }
        cluster.reports(1, "higher leader epoch 7").await;
        cluster.bucket.take_requests();
        cluster.write("record").await;
        cluster.clock.sleep(DELETE_DELAY * 2).await;
        assert_eq!((cluster.bucket.take_requests(), cluster.manifest()), (vec![], newer));
        assert_eq!(cluster.status(1).tiered_end.unwrap_or_default(), Offset(0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_manifest_is_not_created_and_tiering_resumes_when_it_is_restored() {
    let mut cluster = TieredCluster::new(3, 1, &[("local.retention.ms", "0")]).await;
    cluster.upload("remote").await;
    let is_remote_only = |node| cluster.status(node).local_start == Offset(1);
    cluster.eventually("it is deleted from the disks", || (1..=3).all(is_remote_only)).await;
    let (key, (old, _)) = (cluster.manifest_key(), cluster.leader().await);
    let manifest = cluster.bucket.memory.remove(&key).unwrap();
    cluster.write("local").await;
    cluster.reports(old, "manifest is missing").await;

    cluster.kill(old);
    let (new, _) = cluster.leader().await;
    cluster.reports(new, "manifest is missing").await;
    assert!(!cluster.bucket.memory.objects().contains_key(&key));
    cluster.bucket.memory.insert(&key, manifest.slice(1..));
    cluster.reports(new, "the object is damaged").await;
    cluster.bucket.memory.insert(&key, manifest);
    cluster.uploaded(Offset(1)).await;
    assert_eq!(remote_offsets(&cluster), [0, 1]);
    cluster.eventually("the problem has ended", || cluster.status(new).problem.is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn the_manifest_follows_the_log_start_offset_and_objects_are_deleted_after_the_delay() {
    let cluster = TieredCluster::new(1, 1, &[]).await;
    for value in ["a", "b", "c"] {
        cluster.upload(value).await;
    }
    let leader = cluster.replica(1).unwrap();
    leader.delete_records(Some(Offset(2))).unwrap();
    cluster.eventually("it follows", || cluster.manifest().log_start() == Offset(2)).await;
    cluster.clock.sleep(DELETE_DELAY - SECOND).await;
    assert_eq!((remote_offsets(&cluster), cluster.unreferenced()), (vec![2], 4));
    cluster.clock.sleep(SECOND * 2).await;
    let metrics = cluster.broker(1).upload_metrics();
    assert_eq!((cluster.unreferenced(), metrics.deleted_objects, metrics.pending_deletions), (0, 4, 0));

    cluster.set_config((TOPIC, "orders"), "remote.log.copy.disable", "true").await;
    for value in ["d", "e"] {
        cluster.write(value).await;
    }
    leader.delete_records(Some(Offset(4))).unwrap();
    cluster.eventually("it passes the tiered end offset", || cluster.manifest().end() == Offset(4)).await;
    cluster.set_config((TOPIC, "orders"), "remote.log.copy.disable", "false").await;
    cluster.uploaded(Offset(4)).await;
    assert_eq!((cluster.manifest().log_start(), remote_offsets(&cluster)), (Offset(4), vec![4]));
}

#[tokio::test(start_paused = true)]
async fn the_objects_of_a_failed_upload_are_deleted_even_if_they_arrive_after_their_deletion() {
    let cluster = TieredCluster::new(1, 1, &[]).await;
    cluster.bucket.inject(".log", Fault::Late);
    cluster.upload("record").await;
    cluster.clock.sleep(120 * SECOND + 2 * DELETE_DELAY).await;
    cluster.bucket.apply_late("").await;
    assert_eq!(cluster.unreferenced(), 1);
    cluster.set_config((BROKER, ""), "quorate.tiered.sweep.interval.ms", "1000").await;
    cluster.eventually("a sweep finds it", || cluster.unreferenced() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_segment_is_stored_once_however_often_its_metadata_fails() {
    let cluster = TieredCluster::new(1, 1, &[]).await;
    (0..5).for_each(|_| cluster.bucket.inject(".meta", Fault::Refuse));
    cluster.upload("record").await;
    assert_eq!((cluster.bucket.has_faults(), cluster.unreferenced()), (false, 0));
}

#[tokio::test(start_paused = true)]
async fn a_segment_that_is_deleted_while_its_metadata_fails_is_stored_again() {
    use crate::tiered::store::ObjectStore as _;
    let cluster = TieredCluster::new(1, 1, &[]).await;
    (0..5).for_each(|_| cluster.bucket.inject(".meta", Fault::Refuse));
    let offset = cluster.write("record").await;
    let stored = || cluster.bucket.memory.objects().into_keys().find(|key| key.ends_with(".log"));
    cluster.eventually("the batches are stored", || stored().is_some()).await;
    cluster.bucket.memory.delete(&stored().unwrap()).await.unwrap();
    cluster.uploaded(offset).await;
    assert_eq!(stored(), cluster.manifest().segments().first().map(|one| cluster.manifest().log_key(one)));
}

#[tokio::test(start_paused = true)]
async fn a_sweep_follows_the_commit_that_supersedes_a_failed_upload() {
    let cluster = TieredCluster::new(1, 1, &[]).await;
    (0..1000).for_each(|_| cluster.bucket.inject(".meta", Fault::Refuse));
    cluster.write("record").await;
    cluster.clock.sleep(300 * SECOND).await;
    assert_eq!(cluster.unreferenced(), 1);
    cluster.replica(1).unwrap().delete_records(None).unwrap();
    cluster.clock.sleep(60 * SECOND + 2 * DELETE_DELAY).await;
    assert_eq!(cluster.unreferenced(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_whole_segment_of_a_failed_upload_stays_until_another_has_its_records() {
    let cluster = TieredCluster::new(1, 1, &[]).await;
    (0..1000).for_each(|_| cluster.bucket.inject(".meta", Fault::Late));
    cluster.write("record").await;
    cluster.eventually("the batches are stored", || cluster.unreferenced() > 0).await;
    cluster.clock.sleep(SECOND).await;
    cluster.bucket.apply_late("").await;
    cluster.clock.sleep(120 * SECOND + 2 * DELETE_DELAY).await;
    assert!(cluster.manifest().segments().is_empty());
    assert_eq!(cluster.broker(1).upload_metrics().deleted_objects, 0);
}

#[tokio::test(start_paused = true)]
async fn no_segment_is_read_or_sent_during_an_outage() {
    let cluster = TieredCluster::new(1, 1, &[]).await;
    cluster.bucket.is_down.store(true, Relaxed);
    cluster.write("record").await;
    cluster.reports(1, "no response").await;
    cluster.clock.sleep(SECOND * 5).await;
    cluster.bucket.take_requests();
    cluster.write("record").await;
    cluster.clock.sleep(SECOND * 60).await;
    assert_eq!(cluster.bucket.take_requests(), [""; 0]);
    let status = cluster.status(1);
    assert!(status.lag_bytes > 0 && status.lag > SECOND * 59, "{status:?}");

    cluster.bucket.is_down.store(false, Relaxed);
    cluster.uploaded(Offset(1)).await;
    assert_eq!(remote_offsets(&cluster), [0, 1]);
    cluster.eventually("the problem has ended", || cluster.status(1).problem.is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn a_damaged_local_segment_is_uploaded_from_another_replica() {
    let cluster = TieredCluster::new(3, 1, &[("remote.log.copy.disable", "true")]).await;
    cluster.write(&"x".repeat(1000)).await;
    let (node, leader) = cluster.leader().await;
    let file = leader.with_log(|log, _| log.dir().join(format!("{:020}.log", 0)));
    cluster.disks[&node].flip_bit(&file, 500, 1).unwrap();
    cluster.set_config((TOPIC, "orders"), "remote.log.copy.disable", "false").await;
    cluster.eventually("it is uploaded", || cluster.manifest().end() == Offset(1)).await;
    assert_eq!((remote_offsets(&cluster), cluster.manifest().segments()[0].writer), (vec![0], 2));
}

#[tokio::test(start_paused = true)]
async fn no_manifest_is_written_after_its_topic_has_stopped_being_tiered() {
    let cluster = TieredCluster::new(1, 1, &[("remote.log.delete.on.disable", "true")]).await;
    cluster.bucket.is_down.store(true, Relaxed);
    cluster.write("record").await;
    cluster.reports(1, "no response").await;
    cluster.set_config((TOPIC, "orders"), "remote.storage.enable", "false").await;
    cluster.bucket.take_requests();
    cluster.bucket.is_down.store(false, Relaxed);
    cluster.until("the prefix is removed", |image| image.tiered.retired.is_empty()).await;
    assert!(!cluster.bucket.take_requests().contains(&"put manifest".to_owned()));
    assert_eq!(
        (cluster.broker(1).tiering_status(), cluster.broker(1).upload_metrics().topics),
        (vec![], vec![])
    );
}

#[tokio::test(start_paused = true)]
async fn the_prefix_of_a_deleted_topic_stays_if_the_metadata_has_lost_its_restore() {
    let cluster = TieredCluster::new(1, 1, &[]).await;
    cluster.upload("record").await;
    let (key, log) = (cluster.manifest_key(), cluster.manifest());
    let has_segment = || cluster.bucket.memory.objects().contains_key(&log.log_key(&log.segments()[0]));
    let deadline = || cluster.clock.now().plus(10 * SECOND);
    let topic = DeleteTopicState::default().with_name(Some(topic_name("orders")));
    let deletion = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
    cluster.broker(1).forward(&deletion, &client_identity(), deadline()).await.unwrap();
    cluster.clock.sleep(SECOND).await;
    // The fence of a restored leader.
    cluster.bucket.memory.insert(&key, log.fenced(LeaderEpoch(1 << 20), 1).unwrap().encode());
    cluster.bucket.damaged_reads.lock().push("manifest");
    cluster.set_config((BROKER, ""), "quorate.tiered.topic.delete.delay.ms", "0").await;
    cluster.clock.sleep(30 * SECOND).await;
    assert!(has_segment());

    let mut restore = RestoreTopicRequest::default();
    "orders".clone_into(&mut restore.topic);
    cluster.broker(1).forward(&restore, &client_identity(), deadline()).await.unwrap();
    cluster.until("it is restored", |image| image.topic("orders").is_some()).await;
    cluster.clock.sleep(5 * SECOND).await;
    cluster.broker(1).forward(&deletion, &client_identity(), deadline()).await.unwrap();
    cluster.eventually("the next deletion removes it", || !has_segment()).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_broker_fences_hundreds_of_partitions_in_parallel() {
    let mut cluster = TieredCluster::new(1, 200, &[]).await;
    let fenced = |cluster: &TieredCluster, writer| {
        let replicas = cluster.broker(1).partitions.of_topic(cluster.partition().topic).0;
        replicas
            .iter()
            .filter_map(|replica| replica.tiering().remote_log())
            .filter(|log| log.revision().writer >= writer)
            .count()
    };
    cluster.eventually("all are created", || fenced(&cluster, 1) == 200).await;
    cluster.kill(1);
    cluster.start(1).await;
    cluster.until("it runs", |image| live(image) == 1 && image.topic("orders").is_some()).await;
    cluster.eventually("one is fenced", || fenced(&cluster, 2) > 0).await;
    let begun = cluster.clock.now();
    cluster.eventually("all are fenced", || fenced(&cluster, 2) == 200).await;
    // Simulated time: two requests for each, one after the other, would take 12 s.
    assert!(cluster.clock.now().since(begun) < SECOND * 2);
}
