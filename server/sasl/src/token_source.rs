//! The access token of a client: from a file, or by the client credentials grant (RFC 6749, section 4.4).

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_consensus::runtime::Clock;
use quorate_security::{InvalidProperty, Properties, Secret, jaas::Module, sasl::config};
use serde_json::Value;
use tokio::sync::Mutex;

use crate::endpoint::{Endpoint, Form};

const URL_KEY: &str = "sasl.oauthbearer.token.endpoint.url";
const REFRESH_KEY: &str = "sasl.login.refresh.window.factor";

#[derive(Debug)]
pub(crate) struct TokenSource {
    /// SASL extensions (KIP-342), which some services need beside the token.
    pub(crate) extensions: Vec<(String, String)>,
    endpoint: Endpoint,
    /// `None` for a file, which is read at each login.
    grant: Option<Form>,
    /// The part of its lifetime for which a token is reused.
    refresh_factor: f64,
    /// A token, and the end of its reuse in milliseconds since 1970. The lock lets concurrent logins share one request.
    cached: Mutex<Option<(Secret, i64)>>,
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

    pub(crate) async fn token(&self) -> Result<Secret, String> {
        let Some(grant) = &self.grant else {
            return checked(String::from_utf8_lossy(&self.endpoint.fetch(None).await?).trim());
        };
        let mut cached = self.cached.lock().await;
        let now_ms = Clock::system().wall_ms();
        if let Some((token, _)) = cached.as_ref().filter(|(_, until_ms)| now_ms < *until_ms) {
            return Ok(token.clone());
        }
        let response = self.endpoint.fetch(Some(grant)).await?;
        let response: Value = serde_json::from_slice(&response).map_err(|_| "the response is not JSON")?;
        let token = checked(response.get("access_token").and_then(Value::as_str).unwrap_or_default())?;
        let seconds = response.get("expires_in").and_then(Value::as_f64).unwrap_or_default();
        *cached =
            Some((token.clone(), now_ms.saturating_add((seconds * 1000.0 * self.refresh_factor) as i64)));
        Ok(token)
    }

    /// Ends the reuse of a token that a server has rejected.
    pub(crate) async fn discard(&self) {
        *self.cached.lock().await = None;
    }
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
        Ok(if encodes { url_encoded(value) } else { value.to_owned() })
    };
    let pair =
        Secret::new(format!("{}:{}", credential("id", "clientId")?, credential("secret", "clientSecret")?));
    let scope = config::text(properties, "sasl.oauthbearer.scope").or_else(|| module.option("scope"));
    let scope = scope.map(|scope| format!("&scope={}", url_encoded(scope))).unwrap_or_default();
    Ok(Form {
        authorization: Secret::new(format!("Basic {}", STANDARD.encode(pair.expose()))),
        body: format!("grant_type=client_credentials{scope}"),
    })
}

fn url_encoded(text: &str) -> String {
    let encode = |byte: u8| {
        if byte.is_ascii_alphanumeric() || b"-._".contains(&byte) {
            char::from(byte).into()
        } else {
            format!("%{byte:02X}")
        }
    };
    text.bytes().map(encode).collect()
}

/// Accepts the characters of RFC 6750, so that a wrong file is not sent to the server.
fn checked(token: &str) -> Result<Secret, String> {
    if token.is_empty()
        || !token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte))
    {
        return Err("the content has no access token".to_owned());
    }
    Ok(Secret::new(token))
}
