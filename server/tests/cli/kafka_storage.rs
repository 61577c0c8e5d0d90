//! `kafka-storage` and `kafka-server-start`.

use super::*;

const ALICE: &str = "SCRAM-SHA-256=[name=alice,password=swordfish]";

/// A node whose only listener for clients needs a SCRAM user.
fn scram_node(port: u16) -> TempDir {
    let (internal, controller) = (port + 1, port + 2);
    dir_with_properties(&format!(
        "node.id=7\nlog.dirs=data\nquorate.http.listener=none\ninter.broker.listener.name=PLAINTEXT\n\
         listeners=SASL_PLAINTEXT://127.0.0.1:{port},PLAINTEXT://127.0.0.1:{internal},CONTROLLER://127.0.0.1:{controller}\n\
         listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
         sasl.enabled.mechanisms=SCRAM-SHA-256\n\
         listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;\n"
    ))
}

fn tool(dir: &TempDir, words: &str) -> Command {
    let mut command = quorate();
    command.current_dir(dir.path()).arg("tool").args(words.split(' '));
    command
}

/// Returns the exit code, and standard output followed by standard error.
fn outcome(command: &mut Command) -> (i32, String) {
    let output = run(command);
    (output.status.code().unwrap(), stdout(&output) + &stderr(&output))
}

fn format(dir: &TempDir, flags: &[&str]) -> (i32, String) {
    outcome(tool(dir, "kafka-storage.sh format -t -kU3OEVBNTcwNTJENDM2Qg -c server.properties").args(flags))
}

struct Node(Child);

impl Drop for Node {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

#[test]
fn the_users_of_format_can_log_in_when_the_node_has_announced_its_start() {
    let port = quorate_tests::cluster::free_ports(3);
    let dir = scram_node(port);
    let info = || outcome(&mut tool(&dir, "kafka-storage info --config server.properties"));
    let data = dir.path().canonicalize().unwrap().join("data");
    assert_eq!(info(), (1, format!("Found problem:\n  {} does not exist\n\n", data.display())));
    assert_eq!(format(&dir, &["--standalone", "--add-scram", ALICE]).0, 0);
    assert_eq!(format(&dir, &[]).0, 0);

    let log = dir.path().join("stdout");
    let mut start = tool(&dir, "kafka-server-start server.properties --override num.partitions=2");
    let _node = Node(start.stdout(fs::File::create(&log).unwrap()).spawn().unwrap());
    wait_for("the start", || fs::read_to_string(&log).unwrap().contains("nodeId=7] Kafka Server started"));
    let client = format!(
        "bootstrap.servers=127.0.0.1:{port}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n\
         sasl.username=alice\nsasl.password=swordfish\n"
    );
    fs::write(dir.path().join("client"), client).unwrap();
    let users = run(quorate().current_dir(dir.path()).args(["user", "list", "--command-config", "client"]));
    assert!(stdout(&users).contains("alice"), "{users:?}");
    wait_for("the removal of the passwords", || !data.join("quorate.first-users").exists());

    let (code, text) = info();
    assert!(code == 0 && text.contains(", node.id=7, version=1}"), "{text}");
    let (code, text) = format(&dir, &[]);
    assert!(code == 1 && text.contains("is already formatted. Use --ignore-formatted"), "{text}");
    let (code, text) = format(&dir, &["-g", "-S", ALICE]);
    assert!(code == 0 && text.starts_with("All of the log directories are already formatted."), "{text}");
    assert!(text.contains("--add-scram has no effect") && !data.join("quorate.first-users").exists());
}

#[test]
fn format_refuses_what_it_cannot_honour_and_prints_no_password() {
    let dir = scram_node(9092);
    for (flags, expected) in [
        (&["-S", "SCRAM-SHA-256=[name=a,pasword=swordfish]"][..], "the keys are name, password"),
        (&["-S", "#swordfish"], "expected one line"),
        (&["-S", &format!("{ALICE}\n#")], "expected one line"),
        (&["-S", "SCRAM-SHA-256=[name=a,password=a", "swordfish]"], "in quotes"),
        (
            &["-I", "7@a:9093:JEXY6aqzQY-32P5TStzaFg,8@b:9093:MvDxzVmcRsaTz33bUuRU6A"],
            "voters=7@a:9093,8@b:9093 ",
        ),
        (&["--standalone", "--no-initial-controllers"], "cannot be used with"),
        (&["--add-user"], "--add-user"),
        (&["-c", "missing"], "missing: No such file"),
    ] {
        let (code, text) = format(&dir, flags);
        assert!(code == 1 && text.contains(expected) && !text.contains("swordfish"), "{flags:?}: {text}");
    }
    assert!(!dir.path().join("data").exists());
}

#[test]
fn an_invalid_configuration_fails_before_a_daemon_starts() {
    let dir = dir_with_properties("node.id=one\n");
    assert_eq!(outcome(&mut tool(&dir, "kafka-server-start.sh -daemon server.properties")).0, 78);
}

#[test]
fn every_listed_tool_has_a_help_text_and_other_names_are_refused() {
    let dir = dir_with_properties("");
    let (_, names) = outcome(&mut tool(&dir, "--list"));
    assert!(names.contains("kafka-storage\n") && names.contains("kafka-topics\n"), "{names}");
    for name in names.lines() {
        let (_, text) = outcome(&mut tool(&dir, &format!("{name} --help")));
        assert!(text.contains(name) && !text.contains("quorate tool [OPTIONS]"), "{name}: {text}");
    }
    assert_eq!(outcome(&mut tool(&dir, "kafka-run-class")).0, 2);
}
