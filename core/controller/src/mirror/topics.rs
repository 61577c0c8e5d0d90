//! The creation of copies, and their further partitions and configs.

use std::collections::BTreeSet;

use quorate_consensus::ids::TopicId;
use quorate_metadata::{
    Image,
    command::{ConfigEntry, ConfigOperation, CreateTopic},
    configs::{Configs, keys::QUORATE_LOG_CLEANUP_PAUSED},
    cordon::is_cordoned,
    generation,
    image::Topic,
    mirror::{
        CopiedConfigs, EPOCH_DISTANCE, MirrorSpec, Notice, NoticeKind,
        command::{MirrorChange, Original},
        epoch_above, matches_any,
    },
    settings, version,
};
use quorate_planner::Placer;

use super::configs::{Merged, merge, min_isr_config, tiering_configs_if};
use crate::{
    TopicPlanner, TopicRequest,
    placement::placer_without_loads,
    topics::{PARTITIONS_MAX, assignment, check_name},
};

/// A topic as its source describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SourceTopic {
    pub name: String,
    pub id: Option<TopicId>,
    /// One for each partition.
    pub leader_epochs: Vec<i32>,
    /// The effective values; empty if they were not read.
    pub configs: Configs,
    /// The keys that the topic itself sets.
    pub overrides: BTreeSet<String>,
    /// 0 if it is unknown.
    pub replication_factor: usize,
}

/// The change of one topic, if it needs one, and its configs that are not copied.
pub type TopicPlan = (Option<MirrorChange>, Vec<Notice>);

impl SourceTopic {
    #[must_use]
    pub fn new(name: &str, id: Option<TopicId>, leader_epochs: Vec<i32>, configs: Configs) -> Self {
        Self { name: name.to_owned(), id, leader_epochs, configs, ..Self::default() }
    }

    /// # Errors
    /// A leader epoch is too high.
    pub fn original(&self) -> Result<Original, String> {
        let highest = self.leader_epochs.iter().copied().max().unwrap_or(0);
        epoch_above(highest).map_err(|error| error.to_string())?;
        Ok(Original::new(self.id.map(|id| id.0.into()), self.leader_epochs.clone()))
    }
}

/// Returns the patterns by which a mirror may still add a topic.
pub(super) fn open_patterns<'a>(image: &'a Image, spec: &'a MirrorSpec) -> impl Iterator<Item = &'a str> {
    // An exclusion that matches the text of a pattern matches all names that the pattern does.
    let is_open =
        |pattern: &&str| image.topic(pattern).is_none() && !matches_any(&spec.excluded_topics, pattern);
    spec.topics.iter().map(String::as_str).filter(is_open)
}

/// Returns the reason, with its remedy, why a mirror cannot copy the source's topic `name`. A topic of the mirror has none.
#[must_use]
pub fn conflict(image: &Image, mirror: &str, name: &str) -> Option<String> {
    if let Err(error) = check_name(name) {
        return Some(error.message);
    }
    let Some(topic) = image.topic(name) else {
        let leftover = image.mirrors.mirrors.get(mirror).and_then(|mirror| mirror.leftovers.get(name));
        if leftover.is_some_and(|leftover| !leftover.saved_configs.is_empty()) {
            return Some(format!(
                "it has the temporary configs of an unfinished return in the source: restore them with \
                 'quorate mirror promote {mirror} --abort --topics {name}'"
            ));
        }
        let other = image.colliding_topic(name)?;
        return Some(format!(
            "its name collides with that of topic '{other}' here: delete that topic, or exclude this one with --exclude-topics"
        ));
    };
    match image.mirrors.topics.get(&topic.id).map(|mirrored| mirrored.mirror.as_str()) {
        Some(owner) if owner == mirror => None,
        Some(owner) if !owner.is_empty() => {
            Some(format!("a topic of this name is in mirror {owner}: exclude it with --exclude-topics"))
        }
        _ => Some(format!(
            "a topic of this name exists here: delete it, exclude it with --exclude-topics, or make it follow the source with \
             'quorate mirror resync {mirror} --topics {name}'"
        )),
    }
}

/// Plans a new copy. One that replaces a halted copy keeps its replication factor and local configs.
///
/// # Errors
/// The reason why the topic is not copied.
pub fn plan_copy(
    planner: &TopicPlanner<'_>,
    spec: &MirrorSpec,
    source: &SourceTopic,
    replaced: Option<&Topic>,
) -> Result<TopicPlan, String> {
    plan_copy_with(planner, &mut placer_without_loads(planner.image), spec, source, replaced)
}

/// As [`plan_copy`], on brokers with known loads.
///
/// # Errors
/// The same.
pub fn plan_copy_with(
    planner: &TopicPlanner<'_>,
    placer: &mut Placer,
    spec: &MirrorSpec,
    source: &SourceTopic,
    replaced: Option<&Topic>,
) -> Result<TopicPlan, String> {
    if replaced.is_none() {
        check_no_lost_logs(planner.image)?;
    }
    let count = check_count(source.leader_epochs.len())?;
    let assignments = match replaced {
        Some(old) => planner.additional_partitions(placer, old, 0, count, None),
        None => {
            let partitions = i32::try_from(count).unwrap_or(0);
            let replication_factor =
                replication_factor(planner, spec, source.name.as_str(), source.replication_factor);
            let replication_factor = i16::try_from(replication_factor).unwrap_or(i16::MAX);
            planner.place(
                placer,
                &TopicRequest { partitions, replication_factor, ..TopicRequest::default() },
                PARTITIONS_MAX,
            )
        }
    };
    let assignments = assignments.map_err(|error| error.message)?;
    let mut configs = match replaced {
        Some(old) => Configs::clone(&old.configs),
        None => {
            let mut configs =
                tiering_configs_if(planner, spec.options(&source.name).is_tiered, &source.configs);
            configs.extend(min_isr_config(
                planner,
                &source.configs,
                assignments.first().map_or(0, |nodes| nodes.len()),
            ));
            configs
        }
    };
    let before = replaced.and_then(|old| recorded_configs(planner.image, old));
    let Merged { changes, rejected, copied } =
        merge(planner, (&configs, before), (&source.configs, &source.overrides));
    for change in changes {
        match change.operation() {
            ConfigOperation::Delete => configs.remove(&change.name),
            _ => configs.insert(change.name, change.value),
        };
    }
    let configs = configs.into_iter().map(|(name, value)| ConfigEntry { name, value }).collect();
    let topic = CreateTopic {
        name: source.name.clone(),
        topic: Some(free_id(planner.image, source).map_or_else(|| planner.rng.uuid(), |id| id.0).into()),
        partitions: assignments.iter().map(assignment).collect(),
        configs,
    };
    let original =
        source.original()?.with_configs(version::has_mirror_version(planner.image).then_some(copied));
    Ok((Some(MirrorChange::create(topic, original, replaced.map(|old| old.id))), notices(source, rejected)))
}

/// Returns the replication factor of a new copy of the topic `name`, which has `in_source` replicas there.
#[must_use]
pub fn replication_factor(
    planner: &TopicPlanner<'_>,
    spec: &MirrorSpec,
    name: &str,
    in_source: usize,
) -> usize {
    let brokers = planner.image.brokers.values().filter(|broker| !is_cordoned(planner.image, broker.node));
    let requested = usize::try_from(spec.options(name).replication_factor).ok().filter(|factor| *factor > 0);
    requested.unwrap_or_else(|| in_source.min(brokers.count()).max(planner.default_replication_factor()))
}

/// Returns the id of the source's topic, with which running clients continue, if no topic of this cluster can have had it. That is
/// unknown after a loss of metadata. A topic with the leader epochs of a copy may have taken its id from this cluster.
fn free_id(image: &Image, source: &SourceTopic) -> Option<TopicId> {
    let is_known = version::has_mirror_version(image)
        && generation::losses(image) == 0
        && source.leader_epochs.iter().all(|epoch| *epoch < EPOCH_DISTANCE);
    source.id.filter(|id| is_known && !image.topics.contains_key(id) && !image.mirrors.taken_ids.contains(id))
}

fn recorded_configs<'a>(image: &'a Image, topic: &Topic) -> Option<&'a CopiedConfigs> {
    image.mirrors.topics.get(&topic.id)?.copied_configs.as_ref()
}

/// Plans the further partitions and the configs of a copy.
///
/// # Errors
/// The reason why partitions of the source are missing.
pub fn plan_update(
    planner: &TopicPlanner<'_>,
    topic: &Topic,
    source: &SourceTopic,
) -> Result<TopicPlan, String> {
    plan_update_with(planner, &mut placer_without_loads(planner.image), topic, source)
}

/// As [`plan_update`], on brokers with known loads.
///
/// # Errors
/// The same.
pub fn plan_update_with(
    planner: &TopicPlanner<'_>,
    placer: &mut Placer,
    topic: &Topic,
    source: &SourceTopic,
) -> Result<TopicPlan, String> {
    let first = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let partitions: Vec<_> =
        match check_count(source.leader_epochs.len().saturating_sub(topic.partitions.len()))? {
            0 => Vec::new(),
            count => {
                check_no_lost_logs(planner.image)?;
                let added = planner.additional_partitions(placer, topic, first, count, None);
                added.map_err(|error| error.message)?.iter().map(assignment).collect()
            }
        };
    let before = recorded_configs(planner.image, topic);
    let Merged { changes, rejected, copied } =
        merge(planner, (&topic.configs, before), (&source.configs, &source.overrides));
    let copied = (version::has_mirror_version(planner.image) && before != Some(&copied)).then_some(copied);
    let change = match partitions.is_empty() && changes.is_empty() && copied.is_none() {
        true => None,
        false => Some(MirrorChange::update(
            (topic.id, first),
            partitions,
            source.original()?.with_configs(copied),
            changes,
        )),
    };
    Ok((change, notices(source, rejected)))
}

/// A new topic or partition would prevent the adoption of a lost one, which may have been promoted.
fn check_no_lost_logs(image: &Image) -> Result<(), String> {
    if generation::losses(image) > 0 && settings::is_cleanup_paused(image) {
        return Err(format!(
            "this cluster has lost metadata, and may have logs of the topic: run 'quorate topic adopt', and then delete the \
             config {}",
            QUORATE_LOG_CLEANUP_PAUSED.name
        ));
    }
    Ok(())
}

fn check_count(partitions: usize) -> Result<usize, String> {
    if partitions > PARTITIONS_MAX {
        return Err(format!("a mirror adds at most {PARTITIONS_MAX} partitions to a topic at once"));
    }
    Ok(partitions)
}

fn notices(source: &SourceTopic, rejected: Vec<(String, String)>) -> Vec<Notice> {
    let notice = |(key, reason)| {
        Notice::new(NoticeKind::Config, &source.name, format!("{key} is not copied: {reason}"))
    };
    rejected.into_iter().map(notice).collect()
}
