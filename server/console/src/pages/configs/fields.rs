//! The fields of a form that sets or deletes one config.

use maud::{Markup, Render, html};
use quorate_client::resource_configs::{self, Config, Resource};
use quorate_metadata::configs::{Kind, broker_keys, keys::topic::CLEANUP_POLICY};

use super::table;
use crate::{
    context::Context,
    error::Error,
    params::Params,
    ui::{self, Field, Tone},
};

const RETENTION_WARNING: &str =
    "Records that the new value does not retain are deleted. This cannot be undone.";

/// A key with its present value and the user's input.
pub(in crate::pages) struct Edit {
    key: String,
    pub(in crate::pages) current: Option<Config>,
    /// The input, which begins as the present value.
    pub(in crate::pages) value: String,
    inherits: bool,
    /// The notice of a failure to read `current`. A user may be permitted to change a config, but not to read it.
    failure: Markup,
}

impl Edit {
    pub(in crate::pages) async fn read(context: &mut Context, owner: &Resource) -> Result<Self, Error> {
        let key = context.params.required("key")?.to_owned();
        let described =
            context.cluster.with_retries(async |cluster| resource_configs::describe(cluster, owner).await);
        let (current, failure) = match described.await {
            Ok(configs) => (configs.into_iter().find(|config| config.key == key), Markup::default()),
            Err(problem) => (None, Error::from(problem).notice()),
        };
        let params = &context.params;
        let present =
            current.as_ref().and_then(|config| config.value.as_deref()).filter(|_| !params.has("value"));
        let value = present.unwrap_or(params.text("value")).to_owned();
        Ok(Self { key, value, current, inherits: params.has("inherit"), failure })
    }

    /// Returns the submitted key, and its value unless it is deleted.
    pub(in crate::pages) fn change(params: &Params) -> Result<(&str, Option<&str>), Error> {
        let key = params.required("key")?;
        // The field of a secret is empty until the user types, which must not erase the secret.
        let value = || if is_secret(key) { params.required("value") } else { params.string("value") };
        Ok((key, if params.has("inherit") { None } else { Some(value()?) }))
    }

    /// `inherit` is the label of the checkbox that deletes the value, and `advice` precedes the fields.
    pub(in crate::pages) fn fields(&self, inherit: &str, advice: impl Render) -> Markup {
        let Self { key, current, value, inherits, failure } = self;
        let deletes_records = ["retention.", "log.retention."].iter().any(|prefix| key.starts_with(prefix))
            || key.ends_with(CLEANUP_POLICY.name);
        html! {
            (failure)
            @if let Some(current) = current {
                p { (ui::message(&current.documentation)) }
                (ui::facts(&[("Current", table::value(current)), ("Source", table::source(current))]))
            }
            @if deletes_records { (ui::notice(Tone::Warning, RETENTION_WARNING)) }
            (advice)
            @if is_secret(key) { (Field::password("value", "Value")) } @else { (Field::text("value", "Value", value)) }
            @if *inherits || current.as_ref().map_or(!failure.0.is_empty(), |current| current.is_override) {
                (Field::checkbox("inherit", inherit, *inherits).hint("Deletes this setting."))
            }
        }
    }
}

/// Includes the keys of single listeners, which have a prefix.
pub(super) fn is_secret(key: &str) -> bool {
    broker_keys().any(|known| known.kind == Kind::Password && key.ends_with(known.name))
}
