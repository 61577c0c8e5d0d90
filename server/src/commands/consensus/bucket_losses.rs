//! Prints what a cluster loses when it is restored from its bucket. The text has the same length for any number of partitions.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use chrono::DateTime;
use quorate_client::terminal::{Printer, plural::plural, units};
use quorate_core::{
    broker::{bucket::inspection::Inspection, bucket_restore::BucketBackup},
    ids::PartitionId,
    metadata::{
        Image,
        configs::keys::{
            QUORATE_FIRST_USERS_FILE, QUORATE_TIERED_BACKUP_CREDENTIALS, QUORATE_TIERED_BACKUP_INTERVAL_MS,
        },
        image::Topic,
        internal_topics::is_internal,
        tiered::is_backed_up,
    },
};
use serde_json::{Value, json};

use super::summary::{LISTED_MAX, print_list};
use crate::{commands::bucket, config::ServerConfig};

/// The partitions of a topic whose ends are listed.
const ENDS_MAX: usize = 8;
/// Twice the default interval of the offsets' backups.
const RECENT_WRITE_MS: i64 = 600_000;

/// `image` is the origin of the restored generation.
pub(super) fn print(
    backup: &BucketBackup,
    image: &Image,
    config: &ServerConfig,
    is_drill: bool,
    now_ms: i64,
    out: &mut Printer,
) {
    outputln!("The metadata is from {}.", time(backup.metadata.created_ms, now_ms));
    let topics = image.names.keys().filter(|name| !is_internal(name)).filter_map(|name| image.topic(name));
    let (tiered, local): (Vec<_>, Vec<_>) = topics.partition(|topic| image.tiered.epoch(topic.id).is_some());
    let (backed_up, local): (Vec<_>, Vec<_>) =
        local.into_iter().partition(|topic| is_backed_up(image, topic));
    out.set(json!({
        "metadata_created_ms": backup.metadata.created_ms,
        "tiered_topics": Value::from_iter(tiered.iter().map(|topic| topic_json(backup, topic))),
        "backed_up_topics": Value::from_iter(backed_up.iter().map(|topic| topic_json(backup, topic))),
        "empty_topics": Vec::from_iter(local.iter().map(|topic| topic.name.to_string())),
        "lost_credential_count": backup.omitted_credentials,
        "unknown_prefixes": Value::from_iter(backup.unknown.iter().map(|(prefix, name)| json!({ "prefix": prefix, "topic": name }))),
    }));
    if !tiered.is_empty() {
        outputln!("Tiered topics lose the records that were not uploaded:");
    }
    tiered.iter().take(LISTED_MAX).for_each(|topic| outputln!("  {}", describe_topic(backup, topic, now_ms)));
    if tiered.len() > LISTED_MAX {
        outputln!("  and {}", plural(tiered.len() - LISTED_MAX, "more topic"));
    }
    bucket::print_faults(&backup.inspections, backup, out);
    if backup.inspections.iter().any(Inspection::needs_repair) {
        outputln!(
            "{}",
            match is_drill {
                true =>
                    "A drill repairs no manifest, so these partitions may not serve. 'quorate bucket verify --repair FILE' \
                     rebuilds them in the owner's bucket.",
                false => "The restore rebuilds these manifests from the segments that exist.",
            }
        );
    }
    print_list(
        "Compacted topics return from their backups",
        backed_up.iter().map(|topic| describe_topic(backup, topic, now_ms)),
    );
    print_list("Topics that are not tiered return empty", local.iter().map(|topic| &topic.name));
    print_offsets(backup, image, now_ms, out);
    outputln!(
        "Transactions are not restored: open ones end, one may be restored in only some of its partitions, and their producers \
         must restart."
    );
    print_credentials(backup, config);
    let copies = image.mirrors.topics.iter().filter(|(_, topic)| topic.state().is_copy());
    let copies = Vec::from_iter(copies.filter_map(|(id, _)| Some(image.topics.get(id)?.name.to_string())));
    out.set(json!({ "halted_topics": copies }));
    print_list("Mirrored topics halt until 'quorate mirror resync'", copies);
    let unknown = backup.unknown.iter().map(|(prefix, name)| match name {
        Some(name) => format!("{prefix} ({name})"),
        None => prefix.clone(),
    });
    print_list("Prefixes that the metadata lacks, which are neither restored nor deleted", unknown);
    warn_of_recent_writes(backup, is_drill, now_ms, out);
}

fn topic_json(backup: &BucketBackup, topic: &Topic) -> Value {
    let partitions = (0..).take(topic.partitions.len()).map(|index| {
        let log = backup.partitions.get(&PartitionId { topic: topic.id, index });
        let (end, newest_ms) = log.map_or((0, None), |log| (log.end.0, log.newest_ms));
        json!({ "partition": index, "end_offset": end, "newest_record_ms": newest_ms })
    });
    json!({ "topic": topic.name.to_string(), "partitions": Vec::from_iter(partitions) })
}

fn describe_topic(backup: &BucketBackup, topic: &Topic, now_ms: i64) -> String {
    let ids = (0..).take(topic.partitions.len()).map(|index| PartitionId { topic: topic.id, index });
    let logs: Vec<_> = ids.map(|id| backup.partitions.get(&id)).collect();
    let ends: Vec<i64> = logs.iter().map(|log| log.map_or(0, |log| log.end.0)).collect();
    let ends = match (ends.iter().min(), ends.iter().max()) {
        (Some(min), Some(max)) if ends.len() > ENDS_MAX => format!("{min} to {max}"),
        _ => Vec::from_iter(ends.iter().map(i64::to_string)).join(" "),
    };
    let mut line = format!("{}: {}, end offsets {ends}", topic.name, plural(logs.len(), "partition"));
    let times: Vec<i64> = logs.iter().filter_map(|log| (*log)?.newest_ms).collect();
    let (Some(&earliest), Some(&latest)) = (times.iter().min(), times.iter().max()) else {
        return line + ", no uploaded record";
    };
    line += &format!(", last record from {}", time(latest, now_ms));
    if earliest / 1000 < latest / 1000 {
        line += &format!(", in one partition from {}", time(earliest, now_ms));
    }
    if times.len() < logs.len() {
        line += &format!(", no uploaded record in {}", plural(logs.len() - times.len(), "partition"));
    }
    line
}

fn print_offsets(backup: &BucketBackup, image: &Image, now_ms: i64, out: &mut Printer) {
    let (mut groups, mut lowered) = (BTreeSet::new(), BTreeMap::<&str, usize>::new());
    for (key, stored) in backup.offsets.values().flat_map(|shard| &shard.offsets) {
        let Some(restore) = image.tiered.restores.get(&key.topic) else { continue };
        groups.insert(&key.group);
        if stored.offset > restore.end(key.partition).0 {
            *lowered.entry(&key.group).or_default() += 1;
        }
    }
    let latest = backup.offsets.values().map(|shard| shard.created_ms).max().filter(|_| !groups.is_empty());
    let items = lowered.iter().map(|(group, count)| json!({ "group": group, "partition_count": count }));
    out.set(
        json!({ "group_count": groups.len(), "offsets_created_ms": latest, "lowered_groups": Vec::from_iter(items) }),
    );
    let Some(latest) = latest else {
        return outputln!(
            "The bucket has no offsets of groups: consumers start as auto.offset.reset selects."
        );
    };
    outputln!(
        "The offsets of {} are from {}. Commits of the last {} are lost, so consumers repeat records.",
        plural(groups.len(), "group"),
        time(latest, now_ms),
        QUORATE_TIERED_BACKUP_INTERVAL_MS.name
    );
    let lowered = lowered.iter().map(|(group, count)| format!("{group} ({})", plural(*count, "partition")));
    print_list("Groups whose offsets are lowered to the restored ends", lowered);
}

fn print_credentials(backup: &BucketBackup, config: &ServerConfig) {
    if backup.omitted_credentials == 0 {
        return;
    }
    let key = QUORATE_FIRST_USERS_FILE.name;
    let remedy = if config.file.contains_key(key) {
        format!("The users of {key} are created again")
    } else {
        format!(
            "Log in as a super user with a certificate or a static password, or set {key} on the controllers"
        )
    };
    outputln!(
        "All SCRAM users, delegation tokens and secrets in dynamic configs are lost, {} in all, because {} was false. {remedy}.",
        backup.omitted_credentials,
        QUORATE_TIERED_BACKUP_CREDENTIALS.name
    );
}

fn warn_of_recent_writes(backup: &BucketBackup, is_drill: bool, now_ms: i64, out: &mut Printer) {
    let offsets = backup.offsets.values().map(|shard| shard.created_ms);
    let records = backup.partitions.values().filter_map(|log| log.newest_ms);
    let latest = offsets.chain(records).fold(backup.metadata.created_ms, i64::max);
    out.set(json!({ "last_write_ms": latest }));
    if is_drill {
        outputln!("This is a drill: the new cluster reads the bucket, and never writes to it.");
    } else if now_ms.saturating_sub(latest) < RECENT_WRITE_MS {
        outputln!(
            "Warning: the cluster was still running at {}. Make sure that all its nodes are stopped: the restored cluster takes \
             over the bucket.",
            time(latest, now_ms)
        );
    }
}

/// `2026-01-31 12:00:00 UTC (2 min 5 s ago)`.
fn time(ms: i64, now_ms: i64) -> String {
    let date = DateTime::from_timestamp(ms.div_euclid(1000), 0).unwrap_or_default();
    match u64::try_from(now_ms.saturating_sub(ms)) {
        Ok(age) => format!("{date} ({} ago)", units::duration(Duration::from_millis(age))),
        Err(_) => date.to_string(),
    }
}
