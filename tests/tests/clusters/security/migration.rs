//! Runs the steps of `docs/securing-a-cluster.md` under load.

use std::{fs, process::Command, time::Duration};

use quorate_tests::{
    clients::Client,
    cluster::{Backend, Cluster, Output, api_versions, binary, run},
    security::password,
};

use super::load::{PARTITIONS, TOPIC, under_load};
use crate::procedures::wait_for_readiness;

const PAGE: &str = include_str!("../../../../docs/securing-a-cluster.md");

/// Replaces the page's addresses and paths by those of a node.
fn for_node(cluster: &mut Cluster, id: u32, text: &str) -> String {
    let files = cluster.directory().join(format!("certificates/node-{id}"));
    let mut text = text.replace("/etc/quorate", files.to_str().expect("UTF-8"));
    for offset in 0..=5 {
        let address = format!("127.0.0.1:{}", cluster.node(id).port() + offset);
        text = text.replace(&format!("10.0.0.1:{}", 9092 + offset), &address);
    }
    let text = (1..=3).fold(text, |text, host| text.replace(&format!("10.0.0.{host}"), "127.0.0.1"));
    assert!(!text.contains(":909"), "a port of the page is not replaced: {text}");
    text
}

fn command(cluster: &mut Cluster, line: &str) -> Output {
    let line = for_node(cluster, 1, line.strip_prefix("quorate ").expect("a command"));
    run(
        Command::new(binary()).args(line.split(' ')).current_dir(cluster.directory()),
        "",
        Duration::from_secs(60),
    )
}

fn rolling_restart(cluster: &mut Cluster, properties: &str) {
    for id in cluster.ids() {
        for line in for_node(cluster, id, properties).lines() {
            let (key, value) = line.split_once('=').expect("KEY=VALUE");
            cluster.node(id).set(key, value);
        }
        let checked = command(cluster, &format!("quorate server --check node-{id}/server.properties"));
        assert!(checked.ok, "{}", checked.stderr);
        assert_eq!(cluster.node(id).terminate(), Some(0));
        cluster.node(id).start();
        cluster.wait_ready();
        wait_for_readiness(cluster, id, "\"warnings\":[]");
    }
}

fn follow(cluster: &mut Cluster, steps: &str) {
    for block in steps.split("```").skip(1).step_by(2) {
        match block.split_once('\n').expect("a language") {
            ("properties", lines) => rolling_restart(cluster, lines),
            (_, lines) => lines
                .lines()
                .map(|line| command(cluster, line))
                .for_each(|output| assert!(output.ok, "{output:?}")),
        }
    }
}

#[test]
fn an_open_cluster_is_secured_without_a_failed_write() {
    let mut cluster = Cluster::start(3, &Backend::Raftrs);
    cluster.wait_ready();
    cluster.create_topic(TOPIC, PARTITIONS, 3);
    let dir = cluster.directory().to_owned();
    for (user, password) in ["admin", "billing"].map(|user| (user, password(user))) {
        let login = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nsasl.username={user}\n\
             sasl.password={password}\nssl.ca.location={}/certificates/node-1/ca.pem\n",
            dir.display()
        );
        fs::write(dir.join(format!("{user}.properties")), login).unwrap();
        fs::write(dir.join(format!("{user}.password")), password).unwrap();
    }
    let (before_move, after_move) = PAGE.split_once("## 3.").unwrap();
    let mut acknowledged =
        under_load(Client::Go.command(), &cluster.bootstrap(), || follow(&mut cluster, before_move));
    let mut billing = Client::Go.command();
    billing.env("CLIENT_CONFIG", dir.join("billing.properties"));
    let secured = [1, 2, 3].map(|id| for_node(&mut cluster, id, "10.0.0.1:9097")).join(",");
    acknowledged += under_load(billing, &secured, || follow(&mut cluster, after_move));

    let consume = |user| format!("quorate consume {TOPIC} -b {secured} --command-config {user}.properties");
    assert_eq!(command(&mut cluster, &consume("admin")).stdout.lines().count(), acknowledged);
    assert!(!command(&mut cluster, &consume("billing")).ok);
    for offset in [0, 1, 3, 5] {
        assert!(api_versions(cluster.node(1).port() + offset).is_err(), "{offset}");
    }
}
