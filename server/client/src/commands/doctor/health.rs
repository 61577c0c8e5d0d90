//! The checks of a cluster's state: controller, disks, partitions, brokers and clocks.

use std::collections::BTreeMap;

use quorate_metadata::{
    balancer::DemotedBroker,
    configs::{CONTROLLER_KEYS, resource_type::TOPIC},
};
use quorate_protocol::{apis::ApiKey, bodies::describe_quorum_response::PartitionData, errors::ErrorCode};
use serde_json::{Value, json};

use super::{
    brokers::{Broker, CLEANUP_PAUSED, MIN_ISR},
    report::{Checked, Passed, Problem},
};
use crate::{
    Error,
    cluster::{
        ADD_LISTENER, AttemptError, ClusterClient, LACKS_LISTENER, PartitionDescription, TopicDescription,
        configs_request,
        describe_quorum::{describe_request, is_missing, metadata_partition, tagged_report, warnings},
    },
    commands::reassign::unavailable_brokers,
    disks::{Disks, FREE_SPACE, MIB},
    offsets::{EARLIEST, list_offsets},
    reassign::{
        Assignments, adding_replicas, balancer::demoted_brokers, balancer_status, balancer_summary,
        running_brokers,
    },
    terminal::{Printer, json, plural::plural, table::list},
    topics::all_partitions,
};

/// A disk with less free space causes a warning.
const FREE_PERCENT_MIN: i64 = 10;
/// Far more than clocks with NTP differ.
const SKEW_MS_MAX: u64 = 2000;

const START_CONTROLLERS: &str = "start a majority of the controllers, and etcd with consensus=etcd; check the network between them. If half \
     of the voters of a Raft backend have lost their disks, or etcd its data, use 'quorate consensus recover': see docs/recovery.md";

/// The milliseconds by which the clock of each broker is ahead of this host's.
pub(super) type ClockSkews = BTreeMap<i32, i64>;

pub(super) async fn controller(
    cluster: &mut ClusterClient,
    brokers: &[Broker],
    out: &mut Printer,
) -> Checked {
    if brokers.iter().all(|broker| broker.client.version(ApiKey::DESCRIBE_QUORUM).is_none()) {
        return Ok(Passed::warning("not checked: the cluster uses ZooKeeper"));
    }
    let described = cluster.with_retries(async |cluster| {
        let response = cluster.send_to_controller(&describe_request()).await?;
        Ok((metadata_partition(&response).map_err(AttemptError::Retriable)?.clone(), response))
    });
    let (quorum, response) = described.await.map_err(|error| Problem::new(error, START_CONTROLLERS))?;
    if let Some(fault) = tagged_report(&response).and_then(|report| report.problem) {
        return Err(Problem::new(fault, "see the log of the active controller, and docs/recovery.md"));
    }
    out.set(json!({ "controller": quorum.leader_id.0 }));
    let summary = format!("node {} is active", quorum.leader_id.0);
    if let Some(voter) = missing_voter(&quorum) {
        return Ok(Passed::warning(format!(
            "{summary}, and has no contact with voter {voter}: start it; if it is running, check its log"
        )));
    }
    Ok(Passed::ok(summary).with_warnings(warnings(&response).chain(differing_key(&quorum, brokers))))
}

/// Describes a key whose effect changes with the active controller. Only voters that are brokers can be asked.
fn differing_key(quorum: &PartitionData, brokers: &[Broker]) -> Option<String> {
    let is_voter =
        |broker: &&Broker| quorum.current_voters.iter().any(|voter| voter.replica_id.0 == broker.id);
    CONTROLLER_KEYS.into_iter().find_map(|(key, _)| {
        let voters = brokers.iter().filter(is_voter);
        let mut values = voters.filter_map(|voter| Some((voter.id, voter.config::<String>(key)?)));
        let (first, value) = values.next()?;
        let (other, other_value) = values.find(|(_, other)| *other != value)?;
        Some(format!(
            "{key} is {value} on node {first} and {other_value} on node {other}: set one value on all controllers"
        ))
    })
}

fn missing_voter(quorum: &PartitionData) -> Option<i32> {
    // The time of the leader, because the clock of this host may differ.
    let now_ms = quorum.current_voters.iter().map(|voter| voter.last_fetch_timestamp).max()?;
    quorum.current_voters.iter().find(|voter| is_missing(voter, now_ms)).map(|voter| voter.replica_id.0)
}

pub(super) async fn brokers(cluster: &mut ClusterClient) -> Checked {
    let found = cluster.with_retries(unavailable_brokers).await?;
    Ok(if found.is_empty() { Passed::ok("all are running") } else { Passed::warning(found.join(". ")) })
}

pub(super) async fn disks(brokers: &[Broker], out: &mut Printer) -> Checked {
    let mut volumes = Vec::new();
    for broker in brokers {
        let disks = Disks::describe(&broker.client, broker.id).await.map_err(Problem::unexpected)?;
        for directory in &disks.directories {
            let name = disks.name(directory);
            let (error, free) = (ErrorCode(directory.error_code), directory.usable_bytes);
            let fields = json!({
                "broker": broker.id,
                "log_dir": directory.log_dir.as_str(),
                "usable_bytes": json::known(free),
                "total_bytes": json::known(directory.total_bytes),
            });
            out.push("log_dirs", fields);
            if !error.is_none() {
                let remedy = "mount or replace the disk, and restart the broker";
                return Err(Problem::new(format!("{name} is offline: {error}"), remedy));
            }
            if disks.is_full(directory) {
                let finding = format!(
                    "{name} is full: {} MiB are free, {} MiB are required",
                    free / MIB,
                    disks.required_mib()
                );
                return Err(Problem::new(finding, FREE_SPACE));
            }
            if free >= 0 && directory.total_bytes > 0 {
                volumes.push((free.saturating_mul(100) / directory.total_bytes, free / MIB, name));
            }
        }
    }
    let Some((percent, free_mib, name)) = volumes.into_iter().min() else {
        return Ok(Passed::warning("no broker reports its free space"));
    };
    let summary = format!("the fullest has {percent} % free ({free_mib} MiB): {name}");
    Ok(Passed::ok(summary).with_warnings((percent < FREE_PERCENT_MIN).then_some(FREE_SPACE)))
}

/// Returns `None` if the cluster has no balancer.
pub(super) async fn balancer(cluster: &mut ClusterClient) -> Option<Checked> {
    let status = cluster.with_retries(balancer_status).await.transpose()?;
    Some(status.map_err(|error| Problem::new(error, START_CONTROLLERS)).map(|status| {
        let demoted = status.demoted.iter().map(DemotedBroker::describe);
        let blockers = status.blockers.iter().map(|blocker| blocker.text.clone());
        Passed::ok(
            [balancer_summary(&status)].iter().chain(&status.waits).cloned().collect::<Vec<_>>().join("; "),
        )
        .with_warnings(demoted.chain(blockers))
    }))
}

pub(super) async fn partitions(cluster: &mut ClusterClient, out: &mut Printer) -> Checked {
    let mut topics = cluster.with_retries(async |cluster| cluster.topics(None, false).await).await?;
    if let Some(node) = cluster.broker_without_listener(&topics) {
        return Err(Problem::new(format!("broker {node} {LACKS_LISTENER}"), ADD_LISTENER));
    }
    let adding = cluster.with_retries(adding_replicas).await;
    let adding = adding.map_err(|error| Problem::new(error, START_CONTROLLERS))?;
    let lowered = lowered_min_isr(cluster, &topics, &adding).await?;
    for topic in &mut topics {
        for partition in &mut topic.partitions {
            let adding = adding.get(&(topic.name.clone(), partition.index));
            partition.replicas.retain(|node| adding.is_none_or(|adding| !adding.contains(node)));
        }
    }
    let demoted = demoted_brokers(cluster).await;
    // One for each partition that is under-replicated.
    let (mut remedies, total) = (Vec::new(), count_partitions(&topics, out));
    for topic in &topics {
        let degraded: Vec<_> = topic.partitions.iter().filter(is_degraded).collect();
        if degraded.is_empty() {
            continue;
        }
        let min_isr = cluster.with_retries(async |cluster| min_isr(cluster, &topic.name).await).await?;
        for partition in degraded {
            let name = format!("{}-{}", topic.name, partition.index);
            if partition.leader < 0 {
                let running = cluster.with_retries(running_brokers).await?;
                let remedy = restore_leader(partition, &running);
                return Err(Problem::new(format!("{name} has no leader"), remedy));
            }
            if partition.isr.len() < min_isr {
                let isr = plural(partition.isr.len(), "in-sync replica");
                let finding = format!("{name} rejects acks=all: it has {isr}, and {MIN_ISR} is {min_isr}");
                return Err(Problem::new(finding, restore_replicas(partition, &demoted)));
            }
            remedies.push(format!("for {name}, {}", restore_replicas(partition, &demoted)));
        }
    }
    let remedy =
        "the log of the leader names the cause and the remedy: its files may be damaged, denied or removed";
    cluster.with_retries(read_sole_leaders).await.map_err(|error| Problem::new(error, remedy))?;
    let summary = format!("{} of {total} are under-replicated", remedies.len());
    Ok(Passed::ok(summary).with_warnings(remedies.first()).with_warnings(lowered))
}

fn is_degraded(partition: &&PartitionDescription) -> bool {
    partition.leader < 0 || partition.replicas.iter().any(|node| !partition.isr.contains(node))
}

/// Returns the number of partitions. The result of `--json` gets it too, and all that lack a replica or a leader.
fn count_partitions(topics: &[TopicDescription], out: &mut Printer) -> usize {
    let total = topics.iter().map(|topic| topic.partitions.len()).sum();
    let degraded = all_partitions(topics).filter(|(_, partition)| is_degraded(partition));
    let degraded = degraded.map(|((topic, index), PartitionDescription { leader, replicas, isr, .. })| {
        json!({ "topic": topic, "partition": index, "leader": json::known(*leader), "replicas": replicas, "isr": isr })
    });
    out.set(json!({ "partition_count": total, "under_replicated_partitions": Value::from_iter(degraded) }));
    total
}

/// Describes the first partition whose replicas are fewer than `min.insync.replicas` until others are added, as after a recovery.
async fn lowered_min_isr(
    cluster: &mut ClusterClient,
    topics: &[TopicDescription],
    adding: &Assignments,
) -> Result<Option<String>, Error> {
    for topic in topics {
        let kept = topic.partitions.iter().filter_map(|partition| {
            let adding =
                adding.get(&(topic.name.clone(), partition.index)).filter(|adding| !adding.is_empty())?;
            Some((partition.replicas.len().saturating_sub(adding.len()), partition.index, adding))
        });
        let Some((kept, index, adding)) = kept.min() else { continue };
        let min_isr = cluster.with_retries(async |cluster| min_isr(cluster, &topic.name).await).await?;
        if kept < min_isr {
            return Ok(Some(format!(
                "{}-{index} acknowledges records with {}, below {MIN_ISR}={min_isr}, until the brokers {} have caught up: start \
                 or replace them",
                topic.name,
                plural(kept, "replica"),
                list(adding)
            )));
        }
    }
    Ok(None)
}

/// Describes the pause that follows a loss of metadata.
pub(super) fn paused_cleanup(brokers: &[Broker]) -> Option<Passed> {
    brokers.iter().any(|broker| broker.config(CLEANUP_PAUSED) == Some(true)).then(|| {
        Passed::warning(
            "retention and compaction are paused, so disks fill up: run 'quorate consensus resume-cleanup'",
        )
    })
}

/// Requests an offset of each partition whose ISR is only its leader: the metadata names that one even if its log is unreadable.
async fn read_sole_leaders(cluster: &mut ClusterClient) -> Result<(), AttemptError> {
    let topics = cluster.topics(None, false).await?;
    let sole = all_partitions(&topics).filter(|(_, partition)| partition.isr == [partition.leader]);
    list_offsets(cluster, &topics, &sole.map(|(name, _)| name).collect(), EARLIEST).await?;
    Ok(())
}

fn restore_leader(partition: &PartitionDescription, running: &[i32]) -> String {
    const SEE: &str = "see 'Partitions without a leader' in docs/operations.md";
    // The replicas of a broker that is shutting down are not offline yet.
    let is_stopped = |node: &&i32| partition.offline.contains(node) || !running.contains(node);
    let stopped: Vec<String> = partition.replicas.iter().filter(is_stopped).map(i32::to_string).collect();
    match stopped.as_slice() {
        [] => format!("its brokers are running, but each may lack records: {SEE}"),
        [node] => format!("start broker {node}; if it is running, check its log; if it is lost, {SEE}"),
        _ => format!("start brokers {}; if they are lost, {SEE}", stopped.join(" and ")),
    }
}

fn restore_replicas(partition: &PartitionDescription, demoted: &[i32]) -> String {
    let missing = partition.replicas.iter().filter(|node| !partition.isr.contains(node));
    if missing.clone().all(|node| demoted.contains(node)) {
        return format!("check the disks of the demoted broker {}", list(missing));
    }
    format!(
        "start broker {}; if it is running, check its log, and that it reaches the inter-broker listener of broker {}; if it is \
         lost, run 'quorate broker drain'",
        missing.map(i32::to_string).collect::<Vec<_>>().join(" or "),
        partition.leader
    )
}

async fn min_isr(cluster: &mut ClusterClient, topic: &str) -> Result<usize, AttemptError> {
    let response = cluster.send(&configs_request(TOPIC, [topic], Some(&[MIN_ISR]))).await?;
    let mut configs = response.results.iter().flat_map(|result| &result.configs);
    configs.find_map(|config| config.value.as_ref()?.parse().ok()).ok_or_else(|| {
        AttemptError::Retriable(format!("DescribeConfigs returns no {MIN_ISR} for topic '{topic}'"))
    })
}

pub(super) fn clocks(skews: &ClockSkews, out: &mut Printer) -> Checked {
    let items = skews.iter().map(|(broker, skew)| json!({ "broker": broker, "skew_ms": skew }));
    out.set(json!({ "clock_skews": Vec::from_iter(items) }));
    let largest = skews.iter().max_by_key(|(_, skew)| skew.unsigned_abs());
    if let Some((broker, skew)) = largest.filter(|(_, skew)| skew.unsigned_abs() > SKEW_MS_MAX) {
        let direction = if *skew > 0 { "ahead of" } else { "behind" };
        let seconds = skew.unsigned_abs().div_ceil(1000);
        return Err(Problem::new(
            format!("the clock of broker {broker} is {seconds} s {direction} the clock of this host"),
            "synchronize both with NTP: retention and the validation of timestamps depend on them",
        ));
    }
    Ok(Passed::ok(format!("{} within {SKEW_MS_MAX} ms of this host", plural(skews.len(), "broker"))))
}
