//! The comparison of both clusters, which decides whether a command may change them and whether it has succeeded.
//!
//! A difference that loses data, safety or protection is an error, unless the session accepts its [`Subject`].

mod access;
pub(super) mod copies;
mod description;
mod rules;
#[cfg(test)]
mod rules_test;

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::mirror::Fence;

pub(super) use self::rules::Difference;
use self::{
    description::{Access, Description, Parts},
    rules::{Move, Wanted},
};
use super::{
    fence,
    operator::StepResult,
    session::Session,
    source,
    status::{MirrorStatus, TopicStatus},
    subject::Subject,
    topic_configs::{Config, Overrides},
    wording::{ROWS_MAX, counted, grouped},
};
use crate::cluster::ClusterClient;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Before the copies exist.
    Planned,
    /// The applications use the source.
    Copying,
    /// The copies are stopped, and about to be promoted.
    Promoting,
    /// The applications use this cluster.
    Returning,
    /// This cluster refuses writes, and the source is about to accept them.
    Returned,
}

/// Both clusters, without the changes that the mirror has made in the source for the duration.
pub(super) struct Comparison {
    ours: Description,
    theirs: Description,
    planned: Move,
}

impl Comparison {
    /// Reads the topics `names`. `source` is `None` if the operator cannot reach it.
    pub(super) async fn read(
        session: &mut Session<'_>,
        source: Option<&mut ClusterClient>,
        (status, names): (&MirrorStatus, &[String]),
        stage: Stage,
    ) -> Result<Self, String> {
        let is_return = matches!(stage, Stage::Returning | Stage::Returned);
        let wanted = |name: &String| {
            let (options, was_resynced) =
                (status.spec.options(name), status.topic(name).is_some_and(|topic| topic.was_resynced));
            let may_start_later = is_return || was_resynced || options.from_ms > 0;
            let has_own_factor = !is_return && options.replication_factor > 0;
            (name.clone(), Wanted { may_start_later, has_own_factor, groups: options.groups.to_vec() })
        };
        let (topics, is_complete) =
            (names.iter().map(wanted).collect(), matches!(stage, Stage::Promoting | Stage::Returned));
        let selects = |group: &str| status.spec.selects_group(group);
        let groups = (is_complete || is_return).then_some(&selects as &dyn Fn(&str) -> bool);
        let parts = Parts { has_ranges: stage != Stage::Planned, groups };
        // A copy follows the source's log start offset, so the source is read last.
        let ours = Description::read(session.cluster, names, parts).await?;
        let mut theirs = match source {
            Some(source) => Description::read(source, names, parts).await.map_err(source::failed)?,
            None => Description::default(),
        };
        status.topics.iter().for_each(|topic| restore_configs(&mut theirs, topic));
        theirs.access.iter_mut().for_each(|access| remove_fences(access, status));
        Ok(Self {
            ours,
            theirs,
            planned: Move { topics, is_return, is_complete, kept_groups: BTreeSet::new() },
        })
    }

    /// Leaves out the groups that keep their offsets in the destination.
    pub(super) fn omit_groups(&mut self, groups: impl IntoIterator<Item = String>) {
        self.planned.kept_groups.extend(groups);
    }

    /// Returns the configs that have changed only here since the promotion, by topic. From then on the source counts as having them,
    /// and as having the topics that it lacks, on as many of its `brokers` as possible.
    pub(super) fn plan_return(
        &mut self,
        status: &MirrorStatus,
        brokers: usize,
    ) -> BTreeMap<String, Overrides> {
        let mut changed = BTreeMap::<String, Overrides>::new();
        for (name, ours) in &self.ours.topics {
            let created = || description::Topic {
                replicas: ours.replicas.min(brokers),
                ranges: BTreeMap::new(),
                ..ours.clone()
            };
            let theirs = self.theirs.topics.entry(name.clone()).or_insert_with(created);
            let copied = status.topic(name).and_then(|topic| topic.copied_configs.as_ref());
            let mut changes = Overrides::new();
            for (key, [here, there]) in rules::unequal_configs(ours, theirs) {
                if let Some(wanted) = self.planned.topics.get_mut(name) {
                    wanted.may_start_later &= !rules::deletes_earlier(key, ours, theirs);
                }
                let is_unchanged = copied
                    .and_then(|copied| copied.value(key))
                    .is_some_and(|copied| rules::is_equal(key, copied, there));
                changes.extend(is_unchanged.then(|| (key.to_owned(), here.to_owned())));
            }
            theirs.configs.extend(
                changes.clone().into_iter().map(|(key, value)| (key, Config { value, is_override: true })),
            );
            changed.extend((!changes.is_empty()).then(|| (name.clone(), changes)));
        }
        changed
    }

    pub(super) fn differences(&self) -> Vec<Difference> {
        match self.planned.is_return {
            true => rules::compare(&self.ours, &self.theirs, &self.planned),
            false => rules::compare(&self.theirs, &self.ours, &self.planned),
        }
    }
}

/// Returns whether a difference stops the command.
fn is_error(session: &Session<'_>, difference: &Difference) -> bool {
    difference.is_loss && !session.accepted.contains(&difference.subject)
}

/// Fails if a difference stops the command. Warns of the others once in a session.
pub(super) fn require(session: &mut Session<'_>, differences: &[Difference]) -> Result<(), String> {
    let (errors, others): (Vec<_>, Vec<_>) =
        differences.iter().partition(|difference| is_error(session, difference));
    let mut warnings = lines(&others);
    warnings.retain(|line| session.shown.insert(line.clone()));
    warnings.iter().for_each(|line| session.operator.warn(line));
    if errors.is_empty() {
        return Ok(());
    }
    record(session, differences);
    let lines = lines(&errors);
    lines.iter().for_each(|line| session.operator.show(&format!("error: {line}")));
    let subjects = BTreeSet::from_iter(errors.iter().map(|difference| difference.subject));
    Err(format!(
        "the clusters have {} that would lose data, safety or protection: correct the above, or add --accept {}",
        counted(errors.len(), "difference"),
        Vec::from_iter(subjects.into_iter().map(Subject::name)).join(",")
    ))
}

/// Shows what has not moved, as the last lines of a command that has succeeded.
pub(super) fn show_unmoved(session: &mut Session<'_>, differences: &[Difference]) {
    record(session, differences);
    lines(&Vec::from_iter(differences))
        .iter()
        .for_each(|line| session.operator.show(&format!("not moved: {line}")));
}

/// Passes the result of a command's last comparison to the operator.
pub(super) fn record(session: &mut Session<'_>, differences: &[Difference]) {
    for difference @ Difference { subject, topic, text, .. } in differences {
        let is_error = is_error(session, difference);
        session.operator.record(StepResult::Unmoved { subject: *subject, topic, text, is_error });
    }
}

fn lines(differences: &[&Difference]) -> Vec<String> {
    let mut lines = grouped(differences.iter().map(|difference| (&difference.topic, &difference.text)));
    if lines.len() > ROWS_MAX {
        let more = counted(lines.split_off(ROWS_MAX).len(), "further difference");
        lines.push(format!("{more}, which --json lists"));
    }
    lines
}

/// Replaces the values that a return has set for its duration. A default that it has hidden is taken as unchanged.
fn restore_configs(theirs: &mut Description, topic: &TopicStatus) {
    let Some((record, described)) = topic.return_record.as_ref().zip(theirs.topics.get_mut(&topic.name))
    else {
        return;
    };
    for (key, saved) in &record.saved_configs {
        let copied = || topic.copied_configs.as_ref()?.value(key);
        match Some(saved.as_str()).filter(|saved| !saved.is_empty()).or_else(copied) {
            Some(value) => described
                .configs
                .insert(key.clone(), Config { value: value.to_owned(), is_override: !saved.is_empty() }),
            None => described.configs.remove(key),
        };
    }
}

/// The fence of a topic without other ACLs also shows the default that Kafka hides.
fn remove_fences(access: &mut Access, status: &MirrorStatus) {
    let fences = status.topics.iter().filter_map(|topic| Some((&topic.name, topic.fence?)));
    let fences =
        Vec::from_iter(fences.chain(status.leftovers.iter().map(|(name, leftover)| (name, leftover.fence))));
    let own = BTreeSet::from_iter(fences.iter().flat_map(|(name, fence)| fence::acls(name, *fence)));
    access.acls.retain(|acl| !own.contains(acl));
    if access.allows_everyone.is_none() && fences.iter().any(|(_, fence)| *fence != Fence::default()) {
        access.allows_everyone = Some(fences.iter().any(|(_, fence)| fence.allows_all));
    }
}
