//! A cluster loses all its disks, and returns from a directory as its bucket.

use std::{collections::BTreeMap, fs, path::Path};

use quorate_core::{
    metadata::backup,
    tiered::{
        backup::{MetadataBackup, OffsetsBackup},
        keys,
    },
};
use quorate_tests::cluster::{Backend, Cluster, wait_for};
use serde_json::json;

use crate::{
    json_output::assert_stopped_fields,
    recovery::{
        runbook::{assert_prints, assert_refused, consensus, follow},
        steps::{CONFIGS, TIMEOUT, assert_records, client, produce, start_all, wipe},
    },
};

const DRY_RUN: &str = "restore --from-bucket server.properties --dry-run";

fn start(bucket: &Path) -> Cluster {
    let configs = format!(
        "{CONFIGS}quorate.tiered.url=file://{}\nquorate.tiered.backup.interval.ms=100\nquorate.tiered.segment.ms=1\n\
         log.retention.check.interval.ms=100\nshare.coordinator.state.topic.num.partitions=1\n",
        bucket.display()
    );
    let mut cluster = Cluster::prepare_with(3, &Backend::Raftrs, &configs);
    start_all(&mut cluster);
    for (topic, replicas) in [("orders", 3), ("single", 1)] {
        client(
            &cluster,
            &format!(
                "topic create {topic} --partitions 1 --replication-factor {replicas} --config remote.storage.enable=true"
            ),
        );
        produce(&cluster, topic, "a\nb\nc\n");
    }
    cluster.create_topic("local", 1, 3);
    produce(&cluster, "local", "x\ny\n");
    assert!(cluster.quorate(&["user", "create", "alice"], "a long password\n").ok);
    cluster
}

fn object(bucket: &Path, key: &str) -> Option<Vec<u8>> {
    fs::read(bucket.join(key)).ok()
}

fn backed_up_offsets(bucket: &Path) -> BTreeMap<String, i64> {
    let shards =
        (0..2).filter_map(|shard| OffsetsBackup::decode(&object(bucket, &keys::offsets_backup(shard))?).ok());
    shards.flat_map(|shard| shard.offsets).map(|(key, value)| (key.group.to_string(), value.offset)).collect()
}

fn wait_for_backups(cluster: &Cluster, bucket: &Path) {
    let expected = BTreeMap::from(
        [("billing", 2), ("cache", 2), ("queue", 1)].map(|(group, at)| (group.to_owned(), at)),
    );
    wait_for("the backups", TIMEOUT, || {
        let metadata = MetadataBackup::decode(&object(bucket, keys::METADATA_BACKUP)?).unwrap();
        let image = backup::decode(&metadata.file).unwrap().image;
        (image.topics.len() == 5 && backed_up_offsets(bucket) == expected).then_some(())
    });
    wait_for("the uploads", TIMEOUT, || {
        let plan = consensus(cluster, 1, DRY_RUN, "").stdout;
        (plan.matches("1 partition, end offsets 3, last record from").count() == 2).then_some(())
    });
}

#[test]
fn a_cluster_returns_from_its_bucket_with_records_and_offsets() {
    let directory = tempfile::tempdir().unwrap();
    let bucket = directory.path();
    let mut cluster = start(bucket);
    assert_eq!(client(&cluster, "consume orders --group billing --max 2"), "a\nb\n");
    assert_eq!(client(&cluster, "consume local --group cache --max 2"), "x\ny\n");
    assert_eq!(client(&cluster, "consume orders --share queue --from-beginning --max 1"), "a\n");
    // The stored start offset passes a record only with the next acknowledgement.
    assert_eq!(client(&cluster, "consume orders --share queue --max 1"), "b\n");
    wait_for_backups(&cluster, bucket);
    // The others are then electing a controller.
    let controller = cluster.controller();
    wipe(&mut cluster, &[controller]);
    assert_refused(
        &cluster,
        controller,
        "restore --from-bucket server.properties --yes",
        "the metadata log is not lost",
    );
    wipe(&mut cluster, &[controller % 3 + 1, (controller + 1) % 3 + 1]);

    let path = bucket.join(keys::METADATA_BACKUP);
    let intact = fs::read(&path).unwrap();
    fs::write(&path, intact.split_last().unwrap().1).unwrap();
    assert_refused(&cluster, 1, DRY_RUN, "Put an intact version back");
    fs::write(&path, intact).unwrap();
    assert_refused(&cluster, 1, "restore --from-bucket server.properties", "not confirmed");
    assert_prints(&cluster, 1, DRY_RUN, "Warning: the cluster was still running at");
    let uploaded = |topic| json!({ "topic": topic, "partitions": [{ "end_offset": 3 }] });
    let losses =
        json!({ "tiered_topics": [uploaded("orders"), uploaded("single")], "empty_topics": ["local"] });
    assert_stopped_fields(&cluster, 1, DRY_RUN, losses);
    follow(&mut cluster, "Restoring from the bucket");

    for topic in ["orders", "single"] {
        produce(&cluster, topic, "d");
        assert_records(&cluster, topic, "abcd");
    }
    produce(&cluster, "local", "z");
    assert_eq!(client(&cluster, "consume orders --group billing --offset end --max 2"), "c\nd\n");
    assert_eq!(client(&cluster, "consume local --group cache --offset end --max 1"), "z\n");
    assert_eq!(client(&cluster, "consume orders --share queue --follow --max 1"), "b\n");
    assert!(!client(&cluster, "user list").contains("alice"));
    assert_prints(&cluster, 1, DRY_RUN, "Generation 21 on");
    assert_refused(&cluster, 1, &format!("{DRY_RUN} --generation 11"), "use --generation 12");
}
