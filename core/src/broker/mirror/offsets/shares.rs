//! Imports the start offsets of share groups. The states of single records above them stay behind, so those are repeated.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::join_all;
use quorate_protocol::{
    bodies::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup, errors::ErrorCode,
    share::SharePartitionId,
};

use super::{
    import::{Import, Importer},
    source_groups::GROUPS_PER_REQUEST,
    start_offset::{Decision, Observed, decide},
};
use crate::{
    broker::mirror_source::{GroupKind, SourceError, printable},
    coordinator::group::{
        partition_of_group,
        request::{AlterShareOffsets, GroupId, HighWatermarks},
    },
    ids::{LeaderEpoch, NodeId, PartitionId},
    metadata::{Image, version},
    runtime::Moment,
};

/// Limits the requests that wait for the share coordinators.
const PARTITIONS_PER_STEP: usize = 1000;
/// About 20 MB. Further share-partitions are compared in each import.
const SETTLED_MAX: usize = 200_000;
/// After this time an import notices that a group was deleted or reset in this cluster.
const SETTLED_LIFETIME: Duration = Duration::from_secs(60);

/// The inputs of a decision that cost no request to this cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Inputs {
    source: Option<i64>,
    /// A resync raises it.
    leader_epoch: LeaderEpoch,
    is_halted: bool,
}

/// The share-partitions that need no comparison while their inputs stay the same, and whether each has moved.
#[derive(Default)]
pub(super) struct Settled {
    partitions: BTreeMap<SharePartitionId, (Inputs, bool)>,
    since: Moment,
}

/// A start offset to store, with the inputs that it settles.
type Write = (PartitionId, i64, Option<Inputs>);

impl Settled {
    pub(super) fn forget(&mut self, groups: &BTreeSet<GroupId>) {
        self.partitions.retain(|id, _| !groups.contains(&id.group));
    }

    fn insert(&mut self, id: SharePartitionId, inputs: Inputs, has_moved: bool) {
        if self.partitions.len() < SETTLED_MAX {
            self.partitions.insert(id, (inputs, has_moved));
        }
    }
}

impl Importer {
    /// `groups` are the share groups of this broker by their coordinator in the source.
    pub(super) async fn import_shares(
        &mut self,
        import: &mut Import,
        groups: &BTreeMap<NodeId, Vec<GroupId>>,
    ) {
        let now = self.replication.node.runtime.clock.now();
        if import.is_requested || now.since(self.settled.since) >= SETTLED_LIFETIME {
            self.settled = Settled { partitions: BTreeMap::new(), since: now };
        }
        for (broker, groups) in groups {
            for groups in groups.chunks(GROUPS_PER_REQUEST) {
                let described = match self.source.share_offsets(*broker, groups).await {
                    Ok(described) => described,
                    Err(error) => {
                        import.fail(format!("the share groups at the source's broker {broker}: {error}"));
                        break;
                    }
                };
                let mut changed = Vec::new();
                described.iter().for_each(|group| self.select_shares(import, group, &mut changed));
                // Each further step would wait as long for an unavailable coordinator.
                if let Err(error) = self.compare_shares(import, &changed).await {
                    return import.fail(error);
                }
            }
        }
    }

    /// Adds the share-partitions of a group in the topics of the mirror, unless they are settled.
    fn select_shares(
        &mut self,
        import: &mut Import,
        group: &DescribeShareGroupOffsetsResponseGroup,
        changed: &mut Vec<(SharePartitionId, Inputs)>,
    ) {
        let Some(id) = import.unread.take(group.group_id.as_str()) else { return };
        let error = ErrorCode(group.error_code);
        if !matches!(error, ErrorCode::NONE | ErrorCode::GROUP_ID_NOT_FOUND) {
            return import.fail(format!("group '{}': {}", printable(&id), SourceError::Code(error)));
        }
        self.known.remove(&id);
        let image = import.image.clone();
        for topic in &group.topics {
            let Some((own, mirrored)) = import.importing_topic(&image, &self.mirror, &id, &topic.topic_name)
            else {
                continue;
            };
            self.known.insert(id.clone(), GroupKind::Share);
            let is_same_topic = mirrored.source_id.is_none_or(|expected| expected == topic.topic_id.into());
            for found in &topic.partitions {
                let partition = PartitionId { topic: own, index: found.partition_index };
                let fault = match (ErrorCode(found.error_code), image.partition(partition)) {
                    (ErrorCode::NONE, Some(state)) if is_same_topic => {
                        let inputs = Inputs {
                            source: (found.start_offset >= 0).then_some(found.start_offset),
                            leader_epoch: state.leader_epoch,
                            is_halted: image
                                .mirrors
                                .partition(partition)
                                .is_some_and(|one| one.halt.is_some()),
                        };
                        let key = SharePartitionId::new(id.clone(), partition);
                        match self.settled.partitions.get(&key) {
                            Some((known, true)) if known.leader_epoch == inputs.leader_epoch => {
                                import.add_moved(&id)
                            }
                            Some((known, false)) if *known == inputs => {
                                _ = import.unverified.insert(id.clone())
                            }
                            _ => changed.push((key, inputs)),
                        }
                        continue;
                    }
                    (ErrorCode::NONE, _) => "the mirror has not copied this partition".to_owned(),
                    (error, _) => SourceError::Code(error).to_string(),
                };
                import.fail(format!("{}: {fault}", subject(&image, &id, partition)));
            }
        }
    }

    async fn compare_shares(
        &mut self,
        import: &mut Import,
        changed: &[(SharePartitionId, Inputs)],
    ) -> Result<(), String> {
        let Some((first, _)) = changed.first() else { return Ok(()) };
        if !version::has_share_groups(&import.image) {
            return Err(format!(
                "share group '{}' cannot be imported, because share groups are not enabled here: run 'quorate feature \
                 upgrade', or select other groups with --groups",
                printable(&first.group)
            ));
        }
        let partitions = changed.iter().map(|(id, _)| id.partition).collect();
        let ends = self.leaders.high_watermarks(&self.replication.node, &self.mirror, &partitions).await;
        for step in changed.chunks(PARTITIONS_PER_STEP) {
            let writes = self.decide_shares(import, step, &ends).await?;
            self.write_shares(import, writes).await;
        }
        Ok(())
    }

    async fn decide_shares(
        &mut self,
        import: &mut Import,
        changed: &[(SharePartitionId, Inputs)],
        ends: &HighWatermarks,
    ) -> Result<BTreeMap<GroupId, Vec<Write>>, String> {
        let reads = Vec::from_iter(changed.iter().map(|(id, _)| self.share_state.summarize(id)));
        let (summaries, image) = (join_all(reads).await, import.image.clone());
        let mut writes = BTreeMap::<GroupId, Vec<Write>>::new();
        for ((id, inputs), stored) in changed.iter().zip(summaries) {
            self.settled.partitions.remove(id);
            let subject = || subject(&image, &id.group, id.partition);
            let stored = stored.map_err(|error| format!("{}: the share coordinator: {error}", subject()))?;
            let end = ends.get(&id.partition).filter(|(epoch, _)| *epoch == inputs.leader_epoch);
            let (offset, settles) = match decide(&Observed {
                source: inputs.source,
                stored,
                mirrored: image.mirrors.partition(id.partition),
                end: end.map(|(_, end)| end.0),
                is_requested: import.is_requested,
            }) {
                Decision::Moved => {
                    import.add_moved(&id.group);
                    self.settled.insert(id.clone(), *inputs, true);
                    continue;
                }
                Decision::Final(offset) => (offset, Some(*inputs)),
                Decision::Provisional(offset) => (offset, None),
                Decision::Waiting(offset) => {
                    import.fail(format!("{} waits until its leader copies from the source", subject()));
                    (offset, None)
                }
            };
            // An outdated state also has records above its start offset.
            if offset != stored.start_offset || stored.written_epoch.is_some() {
                writes.entry(id.group.clone()).or_default().push((id.partition, offset, settles));
            } else if let Some(inputs) = settles {
                self.settled.insert(id.clone(), inputs, false);
            }
        }
        Ok(writes)
    }

    async fn write_shares(&mut self, import: &mut Import, writes: BTreeMap<GroupId, Vec<Write>>) {
        let image = import.image.clone();
        let calls = Vec::from_iter(
            writes.iter().map(|(group, writes)| self.alter_share_offsets(&image, group, writes)),
        );
        for ((group, writes), result) in writes.iter().zip(join_all(calls).await) {
            let codes = result.unwrap_or_else(|error| vec![error; writes.len()]);
            for ((partition, _, settles), code) in writes.iter().zip(codes) {
                let has_moved = match code {
                    ErrorCode::NONE => false,
                    ErrorCode::NON_EMPTY_GROUP => true,
                    ErrorCode::GROUP_ID_NOT_FOUND => {
                        import.fail(format!(
                            "'{}' is a share group in the source, and a group of another type here: delete it here, or \
                             select other groups with --groups",
                            printable(group)
                        ));
                        continue;
                    }
                    error => {
                        import.fail(format!("{}: {error}", subject(&image, group, *partition)));
                        continue;
                    }
                };
                if has_moved {
                    import.add_moved(group);
                }
                if let Some(inputs) = settles {
                    self.settled.insert(SharePartitionId::new(group.clone(), *partition), *inputs, has_moved);
                }
            }
        }
    }

    async fn alter_share_offsets(
        &self,
        image: &Image,
        group: &GroupId,
        writes: &[Write],
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let shard = partition_of_group(image, group).ok_or(ErrorCode::NOT_COORDINATOR)?;
        let offsets = writes.iter().map(|(partition, offset, _)| (*partition, *offset)).collect();
        let request = AlterShareOffsets::import(group.clone(), offsets);
        self.groups.call_partition(&self.replication.node, shard.index, request).await
    }
}

fn subject(image: &Image, group: &str, partition: PartitionId) -> String {
    let topic = image.topics.get(&partition.topic).map_or("", |topic| &*topic.name);
    format!("the start offset of group '{}' for {topic}-{}", printable(group), partition.index)
}
