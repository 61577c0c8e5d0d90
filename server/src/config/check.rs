//! `quorate server --check`: lists every effective value with its origin, without defaults of keys that have no effect.

use std::{collections::BTreeSet, fmt::Write as _};

use quorate_core::metadata::configs;
use serde_json::{Value, json};

use super::{keys, origin::Origin, settings::Settings};

/// One line for each key: `key=value  (origin)`. Secrets are hidden. For a pattern such as `consensus.plugin.*`, every
/// configured key has its own line.
pub(crate) fn report(settings: &Settings) -> String {
    let mut text = String::new();
    for (name, is_sensitive) in shown_keys(settings) {
        // Writing to a String does not fail.
        let _ = match settings.get(name) {
            Some(setting) if is_sensitive => writeln!(text, "{name}=[hidden]  ({})", setting.origin),
            Some(setting) => writeln!(text, "{name}={}  ({})", setting.value, setting.origin),
            None => writeln!(text, "{name}  (not set)"),
        };
    }
    text
}

/// The same keys as [`report`], for `--json`.
pub(crate) fn fields(settings: &Settings) -> Vec<Value> {
    let items = shown_keys(settings).map(|(name, is_sensitive)| {
        let setting = settings.get(name);
        let (source, location) = match setting.as_ref().map(|setting| &setting.origin) {
            None => (None, None),
            Some(Origin::Default) => (Some("default"), None),
            Some(Origin::Container) => (Some("image"), None),
            Some(file @ Origin::File(..)) => (Some("file"), Some(file.to_string())),
            Some(Origin::Environment(variable)) => (Some("environment"), Some(variable.clone())),
            Some(Origin::Flag) => (Some("command line"), None),
        };
        let value = setting.filter(|_| !is_sensitive).map(|setting| setting.value);
        json!({ "key": name, "value": value, "sensitive": is_sensitive, "source": source, "location": location })
    });
    items.collect()
}

/// Iterates over the keys in order, each with whether its value is secret.
fn shown_keys(settings: &Settings) -> impl Iterator<Item = (&str, bool)> {
    let set = settings.all_set().map(|(name, _)| name);
    let names: BTreeSet<&str> = keys::all().map(|key| key.name).chain(set).collect();
    let is_shown = |name: &&str| configs::ignored_reason(name).is_none() || settings.explicit(name).is_some();
    names
        .into_iter()
        .filter(is_shown)
        .map(|name| (name, keys::find(name).is_some_and(|key| key.is_sensitive())))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::settings::Sources;

    #[test]
    fn secrets_of_a_named_backend_are_hidden() {
        let text =
            "consensus.backend.a.etcd.password=hunter2\nconsensus.backend.a.plugin.secret.key=hunter2\n";
        let sources = Sources { file: Some((Path::new("f"), text)), ..Sources::default() };
        let settings = Settings::gather(&sources).unwrap();
        let report = report(&settings);
        assert!(report.contains("a.etcd.password=[hidden]") && !report.contains("hunter2"), "{report}");
        let fields = Value::from(fields(&settings)).to_string();
        assert!(fields.contains("a.etcd.password") && !fields.contains("hunter2"), "{fields}");
    }

    #[test]
    fn keys_of_a_pattern_are_shown_as_they_are_set() {
        let text = "consensus.plugin.store=/s\nconsensus.plugin.secret.key=k\n";
        let sources = Sources { file: Some((Path::new("f"), text)), ..Sources::default() };
        let report = report(&Settings::gather(&sources).unwrap());
        for line in ["consensus.plugin.store=/s  (f:1)", "consensus.plugin.secret.key=[hidden]  (f:2)"] {
            assert!(report.lines().any(|have| have == line), "{line} is missing in\n{report}");
        }
    }
}
