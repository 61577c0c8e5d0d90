//! The checks of a JWT's claims (RFC 7519, section 4.1).

use quorate_metadata::configs::keys;
use serde_json::Value;

use crate::{
    InvalidProperty, Properties,
    sasl::{
        config,
        identity::{Failure, Identity},
    },
};

const AUDIENCE_KEY: &str = keys::SASL_OAUTHBEARER_EXPECTED_AUDIENCE.key.name;
const ISSUER_KEY: &str = keys::SASL_OAUTHBEARER_EXPECTED_ISSUER.key.name;
const SUBJECT_KEY: &str = keys::SASL_OAUTHBEARER_SUB_CLAIM_NAME.key.name;

#[derive(Debug)]
pub(super) struct ExpectedClaims {
    /// One must match; empty if the audience is not verified.
    audiences: Vec<String>,
    issuer: Option<String>,
    subject_claim: String,
    clock_skew_ms: i64,
}

impl ExpectedClaims {
    pub(super) fn read(properties: &Properties) -> Result<Self, InvalidProperty> {
        let clock_skew: u32 = config::number_of(properties, keys::SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS)?;
        let expected = Self {
            audiences: config::list(properties, AUDIENCE_KEY).map(str::to_owned).collect(),
            issuer: config::text(properties, ISSUER_KEY).map(str::to_owned),
            subject_claim: properties.non_empty_or_default(keys::SASL_OAUTHBEARER_SUB_CLAIM_NAME).to_owned(),
            clock_skew_ms: i64::from(clock_skew) * 1000,
        };
        for (key, is_missing, waiver) in [
            (AUDIENCE_KEY, expected.audiences.is_empty(), keys::SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE),
            (ISSUER_KEY, expected.issuer.is_none(), keys::SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER),
        ] {
            if !config::flag_of(properties, waiver)? && is_missing {
                let reason = format!(
                    "without it, tokens for other services are accepted: set it, or {}=true",
                    waiver.name
                );
                return Err(properties.invalid(key, reason));
            }
        }
        Ok(expected)
    }

    pub(super) fn check(&self, claims: &Value, now_ms: i64) -> Result<Identity, Failure> {
        let subject = claims.get(&self.subject_claim).and_then(Value::as_str);
        // Kafka trims as Java does.
        let subject = subject.map(|name| name.trim_matches(|c| c <= ' ')).filter(|name| !name.is_empty());
        let missing =
            || Failure::new(format!("the token has no claim '{}': see {SUBJECT_KEY}", self.subject_claim));
        let subject = subject.ok_or_else(missing)?;
        if self.issuer.as_ref().is_some_and(|issuer| claims.get("iss").is_none_or(|claim| claim != issuer)) {
            return Err(Failure::of_user(subject, format!("the token's issuer is not {ISSUER_KEY}")));
        }
        if !self.audiences.is_empty() && !claims.get("aud").is_some_and(|claim| self.is_audience(claim)) {
            return Err(Failure::of_user(subject, format!("the token's audience is not in {AUDIENCE_KEY}")));
        }
        let expiry_ms =
            self.check_times(claims, now_ms).map_err(|reason| Failure::of_user(subject, reason))?;
        Ok(Identity { expiry_ms: Some(expiry_ms), ..Identity::user(subject) })
    }

    fn is_audience(&self, claim: &Value) -> bool {
        let named = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
        named.iter().any(|name| self.audiences.iter().any(|audience| name == audience))
    }

    /// Returns the end of the session.
    fn check_times(&self, claims: &Value, now_ms: i64) -> Result<i64, &'static str> {
        claims.get("iat").and_then(milliseconds).ok_or("the token has no claim 'iat'")?;
        let expiry_ms = claims.get("exp").and_then(milliseconds).ok_or("the token has no claim 'exp'")?;
        let start_ms =
            claims.get("nbf").filter(|claim| !claim.is_null()).map_or(Some(i64::MIN), milliseconds);
        if start_ms.is_none_or(|start_ms| start_ms > now_ms.saturating_add(self.clock_skew_ms)) {
            return Err("the token is not valid yet");
        }
        let ends = [expiry_ms, expiry_ms.saturating_add(self.clock_skew_ms)];
        ends.into_iter().find(|end_ms| *end_ms > now_ms).ok_or("the token has expired")
    }
}

/// Converts a claim that is a time.
pub(super) fn milliseconds(claim: &Value) -> Option<i64> {
    claim.as_f64().map(|seconds| (seconds * 1000.0) as i64)
}
