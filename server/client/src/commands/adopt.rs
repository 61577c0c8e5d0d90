//! `quorate topic adopt`: adopts topics whose logs have survived a loss of metadata.

use std::time::Duration;

use quorate_consensus::ids::NodeId;
use quorate_metadata::version::MetadataVersion;
use quorate_protocol::{
    errors::ErrorCode,
    lost_topics::{AdoptTopicsRequest, AdoptTopicsResponse, TopicAdoption},
};
use serde_json::{Value, json};

use super::{Context, args::TopicAdoptArgs};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
    terminal::{Output, json, plural::plural},
};

/// The brokers list their logs, and each topic takes an entry of the metadata log.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) async fn run(args: &TopicAdoptArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let mut request = AdoptTopicsRequest::default();
    request.topics.clone_from(&args.topics);
    request.without = args.without.iter().copied().map(NodeId).collect();
    request.dry_run = args.dry_run;
    let AdoptTopicsResponse { missing_brokers, topics, .. } = send(cx.cluster, &request).await?;
    let is_applied = !args.dry_run && missing_brokers.is_none();
    let items = topics.iter().map(|topic| {
        json::merged(topic_json(topic), json!({ "adopted": is_applied && topic.obstacle.is_none() }))
    });
    let fields =
        json!({ "dry_run": args.dry_run, "topics": Vec::from_iter(items), "problem": missing_brokers });
    cx.out.print(Output::lines(fields, lines(&topics, if is_applied { "adopted" } else { "can adopt" })));
    if let Some(missing) = missing_brokers {
        return Err(format!(
            "nothing was adopted, because further logs may exist: {missing}. Start all brokers, or give up the logs of one with \
             --without NODE"
        ).into());
    }
    if is_applied && topics.iter().any(|topic| topic.obstacle.is_none()) {
        outputln!(
            "A lost topic has lost its configs, and keeps all records until you set them. Empty partitions at its end leave no \
             trace: check the partition count."
        );
    }
    if args.topics.is_empty() && topics.is_empty() {
        cx.out.line("nothing to adopt");
    }
    let unmatched =
        args.topics.iter().filter(|named| !topics.iter().any(|one| [&one.name, &one.id].contains(named)));
    check_known(cx.cluster, unmatched.collect()).await?;
    match topics.iter().filter(|topic| topic.obstacle.is_some()).count() {
        0 => Ok(()),
        count => Err(format!("{} cannot be adopted", plural(count, "topic")).into()),
    }
}

/// A repetition finds only the topics that are still lost.
pub(super) async fn send(
    cluster: &mut ClusterClient,
    request: &AdoptTopicsRequest,
) -> Result<AdoptTopicsResponse, Error> {
    let attempt = async |cluster: &mut ClusterClient| {
        let response = cluster.send_own(request, MetadataVersion::Adoptions, ADOPTION_TIMEOUT).await?;
        match (response.error, &response.message) {
            (ErrorCode::BROKER_NOT_AVAILABLE, Some(message)) => Err(AttemptError::Retriable(message.clone())),
            (error, message) => AttemptError::check(error, "the adoption", message.as_deref()),
        }?;
        Ok(response)
    };
    cluster.with_retries(attempt).await
}

pub(super) fn topic_json(topic: &TopicAdoption) -> Value {
    json!({ "topic": topic.name, "topic_id": topic.id, "text": topic.description, "problem": topic.obstacle })
}

/// Returns a line for each topic, which begins with `verb` unless it has an obstacle.
pub(super) fn lines(topics: &[TopicAdoption], verb: &str) -> impl Iterator<Item = String> {
    topics.iter().map(move |TopicAdoption { description, obstacle, .. }| match obstacle {
        None => format!("{verb} {description}"),
        Some(obstacle) => format!("cannot adopt {description}: {obstacle}"),
    })
}

/// A topic without lost logs was adopted before, or is misspelled.
async fn check_known(cluster: &mut ClusterClient, names: Vec<&String>) -> Result<(), Error> {
    if names.is_empty() {
        return Ok(());
    }
    let known = cluster.with_retries(async |cluster| cluster.topics(None, false).await).await?;
    for name in names {
        if !known.iter().any(|topic| topic.name == *name || topic.id.to_string() == *name) {
            return Err(format!(
                "no broker has a log of topic '{name}'; 'quorate topic adopt --dry-run' lists all"
            )
            .into());
        }
        outputln!("nothing to adopt: topic '{name}' has all partitions that have logs");
    }
    Ok(())
}
