//! Generates the tables of `docs/configuration.md`.

use std::{collections::BTreeMap, fs};

use quorate_core::metadata::configs::{self, ConfigScope, Key, Kind};

use super::keys;

const PAGE: &str = "docs/configuration.md";
const MARKER: &str = "<!-- The rest is generated from the code: run the tests with UPDATE_DOCS=1. -->\n";

fn values(kind: Kind) -> String {
    let range = |name: &str, from: i64, to: i64, max: i64| match (from < -max, to == max) {
        (true, true) => name.to_owned(),
        (false, true) => format!("{name}, from {from}"),
        _ => format!("{from} to {to}"),
    };
    match kind {
        Kind::Int(from, to) => range("int", from, to, i32::MAX.into()),
        Kind::Long(from, to) => range("long", from, to, i64::MAX),
        Kind::IntOrUnset(from, to) => values(Kind::Int(from, to)) + ", or -1",
        Kind::LongOrUnset(from, to) => values(Kind::Long(from, to)) + ", or -1",
        Kind::Double(f64::MIN, f64::MAX) => "a number".to_owned(),
        Kind::List([]) => "a list".to_owned(),
        _ => kind.expected(),
    }
}

fn scope(scope: ConfigScope) -> String {
    match scope {
        ConfigScope::Topic { broker } | ConfigScope::Group { broker } => format!("`{broker}`"),
        ConfigScope::TopicOnly | ConfigScope::GroupOnly | ConfigScope::ClientMetrics => String::new(),
        ConfigScope::ReadOnly => "read-only".to_owned(),
        ConfigScope::PerBroker => "per-broker".to_owned(),
        ConfigScope::ClusterWide => "cluster-wide".to_owned(),
        ConfigScope::ClusterOnly => "cluster only".to_owned(),
    }
}

fn section(title: &str, scope_title: &str, keys: impl Iterator<Item = &'static Key>) -> String {
    let keys: BTreeMap<&str, &Key> = keys.map(|key| (key.name, key)).collect();
    let mut text = format!("\n## {title}\n\n| key | values | default | {scope_title} | meaning |\n");
    text += "|---|---|---|---|---|\n";
    let mut rejected = BTreeMap::<_, Vec<_>>::new();
    let mut ignored = BTreeMap::<_, Vec<_>>::new();
    for (name, key) in keys {
        if let Some(reason) = key.unsupported_reason() {
            rejected.entry(reason).or_default().push(name);
        } else if let Some(reason) = configs::ignored_reason(name) {
            ignored.entry(reason).or_default().push(name);
        } else {
            let default = key.default.filter(|value| !value.is_empty()).map(|value| format!("`{value}`"));
            let (default, doc) = (default.unwrap_or_default(), key.doc.replace('*', "\\*"));
            text +=
                &format!("| `{name}` | {} | {default} | {} | {doc} |\n", values(key.kind), scope(key.scope));
        }
    }
    text + &by_reason(&format!("{title} that accept only their default"), &rejected)
        + &by_reason(&format!("{title} without effect"), &ignored)
}

fn by_reason(title: &str, names: &BTreeMap<&str, Vec<&str>>) -> String {
    if names.is_empty() {
        return String::new();
    }
    let rows = names.iter().map(|(reason, names)| format!("| `{}` | {reason} |\n", names.join("`, `")));
    format!("\n### {title}\n\n| keys | reason |\n|---|---|\n{}", rows.collect::<String>())
}

#[test]
fn the_configuration_page_lists_every_key() {
    let stored = fs::read_to_string(format!("{}/../{PAGE}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let (introduction, _) = stored.split_once(MARKER).unwrap();
    let sections = [
        section("Broker configs", "update mode", keys::all()),
        section("Topic configs", "broker default", configs::topic_keys()),
        section("Group configs", "broker default", configs::group_keys()),
        section("Client metrics configs", "broker default", configs::client_metrics_keys::KEYS.iter()),
    ];
    quorate_tests::generated::assert_current(PAGE, &format!("{introduction}{MARKER}{}", sections.concat()));
}
