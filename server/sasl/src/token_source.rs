//! The access token of a client: from a file, or by the client credentials grant (RFC 6749, section 4.4).

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_consensus::runtime::Clock;
use quorate_security::{
    InvalidProperty, Properties, Secret,
    jaas::Module,
    sasl::{config, oauth},
};
use serde_json::Value;
use tokio::sync::Mutex;

use crate::endpoint::{Endpoint, Form};

const URL_KEY: &str = "sasl.oauthbearer.token.endpoint.url";
const REFRESH_KEY: &str = "sasl.login.refresh.window.factor";
/// A login that has a valid token waits this long for the next one. It is below the login timeout of nodes.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after a failed refresh, as in Kafka.
const REFRESH_BACKOFF_MS: i64 = 10_000;

#[derive(Debug)]
pub(crate) struct TokenSource {
    /// SASL extensions (KIP-342), which some services need beside the token.
    pub(crate) extensions: Vec<(String, String)>,
    endpoint: Endpoint,
    /// `None` for a file, which is read at each login.
    grant: Option<Form>,
    /// The part of its lifetime for which a token is reused.
    refresh_factor: f64,
    /// The lock lets concurrent logins share one request.
    cached: Mutex<Option<CachedToken>>,
}

/// Times are in milliseconds since 1970.
#[derive(Debug)]
struct CachedToken {
    token: Secret,
    refresh_ms: i64,
    expiry_ms: i64,
    is_rejected: bool,
}

impl TokenSource {
    pub(crate) fn read(properties: &Properties, module: &Module) -> Result<Self, InvalidProperty> {
        let endpoint = Endpoint::read(properties, URL_KEY, module)?;
        let grant =
            matches!(endpoint, Endpoint::Http(_)).then(|| read_grant(properties, module)).transpose()?;
        let refresh_factor = config::number(properties, REFRESH_KEY, 0.8)?;
        if !(0.5..=1.0).contains(&refresh_factor) {
            return Err(properties.invalid(REFRESH_KEY, "expected a number from 0.5 to 1.0"));
        }
        let listed =
            config::list(properties, "sasl.oauthbearer.extensions").filter_map(|pair| pair.split_once('='));
        let extensions = module.options_after("extension_").chain(listed);
        let extensions = extensions.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        Ok(Self { extensions, endpoint, grant, refresh_factor, cached: Mutex::default() })
    }

    /// The client id, and a value that changes with the client secret; `None` for a file.
    pub(crate) fn client(&self) -> Option<(&str, &Secret)> {
        self.grant.as_ref().map(|grant| (grant.client.as_str(), &grant.authorization))
    }

    /// Returns a token. While the provider fails, that is the last one until it expires.
    pub(crate) async fn token(&self, now_ms: i64) -> Result<Secret, String> {
        let Some(grant) = &self.grant else {
            return checked(&String::from_utf8_lossy(&self.endpoint.fetch(None).await?));
        };
        let mut cached = self.cached.lock().await;
        let Some(valid) = cached.as_mut().filter(|cached| now_ms < cached.expiry_ms) else {
            return Ok(cached.insert(self.request(grant, now_ms).await?).token.clone());
        };
        let is_rejected = std::mem::take(&mut valid.is_rejected);
        if is_rejected || now_ms >= valid.refresh_ms {
            // Set first, because the caller may cancel the request.
            valid.refresh_ms = now_ms.saturating_add(REFRESH_BACKOFF_MS);
            let request = self.request(grant, now_ms);
            let refreshed = if is_rejected {
                request.await
            } else {
                let response = Clock::system().timeout(REFRESH_TIMEOUT, request).await;
                response.unwrap_or_else(|_| Err(format!("no response within {REFRESH_TIMEOUT:?}")))
            };
            match refreshed {
                Ok(next) => *valid = next,
                Err(reason) => {
                    tracing::warn!("no new token from {URL_KEY}, the last one stays in use: {reason}")
                }
            }
        }
        Ok(valid.token.clone())
    }

    /// Replaces a token that a server has rejected at the next login. Other servers may still accept it.
    pub(crate) async fn discard(&self) {
        if let Some(cached) = self.cached.lock().await.as_mut() {
            cached.is_rejected = true;
        }
    }

    async fn request(&self, grant: &Form, now_ms: i64) -> Result<CachedToken, String> {
        let response = self.endpoint.fetch(Some(grant)).await?;
        let response = oauth::parse_json(&response).ok_or("the response is not JSON")?;
        let mut tokens =
            ["access_token", "id_token"].into_iter().filter_map(|name| response.get(name)?.as_str());
        let token = checked(tokens.find(|token| !token.trim().is_empty()).unwrap_or_default())?;
        // Kafka reads only the claim, which the server checks too. An opaque token has none.
        let claimed_ms = oauth::expiry_ms(token.expose()).map(|expiry_ms| expiry_ms.saturating_sub(now_ms));
        let lifetime_ms = claimed_ms.or_else(|| stated_lifetime_ms(&response)).unwrap_or_default();
        Ok(CachedToken {
            token,
            refresh_ms: now_ms.saturating_add((lifetime_ms as f64 * self.refresh_factor) as i64),
            expiry_ms: now_ms.saturating_add(lifetime_ms),
            is_rejected: false,
        })
    }
}

/// Reads `expires_in`, which some providers send as text.
fn stated_lifetime_ms(response: &Value) -> Option<i64> {
    let value = response.get("expires_in")?;
    let seconds = value.as_f64().or_else(|| value.as_str()?.trim().parse().ok())?;
    Some((seconds * 1000.0) as i64)
}

fn read_grant(properties: &Properties, module: &Module) -> Result<Form, InvalidProperty> {
    let encodes = config::flag(properties, "sasl.oauthbearer.header.urlencode")?;
    // Java's key, its older JAAS option, and librdkafka's key.
    let credential = |name: &str, option: &str| {
        let key = format!("sasl.oauthbearer.client.credentials.client.{name}");
        let value = config::text(properties, &key).or_else(|| module.option(option));
        let value = value.or_else(|| config::text(properties, &format!("sasl.oauthbearer.client.{name}")));
        let value =
            value.ok_or_else(|| properties.invalid(&key, format!("not set, but {URL_KEY} needs it")))?;
        Ok(if encodes { url_encoded(value.trim(), "") } else { value.trim().to_owned() })
    };
    let client = credential("id", "clientId")?;
    let pair = Secret::new(format!("{client}:{}", credential("secret", "clientSecret")?));
    let scope = config::text(properties, "sasl.oauthbearer.scope").or_else(|| module.option("scope"));
    // By default Kafka sends the scope as it is, so its users encode it themselves.
    let kept = if encodes { "" } else { "%+&=" };
    let scope = scope.map(str::trim).filter(|scope| !scope.is_empty());
    let scope = scope.map(|scope| format!("&scope={}", url_encoded(scope, kept))).unwrap_or_default();
    Ok(Form {
        client,
        authorization: Secret::new(format!("Basic {}", STANDARD.encode(pair.expose()))),
        body: format!("grant_type=client_credentials{scope}"),
    })
}

fn url_encoded(text: &str, kept: &str) -> String {
    let encode = |byte: u8| {
        if byte.is_ascii_alphanumeric() || b"-._".contains(&byte) || kept.as_bytes().contains(&byte) {
            char::from(byte).into()
        } else {
            format!("%{byte:02X}")
        }
    };
    text.bytes().map(encode).collect()
}

/// Accepts the characters of RFC 6750, so that a wrong file is not sent to the server.
fn checked(text: &str) -> Result<Secret, String> {
    let token = text.trim_start_matches('\u{feff}').trim();
    if token.is_empty()
        || !token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte))
    {
        return Err("the content has no access token".to_owned());
    }
    Ok(Secret::new(token))
}
