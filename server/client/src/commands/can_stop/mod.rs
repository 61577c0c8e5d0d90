//! `quorate broker can-stop`: checks that a stop leaves every partition its minimum ISR, and the controllers their quorum.
//!
//! It uses only requests that earlier releases serve, because it also guards the upgrade from them.

mod rules;
#[cfg(test)]
mod rules_test;

use std::{collections::BTreeSet, time::Duration};

use quorate_metadata::configs::{items, keys};
use quorate_protocol::{bodies::describe_quorum_response::ReplicaState, tags::TAG_PROBLEM};
use serde_json::{Value, json};

use self::rules::{Partition, Quorum, State, Verdict, Voter};
use super::{Context, args::CanStopArgs};
use crate::{
    Error,
    brokers::describe_configs,
    cluster::{
        AttemptError, ClusterClient,
        describe_quorum::{describe_request, metadata_partition, tagged_report},
    },
    reassign::{
        balancer::demoted_brokers,
        requests::{adding_replicas, has_hidden_topics, min_isrs},
    },
    terminal::{json, table::list},
};

/// The pause after a refusal. Each attempt reads all partitions.
const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// Several of the longest intervals between the heartbeats of a broker, or those of Raft.
const CONTACT_AGE_MS_MAX: i64 = 3000;

pub(super) async fn run(args: &CanStopArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    cx.out.set(json!({ "can_stop": false }));
    let mut is_announced = false;
    let checked = cx.cluster.with_retries(async |cluster| {
        let state = read(cluster).await?;
        if let Some(node) = args.nodes.iter().find(|node| !state.nodes.contains(node)) {
            let known = list(&state.nodes);
            return Err(AttemptError::Fatal(format!(
                "unknown node {node}: the cluster has the nodes {known}"
            )));
        }
        let stops: Vec<BTreeSet<i32>> = match args.each {
            true => state.nodes.iter().map(|node| [*node].into()).collect(),
            false => vec![args.nodes.iter().copied().collect()],
        };
        let verdict = state.check(&stops);
        cx.out.set(fields(&state, &stops, &verdict));
        if verdict.obstacles.is_empty() {
            return Ok((stops, verdict.warnings));
        }
        let mut obstacles = verdict.obstacles.join("; ");
        for node in demoted_brokers(cluster).await {
            obstacles += &format!(
                "; broker {node} is demoted for a slow disk, and 'quorate rebalance --hold DURATION' lets it join its ISRs"
            );
        }
        if !std::mem::replace(&mut is_announced, true) && !cluster.timeout.is_zero() {
            outputln!("waiting up to {} s: {obstacles}", cluster.timeout.as_secs());
        }
        cluster.runtime.clock.sleep(POLL_INTERVAL).await;
        Err(AttemptError::Retriable(format!(
            "{obstacles}. Stop fewer nodes at a time, or wait until the others are back: see 'quorate doctor'"
        )))
    });
    let (stops, warnings) = checked.await?;
    for warning in warnings {
        outputln!("warning: {warning}");
    }
    let manner = if args.each { ", one at a time" } else { "" };
    cx.out.line(format!("node {} can stop{manner}", list(stops.iter().flatten())));
    Ok(())
}

fn fields(state: &State, stops: &[BTreeSet<i32>], verdict: &Verdict) -> Value {
    let partitions = state.endangered(stops).map(|one| {
        let fields =
            json!({ "isr": one.isr, "min_isr": one.min_isr, "replication_factor": one.replication_factor });
        json::merged(json::partition(&one.name), fields)
    });
    json!({
        "can_stop": verdict.obstacles.is_empty(),
        "nodes": Vec::from_iter(stops.iter().flatten()),
        "endangered_partitions": Vec::from_iter(partitions),
        "endangers_quorum": stops.iter().any(|stop| state.quorum.needs(stop)),
        "obstacles": verdict.obstacles,
        "warnings": verdict.warnings,
    })
}

async fn read(cluster: &mut ClusterClient) -> Result<State, AttemptError> {
    // A quorum confirms this response, and the broker sends it when its image is as new as the controller's.
    adding_replicas(cluster).await?;
    if has_hidden_topics(cluster).await? {
        let problem = "this user may not describe some topics, whose partitions may need the node";
        return Err(AttemptError::Denied(problem.to_owned()));
    }
    let (quorum, nodes) = read_quorum(cluster).await?;
    let topics = cluster.topics(None, false).await?;
    // Read after the topics, so that the replicas of a reassignment that starts meanwhile are known as added.
    let (adding, min_isrs) = (adding_replicas(cluster).await?, min_isrs(cluster).await?);
    let mut partitions = Vec::new();
    for topic in topics {
        // The topic was deleted meanwhile.
        let Some(&min_isr) = min_isrs.get(&topic.name) else { continue };
        for partition in topic.partitions {
            let adding = adding.get(&(topic.name.clone(), partition.index)).map_or(&[][..], Vec::as_slice);
            partitions.push(Partition {
                name: format!("{}-{}", topic.name, partition.index),
                replication_factor: partition.replicas.iter().filter(|node| !adding.contains(node)).count(),
                isr: partition.isr,
                min_isr,
            });
        }
    }
    Ok(State { nodes, partitions, quorum })
}

/// Returns the quorum, and the ids of all brokers and controllers.
async fn read_quorum(cluster: &mut ClusterClient) -> Result<(Quorum, BTreeSet<i32>), AttemptError> {
    let response = cluster.send_to_controller(&describe_request()).await?;
    let described = metadata_partition(&response).map_err(|reason| AttemptError::no_controller(&reason))?;
    // The time of the leader, because the clock of this host may differ.
    let now_ms = described.current_voters.iter().map(|voter| voter.last_fetch_timestamp).max().unwrap_or(0);
    let voters =
        described.current_voters.iter().map(|voter| (voter.replica_id.0, voter_state(voter, now_ms)));
    let listed = listed_controllers(cluster).await?;
    let members =
        described.current_voters.iter().chain(&described.observers).map(|member| member.replica_id.0);
    let listed_ids = listed.iter().filter_map(|item| item.split_once('@')?.0.parse().ok());
    let is_external = tagged_report(&response).is_some_and(|report| report.backend == "etcd");
    Ok((
        Quorum { voters: voters.collect(), listed: listed.len(), is_external },
        members.chain(listed_ids).collect(),
    ))
}

/// A standby controller on etcd that is no broker has no contact with the active one. It is listed while its lease lasts.
fn voter_state(voter: &ReplicaState, now_ms: i64) -> Voter {
    let contact_age_ms = (voter.last_fetch_timestamp >= 0).then(|| now_ms - voter.last_fetch_timestamp);
    if voter.unknown_tagged_fields.contains_key(&TAG_PROBLEM) || contact_age_ms > Some(CONTACT_AGE_MS_MAX) {
        Voter::Down
    } else if contact_age_ms.is_some() && voter.last_caught_up_timestamp < 0 {
        Voter::Lagging
    } else {
        Voter::CaughtUp
    }
}

/// Returns the controllers in the configuration of a broker. On etcd, nothing else has those that are down.
async fn listed_controllers(cluster: &mut ClusterClient) -> Result<Vec<String>, AttemptError> {
    let names = [keys::CONTROLLER_QUORUM_VOTERS.name, keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name];
    let node = cluster.brokers().await?.first().copied();
    let node = node.ok_or_else(|| AttemptError::Retriable("no broker is running".to_owned()))?;
    let client = cluster.broker(node).await?;
    let values = cluster.check_result(&client, describe_configs(&client, node, names).await)?;
    let values =
        values.map_err(|code| AttemptError::new(code, &format!("the configs of broker {node}"), None))?;
    let mut lists = names.iter().filter_map(|name| values.get(*name)).map(|value| items(value));
    Ok(lists.find(|list| !list.is_empty()).unwrap_or_default().into_iter().map(str::to_owned).collect())
}
