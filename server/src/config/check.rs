//! `quorate server --check`: lists every effective value with its origin, without defaults of keys that have no effect.

use std::{collections::BTreeSet, fmt::Write as _};

use quorate_core::metadata::configs;

use super::{keys, settings::Settings};

/// One line for each key: `key=value  (origin)`. Secrets are hidden. For a pattern such as `consensus.plugin.*`, every
/// configured key has its own line.
pub(crate) fn report(settings: &Settings) -> String {
    let set = settings.all_set().map(|(name, _)| name);
    let names: BTreeSet<&str> = keys::all().map(|key| key.name).chain(set).collect();
    let mut text = String::new();
    let is_shown = |name: &&str| configs::ignored_reason(name).is_none() || settings.explicit(name).is_some();
    for name in names.into_iter().filter(is_shown) {
        let is_sensitive = keys::find(name).is_some_and(|key| key.is_sensitive());
        // Writing to a String does not fail.
        let _ = match settings.get(name) {
            Some(setting) if is_sensitive => writeln!(text, "{name}=[hidden]  ({})", setting.origin),
            Some(setting) => writeln!(text, "{name}={}  ({})", setting.value, setting.origin),
            None => writeln!(text, "{name}  (not set)"),
        };
    }
    text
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
        let report = report(&Settings::gather(&sources).unwrap());
        assert!(report.contains("a.etcd.password=[hidden]") && !report.contains("hunter2"), "{report}");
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
