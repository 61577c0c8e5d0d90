//! Commands for ACLs, users, delegation tokens and quotas.

use std::sync::Arc;

use super::outcome::{CommandOutput, Rejection};
use crate::{
    image::Image,
    security::{
        Acl, AclList, AlterQuotas, AlterToken, AlterUsers, DelegationToken, EntityName, NAME_BYTES_MAX,
        QuotaEntity, Quotas, RemoveExpiredTokens, ScramMechanism, SecurityMetadata,
    },
    version::{self, MetadataVersion},
};

/// Every node holds the ACLs in memory, with about 700 bytes each.
const ACLS_MAX: usize = 1_000_000;
/// The description of all users, or of all quotas, is one response of a few MB.
const USERS_MAX: usize = 100_000;
const QUOTA_ENTITIES_MAX: usize = 100_000;
/// A renewal names its token by the HMAC, which the controller computes for every token.
const TOKENS_MAX: usize = 10_000;
/// Creating a token needs no ACL, so one user must not be able to reach the limit of the cluster.
const TOKENS_PER_OWNER_MAX: usize = 1000;
/// The bytes of all principals of a token, for the same reason.
const TOKEN_PRINCIPAL_BYTES_MAX: usize = 4096;

type Outcome = Result<CommandOutput, Rejection>;

/// Returns the part of the draft that these commands change, if the metadata version permits them.
pub(super) fn of(draft: &mut Image) -> Result<&mut SecurityMetadata, Rejection> {
    version::require(draft, MetadataVersion::Security)?;
    let security = Arc::make_mut(&mut draft.security);
    security.version = draft.index;
    Ok(security)
}

pub(super) fn create_acls(draft: &mut SecurityMetadata, command: AclList) -> Outcome {
    let created = decode(command)?.into_iter().filter_map(|acl| draft.acls.insert(acl)).collect();
    limit(draft.acls.len(), ACLS_MAX, "ACLs in a cluster")?;
    Ok(CommandOutput::Acls(created))
}

pub(super) fn delete_acls(draft: &mut SecurityMetadata, command: AclList) -> Outcome {
    Ok(CommandOutput::Acls(decode(command)?.iter().filter_map(|acl| draft.acls.remove(acl)).collect()))
}

pub(super) fn alter_users(draft: &mut SecurityMetadata, command: AlterUsers) -> Outcome {
    for change in &command.changes {
        let mechanism = change.mechanism().ok_or(Rejection::Malformed("unknown SCRAM mechanism"))?;
        match &change.credential {
            Some(credential) => credential.validate(&change.user)?,
            None if draft.users.get(&change.user, mechanism).is_some() => {}
            None => return Err(Rejection::UnknownCredential(mechanism)),
        }
        draft.users.set(&change.user, mechanism, change.credential.clone());
    }
    // A deleted user must not keep its access through a token.
    for change in &command.changes {
        if draft.users.credentials(&change.user).is_empty() {
            remove_tokens(draft, |token| token.owner.strip_prefix("User:") == Some(&change.user));
        }
    }
    if draft.secret.expose().is_empty() {
        draft.secret = command.secret.unwrap_or_default();
    }
    limit(draft.users.names().len(), USERS_MAX, "users in a cluster")
}

pub(super) fn create_first_users(draft: &mut SecurityMetadata, command: AlterUsers) -> Outcome {
    if std::mem::replace(&mut draft.has_first_users, true) {
        return Err(Rejection::AlreadyBootstrapped);
    }
    // Any client of an open cluster may have created a user with the name of the later super user.
    for change in &command.changes {
        ScramMechanism::VALUES
            .into_iter()
            .for_each(|mechanism| draft.users.set(&change.user, mechanism, None));
    }
    alter_users(draft, command)
}

pub(super) fn create_token(draft: &mut SecurityMetadata, token: DelegationToken) -> Outcome {
    let token = Arc::new(token);
    if token.id.is_empty() || draft.tokens.insert(token.id.as_str().into(), token.clone()).is_some() {
        return Err(Rejection::Malformed("a delegation token has a new id"));
    }
    let bytes = token.principals().map(str::len).sum();
    limit(bytes, TOKEN_PRINCIPAL_BYTES_MAX, "bytes of principals in a delegation token")?;
    let owned = draft.tokens.values().filter(|other| other.owner == token.owner).count();
    limit(owned, TOKENS_PER_OWNER_MAX, "delegation tokens of one owner")?;
    limit(draft.tokens.len(), TOKENS_MAX, "delegation tokens in a cluster")?;
    Ok(CommandOutput::Token(token))
}

pub(super) fn alter_token(draft: &mut SecurityMetadata, command: &AlterToken) -> Outcome {
    let (id, mut token) = draft.tokens.remove_with_key(command.id.as_str()).ok_or(Rejection::UnknownToken)?;
    Arc::make_mut(&mut token).expiry_ms = command.expiry_ms.min(token.max_ms);
    if !command.removes {
        draft.tokens.insert(id, token.clone());
    }
    Ok(CommandOutput::Token(token))
}

pub(super) fn remove_expired_tokens(
    draft: &mut SecurityMetadata,
    command: RemoveExpiredTokens,
) -> CommandOutput {
    remove_tokens(draft, |token| token.is_expired(command.now_ms));
    CommandOutput::Done
}

pub(super) fn alter_quotas(draft: &mut SecurityMetadata, command: &AlterQuotas) -> Outcome {
    let entity = command.entity();
    let QuotaEntity { user, client_id, ip } = &entity;
    if ip.is_some() == (user.is_some() || client_id.is_some()) {
        return Err(Rejection::Malformed("a quota belongs to a user, a client id, both, or an address"));
    }
    for name in [user, client_id, ip] {
        if let Some(EntityName::Named(name)) = name {
            limit(name.len(), NAME_BYTES_MAX, "bytes in the name of a quota entity")?;
        }
    }
    let mut quotas = draft.quotas.remove(&entity).unwrap_or_default();
    for (key, value) in command.changes().ok_or(Rejection::Malformed("unknown quota key"))? {
        if value.is_some_and(|value| value.is_nan() || value <= 0.0) {
            return Err(Rejection::Malformed("a quota is a positive number"));
        }
        quotas.set(key, value);
    }
    if quotas != Quotas::default() {
        draft.quotas.insert(entity, quotas);
    }
    limit(draft.quotas.len(), QUOTA_ENTITIES_MAX, "quota entities in a cluster")
}

fn remove_tokens(draft: &mut SecurityMetadata, is_removed: impl Fn(&DelegationToken) -> bool) {
    for (id, _) in draft.tokens.clone().iter().filter(|(_, token)| is_removed(token)) {
        draft.tokens.remove(id);
    }
}

pub(super) fn decode(list: AclList) -> Result<Vec<Acl>, Rejection> {
    list.acls.into_iter().map(|record| record.acl().ok_or(Rejection::Malformed("invalid ACL"))).collect()
}

fn limit(count: usize, max: usize, unit: &'static str) -> Outcome {
    if count <= max { Ok(CommandOutput::Done) } else { Err(Rejection::Limit { max, unit }) }
}
