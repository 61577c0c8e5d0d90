//! Lets halted partitions, and topics that are no copies, follow the source. Records that it lacks are kept as strays.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_metadata::{
    command::Id,
    mirror::{
        HaltReason, MirrorState,
        action::{MirrorAction, Resume, SetReturns, TopicIds},
    },
};

use super::{
    catch_up, create,
    difference_kind::DifferenceKind,
    fence,
    operator::StepResult,
    selection,
    session::Session,
    status::{MirrorStatus, PartitionStatus, TopicStatus, partitions},
    wording::{counted, named, some_of, topics_named},
};
pub use crate::released::resync::*;
use crate::{Error, offsets::TopicPartition};

/// The remedies that a run has applied. None is repeated, so that a cause that remains ends the run.
#[derive(Default)]
struct Applied {
    /// The partitions that were resumed as they were, with their log ends.
    resumed: BTreeMap<TopicPartition, i64>,
    truncated: BTreeSet<(TopicPartition, i64)>,
    recreated: BTreeSet<String>,
}

#[derive(Default)]
struct Plan {
    resumed: Vec<(Id, i32, Option<i64>)>,
    recreated: Vec<Id>,
    /// The partition or topic, the offsets that are removed from it, and the reason.
    dropped: Vec<[String; 3]>,
}

/// Resyncs the matching topics. `limit` applies to each wait for their comparison with the source.
pub async fn try_run(session: &mut Session<'_>, patterns: &[String], limit: Duration) -> Result<(), Error> {
    session.try_status().await?;
    // The remedy of a halt may be the cause of this error.
    if let Err(problem) = create::refresh(session).await {
        session.operator.warn(&problem.message);
    }
    let mut is_changed = false;
    // The notices name only some of many conflicts.
    while Box::pin(follow(session, patterns, !is_changed)).await? {
        is_changed = true;
        create::refresh(session).await?;
    }
    let mut applied = Applied::default();
    let (status, topics) = loop {
        let status = Box::pin(compared(session, patterns, &applied, limit)).await?;
        let topics = selection::in_states(&status, patterns, MirrorState::is_copy);
        let plan = applied.plan(&topics);
        if plan.resumed.is_empty() && plan.recreated.is_empty() {
            break (status, topics);
        }
        Box::pin(plan.apply(session, &topics)).await?;
        is_changed = true;
    };
    // Includes the copies of an interrupted run, and those of an earlier release.
    is_changed |= Box::pin(fence::remove_old(session, &status, &topics)).await?;
    session.check_halts(&topics)?;
    let resynced = SetReturns::new(topics.iter().filter_map(|topic| {
        let mut record = topic.return_record.clone().filter(|record| record.is_complete)?;
        record.is_complete = false;
        Some((topic.id, record))
    }));
    if !resynced.topics.is_empty() {
        session.try_alter(MirrorAction::SetReturns(resynced)).await?;
    }
    if is_changed {
        session.operator.show(&format!("resynced: the mirror copies {}", named(&topics)));
    } else {
        session.operator.show("nothing to resync: no partition is halted");
    }
    Ok(())
}

/// Makes copies of the topics that conflict, and with `includes_promoted` of the promoted ones that are meant. Returns whether
/// it has changed the mirror.
async fn follow(
    session: &mut Session<'_>,
    patterns: &[String],
    includes_promoted: bool,
) -> Result<bool, Error> {
    let status = session.try_status().await?;
    let conflicts =
        selection::conflicts(&status, patterns).filter(|notice| status.topic(&notice.topic).is_none());
    let (live, conflicts): (Vec<_>, Vec<_>) =
        conflicts.partition(|notice| notice.was_promoted && patterns.is_empty());
    let [mut live, conflicts] =
        [live, conflicts].map(|notices| Vec::from_iter(notices.iter().map(|notice| notice.topic.clone())));
    let local =
        Box::pin(session.cluster.with_retries(async |cluster| cluster.existing_topics(&conflicts).await))
            .await?;
    let mirrored = status.topics.iter().map(|topic| topic.name.as_str());
    let known = mirrored.chain(local.iter().map(|topic| topic.name.as_str()));
    selection::check_patterns(&status, patterns, &Vec::from_iter(known))?;
    let is_meant = !patterns.is_empty() || (local.is_empty() && status.copies().next().is_none());
    let mut promoted = selection::in_states(&status, patterns, |state| !state.is_copy());
    promoted.retain(|_| includes_promoted && is_meant);
    if let Some(topic) = promoted.iter().find(|topic| topic.is_being_returned()) {
        let command = session.command("return", "");
        return Err(
            format!("the return of topic {} is unfinished: {command} completes it", topic.name).into()
        );
    }
    if patterns.is_empty() {
        live.extend(promoted.extract_if(.., |topic| topic.state.is_writable()).map(|topic| topic.name));
    }
    if includes_promoted && !live.is_empty() {
        let problem = format!(
            "{} would lose the records since the promotion, and must be named with --topics",
            topics_named(live)
        );
        match promoted.is_empty()
            && local.is_empty()
            && status.copies().all(|topic| topic.halts().next().is_none())
        {
            true => return Err(format!("no partition is halted. The promoted {problem}").into()),
            false => session.operator.warn(&format!("the promoted {problem}")),
        }
    }
    let targets = local.iter().map(|topic| (&topic.name, Id::from(topic.id.0)));
    let (names, ids): (Vec<_>, Vec<_>) =
        targets.chain(promoted.iter().map(|topic| (&topic.name, topic.id))).unzip();
    // All topics include the later ones, which a standby would otherwise lack after a failback.
    let names_all = patterns.iter().any(|pattern| pattern == create::ALL);
    if ids.is_empty() {
        return Ok(names_all && create::reopen(session, &status).await?);
    }
    session.operator.show(&format!(
        "This makes {} of this cluster a read-only copy of the source.",
        topics_named(&names)
    ));
    session.operator.show("Producers here are refused from then on. Records that the source lacks are shown before they are dropped.");
    session.operator.confirm()?;
    if patterns.is_empty() || names_all {
        create::reopen(session, &status).await?;
    }
    let returning =
        Vec::from_iter(promoted.iter().filter(|topic| topic.state == MirrorState::Returning).cloned());
    session.try_set_state(MirrorState::Returned, &returning).await?;
    if let Err(problem) = session.try_alter(MirrorAction::Follow(topic_ids(session, ids))).await {
        // The controller rejects this if only the response was lost.
        return session.try_set_state(MirrorState::Returning, &returning).await.and(Err(problem));
    }
    fence::forget(session, &promoted, |topic| !topic.has_fence_acls()).await?;
    if promoted.iter().any(TopicStatus::has_fence_acls) {
        session.operator.warn(&format!(
            "the source is still fenced: {} removes that",
            session.command("promote", "--abort")
        ));
    }
    Ok(true)
}

fn topic_ids(session: &Session<'_>, ids: Vec<Id>) -> TopicIds {
    let mut ids = TopicIds::new(ids);
    ids.accepts_access = session.accepted.contains(&DifferenceKind::Access);
    ids
}

/// Waits until each matching partition that is mirroring either continues the source's log or is halted.
async fn compared(
    session: &mut Session<'_>,
    patterns: &[String],
    applied: &Applied,
    limit: Duration,
) -> Result<MirrorStatus, Error> {
    let wait = session.wait(Some(limit));
    loop {
        let status = session.try_status().await?;
        let topics = selection::in_states(&status, patterns, |state| state == MirrorState::Mirroring);
        let open = partitions(&topics).filter(|(topic, one)| !applied.is_decided(&topic.name, one));
        let pending = Vec::from_iter(open.map(|(topic, one)| format!("{}-{}", topic.name, one.index)));
        if pending.is_empty() {
            return Ok(status);
        }
        let problem = catch_up::problem(&status).map(|problem| format!(": {problem}")).unwrap_or_default();
        session
            .try_pause(wait, &format!("the comparison of {} with the source{problem}", some_of(pending)))
            .await?;
    }
}

impl Applied {
    fn is_decided(&self, topic: &str, partition: &PartitionStatus) -> bool {
        let Some(led) = &partition.progress else { return false };
        // The batch that has halted a partition follows the verified ones.
        let has_passed =
            |end: &i64| led.log_end > *end || led.source_end.is_some_and(|source| source <= led.log_end);
        let is_copying =
            led.is_verified && self.resumed.get(&(topic.to_owned(), partition.index)).is_none_or(has_passed);
        partition.mirrored.halt.is_some() || (is_copying && partition.mirrored.truncate_to.is_none())
    }

    /// Returns the next remedies, and counts them as applied.
    fn plan(&mut self, topics: &[TopicStatus]) -> Plan {
        let mut plan = Plan::default();
        for topic in topics {
            let has_start = topic.options.from_ms > 0;
            let may_be_promoted = topic.halts().any(|(_, halt)| halt.reason() == HaltReason::MetadataLost);
            let fatal = topic
                .partitions
                .iter()
                .find(|partition| self.needs_new_copy(&topic.name, partition, has_start));
            match fatal.and_then(|partition| partition.mirrored.halt.as_ref()).filter(|_| !may_be_promoted) {
                Some(halt) if self.recreated.insert(topic.name.clone()) => {
                    self.resumed.retain(|(name, _), _| *name != topic.name);
                    let offsets: i128 =
                        topic.progress().map(|led| i128::from(led.log_end) - i128::from(led.log_start)).sum();
                    plan.dropped.push([
                        format!("topic {}", topic.name),
                        format!("all {}", counted(offsets, "offset")),
                        halt.text.clone(),
                    ]);
                    plan.recreated.push(topic.id);
                }
                Some(_) => {}
                None => topic
                    .partitions
                    .iter()
                    .for_each(|partition| self.plan_partition(topic, partition, &mut plan)),
            }
        }
        plan
    }

    fn needs_new_copy(&self, topic: &str, partition: &PartitionStatus, has_start: bool) -> bool {
        partition.mirrored.halt.as_ref().is_some_and(|halt| match halt.reason() {
            HaltReason::Diverged => halt.common_end.is_none(),
            HaltReason::TopicRecreated | HaltReason::MissedTombstones => true,
            HaltReason::OldFormat => {
                let has_records = partition.progress.as_ref().is_some_and(|led| led.log_end > led.log_start);
                has_start && has_records && self.resumed.contains_key(&(topic.to_owned(), partition.index))
            }
            _ => false,
        })
    }

    fn plan_partition(&mut self, topic: &TopicStatus, partition: &PartitionStatus, plan: &mut Plan) {
        let Some(halt) = &partition.mirrored.halt else { return };
        let (key, end) =
            ((topic.name.clone(), partition.index), partition.progress.as_ref().map_or(0, |led| led.log_end));
        let common_end = halt.common_end.filter(|_| halt.reason() == HaltReason::Diverged);
        let is_new = match common_end {
            Some(common_end) => self.truncated.insert((key.clone(), common_end)),
            None => !self.recreated.contains(&topic.name) && self.resumed.insert(key.clone(), end).is_none(),
        };
        if !is_new {
            return;
        }
        if let Some(start) = common_end {
            self.resumed.remove(&key);
            let offsets = match end.saturating_sub(start) {
                1 => start.to_string(),
                2.. => format!("{start} to {}", end - 1),
                _ => format!("from {start} on"),
            };
            plan.dropped.push([format!("{}-{}", key.0, key.1), offsets, halt.text.clone()]);
        }
        plan.resumed.push((topic.id, partition.index, common_end));
    }
}

impl Plan {
    async fn apply(self, session: &mut Session<'_>, topics: &[TopicStatus]) -> Result<(), Error> {
        if !self.dropped.is_empty() {
            session
                .operator
                .show("This drops records from this cluster, and copies those of the source instead:");
            session.show_table(["FROM", "OFFSETS", "REASON"], self.dropped);
            session
                .operator
                .show("The brokers keep them in directories that end with -stray, beside the partitions.");
            if self.resumed.iter().any(|(.., common_end)| common_end.is_some()) {
                session.operator.show(
                    "A partition that was ever compacted is copied again from its start. Until then, a failover lacks its \
                     earlier records too.",
                );
            }
            if !self.recreated.is_empty() {
                session.operator.show(
                    "Records that are only in a bucket go with their topic: 'quorate topic restore' finds them until \
                     quorate.tiered.topic.delete.delay.ms has passed.",
                );
                session.operator.show(
                    "So do the offsets that groups have committed here: they get those of the source, or have none.",
                );
            }
            session.operator.confirm()?;
        }
        let name = |id: &Id| topics.iter().find(|topic| topic.id == *id).map(|topic| topic.name.as_str());
        if !self.recreated.is_empty() {
            session.try_alter(MirrorAction::Recreate(topic_ids(session, self.recreated.clone()))).await?;
        }
        for topic in self.recreated.iter().filter_map(name) {
            session.operator.record(StepResult::Dropped { topic, from: None });
        }
        if !self.resumed.is_empty() {
            session.try_alter(MirrorAction::Resume(Resume::new(self.resumed.clone()))).await?;
        }
        for (id, index, offset) in self.resumed {
            if let Some(offset) = offset
                && let Some(topic) = name(&id)
            {
                session.operator.record(StepResult::Dropped { topic, from: Some((index, offset)) });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_metadata::mirror::Halt;

    use super::*;
    use crate::mirror::testing::topic;

    #[test]
    fn each_halt_gets_its_remedy_once_and_only_a_loss_of_records_is_shown() {
        use HaltReason::*;
        for (reason, common_end, expected) in [
            (Diverged, Some(4), "truncate"),
            (Diverged, None, "recreate"),
            (TopicRecreated, None, "recreate"),
            (MissedTombstones, None, "recreate"),
            (OldFormat, None, "resume recreate"),
            (TopicDeleted, None, "resume"),
            (OtherCluster, None, "resume"),
            (Damaged, Some(4), "resume"),
            (MetadataLost, None, "resume"),
        ] {
            let (mut topics, mut applied) = ([topic("a", MirrorState::Mirroring)], Applied::default());
            topics[0].partitions[0].mirrored.halt = Some(Halt::new(reason, "", common_end));
            std::sync::Arc::make_mut(&mut topics[0].options).from_ms = 1;
            let steps = [(); 3].map(|()| {
                let plan = applied.plan(&topics);
                match (plan.resumed.as_slice(), plan.recreated.len(), plan.dropped.as_slice()) {
                    ([], 0, []) => "",
                    ([(_, 0, None)], 0, []) => "resume",
                    ([(_, 0, Some(4))], 0, [[_, offsets, _]]) if offsets == "4 to 9" => "truncate",
                    ([], 1, [_]) => "recreate",
                    _ => "other",
                }
            });
            assert_eq!(steps.join(" ").trim(), expected, "{reason:?}");
        }
    }
}
