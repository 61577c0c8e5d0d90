//! The changes that let the source accept the records, and their reversal.

use std::{collections::BTreeMap, time::Duration};

use quorate_metadata::{
    configs::keys,
    mirror::{
        ReturnRecord,
        action::{MirrorAction, UpdateTopics},
    },
    security::{Acl, Operation, WILDCARD_PRINCIPAL},
};

use super::{
    claim::Claim,
    configs,
    copy::Copier,
    permissions,
    plan::{self, Plan},
};
use crate::{
    Error, acls,
    cluster::{AttemptError, ClusterClient},
    mirror::{
        Session,
        fence::{self, ACLS_PER_REQUEST, deny_write},
        source,
        topic_configs::{self, Overrides, assignments},
        wording::{named, topics_named},
    },
    topics::{self, new_topic},
};

/// With ZooKeeper, a broker describes a config before it applies it.
const CONFIG_DELAY: Duration = Duration::from_secs(1);

/// A topic that is created in the source gets these even if it only inherits them: they decide which records remain.
const RETENTION_KEYS: [&str; 6] = [
    keys::topic::CLEANUP_POLICY.key.name,
    keys::topic::DELETE_RETENTION_MS.key.name,
    keys::topic::MIN_COMPACTION_LAG_MS.key.name,
    keys::topic::UNCLEAN_LEADER_ELECTION_ENABLE.key.name,
    keys::topic::RETENTION_BYTES.key.name,
    keys::topic::RETENTION_MS.key.name,
];

/// Creates the missing topics, changes the configs, and lifts the fence.
pub(super) async fn prepare(
    session: &mut Session<'_>,
    copier: &mut Copier,
    claim: &mut Claim,
    plan: &Plan,
) -> Result<(), Error> {
    Box::pin(create_topics(session, copier, claim, plan)).await?;
    let source = &mut copier.source;
    Box::pin(carry_configs(session, source, claim, &plan.carried.early)).await?;
    let described = topic_configs::describe(source, &copier.names).await.map_err(source::attributed)?;
    let save = |topic: &str, record: &mut ReturnRecord| {
        if let Some(configs) = described.get(topic) {
            configs::save(configs, &mut record.saved_configs);
        }
    };
    claim.update(session, save).await?;
    let needed = configs::needed_by_topic(&described);
    // Those of new topics, and of topics that an earlier run has restored meanwhile.
    for line in
        plan::describe_overrides(&needed, plan::TEMPORARY).iter().filter(|line| !plan.changes.contains(line))
    {
        session.operator.show(&format!("This changes the source: {line}"));
    }
    topic_configs::apply(source, &needed).await?;
    Box::pin(lift_fence(source, &plan.lifted)).await.map_err(source::attributed)?;
    source.runtime.clock.sleep(CONFIG_DELAY).await;
    Ok(())
}

/// Sets the configs that have changed here. One that the command has overridden for the duration keeps that value.
pub(super) async fn carry_configs(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    claim: &mut Claim,
    carried: &BTreeMap<String, Overrides>,
) -> Result<(), Error> {
    if carried.is_empty() {
        return Ok(());
    }
    let replace = |topic: &str, record: &mut ReturnRecord| {
        for (key, saved) in &mut record.saved_configs {
            if let Some(value) = carried.get(topic).and_then(|changes| changes.get(key)) {
                saved.clone_from(value);
            }
        }
    };
    claim.update(session, replace).await?;
    topic_configs::apply(source, carried).await?;
    // Both clusters have these values now, so later changes are merged against them.
    let updates = claim.topics.iter_mut().filter_map(|topic| {
        let (copied, changes) = (topic.copied_configs.as_mut()?, carried.get(&topic.name)?);
        copied.overrides.extend(changes.clone());
        Some((topic.id, copied.clone()))
    });
    let updates = UpdateTopics::copied_configs(updates);
    if updates.topics.is_empty() {
        Ok(())
    } else {
        session.try_alter(MirrorAction::UpdateTopics(updates)).await
    }
}

/// Restores the overrides that this run or an interrupted one has saved.
pub(super) async fn restore_configs(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    claim: &mut Claim,
) -> Result<(), Error> {
    let saved = claim
        .topics
        .iter()
        .filter_map(|topic| Some((topic.name.as_str(), &topic.return_record.as_ref()?.saved_configs)));
    let saved = Vec::from_iter(saved.filter(|(_, saved)| !saved.is_empty()));
    if saved.is_empty() {
        return Ok(());
    }
    let names = topics_named(saved.iter().map(|(topic, _)| topic));
    session.operator.show(&format!("restoring the configs of {names} in the source"));
    topic_configs::alter(source, &saved).await?;
    claim.update(session, |_, record| record.saved_configs.clear()).await
}

/// Leaves the source as a promotion does: fenced, and with its own configs.
pub(super) async fn suspend(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    claim: &mut Claim,
) -> Result<(), Error> {
    let mut fenced = claim.topics.clone();
    fenced.retain(|topic| topic.fence.is_some_and(|fence| fence.denies_write));
    if !fenced.is_empty() && !fence::try_unfenced_brokers(source, &fenced).await?.is_empty() {
        let names = named(&fenced);
        session.operator.show(&format!(
            "restoring the fence, DENY Write for {WILDCARD_PRINCIPAL}, of {names} in the source"
        ));
        fence::add(source, fenced.iter().map(|topic| deny_write(&topic.name)).collect()).await?;
    }
    restore_configs(session, source, claim).await
}

async fn lift_fence(source: &mut ClusterClient, topics: &[String]) -> Result<(), Error> {
    for topics in topics.chunks(ACLS_PER_REQUEST) {
        let denials: Vec<Acl> = topics.iter().map(|topic| deny_write(topic)).collect();
        acls::try_remove(source, &denials).await?;
        let lifted = source.with_retries(async |source| {
            let operations = permissions::on_topics(source, topics).await?;
            match operations.iter().find(|(_, operations)| !operations.include(Operation::Write)) {
                Some((topic, _)) => Err(AttemptError::Retriable(format!(
                    "the login lacks Write on topic '{topic}' also without the fence: allow it, or name another login with \
                     --source-config"
                ))),
                None => Ok(()),
            }
        });
        lifted.await?;
    }
    Ok(())
}

/// The configs follow the creation, because only then the source shows which keys it has. Until the first record, each run
/// repeats them.
async fn create_topics(
    session: &mut Session<'_>,
    copier: &mut Copier,
    claim: &Claim,
    plan: &Plan,
) -> Result<(), Error> {
    let source = &mut copier.source;
    let brokers = source::with_retries(source, ClusterClient::brokers).await?.len();
    let factors = copier
        .our_topics
        .iter()
        .map(|topic| (topic.name.clone(), topic.partitions.first().map_or(1, |one| one.replicas.len())));
    let factors = BTreeMap::from_iter(factors);
    let replicas = |name: &String| factors.get(name).map_or(1, |factor| brokers.min(*factor));
    for topic in copier.our_topics.iter().filter(|topic| plan.created.contains(&topic.name)) {
        let replicas = replicas(&topic.name);
        let creation =
            new_topic(&topic.name, topic.partitions.len().try_into().ok(), replicas.try_into().ok(), &[]);
        topics::try_create(source, creation).await.map_err(source::attributed)?;
    }
    let ends = copier.ends();
    let is_empty =
        |name: &String| ends.range((name.clone(), 0)..=(name.clone(), i32::MAX)).all(|(_, end)| *end == 0);
    let new = claim.topics.iter().filter(|topic| !topic.was_promoted() && is_empty(&topic.name));
    let (new, source) = (Vec::from_iter(new.map(|topic| topic.name.clone())), &mut copier.source);
    let ours = topic_configs::describe(session.cluster, &new).await?;
    for (topic, theirs) in topic_configs::describe(source, &new).await.map_err(source::attributed)? {
        let copied = ours.get(&topic).into_iter().flatten().filter(|(key, config)| {
            let count = |value: &str| value.parse::<usize>().unwrap_or(0);
            let is_copied = match key.as_str() {
                key if key == keys::topic::MIN_INSYNC_REPLICAS.name => {
                    let wanted = count(&config.value);
                    theirs.get(key).is_some_and(|other| count(&other.value) < wanted)
                        && wanted <= replicas(&topic)
                }
                key => {
                    (config.is_override && !key.ends_with(".throttled.replicas"))
                        || RETENTION_KEYS.contains(&key)
                }
            };
            is_copied && theirs.get(*key).is_some_and(|other| other.value != config.value)
        });
        let copied: Overrides = copied.map(|(key, config)| (key.clone(), config.value.clone())).collect();
        if !copied.is_empty() {
            session
                .operator
                .show(&format!("setting {} on topic {topic} in the source", assignments(&copied)));
            topic_configs::apply(source, &[(topic, copied)].into()).await?;
        }
    }
    Ok(())
}
