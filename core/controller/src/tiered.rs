//! Checks the configs of tiered topics, and plans the restore of a deleted one.

use std::{sync::Arc, time::Duration};

use quorate_consensus::ids::{LeaderEpoch, NodeId, Offset, TopicId};
use quorate_metadata::{
    Command, Image,
    apply::validate,
    configs::{Configs, Values, keys},
    cordon::is_cordoned,
    internal_topics::is_internal,
    mirror::MirrorSpec,
    tiered::{self, Prefix, RestoreTopic, RetiredPrefix, TieredAction},
    version::{self, MetadataVersion},
};
use quorate_planner::Placer;
use quorate_protocol::errors::ErrorCode;

use crate::{
    RequestError, TopicPlanner,
    placement::placer_without_loads,
    topics::{assignment, check_name},
};

/// A deleted topic with its id and tiered epoch.
pub type Restorable = ((TopicId, u32), Arc<RetiredPrefix>);

/// Checks the change of a topic's own configs. A new topic had none before.
pub(crate) fn check_configs(
    (image, node, file): (&Image, NodeId, &Configs),
    before: &Configs,
    after: &Configs,
) -> Result<(), RequestError> {
    let mut problem = tiered::topic_conflict((image, node, file), before, after);
    if problem.is_none() && Values::of(after).is(keys::topic::REMOTE_STORAGE_ENABLE, true) {
        problem =
            version::require(image, MetadataVersion::TieredStorage).err().map(|error| error.to_string());
    }
    problem.map_or(Ok(()), |reason| Err(RequestError::new(ErrorCode::INVALID_CONFIG, reason)))
}

/// Checks that the cluster can tier the copies of a mirror that asks for it.
///
/// # Errors
/// The reason, with its remedy.
pub fn check_mirror(image: &Image, file: &Configs, spec: &MirrorSpec) -> Result<(), String> {
    if !spec.is_tiered && spec.waves.iter().all(|wave| !wave.options.is_tiered) {
        return Ok(());
    }
    if !tiered::is_configured(file) {
        return Err(format!("--tiered needs a bucket: set {} on every node", keys::QUORATE_TIERED_URL.name));
    }
    version::require(image, MetadataVersion::TieredStorage).map_err(|error| error.to_string())
}

/// Returns the time at which the objects of a prefix are deleted, in ms since the Unix epoch; `None` until it is dated.
#[must_use]
pub fn removal_time_ms(prefix: &RetiredPrefix, broker: Values<'_>) -> Option<i64> {
    let delay: Duration = broker.get(match prefix.deleted {
        Some(_) => keys::QUORATE_TIERED_TOPIC_DELETE_DELAY_MS,
        None => keys::QUORATE_TIERED_DELETE_DELAY_MS,
    });
    Some(prefix.since_ms?.saturating_add(delay.as_millis().try_into().unwrap_or(i64::MAX)))
}

/// Iterates over the deleted topics that can be restored.
pub fn restorable(image: &Image) -> impl Iterator<Item = Restorable> {
    image
        .tiered
        .retired
        .iter()
        .filter(|(_, prefix)| prefix.is_restorable())
        .map(|(key, prefix)| (*key, prefix.clone()))
}

/// Returns the deleted topic with this name or id.
///
/// # Errors
/// There is none, or the name is ambiguous.
pub fn find_restorable(image: &Image, topic: &str) -> Result<Restorable, RequestError> {
    let mut found =
        restorable(image).filter(|((id, _), prefix)| *prefix.name == *topic || id.to_string() == topic);
    let (code, problem) = match (found.next(), found.next()) {
        (Some(only), None) => return Ok(only),
        (Some(_), Some(_)) => {
            (ErrorCode::INVALID_REQUEST, "Several deleted topics have this name: use the id of one")
        }
        (None, _) if image.topic(topic).is_some() => {
            (ErrorCode::TOPIC_ALREADY_EXISTS, "The topic exists, and no deleted one has its name")
        }
        (None, _) => (
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            "The bucket has no such deleted topic: it was not tiered, or quorate.tiered.topic.delete.delay.ms has passed",
        ),
    };
    Err(RequestError::new(code, format!("{problem}. 'quorate topic restore' lists the deleted topics.")))
}

/// Returns the command that restores a topic as `name`, and its replication factor, which the number of brokers limits. `heads` has
/// the tiered end offset and the leader epoch of each partition's manifest.
///
/// # Errors
/// The name is invalid or in use, or no broker runs.
pub fn plan_restore(
    planner: &TopicPlanner<'_>,
    topic: &Restorable,
    name: &str,
    heads: &[(Offset, LeaderEpoch)],
) -> Result<(usize, Command), RequestError> {
    plan_restore_with(planner, &mut placer_without_loads(planner.image), topic, name, heads)
}

/// As [`plan_restore`], on brokers with known loads.
///
/// # Errors
/// The same.
pub fn plan_restore_with(
    planner: &TopicPlanner<'_>,
    placer: &mut Placer,
    (key, retired): &Restorable,
    name: &str,
    heads: &[(Offset, LeaderEpoch)],
) -> Result<(usize, Command), RequestError> {
    let image = planner.image;
    check_name(name)?;
    if is_internal(name) {
        return Err(RequestError::new(
            ErrorCode::INVALID_TOPIC_EXCEPTION,
            "The name is that of an internal topic.",
        ));
    }
    planner.check_free(name).map_err(|error| {
        let remedy =
            "Restore the deleted one under another name with --as NAME, or delete the present one first.";
        RequestError::new(error.code, format!("{}. {remedy}", error.message.trim_end_matches('.')))
    })?;
    let brokers = image.brokers.keys().filter(|node| !is_cordoned(image, **node)).count();
    let wanted = retired.deleted.as_ref().map_or(1, |deleted| deleted.replication_factor as usize);
    let replicas = wanted.min(brokers).max(1);
    let mut command = RestoreTopic::new(Prefix::new(*key), name, planner.rng.uuid());
    command.partitions =
        planner.place_replicas(placer, heads.len(), replicas)?.iter().map(assignment).collect();
    command.ends = heads.iter().map(|(end, _)| end.0).collect();
    command.leader_epoch = heads.iter().map(|(_, epoch)| epoch.0).max().unwrap_or(0);
    let command = TieredAction::RestoreTopic(command).command();
    validate(image, &command)?;
    Ok((replicas, command))
}

#[cfg(test)]
#[path = "tiered_test.rs"]
mod tests;
