//! Schema registries on loopback, and confluent-kafka's serializers as their client.

use std::{process::Command, time::Duration};

use serde_json::Value;
use tempfile::TempDir;

use crate::{
    clients::python,
    cluster::{free_ports, http_get, installed, program, run, wait_for},
    process::Process,
};

const TIMEOUT: Duration = Duration::from_secs(300);
const APICURIO_PATH: &str = "/apis/ccompat/v6";
const POST: &str = "import sys, urllib.request as r
headers = {'Content-Type': 'application/vnd.schemaregistry.v1+json'}
opener = r.build_opener(r.ProxyHandler({}))
print(opener.open(r.Request(sys.argv[1], sys.stdin.buffer.read(), headers)).read().decode())";

/// The process is killed on drop.
pub struct SchemaRegistry {
    _process: Process,
    _directory: TempDir,
    url: String,
}

impl SchemaRegistry {
    /// Starts the stand-in, `schema_registry.py`, with its flags.
    #[must_use]
    pub fn start(flags: &[&str]) -> Self {
        Self::spawn(python("schema_registry.py").args(flags), |process| {
            process.stdout().lines().next().map(str::to_owned)
        })
    }

    /// Starts Apicurio Registry, with its schemas in memory. The URL is that of its API for Confluent's clients.
    #[must_use]
    pub fn apicurio() -> Self {
        let (port, mut java) = (free_ports(1), program("java"));
        java.args(["-XX:TieredStopAtLevel=1", "-Dquarkus.http.host=127.0.0.1"]);
        java.arg(format!("-Dquarkus.http.port={port}")).arg("-jar").arg(installed("apicurio/registry.jar"));
        Self::spawn(&mut java, |_| {
            let (status, _) = http_get(port, &format!("{APICURIO_PATH}/subjects")).ok()?;
            (status == 200).then(|| format!("http://127.0.0.1:{port}{APICURIO_PATH}"))
        })
    }

    fn spawn(command: &mut Command, url: impl Fn(&Process) -> Option<String>) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut process = Process::start(command, directory.path().to_owned());
        let url = wait_for("the schema registry", TIMEOUT, || {
            process.assert_running();
            url(&process)
        });
        Self { _process: process, _directory: directory, url }
    }

    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Registers `{"schema": TEXT, "schemaType": …, "references": […]}` without a login, and returns its id.
    pub fn register(&self, subject: &str, schema: &Value) -> u32 {
        let mut post = Command::new(installed("python/bin/python"));
        post.args(["-c", POST, &format!("{}/subjects/{}/versions", self.url, subject.replace('/', "%2F"))]);
        let output = run(&mut post, &schema.to_string(), TIMEOUT);
        let response: Value = serde_json::from_str(&output.stdout).expect(&output.stderr);
        response.get("id").and_then(Value::as_u64).unwrap().try_into().unwrap()
    }
}

/// A running `serializers.py`.
pub struct Serializers {
    process: Process,
    _directory: TempDir,
}

impl Serializers {
    #[must_use]
    pub fn start(bootstrap: &str, registry_url: &str) -> Self {
        let (directory, mut script) = (tempfile::tempdir().unwrap(), python("serializers.py"));
        let process = Process::start(script.args([bootstrap, registry_url]), directory.path().to_owned());
        Self { process, _directory: directory }
    }

    /// Returns the line that the command prints.
    pub fn run(&mut self, command: &str) -> String {
        let earlier = self.process.stdout().lines().count();
        self.process.write(&format!("{command}\n"));
        wait_for(command, TIMEOUT, || {
            self.process.assert_running();
            self.process.stdout().lines().nth(earlier).map(str::to_owned)
        })
    }
}
