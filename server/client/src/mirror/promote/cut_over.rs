//! The steps of a promotion from the fence on.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_consensus::runtime::Moment;
use quorate_metadata::mirror::MirrorState;

use super::{
    Options, confirm,
    offsets::import,
    promoted,
    proof::{Observation, check_conflicts, observe},
    summary::Summary,
};
use crate::{
    Error,
    cluster::ClusterClient,
    mirror::{
        catch_up,
        comparison::{
            Difference, Stage,
            copies::{self, Omissions},
        },
        create,
        fence::{self, OldFences},
        promoted_groups, selection,
        session::{Session, Wait},
        status::{MirrorStatus, TopicStatus},
        stop, verify,
        wording::some_of,
    },
    offsets::TopicPartition,
    terminal::table::list,
};

/// A request that the source has authorized before the fence may still be appended.
const STANDSTILL: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct CutOver {
    options: Options,
    plan: fence::Plan,
    old_fences: OldFences,
    /// All brokers of the source have listed the fence.
    is_fenced: bool,
    standstill: Standstill,
    /// The ends of the source whose last batches equal those of the copies.
    compared_ends: BTreeMap<TopicPartition, i64>,
    /// Set before the entry that promotes the topics.
    summary: Option<Summary>,
}

/// The ends of the source since the fence.
#[derive(Default)]
struct Standstill {
    /// Each with the time when it was first seen, and whether it has had another value.
    ends: BTreeMap<TopicPartition, (i64, Moment, bool)>,
}

/// The result of an attempt: the missing condition, as it follows "waiting for", or none after the promotion.
type Awaited = Option<String>;

impl CutOver {
    pub(super) fn new(options: &Options, plan: fence::Plan, old_fences: OldFences) -> Self {
        Self { options: options.clone(), plan, old_fences, ..Self::default() }
    }

    pub(super) fn is_promoted(&self, status: &MirrorStatus) -> bool {
        let is_promoted =
            |topic: &TopicStatus| status.topic(&topic.name).is_some_and(|now| !now.state.is_copy());
        self.summary.as_ref().is_some_and(|summary| summary.topics.iter().all(is_promoted))
    }

    /// Shows the promotion, records its groups, and returns what has not moved. `before` is the status from before it.
    pub(super) async fn conclude(
        &self,
        session: &mut Session<'_>,
        source: &mut ClusterClient,
        before: &MirrorStatus,
    ) -> Vec<Difference> {
        let Some(summary @ Summary { topics, source: observed, .. }) = &self.summary else {
            return Vec::new();
        };
        summary.show(session, self.plan.is_enforced());
        // The promotion is complete without it.
        if let Err(problem) = promoted_groups::record(session, source, topics, &observed.groups).await {
            session
                .operator
                .warn(&format!("a return will compare the groups, and not merge their changes: {problem}"));
        }
        [summary.differences.clone(), promoted::others(&observed.listing, before, topics)].concat()
    }

    pub(super) async fn run(
        &mut self,
        session: &mut Session<'_>,
        source: &mut ClusterClient,
    ) -> Result<(), Error> {
        fence::try_create(session, source, &self.plan).await?;
        let wait = session.wait(Some(self.options.wait_timeout));
        let mut recorded = BTreeSet::new();
        loop {
            let (status, mut topics) = self.status(session).await?;
            if topics.is_empty() {
                return Err("another command has promoted or deleted the topics".into());
            }
            if topics.iter().any(|topic| topic.fence.is_none() && recorded.contains(&topic.name)) {
                return Err("another command has aborted the promotion".into());
            }
            recorded.extend(topics.iter().filter_map(|topic| topic.fence.map(|_| topic.name.clone())));
            if topics.iter().any(|topic| topic.state == MirrorState::Stopped) {
                session.try_set_state(MirrorState::Mirroring, &topics).await?;
            } else if topics.iter().any(|topic| topic.fence.is_none()) {
                topics.retain(|topic| topic.fence.is_none());
                session.operator.show("The source has new topics.");
                self.plan = confirm(session, source, &topics).await?;
                session.check_interrupt()?;
                fence::try_create(session, source, &self.plan).await?;
                self.is_fenced = false;
            } else {
                let Some(awaited) = Box::pin(self.attempt(session, source, (&status, &topics), wait)).await?
                else {
                    return Ok(());
                };
                session.try_pause(wait, &awaited).await?;
            }
        }
    }

    /// Returns the status with the selected copies. Fails if waiting is in vain.
    async fn status(&self, session: &mut Session<'_>) -> Result<(MirrorStatus, Vec<TopicStatus>), Error> {
        let status = session.try_status().await?;
        let topics = selection::in_states(&status, &self.options.topics, MirrorState::is_copy);
        session.check_halts(&topics)?;
        check_conflicts(session, &status, &self.options.topics)?;
        Ok((status, topics))
    }

    async fn attempt(
        &mut self,
        session: &mut Session<'_>,
        source: &mut ClusterClient,
        (status, topics): (&MirrorStatus, &[TopicStatus]),
        wait: Wait,
    ) -> Result<Awaited, Error> {
        if !self.is_fenced && self.plan.is_enforced() {
            let unfenced = fence::try_unfenced_brokers(source, topics).await?;
            if !unfenced.is_empty() {
                return Ok(Some(format!("the fence to reach broker {} of the source", list(&unfenced))));
            }
            session.operator.show("the source is fenced");
            self.is_fenced = true;
        }
        let begun = session.now();
        let observed = observe(source, topics).await?;
        let mut awaited = observed.users(topics);
        let moving = self.standstill.update(&observed.ends, begun, session.now());
        // The comparison takes no further time while the ends have to stand still.
        if awaited.is_empty() && observed.lagging(topics).is_empty() {
            self.compare_tails(session, source, &observed, topics).await?;
        }
        awaited.extend(moving);
        if awaited.is_empty() || !observed.uncopied(status, &self.options.topics).is_empty() {
            let failed = create::refresh(session).await.err();
            awaited.extend(failed.map(|problem| format!("the controller to read the source: {problem}")));
        }
        if !awaited.is_empty() {
            return Ok(Some(awaited.join("; and for ")));
        }
        let (status, current) = self.status(session).await?;
        if selection::names(&current) != selection::names(topics) {
            return Ok(Some("the fence of new topics".to_owned()));
        }
        if let Some(awaited) = self.incomplete(&observed, &status, &current) {
            return Ok(Some(awaited));
        }
        self.compare_tails(session, source, &observed, &current).await?;
        let (imported, moved) = match Box::pin(import(session, &observed)).await? {
            Ok(groups) => groups,
            Err(awaited) => return Ok(Some(awaited)),
        };
        session.check_interrupt()?;
        let summary =
            Summary { topics: current, source: observed, groups: imported, moved, differences: Vec::new() };
        Box::pin(self.stop_and_promote(session, source, summary, wait)).await
    }

    async fn compare_tails(
        &mut self,
        session: &mut Session<'_>,
        source: &mut ClusterClient,
        observed: &Observation,
        topics: &[TopicStatus],
    ) -> Result<(), Error> {
        if self.compared_ends != observed.ends {
            Box::pin(verify::tails(session, source, topics)).await?;
            self.compared_ends.clone_from(&observed.ends);
        }
        Ok(())
    }

    /// Returns the condition that the copies do not meet yet.
    fn incomplete(&self, observed: &Observation, status: &MirrorStatus, topics: &[TopicStatus]) -> Awaited {
        let (uncopied, lagging) = (observed.uncopied(status, &self.options.topics), observed.lagging(topics));
        if !uncopied.is_empty() {
            return Some(format!("the mirror to add {}", some_of(uncopied)));
        }
        if !lagging.is_empty() {
            let problem = catch_up::problem(status).map(|problem| format!(": {problem}"));
            return Some(format!("the copy of {}{}", some_of(lagging), problem.unwrap_or_default()));
        }
        observed.users(topics).pop()
    }

    /// After a result other than the promotion, the topics are stopped.
    async fn stop_and_promote(
        &mut self,
        session: &mut Session<'_>,
        source: &mut ClusterClient,
        mut summary: Summary,
        wait: Wait,
    ) -> Result<Awaited, Error> {
        session.try_set_state(MirrorState::Stopped, &summary.topics).await?;
        let (status, stopped) = stop::settle(session, &summary.topics, wait).await?;
        let last = observe(source, &stopped).await?;
        if let Some(awaited) = self.incomplete(&last, &status, &stopped) {
            return Ok(Some(awaited));
        }
        if last.ends != summary.source.ends || !last.has_offsets_of(&summary.source) {
            return Ok(Some("the ends and the offsets of the source to stand still".to_owned()));
        }
        // A tool that manages the source's ACLs deletes those that it does not know.
        if self.plan.is_enforced() && !fence::try_unfenced_brokers(source, &stopped).await?.is_empty() {
            return Err("the ACL DENY Write has been deleted in the source meanwhile".into());
        }
        let (names, omissions) =
            (selection::names(&stopped), Omissions { acls: &self.old_fences.acls, groups: &summary.moved });
        summary.differences =
            Box::pin(copies::require(session, source, &names, Stage::Promoting, omissions)).await?;
        session.check_interrupt()?;
        Box::pin(self.old_fences.remove(session, source)).await?;
        summary.topics.clone_from(&stopped);
        self.summary = Some(summary);
        let is_promoted = stop::promote(session, &stopped).await?;
        Ok((!is_promoted).then(|| "new leaders or partitions".to_owned()))
    }
}

impl Standstill {
    /// Takes the ends that were read between `begun` and `now`.
    fn update(&mut self, ends: &BTreeMap<TopicPartition, i64>, begun: Moment, now: Moment) -> Awaited {
        let (mut is_still, mut moving) = (true, Vec::new());
        for (partition, end) in ends {
            let (known, since, has_moved) = self.ends.entry(partition.clone()).or_insert((*end, now, false));
            if known != end {
                (*known, *since, *has_moved) = (*end, now, true);
            }
            if begun.since(*since) < STANDSTILL {
                is_still = false;
                moving.extend(has_moved.then(|| format!("{}-{}", partition.0, partition.1)));
            }
        }
        match some_of(moving) {
            _ if is_still => None,
            moving if moving.is_empty() => {
                Some(format!("the ends of the source to stand still for {} s", STANDSTILL.as_secs()))
            }
            moving => Some(format!("the producers of these partitions to stop on the source: {moving}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_end_stands_still_for_two_seconds_and_a_moving_one_is_named() {
        let mut standstill = Standstill::default();
        let awaited = [(0, 5), (1900, 6), (3800, 6), (3900, 6)].map(|(millis, end)| {
            let now = Moment::default().plus(Duration::from_millis(millis));
            let ends = [(("a".to_owned(), 0), 1), (("a".to_owned(), 1), end)];
            standstill.update(&ends.into(), now, now).map(|awaited| awaited.ends_with(": a-1"))
        });
        assert_eq!(awaited, [Some(false), Some(true), Some(true), None]);
    }
}
