//! `quorate dev` starts and stops its private etcd, and restarts after a switch of the backend.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use quorate_tests::{
    backend::copied_library,
    clients::Client,
    cluster::{binary, free_ports, run, wait_for},
    command::without_profile,
    etcd::Release,
    share::{Feed, ShareGroup},
};
use rustix::process::{Pid, Signal, kill_process};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A running `quorate dev` with two ready nodes.
struct Dev {
    process: Child,
    output: PathBuf,
}

impl Dev {
    fn start(directory: &Path, port: u16) -> Self {
        let etcd = Release::Current.binary();
        Self::start_with(directory, port, &["--consensus", "etcd", "--etcd-binary", etcd.to_str().unwrap()])
    }

    fn start_with(directory: &Path, port: u16, arguments: &[&str]) -> Self {
        let output = directory.join("output");
        let mut command = Command::new(binary());
        command.args(["dev", "--nodes", "2", "--port", &port.to_string(), "--data-dir"]);
        command.arg(directory.join("data")).args(arguments).stdin(Stdio::null());
        let process = without_profile(&mut command).stdout(File::create(&output).unwrap()).spawn().unwrap();
        let dev = Self { process, output };
        dev.wait_line("Ctrl-C stops the cluster");
        dev
    }

    fn text(&self) -> String {
        fs::read_to_string(&self.output).unwrap()
    }

    /// Waits for a line that contains `text`.
    fn wait_line(&self, text: &str) -> String {
        wait_for(&format!("'{text}'"), TIMEOUT, || {
            self.text().lines().find(|line| line.contains(text)).map(str::to_owned)
        })
    }

    /// The printed process ids: first the nodes', then etcd's.
    fn pids(&self) -> Vec<u32> {
        let text = self.text();
        let pids = text.lines().filter_map(|line| line.split_once("  pid "));
        pids.map(|(_, pid)| pid.trim().parse().unwrap()).collect()
    }

    /// Sends a signal and waits for the exit code.
    fn stop(&mut self, signal: Signal) -> Option<i32> {
        send(self.process.id(), signal);
        self.process.wait().unwrap().code()
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn send(pid: u32, signal: Signal) {
    kill_process(Pid::from_raw(i32::try_from(pid).unwrap()).unwrap(), signal).unwrap();
}

/// Returns true if the process exists and is no zombie.
fn is_running(pid: u32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status"));
    status.is_ok_and(|status| !status.contains("State:\tZ"))
}

/// Runs a printed shell command and returns its output.
fn shell(line: &str) -> String {
    let out = run(Command::new("sh").args(["-c", line]), "", TIMEOUT);
    assert!(out.ok, "{line}: {out:?}");
    out.stdout
}

#[test]
fn dev_starts_a_private_etcd_reports_its_failure_and_stops_it_last() {
    let directory = tempfile::tempdir().unwrap();
    let port = free_ports(20);

    let mut dev = Dev::start(directory.path(), port);
    dev.wait_line("consensus   etcd (private, started by this command)");
    dev.wait_line(&format!("etcd        127.0.0.1:{}", port + 4));
    let line = dev.wait_line("echo hello | ");
    assert_eq!(shell(&line), "written to demo, partition 0: 1 record at offset 0\nhello\n");
    // Without etcd, records are still produced and consumed.
    let pids = dev.pids();
    send(pids[2], Signal::KILL);
    dev.wait_line(&format!("etcd (pid {}) has stopped: killed by signal 9 (KILL)", pids[2]));
    dev.wait_line("etcd is not restarted. Records can still be produced and consumed");
    assert_eq!(shell(&line), "written to demo, partition 0: 1 record at offset 1\nhello\nhello\n");
    assert_eq!(dev.stop(Signal::INT), Some(0), "{}", dev.text());
    assert!(!dev.text().contains("etcd: "), "etcd was restarted: {}", dev.text());

    // The next start uses the same data.
    let mut dev = Dev::start(directory.path(), port);
    assert!(shell(&line).ends_with(" at offset 2\nhello\nhello\nhello\n"));
    assert_eq!(dev.stop(Signal::INT), Some(0), "{}", dev.text());
    let text = dev.text();
    let stopped: Vec<&str> = text.lines().filter_map(|line| line.strip_suffix(": stopped")).collect();
    assert_eq!((stopped.len(), stopped.last()), (3, Some(&"etcd")), "{text}");
    assert!(dev.pids().into_iter().all(|pid| !is_running(pid)), "{text}");

    let mut dev = Dev::start(directory.path(), port);
    let pids = dev.pids();
    assert_eq!(dev.stop(Signal::KILL), None);
    wait_for("the nodes and etcd to exit", TIMEOUT, || {
        (!pids.iter().any(|pid| is_running(*pid))).then_some(())
    });
}

#[test]
fn dev_serves_a_share_group_without_any_setting() {
    let (directory, port) = (tempfile::tempdir().unwrap(), free_ports(20));
    let mut dev = Dev::start_with(directory.path(), port, &[]);
    shell(&dev.wait_line("echo hello | "));
    let bootstrap = &format!("127.0.0.1:{port}");
    let group = ShareGroup { bootstrap, topic: "demo", name: "workers", directory: directory.path() };
    let mut members = [group.join(Client::Go.command(), "explicit")];
    let mut feed = Feed::start(&group, &["accept"; 5]);
    feed.until_finished(&mut members, 1);
    drop(feed.finish());
    group.wait_until_drained();
    let [member] = members;
    assert!(!member.finish().contains("hello"), "a new group starts at the latest offset");
    assert_eq!(dev.stop(Signal::INT), Some(0), "{}", dev.text());
}

/// Switches to each backend in turn, and restarts the cluster on it with the same arguments.
fn switch_and_restart(directory: &Path, arguments: &[&str], backends: &[&str]) {
    let port = free_ports(20);
    let mut dev = Dev::start_with(directory, port, arguments);
    let export = dev.text().lines().find(|line| line.contains("export ")).unwrap_or_default().to_owned();
    let hello = format!("{export}\n{}", dev.wait_line("echo hello | "));
    shell(&hello);
    for (offset, backend) in (1..).zip(backends) {
        for command in [&format!("switch --to {backend}"), "finalize"] {
            shell(&format!("{export}\n'{}' consensus {command} -b 127.0.0.1:{port}", binary().display()));
        }
        assert_eq!(dev.stop(Signal::INT), Some(0), "{}", dev.text());
        dev = Dev::start_with(directory, port, arguments);
        dev.wait_line(&format!("consensus   {backend}"));
        assert!(shell(&hello).contains(&format!("at offset {offset}\n")));
    }
}

#[test]
fn dev_switches_to_openraft_and_back_without_preparation() {
    switch_and_restart(tempfile::tempdir().unwrap().path(), &[], &["openraft", "raftrs"]);
}

#[test]
fn a_secured_dev_switches_to_openraft_a_private_etcd_and_a_plugin() {
    let directory = tempfile::tempdir().unwrap();
    let library = copied_library(directory.path(), "libraftrs_library.so");
    let arguments = [
        "--secure",
        &format!("--etcd-binary={}", Release::Current.binary().display()),
        &format!("--override=consensus.backend.mine=plugin:{}", library.display()),
        "--override=consensus.backend.mine.listener.protected=true",
    ];
    switch_and_restart(directory.path(), &arguments, &["openraft", "etcd", "mine"]);
}
