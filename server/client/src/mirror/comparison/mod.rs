//! The comparison of both clusters, which decides whether a command may change them and whether it has succeeded.
//!
//! A difference that loses data, safety or protection is an error, unless the session accepts its [`DifferenceKind`].

mod access;
pub(super) mod copies;
mod description;
mod rules;
#[cfg(test)]
mod rules_test;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_metadata::{
    configs::{items, keys::topic::CLEANUP_POLICY},
    mirror::{CopiedConfigs, MirrorSpec, is_local_config},
};

pub(super) use self::{description::read_settings, rules::Difference};
use self::{
    description::{Access, Description, Topic},
    rules::{Move, Wanted},
};
use super::{
    difference_kind::DifferenceKind,
    fence,
    operator::StepResult,
    selection,
    session::Session,
    source,
    status::{MirrorStatus, TopicStatus},
    topic_configs::{Config, Overrides, is_equal},
    wording::{ROWS_MAX, counted, grouped},
};
use crate::{Error, cluster::ClusterClient};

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

/// Overrides for the source's topics, by their names.
#[derive(Debug, Default)]
pub(super) struct ChangedConfigs {
    /// The values without which the source would delete returned records.
    pub(super) early: BTreeMap<String, Overrides>,
    /// The others, which an aborted return must not leave behind.
    pub(super) late: BTreeMap<String, Overrides>,
}

impl Comparison {
    /// Reads the topics `names`. `source` is `None` if the operator cannot reach it.
    pub(super) async fn read(
        session: &mut Session<'_>,
        source: Option<&mut ClusterClient>,
        (status, names): (&MirrorStatus, &[String]),
        stage: Stage,
    ) -> Result<Self, Error> {
        let is_return = matches!(stage, Stage::Returning | Stage::Returned);
        let everything = Arc::new(MirrorSpec::new("").own_options());
        let wanted = |name: &String| {
            let options = match status.topic(name) {
                _ if is_return => everything.clone(),
                Some(topic) => topic.options.clone(),
                None => Arc::new(status.spec.options(name).into_owned()),
            };
            let keeps_replicas = is_return && status.topic(name).is_some_and(TopicStatus::was_promoted);
            (name.clone(), Wanted { options, keeps_replicas })
        };
        let (topics, is_complete) =
            (names.iter().map(wanted).collect(), matches!(stage, Stage::Promoting | Stage::Returned));
        let is_selected = selection::groups_of(names.iter().filter_map(|name| status.topic(name)));
        let (has_ranges, has_groups) = (stage != Stage::Planned, is_complete || is_return);
        // A copy follows the source's log start offset, so the source is read last.
        let selects: &dyn Fn(&str) -> bool = &|group| is_return || is_selected(group);
        let read = session.cluster.with_retries(async |cluster| {
            Box::pin(Description::read(cluster, names, has_ranges, has_groups.then_some(selects))).await
        });
        let mut ours = Box::pin(read).await?;
        ours.groups.retain(|_, group| group.offsets.keys().any(|(topic, _)| ours.topics.contains_key(topic)));
        ours.group_configs.retain(|name, _| !is_return || ours.groups.contains_key(name));
        let selects: &dyn Fn(&str) -> bool =
            &|group| if is_return { ours.groups.contains_key(group) } else { is_selected(group) };
        let mut theirs = Description::default();
        if let Some(source) = source {
            let read = source::with_retries(source, async |source| {
                Box::pin(Description::read(source, names, has_ranges, has_groups.then_some(selects))).await
            });
            theirs = read.await?;
            status.topics.iter().for_each(|topic| restore_configs(&mut theirs, &ours, topic));
            match is_return {
                true => Box::pin(read_expired(session.cluster, &mut ours, &theirs, None)).await?,
                false => Box::pin(read_expired(source, &mut theirs, &ours, Some(status)))
                    .await
                    .map_err(source::attributed)?,
            }
        }
        if let Some(access) = &mut theirs.access {
            remove_fences(access, status, session.allows_everyone);
            session.found_allows_everyone = access.allows_everyone.filter(|_| access.has_authorizer);
        }
        // A grant to the anonymous principal is one to every client without a login.
        let login =
            session.source_access.config.principal().filter(|login| is_return && !login.is_anonymous());
        let planned = Move {
            writer: login.map(|login| login.to_string()),
            topics,
            is_return,
            is_complete,
            is_preview: stage == Stage::Planned,
            has_copied_access: status.spec.copies_access,
        };
        Ok(Self { ours, theirs, planned })
    }

    /// Leaves out the offsets that a group keeps in a topic of the destination, for a reason that the command has reported.
    pub(super) fn omit_offsets(&mut self, group: &str, is_kept: impl Fn(&String) -> bool) {
        let origin = if self.planned.is_return { &mut self.ours } else { &mut self.theirs };
        if let Some(group) = origin.groups.get_mut(group) {
            group.offsets.retain(|(topic, _), _| !is_kept(topic));
        }
    }

    /// Returns the configs that have changed only here since the promotion. From then on the source counts as having them, and as
    /// having the topics that it lacks, on as many of its `brokers` as possible.
    pub(super) fn plan_return(&mut self, status: &MirrorStatus, brokers: usize) -> ChangedConfigs {
        let mut changed = ChangedConfigs::default();
        for (name, ours) in &self.ours.topics {
            let created =
                || Topic { replicas: ours.replicas.min(brokers), ranges: BTreeMap::new(), ..ours.clone() };
            let theirs = self.theirs.topics.entry(name.clone()).or_insert_with(created);
            let (copied, mut changes) =
                (status.topic(name).and_then(|topic| topic.copied_configs.as_ref()), Vec::new());
            for (key, [here, there]) in rules::unequal_configs(ours, theirs) {
                let is_override =
                    |topic: &Topic| topic.configs.get(key).is_some_and(|config| config.is_override);
                let is_unchanged = match copied {
                    Some(copied) => copied.value(key).is_some_and(|copied| is_equal(key, copied, there)),
                    None => is_override(ours) && !is_override(theirs),
                };
                if !is_unchanged {
                    continue;
                }
                // Until the last record, only a cleanup that both clusters have may run.
                let meanwhile = if key == CLEANUP_POLICY.name {
                    Vec::from_iter(items(there).into_iter().filter(|one| items(here).contains(one))).join(",")
                } else {
                    if rules::deletes_earlier(key, ours, theirs) { here } else { there }.to_owned()
                };
                let steps =
                    [(&mut changed.early, there, &*meanwhile), (&mut changed.late, &*meanwhile, here)];
                for (of_topics, _, to) in steps.into_iter().filter(|(_, from, to)| from != to) {
                    of_topics.entry(name.clone()).or_default().insert(key.to_owned(), to.to_owned());
                }
                changes.push((key.to_owned(), Config { value: here.to_owned(), is_override: true }));
            }
            theirs.configs.extend(changes);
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
    difference.is_loss && !session.accepted.contains(&difference.kind)
}

/// Fails if a difference stops the command. Warns of the others once in a session.
pub(super) fn require(session: &mut Session<'_>, differences: &[Difference]) -> Result<(), Error> {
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
    let kinds = BTreeSet::from_iter(errors.iter().map(|difference| difference.kind));
    Err(format!(
        "the clusters have {} that would lose data, safety or protection: correct the above, or add --accept {}",
        counted(errors.len(), "difference"),
        Vec::from_iter(kinds.into_iter().map(DifferenceKind::name)).join(",")
    ).into())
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
    for difference @ Difference { kind, topic, text, .. } in differences {
        let is_error = is_error(session, difference);
        session.operator.record(StepResult::Unmoved { kind: *kind, topic, text, is_error });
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

/// Reads the retention of the topics that start earlier in `origin`. `copies` is absent in a return.
async fn read_expired(
    cluster: &mut ClusterClient,
    origin: &mut Description,
    destination: &Description,
    copies: Option<&MirrorStatus>,
) -> Result<(), Error> {
    for (name, topic) in &mut origin.topics {
        let start = |index| Some(destination.topics.get(name)?.ranges.get(index)?.start);
        if topic.ranges.iter().any(|(index, range)| start(index) > Some(range.start)) {
            topic.read_expired(cluster, name, copies.and_then(|status| status.topic(name))).await?;
        }
    }
    Ok(())
}

/// Replaces the values that a return has set for its duration. A default that it has hidden counts as unchanged, and so do the
/// configs that only the login of the nodes may read.
fn restore_configs(theirs: &mut Description, ours: &Description, topic: &TopicStatus) {
    let Some(described) = theirs.topics.get_mut(&topic.name) else { return };
    let none = CopiedConfigs::default();
    let copied = |key: &str| {
        Some(Config {
            value: topic.copied_configs.as_ref().unwrap_or(&none).value(key)?.to_owned(),
            is_override: false,
        })
    };
    if described.configs.is_empty() && topic.copied_configs.is_some() {
        let keys = ours
            .topics
            .get(&topic.name)
            .into_iter()
            .flat_map(|own| own.configs.keys())
            .filter(|key| !is_local_config(key));
        described.configs.extend(keys.filter_map(|key| Some((key.clone(), copied(key)?))));
    }
    for (key, saved) in topic.return_record.iter().flat_map(|record| &record.saved_configs) {
        let own = (!saved.is_empty()).then(|| Config { value: saved.clone(), is_override: true });
        match own.or_else(|| copied(key)) {
            Some(config) => described.configs.insert(key.clone(), config),
            None => described.configs.remove(key),
        };
    }
}

/// A fence with ALLOW All also shows the default that Kafka hides. `given` is the operator's value of it.
fn remove_fences(access: &mut Access, status: &MirrorStatus, given: Option<bool>) {
    let mut fences = fence::recorded(&status.topics);
    fences.extend(status.leftovers.iter().map(|(name, leftover)| (name, leftover.fence)));
    let own = BTreeSet::from_iter(fences.iter().flat_map(|(name, fence)| fence::acls(name, *fence)));
    access.acls.retain(|acl| !own.contains(acl));
    let shown = fences.iter().any(|(_, fence)| fence.allows_all).then_some(true);
    access.allows_everyone = access.allows_everyone.or(given).or(shown);
}
