//! The ACLs and quotas that a mirror copies.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use quorate_metadata::{
    Image,
    entry_size::{self, PORTABLE_BYTES},
    mirror::{Mirror, Notice, NoticeKind, command::MirrorChange},
    security::{
        Acl, AclList, AlterQuotas, CLUSTER_NAME, Host, NAME_BYTES_MAX, Operation, PatternType,
        PermissionType, QuotaEntity, QuotaKey, Quotas, ResourceType, WILDCARD, WILDCARD_PRINCIPAL,
    },
};
use quorate_protocol::bodies::create_acls_request::AclCreation;

use super::{
    revocation::{Dependents, Revocation},
    topics::open_patterns,
};
use crate::acls::acl;

/// No login results in this principal.
pub(super) const NO_PRINCIPAL: &str = "Unsupported:acl";

/// Returns whether a mirror copies ACLs and quotas now. That ends when it has no copy and adds none.
#[must_use]
pub fn copies_access(image: &Image, mirror: &Mirror) -> bool {
    let mut topics = image.mirrors.topics_of(&mirror.spec.name);
    mirror.spec.copies_access
        && (topics.any(|(_, topic)| topic.state().is_copy())
            || open_patterns(image, &mirror.spec).next().is_some())
}

/// As [`plan_acls_for`], in a cluster that denies by default and without the topics of the source.
#[must_use]
pub fn plan_acls(image: &Image, mirror: &Mirror, listed: &[AclCreation]) -> (Vec<MirrorChange>, Vec<Notice>) {
    plan_acls_for((image, false), mirror, listed, &BTreeSet::new())
}

/// Returns the changes that follow from `listed`, all ACLs of the source. `image` is from before the listing. A change may be
/// applied only after the earlier ones, so that no ALLOW is ever without its DENY. `originals` has the topics of the source
/// that a copy follows, or is about to.
#[must_use]
pub fn plan_acls_for(
    (image, allows_everyone): (&Image, bool),
    mirror: &Mirror,
    listed: &[AclCreation],
    originals: &BTreeSet<&str>,
) -> (Vec<MirrorChange>, Vec<Notice>) {
    let scope = Scope::of(image, mirror);
    let (mut wanted, mut others, mut notices) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for entry in listed {
        let (copied, error) = match acl(entry) {
            Ok(acl) => (Some(acl), None),
            Err(error) => (substitute(entry), Some(error.message)),
        };
        let Some(copied) = copied.filter(|acl| !scope.is_fence(acl)) else { continue };
        if !scope.includes(&copied) {
            others.insert(copied);
            continue;
        }
        let text = error.map(|error| format!("an ACL of the source is replaced by '{copied}': {error}"));
        notices.extend(text.map(|text| Notice::new(NoticeKind::Access, "", text)));
        wanted.insert(copied);
    }
    let is_missing = |acl: &&Acl| !mirror.acls.contains(*acl) && !image.is_local_acl(acl);
    let mut created: Vec<&Acl> = wanted.iter().filter(is_missing).collect();
    // An ACL with a prefix reaches promoted topics too, whose own ACLs no longer follow the source.
    let limits_created = |deny: &&Acl| created.iter().any(|allow| overrides(deny, allow));
    let of_promoted = others.iter().filter(|acl| matching(&scope.promoted, acl).next().is_some());
    created.extend(Vec::from_iter(of_promoted.filter(is_missing).filter(limits_created)));
    created.sort_by_key(|acl| acl.permission != PermissionType::Deny);
    let revoked = mirror.acls.iter().filter(|acl| !wanted.contains(*acl) && !others.contains(*acl));
    let dependents = Dependents::of(image, mirror, &scope.copies | originals);
    let Revocation { mut deleted, narrowed, kept } = dependents.revoke(revoked, &|acl| scope.includes(acl));
    created.extend(narrowed.iter().filter(is_missing));
    let closing = if allows_everyone { dependents.closing(&created, &deleted) } else { BTreeSet::new() };
    deleted.retain(|acl| !closing.contains(*acl));
    created.extend(closing.iter().filter(is_missing));
    notices.extend(kept.into_iter().chain(&narrowed).map(|acl| {
        let text = format!(
            "the source no longer has the ACL '{acl}', which stays for the applications that have moved: remove it here, or add \
             it again to keep it"
        );
        Notice::new(NoticeKind::Access, "", text)
    }));
    notices.extend(closing.iter().map(|acl| {
        let text = format!(
            "topic {} has lost its last ACL, and '{acl}' keeps its copy closed: remove that here to open it to everyone",
            acl.name
        );
        Notice::new(NoticeKind::Access, "", text)
    }));
    let list = |acls: &[&Acl]| acls.iter().copied().collect::<AclList>();
    let change = |created, deleted| MirrorChange::access(mirror.fence_changes, created, deleted, Vec::new());
    let [created, deleted] = [&created, &deleted]
        .map(|acls| entry_size::parts(acls, PORTABLE_BYTES, |acl| list(&[acl]).encoded_len()));
    let creations = created.into_iter().map(|acls| change(list(acls), AclList::default()));
    let deletions = deleted.into_iter().map(|acls| change(AclList::default(), list(acls)));
    (creations.chain(deletions).collect(), notices)
}

/// Removes the ACLs of the cluster resource from `listed` if they could lock out the nodes or the operator, and returns the notice.
/// The ACLs of other resources cannot: replication and the change of ACLs depend only on those of the cluster.
pub fn withhold_cluster_acls(
    image: &Image,
    allows_everyone: bool,
    listed: &mut Vec<AclCreation>,
) -> Option<Notice> {
    let is_of_cluster = |entry: &AclCreation| entry.resource_type == ResourceType::Cluster.code();
    let vital = [Operation::All, Operation::Alter, Operation::ClusterAction, Operation::Describe];
    let is_new_denial = |acl: Acl| {
        acl.permission == PermissionType::Deny
            && vital.contains(&acl.operation)
            && !image.security.acls.contains(&acl)
    };
    let of_cluster = Vec::from_iter(listed.iter().filter(|entry| is_of_cluster(entry)));
    let mut stored = of_cluster.iter().filter_map(|entry| storable(entry));
    let is_open = || {
        allows_everyone && !image.security.acls.iter().any(|acl| acl.resource_type == ResourceType::Cluster)
    };
    let remedy = if stored.any(is_new_denial) {
        "create those with DENY yourself, unless they concern the nodes or your own login"
    } else if !of_cluster.is_empty() && is_open() {
        "add the nodes and your own login to super.users, and create the first one yourself"
    } else {
        return None;
    };
    listed.retain(|entry| {
        !is_of_cluster(entry) || acl(entry).is_ok_and(|acl| image.security.acls.contains(&acl))
    });
    let text = format!(
        "the ACLs of the cluster are not copied, because they could lock out its nodes or its operator: {remedy}"
    );
    Some(Notice::new(NoticeKind::Access, "", text))
}

/// Returns an ACL of the source, or its [`substitute`].
pub(super) fn storable(entry: &AclCreation) -> Option<Acl> {
    acl(entry).ok().or_else(|| substitute(entry))
}

/// Returns whether a DENY and an ALLOW have a principal and a resource in common.
pub(super) fn overrides(deny: &Acl, allow: &Acl) -> bool {
    let is_for_all = |acl: &Acl| acl.principal == WILDCARD_PRINCIPAL;
    (deny.permission, allow.permission) == (PermissionType::Deny, PermissionType::Allow)
        && deny.resource_type == allow.resource_type
        && (deny.principal == allow.principal || is_for_all(deny) || is_for_all(allow))
        && (deny.matches_name(&allow.name) || allow.matches_name(&deny.name))
}

/// Returns a DENY for an ACL that cannot be stored. It denies at least as much, and like any ACL it closes its resource under
/// `allow.everyone.if.no.acl.found`. `None` for a type of resource that does not exist here.
fn substitute(entry: &AclCreation) -> Option<Acl> {
    let resource_type = ResourceType::from_code(entry.resource_type)?;
    let (name, pattern_type) =
        match (entry.resource_name.as_str(), PatternType::from_code(entry.resource_pattern_type)) {
            _ if resource_type == ResourceType::Cluster => (CLUSTER_NAME, PatternType::Literal),
            ("", _) | (_, None) => (WILDCARD, PatternType::Literal),
            (name, _) if name.len() > NAME_BYTES_MAX => {
                (name.get(..name.floor_char_boundary(NAME_BYTES_MAX))?, PatternType::Prefixed)
            }
            (name, Some(pattern_type)) => (name, pattern_type),
        };
    let operation = Operation::from_code(entry.operation);
    let principal = match entry.principal.as_str() {
        _ if entry.permission_type == PermissionType::Allow.code() || operation.is_none() => NO_PRINCIPAL,
        principal if !principal.contains(':') => NO_PRINCIPAL,
        principal if principal.len() > NAME_BYTES_MAX => WILDCARD_PRINCIPAL,
        principal => principal,
    };
    let host = Host::parse(&entry.host).ok().filter(|host| host.as_str().len() <= NAME_BYTES_MAX);
    Some(Acl {
        resource_type,
        name: name.to_owned(),
        pattern_type,
        principal: principal.to_owned(),
        host: host.unwrap_or_else(Host::any),
        operation: operation.unwrap_or(Operation::All),
        permission: PermissionType::Deny,
    })
}

/// Returns those of the topics `names` to which an ACL applies.
pub(super) fn matching<'a>(names: &'a BTreeSet<&'a str>, acl: &'a Acl) -> impl Iterator<Item = &'a str> {
    let candidates = names.range(acl.prefix().unwrap_or(&acl.name)..).copied();
    candidates.take_while(|name| acl.resource_type == ResourceType::Topic && acl.matches_name(name))
}

/// The resources whose ACLs a mirror copies.
struct Scope<'a> {
    image: &'a Image,
    mirror: &'a Mirror,
    /// The names of the topics that are not promoted.
    copies: BTreeSet<&'a str>,
    promoted: BTreeSet<&'a str>,
    patterns: Vec<&'a str>,
}

impl<'a> Scope<'a> {
    fn of(image: &'a Image, mirror: &'a Mirror) -> Self {
        let topics = image.mirrors.topics_of(&mirror.spec.name);
        let copies = topics.filter(|(_, topic)| topic.state().is_copy() && !topic.may_be_promoted());
        let promoted =
            image.mirrors.topics_of(&mirror.spec.name).filter(|(_, topic)| !topic.state().is_copy());
        Self {
            image,
            mirror,
            promoted: promoted.filter_map(|(id, _)| Some(&*image.topics.get(&id)?.name)).collect(),
            patterns: open_patterns(image, &mirror.spec).collect(),
            copies: copies.filter_map(|(id, _)| Some(&*image.topics.get(&id)?.name)).collect(),
        }
    }

    /// An ACL of topics must concern a copy, or a name that may become one.
    fn includes(&self, acl: &Acl) -> bool {
        let (spec, name) = (&self.mirror.spec, acl.name.as_str());
        match acl.prefix() {
            _ if acl.resource_type != ResourceType::Topic => true,
            None => {
                self.copies.contains(name) || (self.image.topic(name).is_none() && spec.selects_topic(name))
            }
            Some(prefix) => {
                let may_match = |pattern: &&str| match pattern.split_once('*') {
                    Some((start, _)) => start.starts_with(prefix) || prefix.starts_with(start),
                    None => pattern.starts_with(prefix),
                };
                matching(&self.copies, acl).next().is_some() || self.patterns.iter().any(may_match)
            }
        }
    }

    fn is_fence(&self, acl: &Acl) -> bool {
        let is_for_all = acl.principal == WILDCARD_PRINCIPAL && acl.host.as_str() == WILDCARD;
        let is_of_topic =
            acl.resource_type == ResourceType::Topic && acl.pattern_type == PatternType::Literal;
        let fence =
            self.image.topic(&acl.name).and_then(|topic| self.image.mirrors.topics.get(&topic.id)?.fence);
        let fence = fence
            .or_else(|| Some(self.mirror.leftovers.get(&acl.name)?.fence))
            .filter(|_| is_for_all && is_of_topic);
        fence.is_some_and(|fence| match (acl.permission, acl.operation) {
            (PermissionType::Deny, Operation::Write) => fence.denies_write,
            (PermissionType::Allow, Operation::All) => fence.allows_all,
            _ => false,
        })
    }
}

/// Returns the changes that follow from `listed`, all quotas of the source.
#[must_use]
pub fn plan_quotas(
    image: &Image,
    mirror: &Mirror,
    listed: &BTreeMap<QuotaEntity, Quotas>,
) -> Vec<MirrorChange> {
    let entities: BTreeSet<&QuotaEntity> = listed.keys().chain(mirror.quotas.keys()).collect();
    let altered = entities.into_iter().filter_map(|entity| {
        let all = [listed.get(entity), mirror.quotas.get(entity), image.security.quotas.get(entity)];
        let [source, copied, present] = all.map(|quotas| quotas.copied().unwrap_or_default());
        let differs = |key: &QuotaKey| {
            !present.overrides(&copied, *key)
                && [present, copied].iter().any(|own| own.get(*key) != source.get(*key))
        };
        let changes: Vec<_> =
            QuotaKey::VALUES.into_iter().filter(differs).map(|key| (key, source.get(key))).collect();
        (!changes.is_empty()).then(|| AlterQuotas::new(entity, changes))
    });
    let change = |quotas: &[AlterQuotas]| {
        MirrorChange::access(mirror.fence_changes, AclList::default(), AclList::default(), quotas.to_vec())
    };
    let altered = Vec::from_iter(altered);
    entry_size::parts(&altered, PORTABLE_BYTES, entry_size::item_bytes).into_iter().map(change).collect()
}
