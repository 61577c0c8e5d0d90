//! The creation of copies, and their further partitions and configs.

use quorate_consensus::ids::TopicId;
use quorate_metadata::{
    Image,
    command::{ConfigEntry, ConfigOperation, CreateTopic},
    configs::{Configs, keys::QUORATE_LOG_CLEANUP_PAUSED},
    generation,
    image::Topic,
    mirror::{
        MirrorSpec, Notice, NoticeKind,
        command::{MirrorChange, Original},
        epoch_above, matches_any,
    },
    settings,
};

use super::{copied_configs, tiering_configs};
use crate::{
    TopicPlanner, TopicRequest,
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
}

/// The change of one topic, if it needs one, and its configs that are not copied.
pub type TopicPlan = (Option<MirrorChange>, Vec<Notice>);

impl SourceTopic {
    #[must_use]
    pub fn new(name: &str, id: Option<TopicId>, leader_epochs: Vec<i32>, configs: Configs) -> Self {
        Self { name: name.to_owned(), id, leader_epochs, configs }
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
    if replaced.is_none() {
        check_no_lost_logs(planner.image)?;
    }
    let count = check_count(source.leader_epochs.len())?;
    let assignments = match replaced {
        Some(old) => planner.additional_partitions(old, 0, count, None),
        None => {
            let factor = i16::try_from(spec.replication_factor).ok().filter(|factor| *factor > 0);
            let partitions = i32::try_from(count).unwrap_or(0);
            let request = TopicRequest {
                partitions,
                replication_factor: factor.unwrap_or(-1),
                ..TopicRequest::default()
            };
            planner.place(&request, PARTITIONS_MAX)
        }
    };
    let partitions = assignments.map_err(|error| error.message)?.iter().map(assignment).collect();
    let mut configs = match replaced {
        Some(old) => Configs::clone(&old.configs),
        None => tiering_configs(planner, spec, &source.configs),
    };
    let (changes, rejected) = copied_configs(planner, &configs, &source.configs);
    for change in changes {
        match change.operation() {
            ConfigOperation::Delete => configs.remove(&change.name),
            _ => configs.insert(change.name, change.value),
        };
    }
    let configs = configs.into_iter().map(|(name, value)| ConfigEntry { name, value }).collect();
    let topic = CreateTopic {
        name: source.name.clone(),
        topic: Some(planner.rng.uuid().into()),
        partitions,
        configs,
    };
    let change = MirrorChange::create(topic, source.original()?, replaced.map(|old| old.id));
    Ok((Some(change), notices(source, rejected)))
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
    let first = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let partitions: Vec<_> =
        match check_count(source.leader_epochs.len().saturating_sub(topic.partitions.len()))? {
            0 => Vec::new(),
            count => {
                check_no_lost_logs(planner.image)?;
                let added = planner.additional_partitions(topic, first, count, None);
                added.map_err(|error| error.message)?.iter().map(assignment).collect()
            }
        };
    let (configs, rejected) = copied_configs(planner, &topic.configs, &source.configs);
    let change = match partitions.is_empty() && configs.is_empty() {
        true => None,
        false => Some(MirrorChange::update((topic.id, first), partitions, source.original()?, configs)),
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
