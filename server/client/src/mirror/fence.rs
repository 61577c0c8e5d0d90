//! The fence of a promotion: ACLs in the source that stop its producers.
//!
//! A config cannot serve as a fence. With `max.message.bytes=0`, Kafka drops the markers of acknowledged commits.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::{
    command::Id,
    configs::{keys, resource_type::BROKER},
    mirror::{
        Fence,
        action::{MirrorAction, SetFences},
    },
    security::{
        AccessPolicy, Acl, Host, Operation, PatternType, PermissionType, ResourceType, WILDCARD_PRINCIPAL,
    },
};
use quorate_protocol::errors::ErrorCode;

use super::{
    create, requests,
    session::Session,
    source,
    status::{self, MirrorStatus, TopicStatus},
    wording::topics_named,
};
pub use crate::released::fence::*;
use crate::{
    Error, acls,
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT, configs_request, is_allowed, topics_request},
};

const ALLOW_EVERYONE: &str = keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.key.name;
const SUPER_USERS: &str = keys::SUPER_USERS.key.name;
pub(super) const UNKNOWN_ACCESS: &str = "Kafka hides its value of allow.everyone.if.no.acl.found, on which the fence \
    depends: a promotion needs --allow-everyone true or --allow-everyone false, as in the configs of its brokers";
/// Kafka's controller limits the records of one request to 10,000.
pub(super) const ACLS_PER_REQUEST: usize = 2000;

/// The changes that fence some topics.
#[derive(Debug, Default)]
pub struct Plan {
    /// The records that differ from those in the metadata.
    records: Vec<(Id, Option<Fence>)>,
    /// The topics that get ALLOW All, as a first ACL would lock out their readers.
    opened: Vec<String>,
    /// The topics that get DENY Write.
    denied: Vec<String>,
    has_authorizer: bool,
    /// The source hides its [`ALLOW_EVERYONE`], so the plan rests on the operator's value.
    is_unconfirmed: bool,
}

/// Returns the changes that `topics` still need. `allows_everyone` is the operator's value of [`ALLOW_EVERYONE`].
pub async fn try_plan(
    source: &mut ClusterClient,
    topics: &[TopicStatus],
    allows_everyone: Option<bool>,
) -> Result<Plan, Error> {
    let planned = source::with_retries(source, async |source| {
        if !acls::has_authorizer(source).await? {
            let unrecorded = topics.iter().filter(|topic| topic.fence != Some(Fence::default()));
            let records = unrecorded.map(|topic| (topic.id, Some(Fence::default()))).collect();
            return Ok(Plan { records, ..Plan::default() });
        }
        // A fence that is recorded and cannot be created could not be removed either.
        if !may_alter(source).await? {
            return Err(AttemptError::Denied("the fence needs Alter on the cluster".to_owned()));
        }
        let acls = acls::of_topics(source, None).await?;
        let names = Vec::from_iter(topics.iter().map(|topic| topic.name.as_str()));
        let found = match allows_everyone {
            Some(false) => Some(false),
            _ => are_open(source, &names, &acls).await?,
        };
        let is_open =
            found.or(allows_everyone).ok_or_else(|| AttemptError::Fatal(UNKNOWN_ACCESS.to_owned()))?;
        Ok(Plan { is_unconfirmed: found.is_none(), ..Plan::new(topics, &acls, is_open) })
    });
    planned.await
}

/// Returns whether the operator may create and delete ACLs.
pub(super) async fn may_alter(source: &mut ClusterClient) -> Result<bool, AttemptError> {
    let client = source::any_broker(source).await?;
    let allowed = is_allowed(&client, Operation::Alter, REQUEST_TIMEOUT).await;
    source.check_result(&client, allowed)
}

/// Records the fence in the metadata, and then creates its ACLs.
pub async fn try_create(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    plan: &Plan,
) -> Result<(), Error> {
    if !plan.records.is_empty() {
        session.try_alter(MirrorAction::SetFences(SetFences::new(plan.records.iter().copied()))).await?;
    }
    add(source, plan.opened.iter().map(|topic| allow_all(topic)).collect()).await?;
    add(source, plan.denied.iter().map(|topic| deny_write(topic)).collect()).await
}

pub(super) async fn add(source: &mut ClusterClient, acls: Vec<Acl>) -> Result<(), Error> {
    for acls in acls.chunks(ACLS_PER_REQUEST) {
        Box::pin(acls::try_add(source, acls)).await.map_err(source::attributed)?;
    }
    Ok(())
}

/// Returns the brokers of the source that do not list DENY Write for all `topics` yet.
pub async fn try_unfenced_brokers(
    source: &mut ClusterClient,
    topics: &[TopicStatus],
) -> Result<Vec<i32>, Error> {
    let listed = source::with_retries(source, async |source| {
        let mut unfenced = Vec::new();
        for node in source.brokers().await? {
            let acls = BTreeSet::from_iter(acls::of_topics(source, Some(node)).await?);
            if !topics.iter().all(|topic| acls.contains(&deny_write(&topic.name))) {
                unfenced.push(node);
            }
        }
        Ok(unfenced)
    });
    listed.await
}

/// Describes the ACLs that [`remove`] deletes, in a line for each kind.
pub fn describe_removal(topics: &[TopicStatus]) -> Vec<String> {
    let (denied, opened) = by_acl(&recorded(topics));
    let line = |acl: &str, names: Vec<&str>| {
        (!names.is_empty())
            .then(|| format!("delete the ACL {acl} for {WILDCARD_PRINCIPAL} on {}", topics_named(names)))
    };
    line("DENY Write", denied).into_iter().chain(line("ALLOW All", opened)).collect()
}

/// Deletes the recorded ACLs of `topics` in the source, and then their records.
pub async fn try_remove(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    topics: &[TopicStatus],
) -> Result<(), Error> {
    delete(source, recorded_acls(topics)).await.map_err(source::attributed)?;
    forget(session, topics, |_| true).await
}

/// Deletes the records of those `topics` that `is_removed` accepts.
pub(super) async fn forget(
    session: &mut Session<'_>,
    topics: &[TopicStatus],
    is_removed: fn(&TopicStatus) -> bool,
) -> Result<(), Error> {
    let fenced = topics.iter().filter(|topic| topic.fence.is_some() && is_removed(topic));
    let fenced = Vec::from_iter(fenced.map(|topic| (topic.id, None)));
    if fenced.is_empty() {
        return Ok(());
    }
    session.try_alter(MirrorAction::SetFences(SetFences::new(fenced))).await
}

/// The fences of this cluster that the source has created, when it was promoted as a mirror of this one.
#[derive(Default)]
pub(super) struct OldFences {
    pub(super) acls: Vec<Acl>,
    /// The source's mirror, whose topics with the `ids` record the ACLs.
    mirror: String,
    ids: Vec<Id>,
}

impl OldFences {
    /// An ACL that the source has no record of was created by an administrator.
    pub(super) async fn find(
        session: &mut Session<'_>,
        source: &mut ClusterClient,
        topics: &[TopicStatus],
    ) -> Result<Self, Error> {
        let local = find_local(session, topics).await?;
        if local.is_empty() {
            return Ok(Self::default());
        }
        let own = session.brokers_metadata().await?.cluster_id.unwrap_or_default();
        let listed =
            source::with_retries(source, async |source| match status::describe(source, None).await {
                // Kafka has no mirrors.
                Err(AttemptError::Fatal(_)) => Ok(Vec::new()),
                listed => listed,
            });
        let mirrors = listed.await?;
        let Some(mirror) = mirrors.iter().find(|mirror| mirror.source_cluster == own.as_str()) else {
            return Ok(Self::default());
        };
        let fenced = Vec::from_iter(
            local.iter().filter_map(|(name, _)| mirror.topic(name)).filter(|topic| topic.has_fence_acls()),
        );
        let ids = fenced.iter().map(|topic| topic.id).collect();
        Ok(Self { acls: recorded_acls(fenced), mirror: mirror.spec.name.clone(), ids })
    }

    pub(super) fn describe(&self) -> Option<String> {
        let names = BTreeSet::from_iter(self.acls.iter().map(|acl| &acl.name));
        (!names.is_empty()).then(|| {
            format!(
                "This deletes the fence that the source has created here on {}, and the source's record of it",
                topics_named(names)
            )
        })
    }

    /// Deletes the ACLs, and then their records.
    pub(super) async fn remove(
        &self,
        session: &mut Session<'_>,
        source: &mut ClusterClient,
    ) -> Result<(), Error> {
        if self.acls.is_empty() {
            return Ok(());
        }
        delete(session.cluster, self.acls.clone()).await?;
        let action = MirrorAction::SetFences(SetFences::new(self.ids.iter().map(|id| (*id, None))));
        Box::pin(requests::try_alter(source, &self.mirror, action))
            .await
            .map(drop)
            .map_err(source::attributed)
    }
}

/// Deletes the [`OldFences`] of `copies`, which are read-only without them, and returns whether there were any. The DENY would
/// stop the producers after a failover, which cannot read the source's records. The ALLOW would outlast later restrictions.
pub(super) async fn remove_old(
    session: &mut Session<'_>,
    status: &MirrorStatus,
    copies: &[TopicStatus],
) -> Result<bool, Error> {
    let local = find_local(session, copies).await?;
    if local.is_empty() {
        return Ok(false);
    }
    let found = Box::pin(async {
        let mut source = session.open_briefly(&status.bootstrap_servers, &status.source_cluster).await?;
        Ok::<_, Error>((OldFences::find(session, &mut source, copies).await?, source))
    });
    let found = found.await;
    let (fences, mut source) = match found {
        Ok(found) => found,
        // The ACLs may be an administrator's, and the remedy of a halt needs no login to the source.
        Err(problem) => {
            session.operator.warn(&format!(
                "a fence may remain here on {}: if the source was promoted from this cluster, repeat the command with \
                 --source-config ({problem})",
                topics_named(local.iter().map(|(name, _)| *name))
            ));
            return Ok(false);
        }
    };
    let Some(change) = fences.describe() else { return Ok(false) };
    session.operator.show(&change);
    session.operator.confirm()?;
    Box::pin(fences.remove(session, &mut source)).await?;
    // Copies the ACLs of the source that equal those of the fence, and ends its notice.
    if let Err(problem) = create::refresh(session).await {
        session.operator.warn(&problem.message);
    }
    Ok(true)
}

/// Returns those `topics` that have an ACL of a fence in this cluster. An administrator may have created it.
pub(super) async fn find_local<'a>(
    session: &mut Session<'_>,
    topics: &'a [TopicStatus],
) -> Result<Vec<(&'a String, Fence)>, Error> {
    let listed = session.cluster.with_retries(async |cluster| {
        if acls::has_authorizer(cluster).await? {
            acls::of_topics(cluster, None).await
        } else {
            Ok(Vec::new())
        }
    });
    let listed = BTreeSet::from_iter(Box::pin(listed).await?);
    let fence =
        |name: &str| Fence::new(listed.contains(&deny_write(name)), listed.contains(&allow_all(name)));
    let fences = topics.iter().map(|topic| (&topic.name, fence(&topic.name)));
    Ok(fences.filter(|(_, fence)| *fence != Fence::default()).collect())
}

/// Deletes the ACLs of fences, each DENY before its ALLOW.
pub(super) async fn delete(cluster: &mut ClusterClient, acls: Vec<Acl>) -> Result<(), Error> {
    let (denying, opening): (Vec<_>, Vec<_>) =
        acls.into_iter().partition(|acl| acl.permission == PermissionType::Deny);
    for acls in denying.chunks(ACLS_PER_REQUEST).chain(opening.chunks(ACLS_PER_REQUEST)) {
        Box::pin(acls::try_remove(cluster, acls)).await?;
    }
    Ok(())
}

/// Returns the ACLs that a fence has added to a topic.
pub(super) fn acls(topic: &str, fence: Fence) -> impl Iterator<Item = Acl> + use<> {
    [fence.denies_write.then(|| deny_write(topic)), fence.allows_all.then(|| allow_all(topic))]
        .into_iter()
        .flatten()
}

impl Plan {
    /// Returns false if the source has no authorizer, so that nothing but the operator stops its producers.
    pub fn is_enforced(&self) -> bool {
        self.has_authorizer
    }

    /// Describes the changes of the source, in a line for each kind.
    pub fn describe(&self) -> Vec<String> {
        let line = |acl: &str, names: &[String], purpose: &str| {
            let line = format!(
                "create the ACL {acl} for {WILDCARD_PRINCIPAL} on {}, {purpose}",
                topics_named(names)
            );
            (!names.is_empty()).then_some(line)
        };
        let mut purpose = "so that readers keep the access that they have without ACLs".to_owned();
        if self.is_unconfirmed {
            purpose += &format!(
                ". The source does not confirm --allow-everyone true: if its {ALLOW_EVERYONE} is false, this opens these \
                 topics to every user"
            );
        }
        line("ALLOW All", &self.opened, &purpose)
            .into_iter()
            .chain(line("DENY Write", &self.denied, "which stops all producers but super users"))
            .collect()
    }

    fn new(topics: &[TopicStatus], acls: &[Acl], is_open: bool) -> Self {
        let mut plan = Self { has_authorizer: true, ..Self::default() };
        let (listed, policy) = (BTreeSet::from_iter(acls), AccessPolicy::new(acls, is_open));
        for topic in topics {
            let (name, before) = (&topic.name, topic.fence.unwrap_or_default());
            let opens = is_open && policy.matching(ResourceType::Topic, name).next().is_none();
            let denies = !listed.contains(&deny_write(name));
            let is_opened = opens || (before.allows_all && listed.contains(&allow_all(name)));
            let fence = Fence::new(denies || before.denies_write, is_opened);
            plan.opened.extend(opens.then(|| name.clone()));
            plan.denied.extend(denies.then(|| name.clone()));
            plan.records.extend((topic.fence != Some(fence)).then_some((topic.id, Some(fence))));
        }
        plan
    }
}

/// Returns the fences that `topics` have a record of, with the names of their topics.
pub(super) fn recorded<'a>(topics: impl IntoIterator<Item = &'a TopicStatus>) -> Vec<(&'a String, Fence)> {
    topics.into_iter().filter_map(|topic| Some((&topic.name, topic.fence?))).collect()
}

fn recorded_acls<'a>(topics: impl IntoIterator<Item = &'a TopicStatus>) -> Vec<Acl> {
    recorded(topics).into_iter().flat_map(|(name, fence)| acls(name, fence)).collect()
}

/// Returns the topics whose fence has DENY Write, and those whose fence has ALLOW All.
pub(super) fn by_acl<'a>(fences: &[(&'a String, Fence)]) -> (Vec<&'a str>, Vec<&'a str>) {
    let with = |has: fn(Fence) -> bool| {
        fences.iter().filter(|(_, fence)| has(*fence)).map(|(name, _)| name.as_str()).collect()
    };
    (with(|fence| fence.denies_write), with(|fence| fence.allows_all))
}

/// Returns one of `topics` that has no ACL.
pub(super) fn uncovered<'a>(topics: &[&'a str], acls: &[Acl]) -> Option<&'a str> {
    let policy = AccessPolicy::new(acls, false);
    topics.iter().copied().find(|topic| policy.matching(ResourceType::Topic, topic).next().is_none())
}

/// Returns whether some of `topics` are open to all for lack of ACLs; `None` if the source does not reveal that.
pub(super) async fn are_open(
    source: &mut ClusterClient,
    topics: &[&str],
    acls: &[Acl],
) -> Result<Option<bool>, AttemptError> {
    match uncovered(topics, acls) {
        None => Ok(Some(false)),
        topic => allows_everyone(source, topic).await,
    }
}

/// Returns a cluster's [`ALLOW_EVERYONE`]; `None` if it does not reveal that. `uncovered` is a topic without ACLs.
pub(super) async fn allows_everyone(
    source: &mut ClusterClient,
    uncovered: Option<&str>,
) -> Result<Option<bool>, AttemptError> {
    if let Some(topic) = uncovered {
        let described = source.metadata(&topics_request(Some(vec![topic.to_owned()]))).await?;
        if described.iter().any(|(_, found)| matches!(found, Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED))) {
            return Ok(Some(false));
        }
    }
    let node = source.brokers().await?.first().copied().unwrap_or_default();
    let request = configs_request(BROKER, [node], Some(&[ALLOW_EVERYONE, SUPER_USERS]));
    let result = source.send_to(node, &request).await?.results.pop();
    Ok(result.filter(|result| result.error_code == 0).and_then(|result| {
        let configs = result.configs.iter().map(|config| (config.name.as_str(), config.value.as_deref()));
        let configs = BTreeMap::from_iter(configs);
        is_set(&configs).filter(|_| uncovered.is_some() || configs.get(ALLOW_EVERYONE) != Some(&None))
    }))
}

/// Decides by the configs of a broker that shows the operator a topic without ACLs. Kafka lists these keys only if they are
/// set, and without their values.
fn is_set(configs: &BTreeMap<&str, Option<&str>>) -> Option<bool> {
    match configs.get(ALLOW_EVERYONE) {
        None => Some(false),
        Some(Some(value)) => Some(value.trim().eq_ignore_ascii_case("true")),
        // A super user sees the topic with either value.
        Some(None) => (!configs.contains_key(SUPER_USERS)).then_some(true),
    }
}

pub(super) fn deny_write(topic: &str) -> Acl {
    Acl { operation: Operation::Write, permission: PermissionType::Deny, ..allow_all(topic) }
}

fn allow_all(topic: &str) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        name: topic.to_owned(),
        pattern_type: PatternType::Literal,
        principal: WILDCARD_PRINCIPAL.to_owned(),
        host: Host::any(),
        operation: Operation::All,
        permission: PermissionType::Allow,
    }
}

#[cfg(test)]
mod tests {
    use quorate_metadata::mirror::MirrorState;

    use super::*;
    use crate::mirror::testing::topic;

    #[test]
    fn only_a_topic_that_is_open_now_gets_allow_all_and_only_own_acls_are_recorded() {
        let prefixed =
            Acl { pattern_type: PatternType::Prefixed, principal: "User:a".into(), ..allow_all("t") };
        let (own, both) = (Fence::new(true, false), Fence::new(true, true));
        for (before, acls, is_open, after, created) in [
            (None, vec![], true, both, (1, 1)),
            (None, vec![], false, own, (0, 1)),
            (None, vec![prefixed.clone()], true, own, (0, 1)),
            (None, vec![allow_all("t1")], true, own, (0, 1)),
            (None, vec![deny_write("t1")], true, Fence::new(false, false), (0, 0)),
            (Some(both), vec![allow_all("t1")], true, both, (0, 1)),
            (Some(both), vec![allow_all("t1"), deny_write("t1")], true, both, (0, 0)),
            (Some(both), vec![prefixed], true, own, (0, 1)),
        ] {
            let topics = [TopicStatus { fence: before, ..topic("t1", MirrorState::Mirroring) }];
            let plan = Plan::new(&topics, &acls, is_open);
            let recorded = plan.records.first().map_or(before, |(_, fence)| *fence);
            assert_eq!(
                (recorded, (plan.opened.len(), plan.denied.len())),
                (Some(after), created),
                "{acls:?}"
            );
        }
    }

    #[test]
    fn allow_all_by_an_unconfirmed_value_is_described_with_its_risk() {
        let topics = [topic("t1", MirrorState::Mirroring)];
        for (is_open, is_unconfirmed, warns) in
            [(true, true, true), (true, false, false), (false, true, false)]
        {
            let lines = Plan { is_unconfirmed, ..Plan::new(&topics, &[], is_open) }.describe().concat();
            assert_eq!(lines.contains("opens these topics to every user"), warns, "{lines}");
        }
    }

    #[test]
    fn a_hidden_value_counts_as_true_only_without_super_users() {
        let of = |configs: &[(&str, Option<&str>)]| is_set(&configs.iter().copied().collect());
        assert_eq!([of(&[]), of(&[(ALLOW_EVERYONE, Some("false"))])], [Some(false); 2]);
        assert_eq!(of(&[(ALLOW_EVERYONE, None)]), Some(true));
        assert_eq!(of(&[(ALLOW_EVERYONE, None), (SUPER_USERS, None)]), None);
    }
}
