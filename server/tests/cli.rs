//! The commands of `quorate`, run as processes.
#![expect(clippy::disallowed_methods, reason = "real processes run on real time")]
#![expect(clippy::unwrap_used, reason = "a panic here is a failed test")]

#[path = "cli/kafka_storage.rs"]
mod kafka_storage;

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::{TcpListener, TcpStream},
    path::Path,
    process::{Child, Command, Output, Stdio},
    sync::mpsc::{Receiver, channel},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use tempfile::TempDir;

fn quorate() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    // Not that of the developer.
    command.env("QUORATE_PROFILE", "");
    command
}

fn run(command: &mut Command) -> Output {
    command.stdin(Stdio::null()).output().unwrap()
}

fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// A temporary directory with this text as `server.properties`.
fn dir_with_properties(text: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("server.properties"), text).unwrap();
    dir
}

fn wait_for(name: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !condition() {
        assert!(Instant::now() < deadline, "timeout waiting for {name}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn pid(number: u32) -> Pid {
    Pid::from_raw(i32::try_from(number).unwrap()).unwrap()
}

/// Returns true if the process exists and is no zombie.
fn is_running(number: u32) -> bool {
    let status = fs::read_to_string(format!("/proc/{number}/status")).unwrap_or_default();
    test_kill_process(pid(number)).is_ok() && !status.contains("State:\tZ")
}

#[test]
fn check_shows_every_effective_value_with_its_origin() {
    let dir = dir_with_properties("# one\nnode.id=7\nlog.dirs=/file\nnum.partitions=3\n");
    let mut command = quorate();
    command.current_dir(dir.path()).args(["server", "--check", "server.properties"]);
    command.args(["--override", "log.dirs=/flag", "--override", "consensus.etcd.endpoints=http://h:2379"]);
    command.args(["--consensus", "etcd"]).env("QUORATE_NUM_PARTITIONS", "5");
    let output = run(&mut command);
    assert!(output.status.success(), "{}", stderr(&output));
    let text = stdout(&output);
    for line in [
        "node.id=7  (server.properties:2)",
        "log.dirs=/flag  (command line)",
        "num.partitions=5  (environment QUORATE_NUM_PARTITIONS)",
        "consensus=etcd  (command line)",
        "auto.create.topics.enable=true  (default)",
    ] {
        assert!(text.lines().any(|have| have == line), "{line} is missing in\n{text}");
    }
}

#[test]
fn check_warns_if_the_default_listener_advertises_another_host() {
    let listeners = "listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093\n";
    for (host, more, is_warned) in [("h4", "", true), ("localhost", "", false), ("h4", listeners, false)] {
        let dir =
            dir_with_properties(&format!("node.id=1\nadvertised.listeners=PLAINTEXT://{host}:9092\n{more}"));
        let output = run(quorate().current_dir(dir.path()).args(["server", "--check", "server.properties"]));
        let warnings = stderr(&output);
        assert!(output.status.success(), "{warnings}");
        assert_eq!(warnings.contains("add PLAINTEXT://:9092 to listeners"), is_warned, "{warnings}");
    }
}

#[test]
fn an_invalid_configuration_exits_with_78_and_reports_each_error_with_its_line() {
    let dir = dir_with_properties("node.id=one\nlog.dris=/data\n");
    for check in [&["--check"][..], &[]] {
        let mut command = quorate();
        command.current_dir(dir.path()).args(["server", "server.properties"]).args(check);
        let output = run(&mut command);
        assert_eq!(output.status.code(), Some(78));
        let text = stderr(&output);
        assert!(text.contains("server.properties:1: invalid value 'one' for config 'node.id'"), "{text}");
        assert!(text.contains("unknown key 'log.dris'; did you mean 'log.dir"), "{text}");
    }
    let output = run(quorate().args(["server", "/nowhere/server.properties"]));
    assert_eq!(output.status.code(), Some(78));
    assert!(stderr(&output).contains("/nowhere/server.properties"), "{}", stderr(&output));
}

#[test]
fn an_unknown_backend_is_reported_with_the_known_ones() {
    let dir = dir_with_properties("node.id=1\n");
    let mut command = quorate();
    command.current_dir(dir.path()).args(["server", "server.properties", "--check", "--consensus", "paxos"]);
    let output = run(&mut command);
    assert_eq!(output.status.code(), Some(78));
    assert!(stderr(&output).contains("this build has raftrs, openraft, etcd"), "{}", stderr(&output));
}

#[test]
fn the_version_can_be_printed_as_json() {
    let output = run(quorate().args(["version", "--json"]));
    let version: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(version["version"], env!("CARGO_PKG_VERSION"));
    assert!(version["on_disk_format"].is_u64() && version["peer_protocol"].is_u64());
}

#[test]
fn bash_completes_commands_and_flags() {
    let script = stdout(&run(quorate().args(["completion", "bash"])));
    let dir = dir_with_properties("");
    fs::write(dir.path().join("completion"), script).unwrap();
    let complete =
        r#". ./completion; COMP_WORDS=("$@"); COMP_CWORD=2; _quorate "$1" "$3" "$2"; echo "${COMPREPLY[*]}""#;
    for (command, begun, expected) in
        [("topic", "cre", "create"), ("produce", "--keep-u", "--keep-uncommitted")]
    {
        let mut bash = Command::new("bash");
        bash.current_dir(&dir).args(["-c", complete, "bash", "quorate", command, begun]);
        assert_eq!(stdout(&run(&mut bash)).trim(), expected);
    }
}

#[test]
fn a_closed_pipe_is_no_error_but_a_full_disk_is() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let closed = run(quorate().arg("version").stdout(writer));
    assert_eq!((closed.status.code(), stderr(&closed).as_str()), (Some(0), ""));

    let full = run(quorate().arg("version").stdout(fs::File::create("/dev/full").unwrap()));
    assert_eq!(full.status.code(), Some(1));
    assert!(stderr(&full).contains("cannot write to standard output"), "{}", stderr(&full));
}

#[test]
fn dev_reports_a_port_in_use_before_it_starts_a_node() {
    let dir = tempfile::tempdir().unwrap();
    let busy = TcpListener::bind("127.0.0.1:0").unwrap();
    // The HTTP port of node 2.
    let port = busy.local_addr().unwrap().port() - 12;
    let mut command = quorate();
    command.args(["dev", "--nodes", "3", "--port", &port.to_string(), "--data-dir"]).arg(dir.path());
    let output = run(&mut command);
    assert_eq!(output.status.code(), Some(1));
    let text = stderr(&output);
    assert!(
        text.contains(&format!("node 2, HTTP: address already in use: 127.0.0.1:{}", port + 12)),
        "{text}"
    );
    assert!(text.contains("--port"), "{text}");
    assert!(!dir.path().join("node-1").exists());
    assert_eq!(stdout(&output), "");
}

#[test]
fn dev_rejects_another_number_of_nodes_or_backend_than_in_its_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("dev.properties"), "nodes=3\nconsensus=raftrs\nport=9092\n").unwrap();
    for (flags, reason) in [
        (["--nodes", "1"], "contains 3 nodes, not 1"),
        (["--consensus", "etcd"], "a cluster on raftrs, not on etcd"),
    ] {
        let output = run(quorate().arg("dev").args(flags).arg("--data-dir").arg(dir.path()));
        assert_eq!(output.status.code(), Some(78));
        assert!(stderr(&output).contains(reason), "{}", stderr(&output));
        assert!(stderr(&output).contains("--data-dir"), "{}", stderr(&output));
    }
}

#[test]
fn without_an_etcd_binary_dev_prints_how_to_install_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = quorate();
    command.args(["dev", "--consensus", "etcd", "--data-dir"]).arg(dir.path()).env("PATH", "/nowhere");
    let output = run(&mut command);
    assert_eq!(output.status.code(), Some(78));
    assert!(stderr(&output).contains("apt-get install etcd-server"), "{}", stderr(&output));
}

#[test]
fn exec_child_is_killed_with_its_parent_even_on_sigkill() {
    let mut parent = Command::new("sh");
    parent
        .arg("-c")
        .arg(format!("'{}' exec-child --parent $$ sleep 600 & echo $!; wait", env!("CARGO_BIN_EXE_quorate")));
    let mut parent = parent.stdout(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(parent.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let child: u32 = line.trim().parse().unwrap();
    let is_sleep =
        || fs::read_to_string(format!("/proc/{child}/cmdline")).is_ok_and(|text| text.starts_with("sleep"));
    wait_for("the child to execute sleep", is_sleep);
    kill_process(pid(parent.id()), Signal::KILL).unwrap();
    parent.wait().unwrap();
    wait_for("the child to exit", || !is_running(child));
}

#[test]
fn exec_child_fails_if_its_parent_has_ended() {
    let output = run(quorate().args(["exec-child", "--parent", "1", "echo", "started"]));
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("parent process 1 has already ended"), "{}", stderr(&output));
    assert_eq!(stdout(&output), "");
}

#[test]
fn a_client_reports_the_address_that_it_cannot_connect_to() {
    let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let mut command = quorate();
    command.args(["topic", "list", "--timeout", "0", "-b", &free]);
    let output = run(&mut command);
    assert_eq!(output.status.code(), Some(1));
    let text = stderr(&output);
    assert!(text.contains(&free) && text.contains("cannot connect to any broker"), "{text}");
}

#[test]
fn the_help_lists_the_commands_and_exit_codes() {
    let text = stdout(&run(quorate().arg("--help")));
    for word in ["dev", "server", "topic", "produce", "consume", "version", "78"] {
        assert!(text.contains(word), "{word} is missing in\n{text}");
    }
    assert!(!text.contains("exec-child"), "{text}");
    assert!(Path::new(env!("CARGO_BIN_EXE_quorate")).exists());
}

/// Finds free ports for three nodes of `quorate dev` and returns the first.
fn free_ports() -> u16 {
    quorate_tests::cluster::free_ports(30)
}

/// A running `quorate dev` whose nodes are ready.
struct Dev {
    process: Child,
    lines: Receiver<String>,
    output: String,
}

impl Dev {
    fn start(dir: &Path, port: u16, nodes: u16) -> Self {
        let mut command = quorate();
        command
            .args(["dev", "--nodes", &nodes.to_string(), "--port", &port.to_string(), "--data-dir"])
            .arg(dir);
        let mut process = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let (sender, lines) = channel();
        std::thread::Builder::new()
            .spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)))
            .unwrap();
        let mut dev = Self { process, lines, output: String::new() };
        dev.wait_line("ready in ");
        dev
    }

    /// Waits for a line that contains `text`, and returns it.
    fn wait_line(&mut self, text: &str) -> String {
        let deadline = Instant::now() + Duration::from_secs(60);
        while Instant::now() < deadline {
            let Ok(line) = self.lines.recv_timeout(Duration::from_millis(100)) else { continue };
            self.output += &format!("{line}\n");
            if line.contains(text) {
                return line;
            }
        }
        panic!("'{text}' is missing in\n{}", self.output);
    }

    /// The printed process ids of the nodes.
    fn pids(&self) -> Vec<u32> {
        let pids = self
            .output
            .lines()
            .filter_map(|line| line.split_once("  pid "))
            .map(|(_, pid)| pid.trim().parse());
        pids.collect::<Result<_, _>>().unwrap()
    }

    /// Sends a signal and waits for the exit code.
    fn stop(&mut self, signal: Signal) -> Option<i32> {
        kill_process(pid(self.process.id()), signal).unwrap();
        self.process.wait().unwrap().code()
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn dev_kills_its_nodes_even_on_sigkill_and_can_be_restarted() {
    let dir = tempfile::tempdir().unwrap();
    let (path, port) = (dir.path().join("data"), free_ports());
    let mut dev = Dev::start(&path, port, 1);
    let nodes = dev.pids();
    assert_eq!(nodes.len(), 1);
    assert!(is_running(nodes[0]));
    let second = run(quorate().arg("dev").arg("--data-dir").arg(&path));
    assert_eq!(second.status.code(), Some(78));
    assert!(stderr(&second).contains("another 'quorate dev' is running"), "{}", stderr(&second));
    dev.stop(Signal::KILL);
    wait_for("the node to exit", || !is_running(nodes[0]));

    let mut dev = Dev::start(&path, port, 1);
    let nodes = dev.pids();
    assert_eq!(dev.stop(Signal::INT), Some(0));
    assert!(!is_running(nodes[0]));
    dev.wait_line("node 1: stopped");
    dev.wait_line("all stopped");
    let log = fs::read_to_string(path.join("node-1/node.log")).unwrap();
    assert!(log.trim_end().ends_with("stopped"), "{log}");
}

/// Runs a client command on the cluster with the first port `port`. Returns its standard output.
fn client(port: u16, args: &[&str], input: &str) -> String {
    let bootstrap = format!("127.0.0.1:{port},127.0.0.1:{},127.0.0.1:{}", port + 10, port + 20);
    let mut command = quorate();
    command.args(args).args(["--bootstrap-server", &bootstrap]).stdin(Stdio::piped());
    let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // A command that does not read its input may have exited already.
    let _ = process.stdin.take().unwrap().write_all(input.as_bytes());
    let output = process.wait_with_output().unwrap();
    assert!(output.status.success(), "{args:?}: {}", stderr(&output));
    stdout(&output)
}

#[test]
fn dev_reports_the_loss_of_a_leader_and_no_record_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let (path, port) = (dir.path().join("data"), free_ports());
    let mut dev = Dev::start(&path, port, 3);
    assert!(dev.output.contains("replication factor 3, min.insync.replicas 2"), "{}", dev.output);
    client(port, &["topic", "create", "t", "--partitions", "3"], "");
    client(port, &["produce", "t", "--partition", "0"], "before\n");

    let described = client(port, &["topic", "describe", "t"], "");
    let first = described.lines().find(|line| line.contains("partition 0")).unwrap();
    let leader: usize = first.split("leader ").nth(1).unwrap().split(' ').next().unwrap().parse().unwrap();
    let victim = dev.pids()[leader - 1];
    kill_process(pid(victim), Signal::KILL).unwrap();
    let stopped = dev.wait_line(&format!("(pid {victim})"));
    assert!(stopped.starts_with(&format!("node {leader} ")), "{stopped}");
    assert!(stopped.contains("killed by signal 9"), "{stopped}");
    let restart = dev.wait_line("restart it: ");
    dev.wait_line("active controller: ");
    client(port, &["produce", "t", "--partition", "0"], "after\n");
    assert_eq!(client(port, &["consume", "t", "--partition", "0"], ""), "before\nafter\n");

    let line = restart.split_once("restart it: ").unwrap().1;
    let mut restarted = Command::new("sh");
    let log = fs::File::create(dir.path().join("restarted.log")).unwrap();
    restarted.args(["-c", &format!("exec {line}")]).stderr(log).stdout(Stdio::null());
    let mut restarted = restarted.spawn().unwrap();
    dev.wait_line(&format!(
        "node {leader} was started again outside of 'quorate dev' (pid {})",
        restarted.id()
    ));
    assert_eq!(dev.stop(Signal::INT), Some(0));
    assert!(dev.pids().into_iter().all(|node| !is_running(node)));
    kill_process(pid(restarted.id()), Signal::KILL).unwrap();
    restarted.wait().unwrap();
}

#[test]
fn a_node_logs_the_voters_that_are_missing_for_the_bootstrap() {
    let port = free_ports();
    let (two, three) = (port + 11, port + 21);
    let dir = dir_with_properties("");
    let data = dir.path().join("data");
    let text = format!(
        "node.id=1\nlisteners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{}\nlog.dirs={}\n\
         quorate.http.listener=none\n\
         controller.quorum.voters=1@127.0.0.1:{},2@127.0.0.1:{two},3@127.0.0.1:{three}\n",
        port + 1,
        data.display(),
        port + 1
    );
    fs::write(dir.path().join("server.properties"), text).unwrap();
    let log = dir.path().join("log");
    let mut command = quorate();
    command.arg("server").arg(dir.path().join("server.properties")).stderr(fs::File::create(&log).unwrap());
    let mut node = command.spawn().unwrap();
    let has_logged = |text: String| fs::read_to_string(&log).unwrap().contains(&text);
    wait_for("node 2 in the log", || has_logged(format!("node 2 at 127.0.0.1:{two}")));
    wait_for("node 3 in the log", || has_logged(format!("node 3 at 127.0.0.1:{three}")));
    kill_process(pid(node.id()), Signal::HUP).unwrap();
    wait_for("SIGHUP in the log", || has_logged("SIGHUP ignored".to_owned()));
    kill_process(pid(node.id()), Signal::TERM).unwrap();
    assert_eq!(node.wait().unwrap().code(), Some(0));
}

#[test]
fn a_log_directory_of_another_node_is_a_configuration_error() {
    let dir = tempfile::tempdir().unwrap();
    let (path, port) = (dir.path().join("data"), free_ports());
    Dev::start(&path, port, 1).stop(Signal::TERM);
    let mut command = quorate();
    command.arg("server").arg(path.join("node-1/server.properties"));
    command.args(["--override", "node.id=2", "--override"]);
    let output = run(command.arg(format!("controller.quorum.voters=2@127.0.0.1:{}", port + 1)));
    assert_eq!(output.status.code(), Some(78));
    assert!(stderr(&output).contains("belongs to node 1, this is node 2"), "{}", stderr(&output));
}

#[test]
fn open_connections_leave_enough_file_descriptors_for_writing() {
    let (dir, port) = (dir_with_properties(""), free_ports());
    let data = dir.path().join("data");
    let file = dir.path().join("server.properties");
    let text = format!(
        "node.id=1\nlisteners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{}\nlog.dirs={}\n\
         quorate.http.listener=none\nquorate.shards=2\n",
        port + 1,
        data.display()
    );
    fs::write(&file, text).unwrap();
    let mut node = Command::new("sh");
    node.args(["-c", "ulimit -n 256; exec \"$0\" server \"$1\"", env!("CARGO_BIN_EXE_quorate")]).arg(file);
    let mut node = node.stderr(fs::File::create(dir.path().join("log")).unwrap()).spawn().unwrap();
    let log = || fs::read_to_string(dir.path().join("log")).unwrap();
    wait_for("the node to be ready", || log().contains(": ready"));
    client(port, &["topic", "create", "t", "--partitions", "60"], "");

    let mut command = quorate();
    command.args(["produce", "t", "--bootstrap-server", &format!("127.0.0.1:{port}")]);
    let mut producer = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let mut lines = producer.stdin.take().unwrap();
    let has_exited = || !is_running(node.id());
    // Each single line goes to the next partition.
    let mut write_to_each = || {
        for partition in 0..60 {
            let log = data.join(format!("t-{partition}/00000000000000000000.log"));
            let length = || fs::metadata(&log).map_or(0, |metadata| metadata.len());
            let before = length();
            lines.write_all(b"line\n").unwrap();
            wait_for("the record in the log", || has_exited() || length() > before);
        }
    };
    write_to_each();
    let idle: Vec<TcpStream> = (0..300).map(|_| TcpStream::connect(("127.0.0.1", port)).unwrap()).collect();
    write_to_each();
    // Writing the next checkpoint opens files.
    let checkpoint = || fs::read_to_string(data.join("replication-offset-checkpoint")).unwrap_or_default();
    wait_for("the checkpoint", || {
        has_exited() || checkpoint().lines().filter(|line| line.ends_with(" 2")).count() == 60
    });
    drop(lines);
    assert!(!has_exited() && producer.wait().unwrap().success(), "{}", log());
    drop(idle);
    kill_process(pid(node.id()), Signal::TERM).unwrap();
    assert_eq!(node.wait().unwrap().code(), Some(0));
}

#[test]
fn files_may_begin_with_a_byte_order_mark() {
    let dir = dir_with_properties("\u{feff}node.id=7\r\n");
    let output = run(quorate().current_dir(dir.path()).args(["server", "--check", "server.properties"]));
    assert!(output.status.success(), "{}", stderr(&output));
    if cfg!(feature = "conformance") {
        fs::write(dir.path().join("backend.json"), "\u{feff}{}").unwrap();
        let arguments = "conformance --consensus raftrs --config backend.json --case no-such-case".split(' ');
        let output = run(quorate().current_dir(dir.path()).args(arguments));
        assert!(stderr(&output).contains("no-such-case"), "{}", stderr(&output));
    }
}
