//! Invariants 70 to 72, 75 and 79: each change of the bucket is checked in the order in which it has taken effect.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use quorate_consensus::{
    ids::{Offset, PartitionId, TopicId},
    runtime::Moment,
};
use quorate_core::{
    metadata::{Image, settings::is_cleanup_paused},
    protocol::batch::Batches,
    tiered::{
        envelope::FormatError,
        keys,
        manifest::{Manifest, ObjectName, RemoteLog, RemoteSegment},
    },
};

use super::VisibleBatches;
use crate::{
    Violation,
    cluster::SimulatedCluster,
    invariants::ensure,
    tiering::{Change, LISTING_AGE_MAX_MS, NO_NODE, Tiering, UNKNOWN_TOPIC},
};

/// The time in which a pause reaches every node, and the earlier requests end.
const PAUSE_DELAY: Duration = Duration::from_secs(30);

/// A topic and one of its tiered epochs.
type Prefix = (TopicId, u32);

/// State of the checks.
#[derive(Default)]
pub(super) struct Observed {
    /// The number of changes that were checked.
    checked: usize,
    /// The objects of topics, and when they were written.
    objects: BTreeMap<String, (Bytes, Moment)>,
    /// The last manifest of each partition and tiered epoch, before the removal of its prefix.
    manifests: BTreeMap<(PartitionId, u32), RemoteLog>,
    /// Their highest ends, also after the removal: a leader without metadata may begin a manifest again.
    pub(super) ends: BTreeMap<(PartitionId, u32), Offset>,
    /// The time at which the metadata has begun the removal of a prefix.
    removals: BTreeMap<Prefix, Moment>,
    /// The time since which the cleanup is paused.
    paused_since: Option<Moment>,
    /// A rebuild keeps the objects of earlier writers.
    has_rebuilds: bool,
}

impl Observed {
    pub(super) fn follow(&mut self, image: &Image, now: Moment) {
        self.paused_since = self.paused_since.or(Some(now)).filter(|_| is_cleanup_paused(image));
        for (prefix, _) in image.tiered.retired.iter().filter(|(_, retired)| retired.is_removing) {
            self.removals.entry(*prefix).or_insert(now);
        }
    }

    fn check_deletion(&self, prefix: Prefix, Change { origin, key, .. }: &Change) -> Result<(), Violation> {
        let node = origin.node;
        ensure!(75, prefix.0 != UNKNOWN_TOPIC, "node {node} has deleted {key}, of a topic that no image has");
        ensure!(
            75,
            !key.ends_with("/manifest"),
            "node {node} has deleted {key} before the removal of its prefix"
        );
        let is_paused = self.paused_since.is_some_and(|since| origin.at.since(since) > PAUSE_DELAY);
        ensure!(79, !is_paused, "node {node} has deleted {key} during the pause of the cleanup");
        ensure!(
            72,
            !self.is_referenced(prefix, key),
            "node {node} has deleted {key}, which the manifest has"
        );
        Ok(())
    }

    /// Returns the number of new segments.
    fn check_commit(&mut self, key: &str, bytes: &[u8], visible: &VisibleBatches) -> Result<u64, Violation> {
        let log = self.load(bytes).map_err(|error| Violation::new(72, format!("{key}: {error}")))?;
        let place = (log.owner().partition, log.owner().tiered_epoch);
        ensure!(70, keys::manifest(place.0, place.1) == key, "{key} is the manifest of {place:?}");
        tracing::debug!("{key} has the offsets {} to {}", log.log_start(), log.end());
        let before = self.manifests.insert(place, log.clone());
        // The restore of a topic adds the segments that its manifest lacks.
        let is_extended =
            |before: &RemoteLog| before.revision().writer < log.revision().writer && before.end() < log.end();
        self.has_rebuilds |= log.takeover() != 0 || before.as_ref().is_some_and(is_extended);
        check_chain(key, before.as_ref(), &log)?;
        let known = before.as_ref().map_or(&[][..], RemoteLog::segments);
        let mut count = 0;
        for segment in log.segments().iter().filter(|segment| !known.contains(segment)) {
            self.check_segment(&log, segment, visible)?;
            count += 1;
        }
        Ok(count)
    }

    fn check_segment(
        &self,
        log: &RemoteLog,
        segment: &RemoteSegment,
        visible: &VisibleBatches,
    ) -> Result<(), Violation> {
        let key = log.log_key(segment);
        let missing =
            [key.clone(), log.meta_key(segment)].into_iter().find(|key| !self.objects.contains_key(key));
        ensure!(72, missing.is_none(), "a manifest is committed without {missing:?}");
        let Some((bytes, _)) = self.objects.get(&key) else { return Ok(()) };
        let mut next = segment.base;
        for batch in Batches::of(bytes) {
            let batch = batch.map_err(|error| Violation::new(71, format!("{key}: {error}")))?;
            let header = batch.header();
            // The log start offset may cut the first batch.
            let is_first = next == segment.base && (header.base_offset..header.next_offset()).contains(&next);
            ensure!(71, is_first || header.base_offset == next, "{key}: {header:?} follows offset {next}");
            let was_visible = visible.contains(log.owner().partition, &batch);
            ensure!(71, was_visible, "{key}: no replica has had {header:?} below its high watermark");
            next = header.next_offset();
        }
        let found = (next, bytes.len() as u64);
        ensure!(
            71,
            found == (segment.end, segment.bytes),
            "{key} has the end and size {found:?}: {segment:?}"
        );
        Ok(())
    }

    fn load(&self, head: &[u8]) -> Result<RemoteLog, FormatError> {
        let manifest = Manifest::decode(head)?;
        let page = |key: &String| Some(self.objects.get(key)?.0.clone());
        let pages: Vec<Bytes> = manifest.page_keys().iter().filter_map(page).collect();
        RemoteLog::assemble(manifest, &pages)
    }

    /// Returns the manifest beside an object, and the name of that.
    fn manifest_beside<'a>(
        &self,
        (topic, tiered_epoch): Prefix,
        key: &'a str,
    ) -> Option<(&RemoteLog, &'a str)> {
        let mut parts = key.rsplit('/');
        let (name, index) = (parts.next()?, parts.next()?.parse().ok()?);
        Some((self.manifests.get(&(PartitionId { topic, index }, tiered_epoch))?, name))
    }

    fn is_referenced(&self, prefix: Prefix, key: &str) -> bool {
        self.manifest_beside(prefix, key).is_some_and(|(log, name)| {
            name == "manifest" || ObjectName::parse(name).is_some_and(|name| log.references(&name))
        })
    }

    /// Returns whether no other object is known to have the records of this one.
    fn may_be_only_copy(&self, prefix: Prefix, key: &str) -> bool {
        let is_beyond =
            |(log, name): (&RemoteLog, _)| ObjectName::parse(name).is_some_and(|name| name.base >= log.end());
        self.has_rebuilds
            || self.paused_since.is_some()
            || self.manifest_beside(prefix, key).is_some_and(is_beyond)
    }
}

pub(super) fn check_changes(cluster: &mut SimulatedCluster, tiering: &Tiering) -> Result<(), Violation> {
    let observed = &mut cluster.checker.tiering.bucket;
    for change in tiering.store.changes(observed.checked) {
        observed.checked += 1;
        let key = &change.key;
        tracing::debug!(node = %change.origin.node, bytes = change.bytes.as_ref().map(|bytes| bytes.len()), "{key} has changed");
        let Some(prefix) = keys::parse_topic_prefix(key) else { continue };
        let is_removed = observed.removals.contains_key(&prefix);
        let Some(bytes) = &change.bytes else {
            if change.origin.node == NO_NODE {
                observed.manifests.retain(|(id, tiered_epoch), _| keys::manifest(*id, *tiered_epoch) != *key);
                observed.has_rebuilds = true;
            } else if !is_removed {
                observed.check_deletion(prefix, &change)?;
            }
            cluster.counts.deleted_objects += u64::from(!is_removed);
            cluster.counts.removed_objects += u64::from(is_removed);
            observed.objects.remove(key);
            continue;
        };
        let before = observed.objects.insert(key.clone(), (bytes.clone(), change.origin.at));
        if let Ok(head) = Manifest::decode(bytes) {
            let end = observed.ends.entry((head.owner().partition, head.owner().tiered_epoch)).or_default();
            *end = head.end().max(*end);
        }
        if !key.ends_with("/manifest") {
            ensure!(
                71,
                before.is_none_or(|(before, _)| before == bytes),
                "{key} is written again with other bytes"
            );
        } else if !is_removed {
            cluster.counts.segments += observed.check_commit(key, bytes, &tiering.visible.lock())?;
        }
    }
    Ok(())
}

/// A manifest succeeds the one that it replaces, and keeps its segments above the log start offset.
fn check_chain(key: &str, before: Option<&RemoteLog>, log: &RemoteLog) -> Result<(), Violation> {
    let (old, new) = (before.map(RemoteLog::revision).unwrap_or_default(), log.revision());
    let is_same_writer =
        (new.leader_epoch, new.writer, new.writer_id) == (old.leader_epoch, old.writer, old.writer_id);
    let is_fence = new.writer > old.writer && (before.is_none() || new.leader_epoch >= old.leader_epoch);
    ensure!(
        70,
        new.sequence == old.sequence + 1 && (is_same_writer || is_fence),
        "{key}: {new:?} replaces {old:?}"
    );
    let Some(before) = before else { return Ok(()) };
    let (old, new) = (before.log_start()..before.end(), log.log_start()..log.end());
    ensure!(70, new.start >= old.start && new.end >= old.end, "{key}: the offsets {old:?} became {new:?}");
    let mut kept = before.segments().iter().filter(|segment| segment.end > new.start);
    let lost = kept.find(|segment| !log.segments().contains(segment));
    ensure!(70, lost.is_none(), "{key} has the offsets {new:?}, and no longer {lost:?}");
    Ok(())
}

/// Returns the current manifest of a tiered partition.
pub(super) fn manifest(cluster: &SimulatedCluster, id: PartitionId) -> Option<&RemoteLog> {
    let tiered_epoch = cluster.expected.newest().tiered.epoch(id.topic)?;
    cluster.checker.tiering.bucket.manifests.get(&(id, tiered_epoch))
}

/// Returns the batches of all segments of a manifest.
pub(super) fn batches(cluster: &SimulatedCluster, log: &RemoteLog) -> Vec<u8> {
    let objects = &cluster.checker.tiering.bucket.objects;
    let objects =
        log.segments().iter().filter_map(|segment| Some(&objects.get(&log.log_key(segment))?.0[..]));
    objects.collect::<Vec<_>>().concat()
}

/// Describes an object that must still be deleted.
pub(super) fn garbage(cluster: &SimulatedCluster, tiering: &Tiering) -> Option<String> {
    let (observed, image) = (&cluster.checker.tiering.bucket, cluster.expected.newest());
    if tiering.store.has_late_requests() {
        return Some("a request has yet to take effect".to_owned());
    }
    // The delay counts from the time of the controller, whose clock may have been ahead.
    let due = image
        .tiered
        .retired
        .iter()
        .find(|(_, prefix)| prefix.since_ms <= Some(cluster.shared.clock.wall_ms()));
    if let Some(retired) = due.filter(|_| !is_cleanup_paused(&image)) {
        return Some(format!("{retired:?} is not removed"));
    }
    observed.objects.iter().find_map(|(key, (_, written))| {
        let prefix = keys::parse_topic_prefix(key)?;
        let is_kept = match observed.removals.get(&prefix) {
            // The delay of a removal is meant to exceed the age of every request and listing. Here it does not.
            Some(began) => began.since(*written) < Duration::from_millis(LISTING_AGE_MAX_MS),
            None if image.tiered.retired.contains_key(&prefix) => true,
            None => {
                prefix.0 == UNKNOWN_TOPIC
                    || observed.is_referenced(prefix, key)
                    || observed.may_be_only_copy(prefix, key)
            }
        };
        (!is_kept).then(|| format!("the bucket has {key} since {written:?}, which nothing refers to"))
    })
}
