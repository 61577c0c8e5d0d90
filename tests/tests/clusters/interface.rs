//! The offered interface only grows. `tests/releases/interface/VERSION.txt` lists what that version has added to it.
//!
//! With `UPDATE_DOCS=1` the test adds new names to the list of the binary's version. It never removes one.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_conformance::process::ProcessConfig;
use quorate_tests::{
    clients::kafka_tool,
    cluster::{Backend, Cluster, http_get, quorate, wait_for},
    generated::assert_current,
};
use serde_json::Value;

const LISTS: &str = "tests/releases/interface";
/// The versions before this one, and the number of names that each has added.
const RELEASED: [(&str, usize); 3] = [("0.1.0", 929), ("0.2.0", 386), ("0.3.0", 789)];

type Names = BTreeSet<String>;

fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

fn read(path: &str) -> String {
    fs::read_to_string(in_repository(path)).expect(path)
}

fn recorded(version: &str) -> Names {
    let text = fs::read_to_string(in_repository(&format!("{LISTS}/{version}.txt"))).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

fn output(arguments: &[&str]) -> String {
    let output = quorate(arguments, "");
    assert!(output.ok, "{arguments:?}: {output:?}");
    output.stdout
}

/// The command, its flags and all its subcommands, from their help texts.
fn add_command(names: &mut Names, command: &[&str]) {
    let (name, help) = ([&["quorate"], command].concat().join(" "), output(&[command, &["-h"]].concat()));
    names.insert(format!("command {name}"));
    let section =
        |title: &str| help.split("\n\n").find_map(|text| text.strip_prefix(title)).unwrap_or_default();
    for line in section("Commands:\n").lines().filter(|line| !line.starts_with("   ")) {
        let subcommand = line.split_whitespace().next().unwrap();
        if subcommand != "help" {
            add_command(names, &[command, &[subcommand]].concat());
        }
    }
    for line in help.lines().map(str::trim) {
        let aliases = line.split_once("[alias").map_or("", |(_, aliases)| aliases);
        let declared = line.split_whitespace().take_while(|word| word.starts_with('-'));
        let flags = declared.chain(aliases.split_whitespace().filter(|word| word.starts_with('-')));
        names.extend(flags.map(|flag| format!("flag {name} {}", flag.trim_end_matches([',', ']']))));
    }
}

/// The names in backticks in a column of a table's row.
fn column(row: &str, index: usize) -> impl Iterator<Item = &str> {
    let cell = row.strip_prefix("| ").and_then(|row| row.split('|').nth(index));
    cell.unwrap_or_default().split('`').skip(1).step_by(2)
}

/// Config keys and metrics, from the references that other tests generate from the key tables and from a cluster.
fn add_references(names: &mut Names) {
    let generated =
        |page: &str| read(page).split_once("-->").expect("the start of the generated part").1.to_owned();
    for section in generated("docs/configuration.md").split("\n## ").skip(1) {
        let resource = section.split(' ').next().unwrap().to_lowercase();
        names.extend(
            section.lines().flat_map(|row| column(row, 0)).map(|key| format!("key {resource} {key}")),
        );
    }
    for row in generated("docs/metrics.md").lines() {
        for metric in column(row, 0) {
            names.insert(format!("metric {metric}"));
            names.extend(column(row, 2).map(|label| format!("metric {metric} {label}")));
        }
    }
}

fn add_fields(names: &mut Names, path: &str, value: &Value) {
    match value {
        Value::Object(fields) => {
            for (field, value) in fields {
                names.insert(format!("field {path}.{field}"));
                add_fields(names, &format!("{path}.{field}"), value);
            }
        }
        Value::Array(items) => items.iter().for_each(|item| add_fields(names, &format!("{path}[]"), item)),
        _ => {}
    }
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).expect(text)
}

fn add_conformance(names: &mut Names) {
    let list = output(&["conformance", "--list"]);
    let cases =
        list.lines().filter(|line| !line.starts_with(' ')).filter_map(|line| line.split_whitespace().nth(1));
    names.extend(cases.map(|case| format!("case {case}")));
    add_fields(names, "conformance-config ", &serde_json::to_value(ProcessConfig::default()).unwrap());
    let report = tempfile::NamedTempFile::new().unwrap();
    let case = ["--consensus", "raftrs", "--case", "bad_config_fails_in_construct"];
    output(&[&["conformance", "--json", report.path().to_str().unwrap()], case.as_slice()].concat());
    add_fields(names, "conformance-report ", &json(&fs::read_to_string(report).unwrap()));
}

/// The paths of the calls of `route` in a directory's source files.
fn declared_routes(directory: &Path) -> Vec<String> {
    let routes = |path: PathBuf| match fs::read_to_string(&path) {
        Ok(text) => {
            text.split(".route(\"").skip(1).map(|rest| rest.split('"').next().unwrap().to_owned()).collect()
        }
        Err(_) => declared_routes(&path),
    };
    fs::read_dir(directory).unwrap().flat_map(|entry| routes(entry.unwrap().path())).collect()
}

/// Routes, loggers, and the fields of `/readyz` and of log lines, from running nodes.
fn add_nodes(names: &mut Names) {
    let mut incomplete = Cluster::prepare(2, &Backend::Raftrs);
    incomplete.node(1).start();
    let port = incomplete.node(1).http_port();
    let waiting = wait_for("a missing voter", Duration::from_mins(1), || {
        let page = json(&http_get(port, "/readyz").ok()?.1);
        page.pointer("/awaited/0").is_some().then_some(page)
    });
    // Its items have the type of those of `awaited`, and appear only after a failed connection.
    let without_missing = |(field, value): (&String, &Value)| {
        (field.clone(), if field == "missing" { Value::Null } else { value.clone() })
    };
    add_fields(names, "readyz ", &waiting.as_object().unwrap().iter().map(without_missing).collect());

    let mut cluster =
        Cluster::start_with(1, &Backend::Raftrs, "quorate.telemetry.enable=true\nquorate.log.format=json\n");
    cluster.wait_ready();
    let port = cluster.node(1).http_port();
    add_fields(names, "readyz ", &json(&http_get(port, "/readyz").unwrap().1));
    let routes = declared_routes(&in_repository("server/src")).into_iter();
    let served = routes.filter(|route| http_get(port, route).unwrap().0 == 200);
    names.extend(served.map(|route| format!("route {route}")));

    let log = cluster.node(1).log_tail();
    let line = json(log.lines().find(|line| line.starts_with('{')).expect(&log));
    names.extend(line.as_object().unwrap().keys().map(|field| format!("field log .{field}")));
    let describe = ["--bootstrap-server", &cluster.bootstrap(), "--broker-logger", "1", "--describe"];
    let loggers = kafka_tool("org.apache.kafka.tools.ConfigCommand", &describe, "");
    assert!(loggers.ok, "{loggers:?}");
    let loggers = loggers.stdout.lines().filter_map(|line| line.trim().split_once('='));
    names.extend(loggers.map(|(logger, _)| format!("logger {logger}")));
}

#[test]
fn the_interface_has_everything_that_was_ever_recorded() {
    let about = json(&output(&["version", "--json"]));
    let mut offered = Names::new();
    add_fields(&mut offered, "version ", &about);
    add_command(&mut offered, &[]);
    add_references(&mut offered);
    add_conformance(&mut offered);
    add_nodes(&mut offered);

    let version = about.get("version").and_then(Value::as_str).unwrap();
    let earlier = RELEASED.into_iter().filter(|(released, _)| *released != version);
    let earlier: Names = earlier.flat_map(|(released, _)| recorded(released)).collect();
    let promised = &earlier | &recorded(version);
    let lost = Vec::from_iter(promised.difference(&offered));
    assert!(lost.is_empty(), "no longer offered; keep each name, if necessary as an alias: {lost:#?}");
    let added: String = offered.difference(&earlier).map(|name| format!("{name}\n")).collect();
    assert_current(&format!("{LISTS}/{version}.txt"), &added);
}

#[test]
fn the_lists_of_released_versions_do_not_change() {
    for (version, count) in RELEASED {
        assert_eq!(recorded(version).len(), count, "{LISTS}/{version}.txt");
    }
    for list in fs::read_dir(in_repository(LISTS)).unwrap() {
        let path = list.unwrap().path();
        let version = path.file_stem().unwrap().to_str().unwrap();
        let is_known =
            version == env!("CARGO_PKG_VERSION") || RELEASED.iter().any(|(name, _)| *name == version);
        assert!(is_known, "add {version} to RELEASED");
    }
}
