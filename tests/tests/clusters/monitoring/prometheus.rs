//! A real Prometheus with the shipped rules.

use std::{fs, process::Command};

use quorate_tests::{
    cluster::{free_ports, http_get, installed, wait_within},
    process::Process,
    security::password,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{TIMEOUT, read};

pub(super) struct Prometheus {
    process: Process,
    directory: TempDir,
    port: u16,
}

impl Prometheus {
    /// Scrapes and evaluates every second, and fires alerts without their delay.
    pub(super) fn start(ports: &[u16], user: Option<&str>) -> Self {
        let (directory, port) = (tempfile::tempdir().expect("a directory"), free_ports(1));
        let write = |name, text: String| fs::write(directory.path().join(name), text).expect("a file");
        let files = ["alerts.yml", "kafka-names.yml"];
        for name in files {
            let rules = read(&format!("packaging/monitoring/{name}"));
            write(name, rules.replace(" for: ", " # for: ").replace(" interval: ", " # interval: "));
        }
        let config = json!({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": files,
            "scrape_configs": [{
                "job_name": "quorate",
                "params": {"view": ["kafka"]},
                "basic_auth": user.map(|user| json!({"username": user, "password": password(user)})),
                "file_sd_configs": [{"files": ["targets.json"], "refresh_interval": "1s"}],
            }],
        });
        write("prometheus.yml", config.to_string());
        let mut command = Command::new(installed("prometheus/usr/bin/prometheus"));
        command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]);
        command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
        let prometheus =
            Self { process: Process::start(&mut command, directory.path().to_owned()), directory, port };
        prometheus.discover("quorate", ports);
        prometheus
    }

    /// Replaces all targets.
    pub(super) fn discover(&self, job: &str, ports: &[u16]) {
        self.discover_labeled(ports.iter().map(|port| (*port, json!({"job": job}))));
    }

    pub(super) fn discover_labeled(&self, targets: impl IntoIterator<Item = (u16, Value)>) {
        let group = |(port, labels): (u16, Value)| json!({"targets": [format!("127.0.0.1:{port}")], "labels": labels});
        let groups = Value::from_iter(targets.into_iter().map(group));
        fs::write(self.directory.path().join("targets.json"), groups.to_string()).expect("the targets");
    }

    /// The sum of the results of a query; `None` if it has none.
    pub(super) fn sum(&self, query: &str) -> Option<f64> {
        let encoded = Vec::from_iter(query.bytes().map(|byte| format!("%{byte:02x}"))).concat();
        let response = self.get(&format!("query?query=sum({encoded})"))?;
        response.pointer("/data/result/0/value/1")?.as_str()?.parse().ok()
    }

    pub(super) fn wait_sum(&self, query: &str, expected: u32) {
        let found = wait_within(TIMEOUT, || self.sum(query).filter(|sum| *sum == f64::from(expected)));
        assert!(
            found.is_some(),
            "{query} is {:?}, not {expected}\n{}",
            self.sum(query),
            self.process.stderr()
        );
    }

    pub(super) fn wait_alert(&self, name: &str, job: &str) {
        self.wait_sum(&format!(r#"max(ALERTS{{alertname="{name}",job="{job}",alertstate="firing"}})"#), 1);
    }

    pub(super) fn assert_rules_work(&self) {
        let response = self.get("rules").expect("the rules");
        for group in 0..2 {
            let rules = response.pointer(&format!("/data/groups/{group}/rules")).and_then(Value::as_array);
            for rule in rules.expect("a group of each file") {
                assert_eq!(rule.get("health"), Some(&json!("ok")), "{rule}");
            }
        }
    }

    fn get(&self, path: &str) -> Option<Value> {
        let (status, body) = http_get(self.port, &format!("/api/v1/{path}")).ok()?;
        assert_ne!(status, 400, "{body}");
        serde_json::from_str(&body).ok()
    }
}
