//! Moves applications in, back and in again, while brokers and the command are killed.

use std::{path::Path, thread, time::Duration};

use quorate_tests::{
    cluster::{Cluster, wait_for},
    kafka::Release,
    migration::{Applications, Side, TIMEOUT, log_bytes, prepare_target, start},
    process::Process,
};

use super::{SUPER_USER, start_kafka, start_target};
use crate::brokers::Brokers;

/// A source that can be fenced, and whose open listener is subject to the fence.
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                          allow.everyone.if.no.acl.found=true\n";

/// Kills the command after its first line, then after more and more lines, until it ends by itself.
fn interrupt_until_done(target: &Side, arguments: &str) {
    for lines in (1..).step_by(2) {
        let directory = tempfile::tempdir().unwrap();
        let mut command = Process::start(&mut target.command(arguments), directory.path().to_owned());
        let has_ended = wait_for(arguments, TIMEOUT, || {
            let printed = command.stdout().lines().count() + command.stderr().lines().count();
            command.has_succeeded().map(Some).or((printed >= lines).then_some(None))
        });
        if let Some(has_succeeded) = has_ended {
            assert!(has_succeeded, "{arguments}:\n{}{}", command.stdout(), command.stderr());
            return println!("  {arguments}: killed {} times", lines / 2);
        }
    }
}

fn kill_a_leader_on_each_side(source: &mut Brokers, cluster: &mut Cluster, applications: &mut Applications) {
    let leader = u32::try_from(*cluster.leaders("payments").first().unwrap()).unwrap();
    cluster.node(leader).kill();
    applications.await_progress();
    // Kafka's own producers may fail when its only broker is killed.
    let is_single = !source.bootstrap().contains(',');
    if is_single {
        applications.stop();
    }
    source.kill(1);
    cluster.node(leader).start();
    // ZooKeeper rejects a broker while its previous session lasts.
    thread::sleep(Duration::from_secs(15));
    source.restart(1);
    if is_single {
        applications.start(&Side::open(source.bootstrap()));
    }
    applications.await_progress();
    cluster.wait_ready();
}

/// Ignores the space that is allocated ahead of the end of a log.
fn assert_same_bytes(source: &Path, cluster: &mut Cluster) {
    let trimmed = |directory: &Path, partition| {
        let mut bytes = log_bytes(directory, partition);
        bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).unwrap());
        bytes
    };
    for id in cluster.ids() {
        for partition in ["orders-0", "payments-1", "large-0"] {
            let data = cluster.node(id).data();
            wait_for(partition, TIMEOUT, || {
                (trimmed(source, partition) == trimmed(&data, partition)).then_some(())
            });
        }
    }
}

/// `accept` has the flag for the differences between both clusters.
fn round_trip(mut brokers: Brokers, accept: &str) {
    let source = Side::open(brokers.bootstrap());
    let (mut cluster, target) = start_target(3, &source);
    let mut applications = Applications::prepare(&source);
    applications.start(&source);
    target.quorate(&format!("mirror check source{accept}"));
    target.quorate(&format!("mirror create source{accept}"));
    kill_a_leader_on_each_side(&mut brokers, &mut cluster, &mut applications);
    target.quorate(&format!("mirror verify source{accept}"));
    target.assert_refused("produce orders --value early", "promote");
    applications.stop();

    interrupt_until_done(&target, &format!("migrate source --yes{accept}"));
    target.assert_same_records(&source);
    let data = match &mut brokers {
        Brokers::Kafka(kafka) => kafka.data(2.min(kafka.pids().len()).try_into().unwrap()),
        Brokers::Quorate(cluster) => cluster.node(2).data(),
    };
    assert_same_bytes(&data, &mut cluster);
    target.produce("emptied", "first");
    assert_eq!(target.values("emptied"), "50=first");
    applications.start(&target);
    applications.await_progress();
    applications.stop();

    interrupt_until_done(&target, "mirror return source --yes");
    source.assert_same_records(&target);
    target.assert_refused("produce orders --value late", "returned");
    applications.start(&source);
    applications.stop();

    target.quorate(&format!("migrate source --yes{accept}"));
    target.assert_same_records(&source);
    applications.start(&target);
    applications.stop();
    target.quorate("mirror delete source --yes");
    applications.finish(&target);
}

#[test]
fn applications_move_from_kafka_2_8_and_back() {
    round_trip(Brokers::Kafka(start_kafka(Release::V2_8, 1, AUTHORIZER)), "");
}

#[test]
fn applications_move_from_kafka_3_9_without_an_authorizer_and_back() {
    round_trip(Brokers::Kafka(start_kafka(Release::V3_9, 1, "")), "");
}

#[test]
fn applications_move_from_kafka_4_4_and_back() {
    round_trip(Brokers::Kafka(start_kafka(Release::V4_4, 3, SUPER_USER)), " --accept access");
}

#[test]
fn applications_move_from_quorate_and_back() {
    round_trip(Brokers::Quorate(start(prepare_target(3, ""))), "");
}
