//! Copied ACLs and quotas. A mirror records those that it has created, and changes no others.

use std::sync::Arc;

use super::{Outcome, edit_mirror};
use crate::{
    apply::{Rejection, security},
    image::Image,
    mirror::{Mirror, MirrorError, command::CopyAccess},
    security::{AclList, AlterQuotas, PermissionType, Quotas},
    version,
};

pub(super) fn copy(draft: &mut Image, before: &Mirror, change: CopyAccess) -> Outcome {
    let name = before.spec.name.as_str();
    if change.fence_changes != before.fence_changes || !before.spec.copies_access {
        return Err(MirrorError::Outdated.into());
    }
    let mut created = security::decode(change.created)?;
    created.retain(|acl| !draft.is_local_acl(acl));
    let mut deleted = security::decode(change.deleted)?;
    deleted.retain(|acl| before.acls.contains(acl));
    edit_mirror(draft, name, |mirror| {
        mirror.acls.extend(created.iter().cloned());
        for acl in &deleted {
            mirror.acls.remove(acl);
            mirror.promoted_acls.remove(acl);
        }
    });
    deleted.retain(|acl| !draft.mirrors.has_copied(acl));
    security::create_acls(security::of(draft)?, created.iter().collect())?;
    security::delete_acls(security::of(draft)?, deleted.iter().collect())?;
    change.quotas.iter().try_for_each(|quotas| copy_quotas(draft, name, quotas))
}

fn copy_quotas(draft: &mut Image, name: &str, wanted: &AlterQuotas) -> Outcome {
    let entity = wanted.entity();
    let present = draft.security.quotas.get(&entity).copied().unwrap_or_default();
    let mirror = draft.mirrors.mirrors.get(name);
    let mut copied = mirror.and_then(|mirror| mirror.quotas.get(&entity)).copied().unwrap_or_default();
    let mut changes = wanted.changes().ok_or(Rejection::Malformed("unknown quota key"))?;
    changes.retain(|(key, _)| !present.overrides(&copied, *key));
    changes.iter().for_each(|(key, value)| copied.set(*key, *value));
    security::alter_quotas(security::of(draft)?, &AlterQuotas::new(&entity, changes))?;
    edit_mirror(draft, name, |mirror| {
        if copied == Quotas::default() {
            mirror.quotas.remove(&entity);
        } else {
            mirror.quotas.insert(entity, copied);
        }
    });
    Ok(())
}

/// A copied ALLOW that a client deletes stays recorded, so that it is not copied again. A DENY is copied again, because the
/// ALLOWs that it limits are.
pub(in crate::apply) fn release_deleted_acls(draft: &mut Image, acls: &AclList) {
    let keeps_grants = version::has_mirror_version(draft);
    let mut released = Vec::from_iter(acls.acls.iter().filter_map(|record| record.clone().acl()));
    released.retain(|acl| !keeps_grants || acl.permission == PermissionType::Deny);
    release_acls(draft, &released.iter().collect());
}

/// Ends the mirrors' ownership of ACLs that a client creates or deletes.
pub(in crate::apply) fn release_acls(draft: &mut Image, acls: &AclList) {
    let owners = draft.mirrors.mirrors.iter().filter(|(_, mirror)| !mirror.acls.is_empty());
    for name in owners.map(|(name, _)| name.clone()).collect::<Vec<Arc<str>>>() {
        let acls = acls.acls.iter().filter_map(|record| record.clone().acl());
        edit_mirror(draft, &name, |mirror| acls.for_each(|acl| drop(mirror.acls.remove(&acl))));
    }
}
