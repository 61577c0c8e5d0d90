//! Clusters on an etcd of three members: failures of members, and `accept-restore` after all of them were restored from an
//! old backup.

use std::{
    path::PathBuf,
    process::Command,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    time::Duration,
};

use quorate_consensus::runtime::Rng;
use quorate_tests::{
    cluster::{Backend, Cluster, Output, binary, http_get, quorate, run, wait_for},
    etcd::EtcdServer,
};
use serde_json::json;

use crate::{
    json_output::assert_stopped_fields,
    metadata_images::{committed_index, image_files, wait_for_image},
};

/// The timeout of each wait.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// A new cluster in the etcd of these members, with a random prefix.
pub(super) fn new_cluster(members: &[EtcdServer]) -> Backend {
    let urls: Vec<String> = members.iter().map(|member| format!("http://{}", member.address())).collect();
    let prefix = format!("/quorate/{:016x}", Rng::system().next_u64());
    Backend::Etcd { url: urls.join(","), prefix }
}

pub(super) const SHORT_LEASE: &str = "consensus.etcd.lease.ttl.s=2\n";

/// Produces records with acks=all.
///
/// # Panics
/// If one is not acknowledged.
pub(super) fn produce(cluster: &Cluster, topic: &str, values: &[String]) {
    let out = quorate(
        &["produce", topic, "--bootstrap-server", &cluster.bootstrap(), "--timeout", "40"],
        &(values.join("\n") + "\n"),
    );
    assert!(out.ok, "produce: {out:?}\n{}", cluster.logs());
}

pub(super) fn consume(cluster: &Cluster, topic: &str) -> Vec<String> {
    let out = quorate(&["consume", topic, "--bootstrap-server", &cluster.bootstrap(), "--timeout", "40"], "");
    assert!(out.ok, "consume: {out:?}\n{}", cluster.logs());
    let mut values: Vec<String> = out.stdout.lines().map(str::to_owned).collect();
    values.sort();
    values
}

pub(super) fn topics(cluster: &Cluster) -> Vec<String> {
    let out = quorate(&["topic", "list", "--bootstrap-server", &cluster.bootstrap()], "");
    assert!(out.ok, "topic list: {out:?}");
    out.stdout.lines().map(str::to_owned).collect()
}

pub(super) fn values(name: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{name} {number:04}")).collect()
}

/// Repeatedly creates a topic and produces records until `stop` is set, and counts the rounds.
fn write_rounds(cluster: &Cluster, rounds: &AtomicUsize, stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) {
        let round = rounds.load(Ordering::Relaxed);
        cluster.create_topic(&format!("round-{round}"), 1, 3);
        produce(cluster, &format!("round-{round}"), &values("during", 20));
        produce(cluster, "always", &values(&format!("always {round}"), 20));
        rounds.fetch_add(1, Ordering::Relaxed);
    }
}

/// Waits for a complete round.
fn wait_for_round(rounds: &AtomicUsize) {
    let before = rounds.load(Ordering::Relaxed);
    wait_for("two more rounds", TIMEOUT, || (rounds.load(Ordering::Relaxed) >= before + 2).then_some(()));
}

#[test]
fn the_failure_of_one_etcd_member_of_three_loses_no_record() {
    let mut members = EtcdServer::start_cluster(3);
    let backend = new_cluster(&members);
    members[0].kill();
    let mut cluster = Cluster::start_with(3, &backend, SHORT_LEASE);
    cluster.wait_ready();
    let port = cluster.node(1).http_port();
    wait_for("the endpoint of the failed member to be reported", TIMEOUT, || {
        http_get(port, "/readyz").ok()?.1.contains(&members[0].address()).then_some(())
    });
    cluster.create_topic("always", 3, 3);
    members[0].restart();
    let (rounds, stop) = (AtomicUsize::new(0), AtomicBool::new(false));
    std::thread::scope(|threads| {
        let writer = threads.spawn(|| write_rounds(&cluster, &rounds, &stop));
        wait_for_round(&rounds);
        for member in &mut members[1..] {
            member.kill();
            wait_for_round(&rounds);
            member.restart();
        }
        wait_for_round(&rounds);
        stop.store(true, Ordering::Relaxed);
        writer.join().unwrap();
    });
    let rounds = rounds.into_inner();
    let mut expected: Vec<String> =
        (0..rounds).flat_map(|round| values(&format!("always {round}"), 20)).collect();
    expected.sort();
    assert_eq!(consume(&cluster, "always"), expected);
    for round in 0..rounds {
        assert_eq!(consume(&cluster, &format!("round-{round}")), values("during", 20));
    }
    wait_for("all members to be healthy", TIMEOUT, || {
        let (status, page) = http_get(port, "/readyz").ok()?;
        (status == 200 && page.contains("\"missing\":[]")).then_some(())
    });
}

/// Runs `quorate consensus accept-restore` on a node.
pub(super) fn accept_restore(cluster: &mut Cluster, id: u32) -> Output {
    let file = cluster.node(id).properties().display().to_string();
    let out =
        run(Command::new(binary()).args(["consensus", "accept-restore", &file]), "", Duration::from_secs(90));
    println!("--- accept-restore on node {id} ---\n{}{}", out.stdout, out.stderr);
    out
}

/// Waits until the process exits with an error that contains `word` and the command to run.
pub(super) fn wait_for_fatal_error(cluster: &mut Cluster, id: u32, word: &str) {
    let code = cluster.node(id).wait_exit(Duration::from_secs(30));
    let log = cluster.node(id).log_tail();
    assert_eq!(code, Some(78), "systemd would start the node again: {log}");
    let last = log.lines().last().unwrap_or_default();
    assert!(last.starts_with("quorate: ") && last.contains(word), "{log}");
    assert!(last.contains("quorate consensus accept-restore"), "{log}");
    assert!(!log.contains("panicked"), "{log}");
    // Clears the state of the node, whose process has exited.
    cluster.node(id).kill();
}

/// The stray partition directories of a node.
pub(super) fn stray_dirs(cluster: &mut Cluster, id: u32) -> Vec<PathBuf> {
    let names = std::fs::read_dir(cluster.node(id).data()).unwrap();
    let paths = names.map(|entry| entry.unwrap().path());
    paths.filter(|path| path.to_string_lossy().ends_with("-stray")).collect()
}

/// Waits until a node has a stray directory, and returns all.
pub(super) fn wait_for_strays(cluster: &mut Cluster, id: u32) -> Vec<PathBuf> {
    wait_for("a stray directory", TIMEOUT, || Some(stray_dirs(cluster, id)).filter(|dirs| !dirs.is_empty()))
}

/// A cluster whose etcd was restored from a backup that contains one of its two topics.
struct RestoredCluster {
    members: Vec<EtcdServer>,
    cluster: Cluster,
    before: Vec<String>,
}

impl RestoredCluster {
    fn new() -> Self {
        let mut members = EtcdServer::start_cluster(3);
        let backend = new_cluster(&members);
        let mut cluster = Cluster::start_with(3, &backend, SHORT_LEASE);
        cluster.wait_ready();
        cluster.create_topic("early", 3, 3);
        let mut before = values("before the backup", 50);
        produce(&cluster, "early", &before);
        let engine = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let backup = engine.block_on(members[1].back_up());
        cluster.create_topic("later", 3, 3);
        let after = values("after the backup", 50);
        produce(&cluster, "early", &after);
        produce(&cluster, "later", &after);
        before.extend(after);
        before.sort();
        // The new leaders have epochs that the backup does not contain.
        cluster.node(3).kill();
        produce(&cluster, "early", &values("with two", 20));
        before.extend(values("with two", 20));
        before.sort();
        EtcdServer::restore_cluster(&mut members, &backup);
        Self { members, cluster, before }
    }

    fn start_all(&mut self) {
        for id in self.cluster.ids() {
            self.cluster.node(id).start();
        }
        self.cluster.wait_ready();
    }
}

#[test]
fn after_a_restore_all_brokers_stop_and_accept_restore_recovers_every_acknowledged_record() {
    let mut site = RestoredCluster::new();
    for id in [1, 2] {
        wait_for_fatal_error(&mut site.cluster, id, "rewound");
    }
    // After a restart, the error is the same.
    site.cluster.node(1).start();
    wait_for_fatal_error(&mut site.cluster, 1, "rewound");
    let first = accept_restore(&mut site.cluster, 1);
    assert!(first.ok && first.stdout.contains("generation 2"), "{first:?}");
    let again = accept_restore(&mut site.cluster, 1);
    assert!(again.ok && again.stdout.contains("Nothing to do"), "{again:?}");
    // A node without the new generation stops.
    site.cluster.node(2).start();
    wait_for_fatal_error(&mut site.cluster, 2, "generation 2");
    for (id, remaining) in [(2, json!([3])), (3, json!([]))] {
        let prepared = json!({ "action": "prepared", "generation": 2, "remaining_nodes": remaining });
        assert_stopped_fields(&site.cluster, id, "accept-restore server.properties", prepared);
    }
    site.start_all();
    let mut later = values("after the backup", 50);
    assert_eq!(topics(&site.cluster), ["early", "later"]);
    assert_eq!(consume(&site.cluster, "early"), site.before);
    assert_eq!(consume(&site.cluster, "later"), later);
    for id in [1, 2, 3] {
        assert_eq!(
            stray_dirs(&mut site.cluster, id),
            Vec::<PathBuf>::new(),
            "the recovered metadata contains all partitions"
        );
    }
    produce(&site.cluster, "later", &values("in the new generation", 20));
    site.cluster.create_topic("new", 3, 3);
    produce(&site.cluster, "new", &later);
    assert_eq!(consume(&site.cluster, "new"), later);
    later.extend(values("in the new generation", 20));
    later.sort();
    assert_eq!(consume(&site.cluster, "later"), later);
    // On a running node, the command fails. The new generation survives a restart of all nodes.
    let running = accept_restore(&mut site.cluster, 1);
    assert!(!running.ok && running.stderr.contains("in use by another process"), "{running:?}");
    for id in site.cluster.ids() {
        site.cluster.node(id).kill();
    }
    site.start_all();
    assert_eq!(consume(&site.cluster, "later"), later);
    drop(site.members);
}

/// Starts a node and waits for its fatal error.
fn start_with_fatal_error(cluster: &mut Cluster, id: u32, word: &str) {
    cluster.node(id).start();
    wait_for_fatal_error(cluster, id, word);
}

#[test]
fn killed_brokers_detect_a_restore_and_retain_partitions_that_the_metadata_has_lost() {
    let mut members = EtcdServer::start_cluster(3);
    let mut cluster = Cluster::start_with(3, &new_cluster(&members), SHORT_LEASE);
    cluster.wait_ready();
    cluster.create_topic("early", 1, 3);
    produce(&cluster, "early", &values("early", 20));
    let engine = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let backup = engine.block_on(members[0].back_up());
    let ids = cluster.ids();
    cluster.create_topic("known", 1, 3);
    let known = ids.iter().map(|id| committed_index(&mut cluster, *id)).max().unwrap();
    produce(&cluster, "known", &values("known", 20));
    let mut older_images = Vec::new();
    for id in &ids {
        wait_for_image(&mut cluster, *id, known);
        let newest = image_files(&mut cluster, *id).pop().unwrap();
        older_images.push((newest.clone(), std::fs::read(&newest).unwrap()));
    }
    cluster.create_topic("later", 1, 3);
    produce(&cluster, "later", &values("later", 20));
    ids.iter().for_each(|id| cluster.node(*id).kill());
    EtcdServer::restore_cluster(&mut members, &backup);
    start_with_fatal_error(&mut cluster, 1, "rewound");
    // The latest images are lost, and with them the topic `later`.
    for (id, (path, image)) in ids.iter().zip(&older_images) {
        image_files(&mut cluster, *id).iter().for_each(|image| std::fs::remove_file(image).unwrap());
        std::fs::write(path, image).unwrap();
    }
    start_with_fatal_error(&mut cluster, 2, "rewound");
    for id in &ids {
        let accepted = accept_restore(&mut cluster, *id);
        assert!(accepted.ok && accepted.stdout.contains("later"), "{accepted:?}");
    }
    ids.iter().for_each(|id| cluster.node(*id).start());
    cluster.wait_ready();
    for id in &ids {
        let stray = wait_for_strays(&mut cluster, *id);
        assert!(stray.len() == 1 && stray[0].to_string_lossy().contains("/later-0."), "{stray:?}");
    }
    assert_eq!(topics(&cluster), ["early", "known"]);
    for topic in ["early", "known"] {
        assert_eq!(consume(&cluster, topic), values(topic, 20));
        produce(&cluster, topic, &values("now", 5));
    }
    cluster.create_topic("later", 1, 3);
    produce(&cluster, "later", &values("new", 5));
    assert_eq!(consume(&cluster, "later"), values("new", 5));
    for id in &ids {
        let stray = stray_dirs(&mut cluster, *id);
        let log = std::fs::read(stray[0].join("00000000000000000000.log")).unwrap();
        assert!(String::from_utf8_lossy(&log).contains("later 0019"), "the stray log contains the records");
    }
}

/// Waits until the log or `/readyz` of a node has contained each of `words`.
pub(super) fn wait_for_messages(cluster: &mut Cluster, id: u32, words: &[&str]) {
    let port = cluster.node(id).http_port();
    for word in words {
        wait_for(&format!("'{word}' on node {id}"), Duration::from_secs(30), || {
            let page = http_get(port, "/readyz").unwrap_or_default().1;
            (cluster.node(id).log_tail().contains(word) || page.contains(word)).then_some(())
        });
    }
}

#[test]
fn a_new_cluster_with_the_prefix_of_another_is_rejected_without_disturbing_it() {
    let members = [EtcdServer::start()];
    let backend = new_cluster(&members);
    let mut first = Cluster::start_with(1, &backend, SHORT_LEASE);
    first.wait_ready();
    first.create_topic("mine", 1, 1);
    produce(&first, "mine", &values("mine", 10));
    let mut second = Cluster::start_with(1, &backend, SHORT_LEASE);
    let code = second.node(1).wait_exit(TIMEOUT);
    let log = second.node(1).log_tail();
    assert!(code == Some(1) && log.contains("in use by another cluster"), "{code:?} {log}");
    second.node(1).kill();
    // With the same controllers, as in a copied configuration, the directory ids differ.
    let listed = format!("1@127.0.0.1:{}", first.node(1).port() + 1);
    second.node(1).set("controller.quorum.voters", &listed);
    second.node(1).start();
    wait_for_messages(&mut second, 1, &["another log directory", "consensus.etcd.prefix"]);
    let (status, _) = http_get(second.node(1).http_port(), "/readyz").unwrap();
    assert_ne!(status, 200);
    produce(&first, "mine", &values("still mine", 10));
    assert_eq!(topics(&first), ["mine"]);
    assert_eq!(http_get(first.node(1).http_port(), "/readyz").unwrap().0, 200);
}
