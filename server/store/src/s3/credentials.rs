//! Configures exactly one source of credentials.
//!
//! A builder of `object_store` without a complete source falls back to the instance metadata service. So a missing value is an
//! error here, and the transport permits only the server that the named source returns.

use std::fs;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use quorate_metadata::configs::{Key, keys};

use super::origin::Origin;
use crate::config::{S3Config, SecretSource, Source};

const ECS_AGENT: &str = "http://169.254.170.2";
const INSTANCE_METADATA_SERVICE: &str = "http://169.254.169.254";

/// The builder, and the server that issues its credentials.
type Configured = (AmazonS3Builder, Option<Origin>);

/// Reads files, and sends no request.
pub(super) fn configure(config: &S3Config) -> Result<Configured, String> {
    let (builder, variables) = (AmazonS3Builder::new(), Variables(config));
    let configured = match &config.source {
        Source::Static { key_id, secret } => {
            let secret = match secret {
                SecretSource::Value(secret) => Ok(secret.expose().to_owned()),
                SecretSource::File(path) => read(path, keys::QUORATE_TIERED_S3_SECRET_FILE.name),
            };
            secret.map(|secret| (builder.with_access_key_id(key_id).with_secret_access_key(secret), None))
        }
        Source::Environment => variables.keys(builder),
        Source::WebIdentity { role, token_file, sts } => {
            variables.web_identity(builder, [role, token_file], sts)
        }
        Source::Container => variables.container(builder),
        Source::Instance => variables.instance(builder),
    };
    configured.map_err(|problem| format!("{}: {problem}", keys::QUORATE_TIERED_CREDENTIALS.name))
}

/// The message omits the path, which may be the secret itself by mistake.
fn read(path: &str, setting: &str) -> Result<String, String> {
    match fs::read_to_string(path) {
        Ok(text) if text.trim().is_empty() => Err(format!("the file of {setting} is empty")),
        Ok(text) => Ok(text.trim().to_owned()),
        Err(error) => Err(format!("the file of {setting} cannot be read: {error}")),
    }
}

struct Variables<'a>(&'a S3Config);

impl Variables<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.variables.get(name).map(|value| value.expose().trim()).filter(|value| !value.is_empty())
    }

    fn required(&self, name: &str) -> Result<&str, String> {
        self.get(name).ok_or_else(|| format!("the variable {name} is not set, and there is no other source"))
    }

    fn keys(&self, builder: AmazonS3Builder) -> Result<Configured, String> {
        let mut builder = builder
            .with_access_key_id(self.required("AWS_ACCESS_KEY_ID")?)
            .with_secret_access_key(self.required("AWS_SECRET_ACCESS_KEY")?);
        if let Some(token) = self.get("AWS_SESSION_TOKEN") {
            builder = builder.with_token(token);
        }
        Ok((builder, None))
    }

    fn web_identity(
        &self,
        builder: AmazonS3Builder,
        [role, token_file]: [&Option<String>; 2],
        sts: &Origin,
    ) -> Result<Configured, String> {
        let either = |value: &Option<String>, key: &Key, variable: &str| {
            let value = value.as_deref().or(self.get(variable)).map(str::to_owned);
            let setting = format!("{} or the variable {variable}", key.name);
            value.ok_or_else(|| format!("'web-identity' needs {setting}")).map(|value| (value, setting))
        };
        let (role, _) = either(role, keys::QUORATE_TIERED_S3_ROLE_ARN, "AWS_ROLE_ARN")?;
        let (file, setting) =
            either(token_file, keys::QUORATE_TIERED_S3_TOKEN_FILE, "AWS_WEB_IDENTITY_TOKEN_FILE")?;
        read(&file, &setting)?;
        let builder = builder
            .with_config(AmazonS3ConfigKey::RoleArn, role)
            .with_config(
                AmazonS3ConfigKey::RoleSessionName,
                self.get("AWS_ROLE_SESSION_NAME").unwrap_or("quorate"),
            )
            .with_config(AmazonS3ConfigKey::WebIdentityTokenFile, file)
            .with_config(AmazonS3ConfigKey::StsEndpoint, format!("{sts}/"));
        Ok((builder, Some(sts.clone())))
    }

    fn container(&self, builder: AmazonS3Builder) -> Result<Configured, String> {
        const PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
        const URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
        const TOKEN_FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
        if let Some(path) = self.get(PATH) {
            let builder = builder.with_config(AmazonS3ConfigKey::ContainerCredentialsRelativeUri, path);
            return Ok((builder, Origin::parse(ECS_AGENT)));
        }
        let missing =
            || format!("'container' needs the variable {URL} of EKS Pod Identity, or {PATH} of ECS");
        let (url, file) = (self.get(URL).ok_or_else(missing)?, self.required(TOKEN_FILE)?);
        let origin = url.parse().ok().and_then(|uri| Origin::of(&uri));
        let origin = origin.ok_or_else(|| format!("the variable {URL} is no URL of HTTP"))?;
        read(file, TOKEN_FILE)?;
        let builder = builder
            .with_config(AmazonS3ConfigKey::ContainerCredentialsFullUri, url)
            .with_config(AmazonS3ConfigKey::ContainerAuthorizationTokenFile, file);
        Ok((builder, Some(origin)))
    }

    fn instance(&self, builder: AmazonS3Builder) -> Result<Configured, String> {
        const URL: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
        let origin = Origin::parse(self.get(URL).unwrap_or(INSTANCE_METADATA_SERVICE));
        let origin = origin.ok_or_else(|| format!("the variable {URL} is no URL of HTTP without a path"))?;
        Ok((builder.with_metadata_endpoint(origin.to_string()), Some(origin)))
    }
}
