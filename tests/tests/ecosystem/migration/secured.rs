//! Moves a cluster with TLS, SCRAM users, ACLs and quotas.

use std::{fs, path::Path};

use quorate_tests::{
    cluster::run,
    kafka::{Kafka, Release},
    migration::{Applications, Side, TIMEOUT, define_source, prepare_target, start},
    security::{ADMIN, Credentials, Login},
};

use super::{catch_up, kafka_configs};
use crate::brokers::Brokers;

/// The permissions of the mirror's login that the manual lists, and those of an application.
const ACLS: [&str; 7] = [
    "mirror --operation Read,DescribeConfigs --topic *",
    "mirror --operation Describe --group *",
    "mirror --operation Describe,DescribeConfigs --cluster",
    "erin --operation All --topic * --group billing --transactional-id payments",
    "erin --operation IdempotentWrite --cluster",
    "bob --operation Read,Write --topic *",
    "bob --operation Write --topic orders --deny",
];

fn scram(user: &str, password: &str) -> Login {
    Login::Password { mechanism: "SCRAM-SHA-512", user: user.to_owned(), password: password.to_owned() }
}

fn login(brokers: &Brokers, login: &Login) -> Side {
    let credentials = match brokers {
        Brokers::Quorate(cluster) => cluster.credentials(),
        Brokers::Kafka(kafka) => kafka.credentials(),
    };
    Side::secured(brokers.bootstrap(), credentials, login)
}

/// Writes the SCRAM keys of the source to a file.
fn export_users(brokers: &Brokers, file: &Path) {
    let Brokers::Kafka(kafka) = brokers else {
        login(brokers, &Login::plain(ADMIN)).quorate(&format!("consensus backup {}", file.display()));
        return;
    };
    let class = match kafka.release() {
        Release::V2_8 => "kafka.admin.ConfigCommand",
        Release::V3_9 => "kafka.tools.DumpLogSegments",
        Release::V4_4 => "org.apache.kafka.tools.DumpLogSegments",
    };
    let mut tool = kafka.release().tool(class);
    match kafka.zookeeper() {
        Some(zookeeper) => tool.args(["--zookeeper", zookeeper, "--describe", "--entity-type", "users"]),
        None => {
            let log = kafka.data(1).join(format!("__cluster_metadata-0/{:020}.log", 0));
            tool.args(["--cluster-metadata-decoder", "--files"]).arg(log)
        }
    };
    let out = run(&mut tool, "", TIMEOUT);
    assert!(out.ok, "{}", out.stderr);
    fs::write(file, out.stdout).unwrap();
}

fn move_with_access(brokers: &Brokers) {
    let login = |user: &Login| login(brokers, user);
    let source = login(&Login::plain(ADMIN));
    let set_password = |command: &str, password: &str| assert!(source.try_quorate(command, password).ok);
    set_password("user create mirror --mechanism SCRAM-SHA-512", "first-password");
    set_password("user create erin --mechanism SCRAM-SHA-512", "password-of-erin");
    for acl in ACLS {
        source.quorate(&format!("acl add {acl}"));
    }
    source.quorate("quota set --user erin producer_byte_rate=50000000");
    let mut cluster = start(prepare_target(1, "").secured());
    let (target, erin) = (Side::of(&cluster), scram("erin", "password-of-erin"));
    let mut applications = Applications::prepare(&source);
    applications.start(&login(&erin));

    define_source(&cluster, &login(&scram("mirror", "wrong-password")));
    target.assert_refused("mirror check source", "login rejected");
    define_source(&cluster, &login(&scram("mirror", "first-password")));
    assert!(target.quorate("mirror check source --access").contains("erin"), "the missing user is not named");
    target.quorate("mirror create source --access");
    set_password("user password mirror", "second-password");
    define_source(&cluster, &login(&scram("mirror", "second-password")));
    // The mirror logs in again.
    cluster.node(1).kill();
    cluster.node(1).start();
    cluster.wait_ready();
    applications.await_progress();
    applications.stop();
    catch_up(&target);
    let users = cluster.directory().join("users");
    export_users(brokers, &users);
    target.quorate(&format!("user import {}", users.display()));

    let operator = format!("--yes --source-config {}", source.files.as_ref().unwrap().java.display());
    target.quorate(&format!("migrate source {operator}"));
    target.assert_same_records(&source);
    login(&erin).assert_refused("produce orders --value fenced", "AUTHORIZATION");
    let on_target = |login: &Login| Side::secured(cluster.bootstrap(), cluster.credentials(), login);
    on_target(&Login::scram("bob")).assert_refused("produce orders --value denied", "AUTHORIZATION");
    on_target(&Login::scram("bob")).produce("emptied", "allowed");
    assert!(target.quorate("quota list").contains("erin"));
    applications.start(&on_target(&erin));
    applications.stop();

    // A super user passes the fence.
    source.produce("emptied", "late");
    target.await_output("mirror status", "after the offsets of the promotion");
    target.assert_refused(&format!("mirror return source --topics emptied {operator}"), "emptied");
    target.quorate(&format!("mirror return source --topics orders,payments,profiles,large {operator}"));
    applications.start(&login(&erin));
    applications.stop();
    applications.finish(&login(&erin));
    let (status, logs) = (target.quorate("mirror status --json"), cluster.logs());
    assert!(!status.contains("-password") && !logs.contains("-password"), "{status}{logs}");
}

fn from_kafka(release: Release) {
    let kafka = Kafka::start_release(release, 1, &kafka_configs(1, ""), Some(Credentials::generate()));
    kafka.wait_ready();
    move_with_access(&Brokers::Kafka(kafka));
}

#[test]
fn users_and_their_access_move_from_kafka_2_8() {
    from_kafka(Release::V2_8);
}

#[test]
fn users_and_their_access_move_from_kafka_3_9() {
    from_kafka(Release::V3_9);
}

#[test]
fn users_and_their_access_move_from_kafka_4_4() {
    from_kafka(Release::V4_4);
}

#[test]
fn users_and_their_access_move_from_quorate() {
    move_with_access(&Brokers::Quorate(start(prepare_target(1, "").secured())));
}
