//! Runs the commands of the page on a test cluster, and compares their output with it.

use std::{net::TcpStream, process::Command};

use quorate_tests::cluster::{Cluster, Output, binary, quorate, run, wait_for};

use super::steps::TIMEOUT;
use crate::quickstart::matches;

const PAGE: &str = include_str!("../../../../docs/recovery.md");

/// Runs the first block of commands below a heading.
pub(crate) fn follow(cluster: &mut Cluster, heading: &str) {
    follow_block(cluster, heading, 0);
}

pub(super) fn follow_block(cluster: &mut Cluster, heading: &str, number: usize) {
    let section = PAGE.split_once(&format!("# {heading}\n")).unwrap().1;
    let mut block =
        section.split("```console").nth(number + 1).unwrap().split_once("\n```").unwrap().0.to_owned();
    for id in cluster.ids() {
        for offset in [0, 1] {
            let address = format!("127.0.0.1:{}", cluster.node(id).port() + offset);
            block = block.replace(&format!("10.0.0.{id}:{}", 9092 + offset), &address);
        }
    }
    for step in block.split("\nnode").skip(1) {
        let (id, step) = step.split_once("$ ").unwrap();
        let (line, expected) = step.split_once('\n').unwrap_or((step, ""));
        if let Some(out) = execute(cluster, id.parse().unwrap(), line) {
            assert!(out.ok && matches(expected, &out.stdout), "{line}: {out:#?}\n{}", cluster.logs());
        }
    }
    cluster.wait_ready();
}

fn execute(cluster: &mut Cluster, id: u32, line: &str) -> Option<Output> {
    let node = cluster.node(id);
    match line.split(' ').collect::<Vec<_>>().as_slice() {
        ["kill", "$QUORATE_PID"] => drop(node.terminate()),
        ["quorate", "server", flags @ .., "server.properties"] => {
            node.start_with_flags(flags);
            wait_for("the listener", TIMEOUT, || TcpStream::connect(("127.0.0.1", node.http_port())).ok());
        }
        ["quorate", arguments @ ..] if arguments.first() == Some(&"topic") => {
            return Some(quorate(arguments, ""));
        }
        _ => return Some(consensus(cluster, id, line.strip_prefix("quorate consensus ").unwrap(), "yes\n")),
    }
    None
}

/// Runs `quorate consensus` in the directory of the cluster, with the `server.properties` of a node.
pub(crate) fn consensus(cluster: &Cluster, id: u32, arguments: &str, input: &str) -> Output {
    let arguments = arguments.replace("server.properties", &format!("node-{id}/server.properties"));
    let mut command = Command::new(binary());
    run(command.arg("consensus").args(arguments.split(' ')).current_dir(cluster.directory()), input, TIMEOUT)
}

#[track_caller]
pub(crate) fn assert_prints(cluster: &Cluster, id: u32, arguments: &str, text: &str) {
    let out = consensus(cluster, id, arguments, "");
    assert!(out.ok && out.stdout.contains(text), "{out:#?}");
}

#[track_caller]
pub(crate) fn assert_refused(cluster: &Cluster, id: u32, arguments: &str, reason: &str) {
    let out = consensus(cluster, id, arguments, "");
    assert!(!out.ok && out.stderr.contains(reason), "{out:#?}");
}
