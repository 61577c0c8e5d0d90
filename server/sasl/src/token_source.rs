//! The access token of a client: from a file, or by the client credentials grant (RFC 6749, section 4.4).

use std::{sync::Arc, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use parking_lot::Mutex;
use quorate_consensus::runtime::{Clock, TaskScope};
use quorate_metadata::configs::{Key, keys};
use quorate_security::{
    InvalidProperty, Properties, Secret, client_keys,
    jaas::Module,
    sasl::{config, oauth},
};
use serde_json::Value;
use tokio::sync::watch;

use crate::endpoint::{Endpoint, Form};

const URL_KEY: &str = keys::SASL_OAUTHBEARER_TOKEN_ENDPOINT_URL.key.name;
const REFRESH_KEY: &Key = &keys::SASL_LOGIN_REFRESH_WINDOW_FACTOR.key;
/// A login that has a valid token waits this long for the next one. It is below the login timeout of nodes.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after a failed refresh, as in Kafka.
const REFRESH_BACKOFF_MS: i64 = 10_000;

#[derive(Debug)]
pub(crate) struct TokenSource {
    /// SASL extensions (KIP-342), which some services need beside the token.
    pub(crate) extensions: Vec<(String, String)>,
    provider: Provider,
}

#[derive(Debug)]
enum Provider {
    /// Read at each login.
    File(Endpoint),
    Grant(Arc<Grant>),
}

/// The tokens of one client. A request runs in a task of its own, so it continues when its login times out or is not polled, and
/// concurrent logins share it.
#[derive(Debug)]
struct Grant {
    endpoint: Endpoint,
    form: Form,
    /// The part of its lifetime for which a token is reused.
    refresh_factor: f64,
    state: Mutex<GrantState>,
}

#[derive(Debug, Default)]
struct GrantState {
    cached: Option<CachedToken>,
    in_flight: Option<PendingToken>,
}

type PendingToken = watch::Receiver<Option<Result<Secret, String>>>;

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
        let form =
            matches!(endpoint, Endpoint::Http(_)).then(|| read_grant(properties, module)).transpose()?;
        let refresh_factor = config::number_of(properties, REFRESH_KEY)?;
        if !(0.5..=1.0).contains(&refresh_factor) {
            return Err(properties.invalid(REFRESH_KEY.name, "expected a number from 0.5 to 1.0"));
        }
        let listed = config::list(properties, client_keys::SASL_OAUTHBEARER_EXTENSIONS)
            .filter_map(|pair| pair.split_once('='));
        let extensions = module.options_after("extension_").chain(listed);
        let extensions = extensions.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let provider = match form {
            Some(form) => {
                Provider::Grant(Arc::new(Grant { endpoint, form, refresh_factor, state: Mutex::default() }))
            }
            None => Provider::File(endpoint),
        };
        Ok(Self { extensions, provider })
    }

    /// The client id, and a value that changes with the client secret; `None` for a file.
    pub(crate) fn client(&self) -> Option<(&str, &Secret)> {
        let Provider::Grant(grant) = &self.provider else { return None };
        Some((&grant.form.client, &grant.form.authorization))
    }

    /// Returns a token. While the provider fails, that is the last one until it expires.
    pub(crate) async fn token(&self, now_ms: i64) -> Result<Secret, String> {
        match &self.provider {
            Provider::File(file) => checked(&String::from_utf8_lossy(&file.fetch(None).await?)),
            Provider::Grant(grant) => grant.token(now_ms).await,
        }
    }

    /// Replaces a token that a server has rejected at the next login. Other servers may still accept it.
    pub(crate) fn discard(&self) {
        if let Provider::Grant(grant) = &self.provider
            && let Some(cached) = &mut grant.state.lock().cached
        {
            cached.is_rejected = true;
        }
    }
}

impl Grant {
    async fn token(self: &Arc<Self>, now_ms: i64) -> Result<Secret, String> {
        let (valid, pending) = self.valid_and_pending(now_ms);
        let next = async { pending?.wait_for(Option::is_some).await.ok()?.clone() };
        let Some(valid) = valid else { return next.await.ok_or("the process stops")? };
        let next = Clock::system().timeout(REFRESH_TIMEOUT, next).await;
        Ok(next.ok().flatten().and_then(Result::ok).unwrap_or(valid))
    }

    /// Returns the token that has not expired, and the request to wait for. Starts that request if it is due. With a token,
    /// only the login that has started the request waits for it.
    fn valid_and_pending(self: &Arc<Self>, now_ms: i64) -> (Option<Secret>, Option<PendingToken>) {
        let GrantState { cached, in_flight } = &mut *self.state.lock();
        // The task may have ended with the runtime of its thread.
        in_flight.take_if(|pending| pending.has_changed().is_err());
        let mut valid = cached.as_mut().filter(|cached| now_ms < cached.expiry_ms);
        let is_due = valid.as_ref().is_none_or(|valid| valid.is_rejected || now_ms >= valid.refresh_ms);
        let starts_request = is_due && in_flight.is_none();
        if starts_request {
            if let Some(valid) = &mut valid {
                (valid.is_rejected, valid.refresh_ms) = (false, now_ms.saturating_add(REFRESH_BACKOFF_MS));
            }
            let (grant, (sender, pending)) = (self.clone(), watch::channel(None));
            TaskScope::threaded().spawn(async move {
                sender.send_replace(Some(grant.refresh(now_ms).await));
            });
            *in_flight = Some(pending);
        }
        let pending = in_flight.clone().filter(|_| starts_request || valid.is_none());
        (valid.map(|valid| valid.token.clone()), pending)
    }

    async fn refresh(&self, now_ms: i64) -> Result<Secret, String> {
        let response = self.request(now_ms).await;
        let mut state = self.state.lock();
        state.in_flight = None;
        if let Err(reason) = &response
            && state.cached.as_ref().is_some_and(|cached| now_ms < cached.expiry_ms)
        {
            tracing::warn!("no new token from {URL_KEY}, the last one stays in use: {reason}");
        }
        Ok(state.cached.insert(response?).token.clone())
    }

    async fn request(&self, now_ms: i64) -> Result<CachedToken, String> {
        let response = self.endpoint.fetch(Some(&self.form)).await?;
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
    let encodes = config::flag(properties, client_keys::SASL_OAUTHBEARER_HEADER_URLENCODE)?;
    // Java's key, its older JAAS option, and librdkafka's key.
    let credential = |key: &Key, option: &str, librdkafka_key: &str| {
        let value = config::text(properties, key.name).or_else(|| module.option(option));
        let value = value.or_else(|| config::text(properties, librdkafka_key));
        let value =
            value.ok_or_else(|| properties.invalid(key.name, format!("not set, but {URL_KEY} needs it")))?;
        Ok(if encodes { url_encoded(value.trim(), "") } else { value.trim().to_owned() })
    };
    let client = credential(
        keys::SASL_OAUTHBEARER_CLIENT_CREDENTIALS_CLIENT_ID,
        "clientId",
        client_keys::SASL_OAUTHBEARER_CLIENT_ID,
    )?;
    let secret = credential(
        keys::SASL_OAUTHBEARER_CLIENT_CREDENTIALS_CLIENT_SECRET,
        "clientSecret",
        client_keys::SASL_OAUTHBEARER_CLIENT_SECRET,
    )?;
    let pair = Secret::new(format!("{client}:{secret}"));
    let scope =
        config::text(properties, keys::SASL_OAUTHBEARER_SCOPE.name).or_else(|| module.option("scope"));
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
