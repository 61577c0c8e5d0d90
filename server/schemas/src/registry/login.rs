//! The basic and bearer logins at a registry.

use std::sync::Arc;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_http::header::HeaderValue;
use quorate_metadata::configs::keys::{
    SASL_JAAS_CONFIG, SASL_OAUTHBEARER_SCOPE, SASL_OAUTHBEARER_TOKEN_ENDPOINT_URL,
};
use quorate_security::{Properties, Secret, client_keys, jaas::Module};

use super::keys;

const BASIC_SOURCE: &str = "basic.auth.credentials.source";
const USER_INFO: &str = "basic.auth.user.info";
const BEARER_SOURCE: &str = "bearer.auth.credentials.source";
const TOKEN: &str = "bearer.auth.token";
const TOKEN_URL: &str = "bearer.auth.issuer.endpoint.url";
const SASL_TOKEN_URL: &str = SASL_OAUTHBEARER_TOKEN_ENDPOINT_URL.key.name;
/// Confluent Cloud needs these headers beside a token.
const HEADERS: [(&str, &str); 2] = [
    ("bearer.auth.logical.cluster", "target-sr-cluster"),
    ("bearer.auth.identity.pool.id", "confluent-identity-pool-id"),
];

#[derive(Clone, Debug)]
pub(super) struct Login {
    credentials: Option<Credentials>,
    pub(super) headers: Vec<(&'static str, HeaderValue)>,
}

#[derive(Clone, Debug)]
enum Credentials {
    /// The value of the header `Authorization`.
    Fixed(Secret),
    OAuth(Arc<quorate_sasl::Login>),
}

impl Login {
    pub(super) fn read(properties: &Properties, in_url: Option<&Secret>) -> Result<Self, String> {
        let credentials = match (read_basic(properties, in_url)?, read_bearer(properties)?) {
            (Some(_), Some(_)) => {
                return Err("the schema registry has a basic and a bearer login: remove one".to_owned());
            }
            (basic, bearer) => basic.or(bearer),
        };
        let headers = HEADERS.into_iter().filter_map(|(key, name)| {
            let value = HeaderValue::from_bytes(keys::get(properties, key)?.as_bytes());
            Some(value.map(|value| (name, value)).map_err(|_| format!("{key}: invalid character")))
        });
        Ok(Self { credentials, headers: headers.collect::<Result<_, _>>()? })
    }

    pub(super) fn is_anonymous(&self) -> bool {
        self.credentials.is_none()
    }

    /// Returns the value of the header `Authorization`.
    pub(super) async fn authorization(&self) -> Result<Option<Secret>, String> {
        Ok(match &self.credentials {
            None => None,
            Some(Credentials::Fixed(value)) => Some(value.clone()),
            Some(Credentials::OAuth(login)) => Some(bearer(login.access_token().await?.expose())),
        })
    }

    pub(super) fn record_rejection(&self) {
        if let Some(Credentials::OAuth(login)) = &self.credentials {
            login.discard_access_token();
        }
    }
}

fn read_basic(properties: &Properties, in_url: Option<&Secret>) -> Result<Option<Credentials>, String> {
    let configured = keys::get(properties, USER_INFO).map(Secret::new);
    let user_info = match keys::get(properties, BASIC_SOURCE).map(str::to_uppercase).as_deref() {
        // A URL with a login is more specific than a file.
        None | Some("URL") => in_url.cloned().or(configured),
        Some("USER_INFO") => Some(in_url.cloned().or(configured).ok_or_else(|| missing(USER_INFO))?),
        Some("SASL_INHERIT") => Some(sasl_account(properties)?),
        Some(_) => return Err(format!("{BASIC_SOURCE}: use USER_INFO, URL or SASL_INHERIT")),
    };
    let Some(user_info) = user_info else { return Ok(None) };
    if !user_info.expose().contains(':') {
        return Err(format!(
            "the login of the schema registry, in its URL or in {USER_INFO}, is not USER:PASSWORD"
        ));
    }
    Ok(Some(Credentials::Fixed(Secret::new(format!("Basic {}", STANDARD.encode(user_info.expose()))))))
}

fn sasl_account(properties: &Properties) -> Result<Secret, String> {
    let module =
        properties.get(SASL_JAAS_CONFIG.name).and_then(|jaas| Module::parse(jaas).ok()).unwrap_or_default();
    let user = module.option("username").or_else(|| properties.get(client_keys::SASL_USERNAME));
    let password = module.option("password").or_else(|| properties.get(client_keys::SASL_PASSWORD));
    let account = user.zip(password).map(|(user, password)| Secret::new(format!("{user}:{password}")));
    account.ok_or_else(|| format!("{BASIC_SOURCE}: the file has no SASL user and password"))
}

fn read_bearer(properties: &Properties) -> Result<Option<Credentials>, String> {
    let has = |key| keys::get(properties, key).is_some();
    let source = match keys::get(properties, BEARER_SOURCE) {
        Some(source) => source.to_uppercase(),
        None if has(TOKEN) => "STATIC_TOKEN".to_owned(),
        None if has(TOKEN_URL) => "OAUTHBEARER".to_owned(),
        None => return Ok(None),
    };
    let login = match source.as_str() {
        "STATIC_TOKEN" => {
            let token = keys::get(properties, TOKEN).ok_or_else(|| missing(TOKEN))?;
            if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(format!("{TOKEN}: a token has only ASCII characters, and no space"));
            }
            return Ok(Some(Credentials::Fixed(bearer(token))));
        }
        "OAUTHBEARER" => quorate_sasl::Login::of_client(&as_sasl_keys(properties)?)
            .map_err(|error| error.to_string().replace(SASL_TOKEN_URL, TOKEN_URL))?,
        "SASL_OAUTHBEARER_INHERIT" => {
            quorate_sasl::Login::of_client(properties).map_err(|error| format!("{BEARER_SOURCE}: {error}"))?
        }
        _ => {
            return Err(format!(
                "{BEARER_SOURCE}: use STATIC_TOKEN, OAUTHBEARER or SASL_OAUTHBEARER_INHERIT"
            ));
        }
    };
    Ok(Some(Credentials::OAuth(Arc::new(login))))
}

/// The grant of client credentials is the same as in a SASL login.
fn as_sasl_keys(properties: &Properties) -> Result<Properties, String> {
    let required = |key| keys::get(properties, key).ok_or_else(|| missing(key));
    let mut sasl = vec![
        (client_keys::SASL_MECHANISM, "OAUTHBEARER"),
        (SASL_TOKEN_URL, required(TOKEN_URL)?),
        (client_keys::SASL_OAUTHBEARER_CLIENT_ID, required("bearer.auth.client.id")?),
        (client_keys::SASL_OAUTHBEARER_CLIENT_SECRET, required("bearer.auth.client.secret")?),
    ];
    sasl.extend(keys::get(properties, "bearer.auth.scope").map(|scope| (SASL_OAUTHBEARER_SCOPE.name, scope)));
    let authority = keys::get(properties, client_keys::HTTPS_CA_LOCATION);
    sasl.extend(authority.map(|path| (client_keys::HTTPS_CA_LOCATION, path)));
    Ok(sasl.into_iter().collect())
}

fn bearer(token: &str) -> Secret {
    Secret::new(format!("Bearer {token}"))
}

fn missing(key: &str) -> String {
    format!("{key}: not set, but the login at the schema registry needs it")
}
