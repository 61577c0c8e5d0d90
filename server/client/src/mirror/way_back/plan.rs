//! The checks before a return, and the changes that it shows. Nothing here changes a cluster.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::{
    command::Id,
    configs::{items, keys},
    mirror::{MirrorState, ReturnRecord},
    security::{Operation, WILDCARD_PRINCIPAL},
};
use quorate_protocol::apis::ApiKey;

use super::{
    Options, configs,
    copy::{Copier, NO_WAY_BACK},
    groups, permissions,
    selection::Selection,
    side::{Offsets, Side},
};
use crate::{
    Error, FailureCause,
    cluster::ClusterClient,
    mirror::{
        Session,
        comparison::{self, ChangedConfigs, Comparison, Difference, Stage},
        difference_kind::DifferenceKind,
        fence,
        group_configs::{self, Merged},
        promote::show_changes,
        source,
        status::MirrorStatus,
        topic_configs::{self, Configs, Overrides, assignments},
        wording::{counted, named, some_of, topics_named},
    },
    offsets::{EARLIEST, Isolation, LATEST, TopicPartition, list_offsets},
};

/// The remark on the configs that [`configs::needed`] returns.
pub(super) const TEMPORARY: &str = " while this command runs";

#[derive(Default)]
pub(super) struct Plan {
    /// The topics whose fence the login cannot pass.
    pub(super) lifted: Vec<String>,
    /// The topics that the source lacks.
    pub(super) created: Vec<String>,
    /// The changes of the source, a line each.
    pub(super) changes: Vec<String>,
    /// The configs that have changed here since the promotion.
    pub(super) carried: ChangedConfigs,
    /// The differences that only this cluster's history or the source's release show.
    pub(super) differences: Vec<Difference>,
    /// The groups that keep their offsets in the source, each with a topic.
    kept_offsets: Vec<(String, String)>,
}

impl Plan {
    pub(super) async fn new(
        session: &mut Session<'_>,
        copier: &mut Copier,
        status: &MirrorStatus,
        selection: &Selection,
        options: &Options,
    ) -> Result<Self, Error> {
        let mut plan = Self::default();
        let names = copier.names.clone();
        copier.source().describe(&names).await.map_err(|error| Error::from(error).message)?;
        plan.find_topics(&copier.source(), selection)?;
        let existing = Vec::from_iter(copier.source_topics.iter().map(|topic| topic.name.clone()));
        let configs =
            topic_configs::describe(&mut copier.source, &existing).await.map_err(source::attributed)?;
        Box::pin(copier.prove(session)).await?;
        check_first_run(copier, selection)?;
        let read = Comparison::read(session, Some(&mut copier.source), (status, &names), Stage::Returning);
        let mut compared = Box::pin(read).await?;
        let brokers = source::with_retries(&mut copier.source, ClusterClient::brokers).await?.len();
        plan.carried = compared.plan_return(status, brokers);
        plan.carried.late.retain(|_, _| !options.follow);
        plan.check_permissions(copier, selection, &configs).await?;
        if is_quorate(&mut copier.source).await {
            session.operator.show(
                "The source is Quorate. It can also mirror this cluster, which is faster and keeps the transactions: \
                 define this cluster as a source there, and run 'quorate mirror resync' and 'quorate mirror promote' there.",
            );
        }
        plan.describe_changes(copier, &configs);
        let is_changed = |record: &ReturnRecord| !record.saved_configs.is_empty();
        let changed =
            selection.topics.iter().filter(|topic| topic.return_record.as_ref().is_some_and(is_changed));
        let changed = Vec::from_iter(changed);
        if !changed.is_empty() {
            plan.changes
                .push(format!("restore the configs that an earlier run has changed on {}", named(changed)));
        }
        plan.describe_records(session, copier, selection).await?;
        if !options.follow {
            plan.describe_groups(session, copier, status).await?;
            let fenced = [selection.topics.as_slice(), &selection.completed].concat();
            plan.changes.extend(fence::describe_removal(&fenced));
        }
        plan.differences.extend(selection.staying(status));
        plan.kept_offsets
            .iter()
            .for_each(|(group, kept)| compared.omit_offsets(group, |topic| topic == kept));
        let mut differences = [compared.differences(), plan.differences.clone()].concat();
        // No offset is committed before the cut-over.
        differences.retain(|difference| !options.follow || difference.kind != DifferenceKind::Offsets);
        comparison::require(session, &differences).map(|()| plan)
    }

    pub(super) fn show(&self, session: &mut Session<'_>, selection: &Selection, options: &Options) {
        show_changes(session, &self.changes);
        if !options.follow {
            session
                .operator
                .show(&format!("This cluster then refuses writes to {}.", topics_named(selection.names())));
        } else if selection.topics.iter().all(|topic| topic.state != MirrorState::Returned) {
            session.operator.show("This cluster stays writable. The copy continues until Ctrl-C.");
        }
    }

    fn find_topics(&mut self, source: &Side<'_>, selection: &Selection) -> Result<(), Error> {
        for topic in selection.topics.iter().filter(|topic| topic.was_promoted()) {
            let is_same = |found: Id| topic.source_id.is_none_or(|id| id == found);
            if !source.topic(&topic.name).is_some_and(|found| is_same(found.id.0.into())) {
                let name = &topic.name;
                return Err(format!(
                    "the source has deleted topic '{name}' since the promotion: --topics selects the others"
                )
                .into());
            }
        }
        self.created = selection.names();
        self.created.retain(|name| source.topic(name).is_none());
        Ok(())
    }

    async fn check_permissions(
        &mut self,
        copier: &mut Copier,
        selection: &Selection,
        configs: &BTreeMap<String, Configs>,
    ) -> Result<(), Error> {
        let names = Vec::from_iter(configs.keys().cloned());
        let first = copier.names.first().cloned().unwrap_or_default();
        let fenced = selection.topics.iter().chain(&selection.completed);
        let fences = BTreeMap::from_iter(fence::recorded(fenced.filter(|topic| topic.has_fence_acls())));
        let checked = copier.source.with_retries(async |source| {
            permissions::check_cluster(source, &first, !fences.is_empty()).await?;
            permissions::on_topics(source, &names).await
        });
        let growing = |copier: &Copier, name: &str| copier.lacks_partitions().any(|topic| topic.name == name);
        for (name, operations) in Box::pin(checked).await? {
            let is_lifted = !operations.include(Operation::Write)
                && fences.get(&name).is_some_and(|fence| fence.denies_write);
            let needed = [
                (Operation::Write, !is_lifted),
                (
                    Operation::AlterConfigs,
                    self.carried.early.contains_key(&name)
                        || self.carried.late.contains_key(&name)
                        || configs.get(&name).is_some_and(|configs| !configs::needed(configs).is_empty()),
                ),
                (Operation::Alter, !operations.include(Operation::Alter) && growing(copier, &name)),
            ];
            if let Some((operation, _)) =
                needed.iter().find(|(operation, is_needed)| *is_needed && !operations.include(*operation))
            {
                return Err(format!(
                    "the login in the source lacks {} on topic '{name}': allow it, or name another login with --source-config",
                    operation.name()
                ).into());
            }
            self.lifted.extend(is_lifted.then_some(name));
        }
        Ok(())
    }

    fn describe_changes(&mut self, copier: &Copier, configs: &BTreeMap<String, Configs>) {
        if !self.created.is_empty() {
            self.changes.push(format!("create {}, as in this cluster", topics_named(&self.created)));
        }
        let growing = copier.lacks_partitions().filter(|topic| !self.created.contains(&topic.name));
        let growing = some_of(growing.map(|topic| format!("{} to {}", topic.name, topic.partitions.len())));
        if !growing.is_empty() {
            self.changes.push(format!("raise the partitions of {growing}"));
        }
        self.changes.extend(describe_overrides(&self.carried.early, ", to keep the returned records"));
        self.changes.extend(describe_overrides(&self.carried.late, ", as in this cluster"));
        self.changes.extend(describe_overrides(&configs::needed_by_topic(configs), TEMPORARY));
        if !self.lifted.is_empty() {
            self.changes.push(format!(
                "lift the fence, DENY Write for {WILDCARD_PRINCIPAL}, of {} while this command runs, because this login is no \
                 super user. Keep the source's producers stopped: their first record ends the return of its topic",
                topics_named(&self.lifted)
            ));
        }
    }

    async fn describe_records(
        &mut self,
        session: &mut Session<'_>,
        copier: &Copier,
        selection: &Selection,
    ) -> Result<(), Error> {
        let listed = session.cluster.with_retries(async |cluster| {
            let topics = cluster.topics(Some(&copier.names), false).await?;
            let keys = topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|partition| (topic.name.clone(), partition.index))
            });
            let keys = keys.collect();
            Ok((
                list_offsets(cluster, &topics, &keys, EARLIEST).await?,
                list_offsets(cluster, &topics, &keys, LATEST).await?,
            ))
        });
        let ((starts, ends), returned) = (Box::pin(listed).await?, copier.ends());
        let missing = |(partition, offset): (&TopicPartition, &i64)| {
            (offset - returned.get(partition).unwrap_or(&0)).max(0)
        };
        let sum = |offsets: &Offsets| offsets.iter().map(missing).fold(0, i64::saturating_add);
        self.changes.push(format!(
            "append {} to {}",
            counted(sum(&ends), "offset"),
            topics_named(&copier.names)
        ));
        if sum(&starts) > 0 {
            let deleted = counted(sum(&starts), "offset");
            session.operator.warn(&format!(
                "this cluster has deleted the records of {deleted}: the source gets a marker for each"
            ));
        }
        let behind =
            BTreeSet::from_iter(ends.iter().filter(|end| missing(*end) > 0).map(|((topic, _), _)| topic));
        let configs = topic_configs::describe(session.cluster, &copier.names).await?;
        let now_ms = session.cluster.runtime.clock.wall_ms();
        let outdated = selection.topics.iter().filter(|topic| {
            let value = |key: &str| {
                configs.get(&topic.name).and_then(|configs| Some(configs.get(key)?.value.as_str()))
            };
            let retention_ms = value(keys::topic::DELETE_RETENTION_MS.key.name)
                .and_then(|value| value.parse().ok())
                .unwrap_or(i64::MAX);
            let is_compacted = value(keys::topic::CLEANUP_POLICY.key.name)
                .is_some_and(|policy| items(policy).contains(&"compact"));
            is_compacted
                && topic.copied_configs.is_none()
                && topic.was_promoted()
                && behind.contains(&topic.name)
                && now_ms - topic.promoted_ms > retention_ms
        });
        let text = "an earlier release has promoted it more than delete.retention.ms ago, and kept no tombstones: unless --follow has \
                    returned one in time, the source keeps the old value of its key";
        self.differences.extend(
            outdated
                .map(|topic| Difference::new(DifferenceKind::Records, &topic.name, true, text.to_owned())),
        );
        Ok(())
    }

    async fn describe_groups(
        &mut self,
        session: &mut Session<'_>,
        copier: &mut Copier,
        status: &MirrorStatus,
    ) -> Result<(), Error> {
        let (names, mut committed) = (&copier.names, Vec::new());
        let listed = source::with_retries(&mut copier.source, groups::of_source).await?;
        for (group, ours) in
            Box::pin(groups::commits(session.cluster, names, Isolation::ReadUncommitted)).await?
        {
            let examined = source::with_retries(&mut copier.source, async |source| {
                let treatment = groups::examine(source, (status, &listed), names, (&group, &ours)).await?;
                if !treatment.commits.is_empty() {
                    permissions::check_group(source, &group).await?;
                }
                Ok(treatment)
            });
            let treatment = examined.await?;
            if treatment.merges_configs {
                Box::pin(self.describe_group_configs(session, &mut copier.source, status, &group)).await;
            }
            self.differences.extend(treatment.differences);
            self.kept_offsets.extend(treatment.kept.into_iter().map(|topic| (group.clone(), topic)));
            committed.extend((!treatment.commits.is_empty()).then_some(group));
        }
        if !committed.is_empty() {
            self.changes.push(format!(
                "commit the offsets of {} ({})",
                counted(committed.len(), "group"),
                some_of(&committed)
            ));
        }
        let consuming =
            Box::pin(session.cluster.with_retries(async |cluster| groups::consuming(cluster, names).await))
                .await?;
        if !consuming.is_empty() {
            session.operator.warn(&format!(
                "the cut-over waits until these groups have no members here: {}",
                some_of(consuming)
            ));
        }
        Ok(())
    }

    async fn describe_group_configs(
        &mut self,
        session: &mut Session<'_>,
        source: &mut ClusterClient,
        status: &MirrorStatus,
        group: &str,
    ) {
        let reason = match group_configs::changes(session.cluster, source, status, group).await {
            Ok(Merged { changes, kept }) => {
                self.changes.extend(
                    (!changes.is_empty()).then(|| format!("set {} on group {group}", assignments(&changes))),
                );
                (!kept.is_empty())
                    .then(|| format!("they were set there, and are {} here", assignments(&kept)))
            }
            Err(problem) => Some(problem.message),
        };
        let text = reason.map(|reason| format!("group '{group}' keeps configs in the source: {reason}"));
        self.differences.extend(text.map(|text| Difference::new(DifferenceKind::Configs, "", false, text)));
    }
}

/// The proof passes over records that the source has deleted. Before the first run, those cannot be ours.
fn check_first_run(copier: &Copier, selection: &Selection) -> Result<(), Error> {
    let begun = selection.topics.iter().filter(|topic| topic.return_record.is_some());
    let (begun, expected) = (BTreeSet::from_iter(begun.map(|topic| &topic.name)), selection.promotion_ends());
    for (partition @ (topic, index), end) in &copier.ends() {
        let expected = expected.get(partition).unwrap_or(&0);
        if end != expected && !begun.contains(topic) {
            return Err(Error::new(
                FailureCause::Diverged,
                format!(
                    "partition {index} of topic '{topic}' in the source ends at offset {end}, not at {expected}. {NO_WAY_BACK}"
                ),
            ));
        }
    }
    Ok(())
}

/// Describes the changes of configs, in a line for the topics that need the same.
pub(super) fn describe_overrides(changes: &BTreeMap<String, Overrides>, remark: &str) -> Vec<String> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (topic, overrides) in changes.iter().filter(|(_, overrides)| !overrides.is_empty()) {
        topics.entry(overrides).or_default().push(topic);
    }
    let lines = topics.into_iter().map(|(overrides, topics)| {
        format!("set {} on {}{remark}", assignments(overrides), topics_named(topics))
    });
    lines.collect()
}

async fn is_quorate(source: &mut ClusterClient) -> bool {
    let Some(node) = source.brokers().await.ok().and_then(|nodes| nodes.first().copied()) else {
        return false;
    };
    source.broker(node).await.is_ok_and(|client| client.offered_version(ApiKey::DESCRIBE_MIRRORS).is_some())
}
