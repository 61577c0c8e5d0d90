//! `quorate topic elect-leaders`: preferred and unclean elections.

use std::{collections::BTreeMap, time::Duration};

use quorate_metadata::command::Election;
use quorate_protocol::errors::ErrorCode;
use serde_json::json;

use super::unhealthy::note_hidden_topics;
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, PartitionDescription},
    commands::{Context, args::ElectLeadersArgs},
    offsets::TopicPartition,
    reassign::{balancer::demoted_brokers, elections},
    terminal::{
        Output,
        confirmation::confirm,
        plural::plural,
        table::{cell_or, list, table},
    },
};

/// The time for which the result waits for the metadata of a broker that lags behind the controller.
const METADATA_TIMEOUT: Duration = Duration::from_secs(3);

type Partitions = BTreeMap<TopicPartition, PartitionDescription>;

pub(crate) async fn run(args: &ElectLeadersArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let election = if args.unclean { Election::Unclean } else { Election::Preferred };
    let mut before = cx.cluster.with_retries(async |cluster| selected(args, cluster).await).await?;
    if args.topic.is_none() {
        note_hidden_topics(cx.cluster).await;
    }
    before.retain(|_, partition| is_needed(election, partition));
    cx.out.set(json!({ "unclean": args.unclean, "dry_run": args.dry_run, "partitions": [] }));
    if before.is_empty() {
        let leader = if args.unclean { "a leader" } else { "its preferred leader" };
        cx.out.line(format!("no election is needed: each partition has {leader}"));
        return Ok(());
    }
    let partitions = plural(before.len(), "partition");
    if args.dry_run {
        cx.out.print(leaders(&before, &before, &BTreeMap::new()));
        cx.out.line(format!("dry run: {partitions} would have an election"));
        return Ok(());
    }
    if args.unclean && !args.yes {
        let rows = before
            .iter()
            .map(|((topic, index), one)| [topic.clone(), index.to_string(), list(&one.replicas)]);
        output!("{}", table(["TOPIC", "PARTITION", "REPLICAS"], &Vec::from_iter(rows)));
        outputln!("In {partitions}, the records that the running replicas lack are lost for good.");
        confirm()?;
    }
    let failed = elections::elect(cx.cluster, election, &Vec::from_iter(before.keys().cloned())).await?;
    let is_pending = |(name, partition): (&TopicPartition, &PartitionDescription)| {
        before.contains_key(name) && !failed.contains_key(name) && is_needed(election, partition)
    };
    cx.cluster.timeout = METADATA_TIMEOUT;
    let mut after = Partitions::new();
    let settled = cx.cluster.with_retries(async |cluster| {
        after = selected(args, cluster).await?;
        if after.iter().any(is_pending) { Err(AttemptError::Retriable(String::new())) } else { Ok(()) }
    });
    // The elections are committed, whatever the metadata shows.
    drop(settled.await);
    cx.out.print(leaders(&before, &after, &failed));
    cx.out.line(format!("elected {}", plural(before.len() - failed.len(), "leader")));
    if failed.is_empty() {
        return Ok(());
    }
    let remedy = match demoted_brokers(cx.cluster).await.first().filter(|_| !args.unclean) {
        Some(node) => format!("broker {node} is demoted for a slow disk; see 'quorate doctor'"),
        None => "start their brokers, and repeat it".to_owned(),
    };
    Err(format!("the election has failed in {} of {partitions}: {remedy}", failed.len()).into())
}

fn is_needed(election: Election, partition: &PartitionDescription) -> bool {
    match election {
        Election::Preferred => partition.replicas.first() != Some(&partition.leader),
        Election::Unclean => partition.leader < 0 && !partition.lacks_listener,
    }
}

async fn selected(args: &ElectLeadersArgs, cluster: &mut ClusterClient) -> Result<Partitions, AttemptError> {
    let mut partitions = Partitions::new();
    for topic in cluster.topics(args.topic.as_ref().map(std::slice::from_ref), false).await? {
        let own = topic.select_all(&args.partitions)?;
        partitions.extend(own.into_iter().map(|one| ((topic.name.clone(), one.index), one.clone())));
    }
    Ok(partitions)
}

fn leaders(before: &Partitions, after: &Partitions, failed: &BTreeMap<TopicPartition, ErrorCode>) -> Output {
    let rows = before.iter().map(|(name @ (topic, index), partition)| {
        let leader = after.get(name).and_then(|now| now.reachable_leader().ok());
        let error = failed.get(name).map(|error| match *error {
            ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE => "the preferred leader is not in sync",
            _ => "no running replica can lead",
        });
        row! {
            "topic": topic, "partition": index, "replicas": partition.replicas,
            "leader": leader => cell_or(leader, "none"), "error": error,
        }
    });
    Output::table("partitions", ["TOPIC", "PARTITION", "REPLICAS", "LEADER", "NOTE"], rows)
}
