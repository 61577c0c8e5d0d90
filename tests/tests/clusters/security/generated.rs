//! The clusters and client files of `quorate secure`, `quorate certificate` and `quorate dev --secure`.

use std::{
    fs::{self, File},
    os::unix::fs::{PermissionsExt as _, symlink},
    path::PathBuf,
    process::Command,
    time::Duration,
};

use quorate_tests::{
    clients::{kafka_tool, python},
    cluster::{Background, Output, binary, free_ports, http_get, installed, run, wait_for, wait_within},
    command::without_profile,
};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::quickstart::{matches, start_cluster};

const PAGE: &str = include_str!("../../../../docs/security.md");
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const ADMIN: &str = "cluster/users/admin/client.properties";

/// A shell in an empty directory, with `quorate` on its path and free ports from `$PORT`.
pub(super) struct Shell {
    nodes: Vec<(u16, Background)>,
    directory: TempDir,
    pub(super) port: u16,
    pub(super) prelude: String,
}

impl Shell {
    pub(super) fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        symlink(binary(), directory.path().join("quorate")).unwrap();
        Self { nodes: Vec::new(), directory, port: free_ports(40), prelude: "PATH=$PWD:$PATH".to_owned() }
    }

    /// Writes a cluster of one node, and acts as its super user.
    pub(super) fn generated(arguments: &str) -> Self {
        let mut shell = Self::new();
        shell.ok(&format!("quorate secure --nodes 127.0.0.1:$PORT cluster --override group.initial.rebalance.delay.ms=0 {arguments}"));
        shell.prelude += &format!("; export QUORATE_COMMAND_CONFIG={ADMIN}");
        shell
    }

    /// As [`Shell::generated`], with a ready node whose directory has moved to `node`.
    pub(super) fn started(arguments: &str) -> Self {
        let mut shell = Self::generated(arguments);
        shell.ok("mv cluster/node-1 node");
        shell.start(1, "quorate server node/server.properties");
        shell.wait_ready();
        shell
    }

    pub(super) fn start(&mut self, id: u16, line: &str) {
        let log = File::create(self.path(&format!("{id}.log"))).unwrap();
        self.nodes.push((id, Background(self.command(&format!("exec {line}")).stderr(log).spawn().unwrap())));
    }

    pub(super) fn wait_ready(&self) {
        for (id, _) in &self.nodes {
            let ready =
                || http_get(self.port + 10 * (id - 1) + 2, "/readyz").ok().filter(|(code, _)| *code == 200);
            assert!(wait_within(TIMEOUT, ready).is_some(), "{}", self.ok(&format!("tail -n 30 {id}.log")));
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn command(&self, line: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.arg("-ec").arg(format!("{}; {line}", self.prelude)).current_dir(&self.directory);
        shell.env("PORT", self.port.to_string()).env_remove("QUORATE_BINARY");
        without_profile(&mut shell);
        shell
    }

    pub(super) fn run(&self, line: &str) -> Output {
        run(&mut self.command(line), "", TIMEOUT)
    }

    #[track_caller]
    pub(super) fn ok(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.ok, "{line}: {output:#?}");
        output.stdout
    }

    /// In `expected`, `…` stands for any text.
    #[track_caller]
    pub(super) fn prints(&self, line: &str, expected: &str) {
        let output = self.ok(line);
        assert!(matches(expected, &output), "{line} printed\n{output}\ninstead of\n{expected}");
    }

    /// Returns the output of both streams, of which `part` is a part.
    #[track_caller]
    pub(super) fn fails(&self, line: &str, part: &str) -> String {
        let Output { ok, stdout, stderr } = self.run(line);
        let output = stdout + &stderr;
        assert!(
            !ok && matches(&format!("…{part}…"), &output),
            "{line} printed\n{output}\nand must fail with\n{part}"
        );
        output
    }
}

#[test]
fn every_command_prints_the_output_on_the_page() {
    let mut shell = Shell::new();
    let [h1, h2, h3, h4] = [0, 10, 20, 30].map(|offset| format!("localhost:{}", shell.port + offset));
    let server = |id| format!("quorate server cluster/node-{id}/server.properties");
    shell.ok(&format!("quorate secure --nodes {h1},{h2},{h3} cluster"));
    for id in 1..=3 {
        shell.start(id, &server(id));
    }
    shell.wait_ready();
    let page = PAGE.replace("h4", &h4);
    let blocks = page.split("```console").skip(1).filter_map(|rest| rest.split("\n```").next());
    for step in blocks.flat_map(|block| block.split("\n$ ").skip(1)) {
        match step.split_once('\n') {
            None => shell.prelude += &format!("; {step}"),
            Some((line, expected)) => match expected.strip_prefix("quorate:") {
                Some(error) => drop(shell.fails(line, error)),
                None => shell.prints(line, expected),
            },
        }
    }
    shell.start(4, &server(4));
    shell.wait_ready();
    shell.prints("quorate doctor", "…SCRAM-SHA-512 as User:admin…4 brokers…valid for 364 days…cleanup…");
}

#[test]
fn the_guides_for_raft_and_etcd_write_the_files_for_the_service() {
    for page in [include_str!("../../../../docs/raft.md"), include_str!("../../../../docs/etcd.md")] {
        let mut blocks = page.split("```").filter_map(|block| block.strip_prefix("sh\n"));
        let shell = Shell::new();
        shell.ok(blocks.find(|block| block.starts_with("quorate secure")).unwrap());
        shell.ok("grep -x log.dirs=/var/lib/quorate cluster/node-3/server.properties");
    }
}

#[test]
fn java_and_librdkafka_use_the_client_files_as_they_are() {
    let shell = Shell::started("");
    shell.ok(r#"printf '%s\n' 'a "ä\u€;${x:y}' > password; mkdir cluster/users/scram"#);
    shell.ok("quorate certificate user cluster bob; quorate acl add '*' --producer --topic t; quorate topic create t");
    for (user, file) in [("java", "client"), ("python", "librdkafka")] {
        let files = format!(
            "--command-config cluster/users/admin/{file}.properties --output cluster/users/scram/{file}.properties"
        );
        shell.ok(&format!("quorate user create {user} --password-file password {files}"));
    }
    for (user, offset) in [("admin", 0), ("scram", 0), ("bob", 6)] {
        let [java, librdkafka] = ["client", "librdkafka"]
            .map(|file| shell.path(&format!("cluster/users/{user}/{file}.properties")));
        let address = format!("127.0.0.1:{}", shell.port + offset);
        let args = [
            "--bootstrap-server",
            &address,
            "--command-config",
            java.to_str().unwrap(),
            "--topic",
            "t",
            "--sync",
        ];
        let by_java = kafka_tool("org.apache.kafka.tools.ConsoleProducer", &args, "java\n");
        let by_python = run(python("client_file.py").arg(&librdkafka).args(["t", "python"]), "", TIMEOUT);
        assert!(by_java.ok && by_python.ok, "{user}: {by_java:?} {by_python:?}");
        for file in [java, librdkafka] {
            shell.prints(&format!("quorate topic list --command-config {}", file.display()), "t");
        }
    }
    shell.prints("quorate consume t", &"java\npython\n".repeat(3));
}

#[test]
fn a_user_does_not_become_a_node_by_its_name() {
    let shell = Shell::started("");
    shell.ok("quorate user create CN=node-1 --generate --output scram");
    shell.fails("quorate acl list --command-config scram", "login rejected");
    shell.fails("quorate certificate user cluster CN=node-1", "letters, digits");
    shell.ok("quorate certificate user cluster node-1");
    let list = "quorate acl list --command-config cluster/users/node-1/client.properties";
    shell.fails(list, "permission denied");
    for offset in [1, 3] {
        shell.fails(&format!("{list} -b 127.0.0.1:{}", shell.port + offset), "certificate");
    }
}

#[test]
fn files_are_private_and_only_a_renewal_replaces_one() {
    let shell = Shell::generated("");
    shell.ok("umask 0; quorate certificate node cluster ::1; quorate certificate user cluster bob; cp -r cluster old");
    shell.fails("quorate secure --nodes a cluster", "nothing is overwritten");
    shell.fails("quorate certificate user cluster admin", "nothing is overwritten");
    shell.fails("quorate certificate user cluster ../node-1", "letters, digits");
    shell.fails("quorate certificate renew cluster --user admin", "has no certificate");
    shell.fails("quorate certificate renew cluster --node 3", "unknown node 3");
    shell.fails("quorate secure --nodes a new --override log.dris=x", "unknown key");
    assert!(!shell.path("new").exists());
    shell.ok("diff -r old cluster; quorate certificate renew cluster --node 2 --user bob");
    let renewed = "old/node-2/node.pem\nold/users/bob/client.properties\nold/users/bob/user.pem";
    shell.prints("diff -rq old cluster | cut -d ' ' -f 2", renewed);
    for path in shell.ok("find cluster").lines() {
        assert_eq!(fs::metadata(shell.path(path)).unwrap().permissions().mode() & 0o077, 0, "{path}");
    }
    shell.ok("! grep -r -f cluster/secrets/admin.password cluster/node-1");
}

#[test]
fn the_configs_of_other_hosts_are_valid_without_a_warning() {
    let shell = Shell::new();
    shell.ok("quorate secure --nodes a.invalid,192.0.2.1,2001:db8::1,a.invalid 'my cluster'");
    for id in 1..=4 {
        let checked = shell.run(&format!("quorate server --check 'my cluster/node-{id}/server.properties'"));
        assert!(checked.ok && checked.stderr.is_empty(), "{checked:#?}");
    }
}

#[test]
fn dev_prints_working_settings_and_stays_secured_on_every_backend() {
    for backend in ["raftrs", "openraft", "etcd"] {
        let shell = Shell::new();
        symlink(installed("bin/etcd"), shell.path("etcd")).unwrap();
        for (flags, records) in
            [(format!("--secure --consensus {backend} --port $PORT"), 1), (String::new(), 2)]
        {
            let (mut dev, banner) =
                start_cluster(&mut shell.command(&format!("exec quorate dev {flags}")), &shell.path(""));
            let suggested = banner.split_once("terminal:").unwrap().1.split_once("Ctrl-C").unwrap().0;
            assert_eq!(shell.ok(suggested).matches("hello").count(), records, "{backend}");
            let settings =
                banner.lines().map(str::trim).filter(|line| line.contains('=') && !line.contains(' '));
            fs::write(shell.path("pasted"), settings.collect::<Vec<_>>().join("\n")).unwrap();
            shell.prints("kcat -F pasted -L", "…demo…");
            shell.fails("quorate topic list -b 127.0.0.1:$PORT", "requires TLS");
            assert!(!http_get(shell.port + 4, "/health").is_ok_and(|(code, _)| code == 200), "etcd is open");
            kill_process(Pid::from_child(&dev.0), Signal::TERM).unwrap();
            assert!(wait_for("the exit", TIMEOUT, || dev.0.try_wait().unwrap()).success());
        }
    }
}
