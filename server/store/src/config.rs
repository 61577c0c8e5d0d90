//! Reads the configs of a store. It opens no file, so that commands which need no bucket work without its credentials.

use std::{collections::BTreeMap, path::PathBuf};

use quorate_metadata::configs::{Key, keys};
use quorate_security::{Properties, Secret};

use crate::s3::origin::Origin;

/// The prefix of the variables of the environment that credentials may come from.
pub const VARIABLE_PREFIX: &str = "AWS_";

/// The place of a bucket, and the access to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreConfig(pub(crate) Place);

/// A config that is missing or invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InvalidConfig {
    pub key: &'static str,
    /// It quotes no value: a URL may contain a password.
    pub problem: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Directory(PathBuf),
    S3(Box<S3Config>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct S3Config {
    pub(crate) bucket: String,
    /// Empty, or with a final `/`.
    pub(crate) prefix: String,
    pub(crate) region: String,
    /// The server of the requests. Without `is_path_style` its host begins with the bucket.
    pub(crate) origin: Origin,
    pub(crate) is_path_style: bool,
    pub(crate) ca_file: Option<String>,
    pub(crate) proxy: Option<ProxyConfig>,
    /// The value of the header `x-amz-server-side-encryption`.
    pub(crate) encryption: Option<&'static str>,
    pub(crate) kms_key: Option<String>,
    pub(crate) source: Source,
    pub(crate) variables: BTreeMap<String, Secret>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProxyConfig {
    pub(crate) origin: Origin,
    /// `USER:PASSWORD`.
    pub(crate) login: Option<Secret>,
}

/// The only source of credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Static { key_id: String, secret: SecretSource },
    Environment,
    WebIdentity { role: Option<String>, token_file: Option<String>, sts: Origin },
    Container,
    Instance,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SecretSource {
    Value(Secret),
    File(String),
}

impl StoreConfig {
    /// Returns `None` without a URL. `variables` are those of the environment that begin with [`VARIABLE_PREFIX`].
    ///
    /// # Errors
    /// The first invalid config.
    pub fn read(
        properties: &Properties,
        variables: &BTreeMap<String, Secret>,
    ) -> Result<Option<Self>, InvalidConfig> {
        let reader = Reader(properties);
        let Some(url) = reader.text(keys::QUORATE_TIERED_URL) else { return Ok(None) };
        let place = match (url.strip_prefix("s3://"), url.strip_prefix("file://")) {
            (Some(name), _) => Place::S3(Box::new(reader.s3(name, variables)?)),
            (_, Some(path)) if path.starts_with('/') => {
                Place::Directory(PathBuf::from(path).components().collect())
            }
            _ => {
                let problem = "expected s3://BUCKET/PREFIX, or file:///PATH with three slashes";
                return Err(invalid(keys::QUORATE_TIERED_URL, problem));
            }
        };
        Ok(Some(Self(place)))
    }

    /// A directory, which must exist.
    #[must_use]
    pub fn directory(path: impl Into<PathBuf>) -> Self {
        Self(Place::Directory(path.into()))
    }

    /// A bucket of the store at `endpoint`, with the credentials `static`.
    ///
    /// # Panics
    /// If an argument is invalid.
    #[must_use]
    pub fn s3_with_keys(url: &str, endpoint: &str, key_id: &str, secret: &str) -> Self {
        let properties = Properties::from_iter([
            (keys::QUORATE_TIERED_URL.name, url),
            (keys::QUORATE_TIERED_CREDENTIALS.name, "static"),
            (keys::QUORATE_TIERED_S3_ENDPOINT.name, endpoint),
            (keys::QUORATE_TIERED_S3_ACCESS_KEY_ID.name, key_id),
            (keys::QUORATE_TIERED_S3_SECRET_ACCESS_KEY.name, secret),
        ]);
        Self::read(&properties, &BTreeMap::new()).expect("valid arguments").expect("a URL")
    }
}

fn invalid(key: &Key, problem: impl Into<String>) -> InvalidConfig {
    InvalidConfig { key: key.name, problem: problem.into() }
}

/// Returns whether a text is not empty, and has only ASCII letters, digits and `others`.
fn is_name(text: &str, others: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}

struct Reader<'a>(&'a Properties);

impl Reader<'_> {
    fn text(&self, key: &Key) -> Option<String> {
        self.0.get(key.name).map(str::trim).filter(|value| !value.is_empty()).map(str::to_owned)
    }

    fn s3(&self, name: &str, variables: &BTreeMap<String, Secret>) -> Result<S3Config, InvalidConfig> {
        let (bucket, prefix) = name.split_once('/').unwrap_or((name, ""));
        let is_part = |part: &str| is_name(part, "-_.=") && !part.starts_with('.');
        if !is_part(bucket) || !prefix.split_terminator('/').all(is_part) {
            let problem = "expected s3://BUCKET/PREFIX, whose parts have only letters, digits and -_.= and begin with no dot";
            return Err(invalid(keys::QUORATE_TIERED_URL, problem));
        }
        let region = self.0.non_empty_or_default(keys::QUORATE_TIERED_S3_REGION).to_owned();
        if !is_name(&region, "-_") {
            return Err(invalid(keys::QUORATE_TIERED_S3_REGION, "expected a name such as eu-west-1"));
        }
        // A wildcard certificate does not cover a bucket with a dot.
        let prefers_path = self.text(keys::QUORATE_TIERED_S3_ENDPOINT).is_some() || bucket.contains('.');
        let is_path_style = self
            .text(keys::QUORATE_TIERED_S3_PATH_STYLE)
            .map_or(prefers_path, |text| text.eq_ignore_ascii_case("true"));
        let mut origin = self.origin(keys::QUORATE_TIERED_S3_ENDPOINT, "s3", &region)?;
        if !is_path_style {
            let problem = "must be true for an endpoint with an IP address";
            origin =
                origin.below(bucket).ok_or_else(|| invalid(keys::QUORATE_TIERED_S3_PATH_STYLE, problem))?;
        }
        let encryption = self.text(keys::QUORATE_TIERED_S3_ENCRYPTION);
        let is_kms = encryption.as_deref() == Some("sse-kms");
        let kms_key = self.text(keys::QUORATE_TIERED_S3_KMS_KEY_ID);
        if kms_key.is_some() && !is_kms {
            let problem = format!("needs {}=sse-kms", keys::QUORATE_TIERED_S3_ENCRYPTION.name);
            return Err(invalid(keys::QUORATE_TIERED_S3_KMS_KEY_ID, problem));
        }
        Ok(S3Config {
            bucket: bucket.to_owned(),
            prefix: prefix.split_terminator('/').flat_map(|part| [part, "/"]).collect(),
            origin,
            is_path_style,
            ca_file: self.text(keys::QUORATE_TIERED_S3_CA_FILE),
            proxy: self.proxy()?,
            encryption: encryption.map(|_| if is_kms { "aws:kms" } else { "AES256" }),
            kms_key,
            source: self.source(&region)?,
            region,
            variables: variables.clone(),
        })
    }

    fn proxy(&self) -> Result<Option<ProxyConfig>, InvalidConfig> {
        let (key, login_key) = (keys::QUORATE_TIERED_S3_PROXY, keys::QUORATE_TIERED_S3_PROXY_LOGIN);
        let (url, login) = (self.text(key), self.text(login_key));
        if login.as_ref().is_some_and(|login| url.is_none() || !login.contains(':')) {
            return Err(invalid(login_key, format!("expected USER:PASSWORD, together with {}", key.name)));
        }
        let Some(url) = url else { return Ok(None) };
        let problem = format!("expected http://HOST:PORT, with the user in {}", login_key.name);
        let origin =
            Origin::parse(&url).filter(|origin| !origin.has_tls).ok_or_else(|| invalid(key, problem))?;
        Ok(Some(ProxyConfig { origin, login: login.map(Secret::new) }))
    }

    /// The default is the server of a service of AWS in the region.
    fn origin(&self, key: &Key, service: &str, region: &str) -> Result<Origin, InvalidConfig> {
        let suffix = if region.starts_with("cn-") { ".cn" } else { "" };
        let url =
            self.text(key).unwrap_or_else(|| format!("https://{service}.{region}.amazonaws.com{suffix}"));
        let problem =
            "expected https://HOST[:PORT] or http://HOST[:PORT], without a user name and without a path";
        Origin::parse(&url).ok_or_else(|| invalid(key, problem))
    }

    fn source(&self, region: &str) -> Result<Source, InvalidConfig> {
        let name = self.text(keys::QUORATE_TIERED_CREDENTIALS).unwrap_or_default();
        let source = match name.as_str() {
            "static" => self.keys()?,
            "environment" => Source::Environment,
            "web-identity" => Source::WebIdentity {
                role: self.text(keys::QUORATE_TIERED_S3_ROLE_ARN),
                token_file: self.text(keys::QUORATE_TIERED_S3_TOKEN_FILE),
                sts: self.origin(keys::QUORATE_TIERED_S3_STS_ENDPOINT, "sts", region)?,
            },
            "container" => Source::Container,
            "instance" => Source::Instance,
            _ => {
                let problem = format!(
                    "an s3:// URL needs {}: set it to static, environment, web-identity, container or instance",
                    keys::QUORATE_TIERED_CREDENTIALS.name
                );
                return Err(invalid(keys::QUORATE_TIERED_URL, problem));
            }
        };
        let owners: [(&Key, &str); 6] = [
            (keys::QUORATE_TIERED_S3_ACCESS_KEY_ID, "static"),
            (keys::QUORATE_TIERED_S3_SECRET_ACCESS_KEY, "static"),
            (keys::QUORATE_TIERED_S3_SECRET_FILE, "static"),
            (keys::QUORATE_TIERED_S3_ROLE_ARN, "web-identity"),
            (keys::QUORATE_TIERED_S3_STS_ENDPOINT, "web-identity"),
            (keys::QUORATE_TIERED_S3_TOKEN_FILE, "web-identity"),
        ];
        match owners.into_iter().find(|(key, owner)| *owner != name && self.text(key).is_some()) {
            Some((key, owner)) => Err(invalid(
                key,
                format!("belongs to the credentials '{owner}', but the source is '{name}': remove it"),
            )),
            None => Ok(source),
        }
    }

    fn keys(&self) -> Result<Source, InvalidConfig> {
        let (id, value, file) = (
            keys::QUORATE_TIERED_S3_ACCESS_KEY_ID,
            keys::QUORATE_TIERED_S3_SECRET_ACCESS_KEY,
            keys::QUORATE_TIERED_S3_SECRET_FILE,
        );
        match (self.text(id), self.text(value), self.text(file)) {
            (Some(key_id), Some(secret), None) => {
                Ok(Source::Static { key_id, secret: SecretSource::Value(Secret::new(secret)) })
            }
            (Some(key_id), None, Some(path)) => {
                Ok(Source::Static { key_id, secret: SecretSource::File(path) })
            }
            _ => Err(invalid(
                keys::QUORATE_TIERED_CREDENTIALS,
                format!("'static' needs {}, and either {} or {}", id.name, value.name, file.name),
            )),
        }
    }
}
