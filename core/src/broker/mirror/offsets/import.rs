//! One import: lists the source's groups, reads their offsets, finds those that differ, and writes them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures_util::future::join_all;
use quorate_protocol::{
    errors::ErrorCode,
    offset_fetch::{FetchedGroup, FetchedOffset},
    topics::TopicRef,
};

use super::{
    OffsetImports,
    controller::create_offsets_topic,
    high_watermarks::Leaders,
    shares::Settled,
    source_groups::{self, CONCURRENT_REQUESTS_MAX, GROUPS_PER_REQUEST, Listing},
};
use crate::{
    broker::{
        coordinator::groups::GroupShards,
        mirror_source::{GroupKind, SourceClient, SourceError, printable},
        replication::Replication,
        share_state::ShareStateClient,
    },
    coordinator::group::{
        partition_of_group,
        request::{GroupId, HighWatermarks, ImportOffsets, ImportedOffsets, SourceOffset},
    },
    ids::{NodeId, PartitionId, TopicId},
    metadata::{
        Image,
        configs::keys,
        internal_topics::CONSUMER_OFFSETS,
        mirror::{MirrorSpec, MirrorState, MirroredTopic, report::GroupsReport},
    },
    runtime::Moment,
};

/// Limits the time of a shard's thread for one request to about a millisecond.
const OFFSETS_PER_CALL: usize = 2000;
/// The offsets that differ are written when they have this size, and at the end.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// The groups that a report names. A promotion gets all, because it compares the offsets of the others.
const MOVED_GROUPS_MAX: usize = 100;

/// The connections of a mirror's imports.
pub(super) struct Importer {
    pub(super) replication: Arc<Replication>,
    pub(super) mirror: Arc<str>,
    pub(super) groups: Arc<GroupShards>,
    pub(super) share_state: Arc<ShareStateClient>,
    pub(super) source: SourceClient,
    pub(super) leaders: Leaders,
    /// This broker's groups that had offsets of the mirror's topics when they were last read.
    pub(super) known: BTreeMap<GroupId, GroupKind>,
    pub(super) settled: Settled,
    /// The groups whose configs have been compared since `configured_at`.
    pub(super) configured: BTreeSet<GroupId>,
    pub(super) configured_at: Moment,
}

/// The state of an import.
#[derive(Default)]
pub(super) struct Import {
    pub(super) image: Arc<Image>,
    /// A promotion waits for the import.
    pub(super) is_requested: bool,
    /// The first reason why it is incomplete.
    error: Option<String>,
    /// See [`GroupsReport::failed_topics`].
    failed_topics: BTreeSet<String>,
    /// The groups of this broker whose offsets have not arrived yet.
    pub(super) unread: BTreeSet<GroupId>,
    /// The streams groups among this broker's.
    streams: BTreeSet<GroupId>,
    /// The groups that have moved, or have offsets in a promoted topic. They keep their configs.
    pub(super) in_use: BTreeSet<GroupId>,
    /// The share groups with settled partitions, in which they may have moved since.
    pub(super) unverified: BTreeSet<GroupId>,
    /// The offsets that differ from the stored ones.
    waiting: Vec<SourceOffset>,
    moved: BTreeSet<GroupId>,
    other_coordinators: BTreeSet<i32>,
}

/// The groups of this broker by their coordinator in the source.
#[derive(Default)]
struct Listed {
    with_commits: BTreeMap<NodeId, Vec<GroupId>>,
    shares: BTreeMap<NodeId, Vec<GroupId>>,
}

impl Importer {
    pub(super) fn new(imports: &OffsetImports, mirror: &Arc<str>, source_cluster: &str) -> Self {
        Self {
            replication: imports.replication.clone(),
            mirror: mirror.clone(),
            groups: imports.groups.clone(),
            share_state: imports.share_state.clone(),
            source: SourceClient::new(&imports.replication.node, mirror, Some(source_cluster)),
            leaders: Leaders::default(),
            known: BTreeMap::new(),
            settled: Settled::default(),
            configured: BTreeSet::new(),
            configured_at: Moment::default(),
        }
    }

    /// Imports as much as it can. A failure of one broker, group or partition does not stop the others.
    pub(super) async fn import(&mut self, is_requested: bool) -> GroupsReport {
        let mut import =
            Import { image: self.replication.node.image_arc(), is_requested, ..Import::default() };
        match self.list(&mut import).await {
            Ok(groups) => {
                self.read_and_write(&mut import, &groups.with_commits).await;
                self.import_shares(&mut import, &groups.shares).await;
                // It is not known whether an unread group has moved.
                import.in_use.extend(import.unread.iter().cloned());
                self.copy_configs(&mut import).await;
            }
            Err(error) => import.fail(error),
        }
        if let Some(group) = import.unread.first() {
            import.fail(format!("the source has no coordinator for group '{}'", printable(group)));
        }
        let mut report = GroupsReport::default();
        report.count = u32::try_from(self.known.len()).unwrap_or(u32::MAX);
        report.moved = import.moved.iter().map(ToString::to_string).collect();
        report.other_coordinators = import.other_coordinators.into_iter().collect();
        report.error = import.error;
        report.failed_topics = import.failed_topics.into_iter().collect();
        report
    }

    async fn list(&mut self, import: &mut Import) -> Result<Listed, String> {
        let (image, node) = (import.image.clone(), self.replication.node.id());
        let spec = &mut MirrorSpec::new(&self.mirror);
        spec.groups = image.imported_groups(&self.mirror);
        if spec.groups.is_empty() {
            self.known.clear();
            return Ok(Listed::default());
        }
        let metadata = source_groups::describe(&self.source).await?;
        let mut listing = Listing::read(&self.source, &metadata, spec).await;
        if import.is_requested && !source_groups::describe(&self.source).await?.has_leaders_of(&metadata) {
            listing
                .error
                .get_or_insert_with(|| "coordinators of the source have moved during the import".to_owned());
        }
        if !listing.coordinators.is_empty() && image.topic(CONSUMER_OFFSETS).is_none() {
            let created = create_offsets_topic(&self.replication).await;
            created.map_err(|error| format!("{CONSUMER_OFFSETS} cannot be created: {error}"))?;
            import.image = self.replication.node.image_arc();
        }
        self.known.retain(|group, _| spec.selects_group(group) && import.coordinates(node, group));
        if listing.error.is_none() {
            listing.add_missing(&self.source, &self.known).await;
        }
        if let Some(error) = listing.error {
            import.fail(error);
        }
        import.unread = self.known.keys().cloned().collect();
        let mut groups = Listed::default();
        for (group, (coordinator, kind)) in listing.coordinators {
            if import.coordinates(node, &group) {
                import.unread.insert(group.clone());
                import.streams.extend((kind == GroupKind::Streams).then(|| group.clone()));
                let of_kind =
                    if kind == GroupKind::Share { &mut groups.shares } else { &mut groups.with_commits };
                of_kind.entry(coordinator).or_default().push(group);
            }
        }
        Ok(groups)
    }

    async fn read_and_write(&mut self, import: &mut Import, groups: &BTreeMap<NodeId, Vec<GroupId>>) {
        let mut batches: Vec<(NodeId, &[GroupId])> = Vec::new();
        for (broker, groups) in groups {
            batches.extend(groups.chunks(GROUPS_PER_REQUEST).map(|groups| (*broker, groups)));
        }
        while !batches.is_empty() {
            let step = batches.split_off(batches.len().saturating_sub(CONCURRENT_REQUESTS_MAX));
            let mut requests = Vec::new();
            for (broker, groups) in &step {
                requests.push(source_groups::fetch_offsets(
                    &self.source,
                    *broker,
                    groups,
                    import.is_requested,
                ));
            }
            let responses = join_all(requests).await;
            for ((broker, _), response) in step.iter().zip(responses) {
                let fetched = response.unwrap_or_else(|error| {
                    import.fail(format!("the offsets at the source's broker {broker}: {error}"));
                    batches.retain(|(other, _)| other != broker);
                    Vec::new()
                });
                self.compare(import, fetched).await;
            }
        }
        self.write(import).await;
    }

    /// Adds the offsets that differ to the waiting ones.
    async fn compare(&mut self, import: &mut Import, fetched: Vec<FetchedGroup>) {
        let mut offsets = Vec::new();
        let metadata_max = self.replication.node.value(keys::OFFSET_METADATA_MAX_BYTES);
        for group in fetched {
            let Some(id) = import.unread.take(group.group.as_str()) else { continue };
            if !matches!(group.error, ErrorCode::NONE | ErrorCode::GROUP_ID_NOT_FOUND) {
                import.fail(format!("group '{}': {}", printable(&id), SourceError::Code(group.error)));
                continue;
            }
            let before = offsets.len();
            import.select(&self.mirror, &id, &group, metadata_max, &mut offsets);
            if offsets.len() > before {
                let kind =
                    if import.streams.contains(&id) { GroupKind::Streams } else { GroupKind::Consumer };
                self.known.insert(id, kind);
            } else {
                self.known.remove(&id);
            }
        }
        let waiting = self.call_shards(import, offsets, HighWatermarks::new()).await;
        import.waiting.extend(waiting);
        let bytes = import.waiting.iter().map(|offset| size_of::<SourceOffset>() + offset.metadata.len());
        if bytes.sum::<usize>() > WAITING_BYTES_MAX {
            self.write(import).await;
        }
    }

    /// Writes the waiting offsets. The topic ids and the high watermarks are read after them: the source names its topics.
    async fn write(&mut self, import: &mut Import) {
        let offsets = std::mem::take(&mut import.waiting);
        if offsets.is_empty() {
            return;
        }
        let image = import.image.clone();
        let name = |id: &PartitionId| image.topics.get(&id.topic).map_or("", |topic| &*topic.name);
        let mut partitions: BTreeSet<PartitionId> = offsets.iter().map(|offset| offset.partition).collect();
        let names: BTreeSet<&str> = partitions.iter().map(name).collect();
        let names: Vec<String> = names.into_iter().map(str::to_owned).collect();
        let source = match self.source.metadata(Some(&names)).await {
            Ok(source) => source,
            Err(error) => return import.fail(error.to_string()),
        };
        partitions.retain(|id| {
            let expected = image.mirrors.topics.get(&id.topic).and_then(|topic| topic.source_id);
            let found = source.topics.get(name(id)).filter(|topic| topic.error.is_none());
            found.is_some_and(|found| expected.is_none() || expected == found.id.map(|id| id.0.into()))
        });
        let ends = self.leaders.high_watermarks(&self.replication.node, &self.mirror, &partitions).await;
        for SourceOffset { partition, .. } in &self.call_shards(import, offsets, ends).await {
            let (topic, index) = (name(partition), partition.index);
            import.fail_topic(
                topic,
                format!("the offsets of {topic}-{index} wait until its leader copies from the source"),
            );
        }
    }

    /// Returns the offsets that wait for a high watermark. The others are committed, unless the import has an error.
    async fn call_shards(
        &self,
        import: &mut Import,
        offsets: Vec<SourceOffset>,
        ends: HighWatermarks,
    ) -> Vec<SourceOffset> {
        let mut shards = BTreeMap::<i32, Vec<SourceOffset>>::new();
        for of_group in offsets.chunk_by(|one, next| Arc::ptr_eq(&one.group, &next.group)) {
            if let Some(shard) =
                of_group.first().and_then(|one| partition_of_group(&import.image, &one.group))
            {
                shards.entry(shard.index).or_default().extend_from_slice(of_group);
            }
        }
        let (ends, mut waiting) = (Arc::new(ends), Vec::new());
        let calls: Vec<_> =
            shards.into_iter().map(|(index, offsets)| self.call_shard(index, offsets, &ends)).collect();
        for result in join_all(calls).await {
            match result {
                Ok(mut imported) => {
                    waiting.append(&mut imported.waiting);
                    imported.moved.iter().for_each(|group| import.add_moved(group));
                }
                Err(error) => import.fail(error),
            }
        }
        waiting
    }

    async fn call_shard(
        &self,
        index: i32,
        mut offsets: Vec<SourceOffset>,
        ends: &Arc<HighWatermarks>,
    ) -> Result<ImportedOffsets, String> {
        let mut all = ImportedOffsets::default();
        while !offsets.is_empty() {
            let last = offsets.split_off(offsets.len().saturating_sub(OFFSETS_PER_CALL));
            let called = self.groups.call_partition(
                &self.replication.node,
                index,
                ImportOffsets::new(last, ends.clone()),
            );
            let mut imported = called
                .await
                .map_err(|error| format!("the coordinator of {CONSUMER_OFFSETS}-{index}: {error}"))?;
            all.waiting.append(&mut imported.waiting);
            all.moved.append(&mut imported.moved);
        }
        Ok(all)
    }
}

impl Import {
    pub(super) fn fail(&mut self, error: String) {
        self.fail_topic("*", error);
    }

    fn fail_topic(&mut self, pattern: &str, error: String) {
        self.failed_topics.insert(pattern.to_owned());
        self.error.get_or_insert(error);
    }

    pub(super) fn add_moved(&mut self, group: &GroupId) {
        self.in_use.insert(group.clone());
        if self.is_requested || self.moved.len() < MOVED_GROUPS_MAX {
            self.moved.insert(group.clone());
        }
    }

    /// Returns the topic in which `group` has offsets in the source, if it takes imports of `mirror`.
    pub(super) fn importing_topic<'a>(
        &mut self,
        image: &'a Image,
        mirror: &str,
        group: &GroupId,
        name: &str,
    ) -> Option<(TopicId, &'a MirroredTopic)> {
        let id = *image.names.get(name)?;
        let mirrored = image.mirrors.topics.get(&id).filter(|one| one.mirror == mirror)?;
        if mirrored.state().is_writable() {
            self.in_use.insert(group.clone());
        }
        image.imports(id, group).then_some((id, &**mirrored))
    }

    /// Returns whether `node` is the coordinator of a group, and otherwise records that the group is left out.
    fn coordinates(&mut self, node: NodeId, group: &str) -> bool {
        let shard = partition_of_group(&self.image, group);
        match shard.and_then(|id| Some((id.index, self.image.partition(id)?.leader))) {
            Some((_, leader)) if leader == node => return true,
            Some((index, NodeId::NONE)) => self.fail(format!("{CONSUMER_OFFSETS}-{index} has no leader")),
            Some((index, _)) => drop(self.other_coordinators.insert(index)),
            None => self.fail(format!("{CONSUMER_OFFSETS} does not exist yet")),
        }
        false
    }

    /// Adds the offsets of a group in the topics of the mirror.
    fn select(
        &mut self,
        mirror: &str,
        id: &GroupId,
        group: &FetchedGroup,
        metadata_max: usize,
        offsets: &mut Vec<SourceOffset>,
    ) {
        let image = self.image.clone();
        for (topic, partitions) in &group.topics {
            let TopicRef::Name(name) = topic else { continue };
            let Some((topic, mirrored)) = self.importing_topic(&image, mirror, id, name.as_str()) else {
                continue;
            };
            let is_promoting = mirrored.fence.is_some() || mirrored.state() == MirrorState::Stopped;
            for FetchedOffset { index, offset, leader_epoch, metadata, error } in partitions {
                let metadata = metadata.as_deref().unwrap_or_default();
                let fault = match *error {
                    ErrorCode::NONE if *offset < 0 => continue,
                    ErrorCode::NONE if metadata.encode_utf16().count() > metadata_max => {
                        format!("its metadata exceeds {}", keys::OFFSET_METADATA_MAX_BYTES.name)
                    }
                    ErrorCode::NONE => {
                        let partition = PartitionId { topic, index: *index };
                        offsets.push(SourceOffset::new(
                            id.clone(),
                            partition,
                            *offset,
                            *leader_epoch,
                            metadata,
                        ));
                        continue;
                    }
                    // The applications of the other topics still run.
                    ErrorCode::UNSTABLE_OFFSET_COMMIT if !is_promoting => continue,
                    ErrorCode::UNSTABLE_OFFSET_COMMIT => "it is in an open transaction".to_owned(),
                    error => SourceError::Code(error).to_string(),
                };
                self.fail_topic(
                    name.as_str(),
                    format!("the offset of group '{}' for {}-{index}: {fault}", printable(id), name.as_str()),
                );
            }
        }
    }
}
