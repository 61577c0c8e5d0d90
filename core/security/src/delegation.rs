//! The rules of the requests for delegation tokens (KIP-48, KIP-373). Their responses have a code and no message.

use std::sync::Arc;

use quorate_metadata::security::{AlterToken, DelegationToken, SecurityMetadata};
use quorate_protocol::errors::ErrorCode;
use subtle::ConstantTimeEq as _;

use crate::{Principal, sasl::TokenKey};

/// Plans the changes that one principal requests.
#[derive(Clone, Copy, Debug)]
pub struct TokenPlanner<'a> {
    pub requester: &'a Principal,
    pub now_ms: i64,
    /// `delegation.token.max.lifetime.ms`.
    pub lifetime_ms_max: i64,
    /// `delegation.token.expiry.time.ms`.
    pub renewal_ms_max: i64,
}

/// Checks that a principal may send token requests. A token must not be able to outlive itself by creating another.
///
/// # Errors
/// The peer is anonymous, or has logged in with a token.
pub fn check_login(principal: &Principal) -> Result<(), ErrorCode> {
    if principal.by_token || principal.is_anonymous() {
        return Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED);
    }
    Ok(())
}

/// Finds a token by computing the HMAC of each.
#[must_use]
pub fn find_token(metadata: &SecurityMetadata, key: &TokenKey, hmac: &[u8]) -> Option<Arc<DelegationToken>> {
    metadata.tokens.values().find(|token| key.hmac(&token.id).as_slice().ct_eq(hmac).into()).cloned()
}

/// Splits a principal of a token into its type and name.
#[must_use]
pub fn split_principal(principal: &str) -> [&str; 2] {
    principal.split_once(':').unwrap_or_default().into()
}

impl TokenPlanner<'_> {
    /// Returns a new token. The caller has checked the permission for another owner.
    ///
    /// # Errors
    /// The owner or a renewer is not a user.
    pub fn create(
        &self,
        id: String,
        owner: String,
        renewers: Vec<String>,
        lifetime_ms: i64,
    ) -> Result<DelegationToken, ErrorCode> {
        let max_ms = self.after(lifetime_ms, self.lifetime_ms_max);
        let expiry_ms = self.now_ms.saturating_add(self.renewal_ms_max).min(max_ms);
        let requester = self.requester.to_string();
        let token =
            DelegationToken { id, owner, requester, renewers, issue_ms: self.now_ms, expiry_ms, max_ms };
        let has_users = token.principals().all(|principal| matches!(split_principal(principal), ["User", _]));
        if has_users { Ok(token) } else { Err(ErrorCode::INVALID_PRINCIPAL_TYPE) }
    }

    /// # Errors
    /// The token has expired, or the requester may not renew it.
    pub fn renew(&self, token: &DelegationToken, period_ms: i64) -> Result<AlterToken, ErrorCode> {
        if token.is_expired(self.now_ms) {
            return Err(ErrorCode::DELEGATION_TOKEN_EXPIRED);
        }
        self.check_renewer(token)?;
        let expiry_ms = self.after(period_ms, self.renewal_ms_max);
        Ok(AlterToken { id: token.id.clone(), expiry_ms, removes: false })
    }

    /// A negative period removes the token.
    ///
    /// # Errors
    /// The requester may not renew the token, or the period would revive it.
    pub fn expire(&self, token: &DelegationToken, period_ms: i64) -> Result<AlterToken, ErrorCode> {
        self.check_renewer(token)?;
        let removes = period_ms < 0;
        if !removes && token.is_expired(self.now_ms) {
            return Err(ErrorCode::DELEGATION_TOKEN_EXPIRED);
        }
        Ok(AlterToken {
            id: token.id.clone(),
            expiry_ms: self.now_ms.saturating_add(period_ms.max(0)),
            removes,
        })
    }

    fn check_renewer(&self, token: &DelegationToken) -> Result<(), ErrorCode> {
        let is_renewer =
            token.renewers.iter().chain([&token.owner]).any(|one| one == self.requester.as_str());
        if is_renewer { Ok(()) } else { Err(ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH) }
    }

    /// Returns the end of a requested period. One that is not positive means the maximum.
    fn after(&self, period_ms: i64, max_ms: i64) -> i64 {
        self.now_ms.saturating_add(if period_ms > 0 { period_ms.min(max_ms) } else { max_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planner(requester: &Principal, now_ms: i64) -> TokenPlanner<'_> {
        TokenPlanner { requester, now_ms, lifetime_ms_max: 700, renewal_ms_max: 100 }
    }

    fn create(renewer: &str, lifetime_ms: i64) -> Result<DelegationToken, ErrorCode> {
        let admin = Principal::user("admin");
        planner(&admin, 1000).create("id".into(), "User:alice".into(), vec![renewer.into()], lifetime_ms)
    }

    #[test]
    fn the_configs_limit_requested_periods() {
        let ends =
            |lifetime| create("User:bob", lifetime).map(|token| (token.expiry_ms, token.max_ms)).unwrap();
        assert_eq!([-1, 0, 50, i64::MAX].map(ends), [(1100, 1700), (1100, 1700), (1050, 1050), (1100, 1700)]);
        let (token, bob) = (create("User:bob", -1).unwrap(), Principal::user("bob"));
        let renewed = |period| planner(&bob, 1100).renew(&token, period).unwrap().expiry_ms;
        assert_eq!([-1, 5, i64::MAX].map(renewed), [1200, 1105, 1200]);
    }

    #[test]
    fn only_the_owner_and_renewers_change_a_token() {
        assert_eq!(create("Group:bob", -1), Err(ErrorCode::INVALID_PRINCIPAL_TYPE));
        let (token, mismatch) = (create("User:bob", -1).unwrap(), ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH);
        for (user, error) in [("alice", None), ("bob", None), ("admin", Some(mismatch))] {
            let user = Principal::user(user);
            assert_eq!(planner(&user, 1000).renew(&token, -1).err(), error);
            assert_eq!(planner(&user, 1000).expire(&token, -1).err(), error);
        }
    }

    #[test]
    fn an_expired_token_can_only_be_removed() {
        let (token, alice) = (create("User:bob", -1).unwrap(), Principal::user("alice"));
        let (late, expired) = (planner(&alice, 1101), Err(ErrorCode::DELEGATION_TOKEN_EXPIRED));
        assert_eq!(late.renew(&token, -1), expired);
        assert_eq!(late.expire(&token, 50), expired);
        assert!(late.expire(&token, -1).unwrap().removes);
    }
}
