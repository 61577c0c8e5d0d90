//! `kafka-get-offsets`.

use std::{collections::BTreeSet, ops::Range};

use quorate_metadata::internal_topics::is_internal;
use regex::bytes::Regex;

use super::{
    admin::{connect, topic_filter},
    client::{BOOTSTRAP_SERVER, COMMAND_CONFIG},
    options::{Options, Outcome, Rule, number},
    tool::Tool,
};
use crate::{cluster::AttemptError, offsets::list_offsets};

/// The names of the timestamps from -1 downwards.
const TIMES: [&str; 6] =
    ["latest", "earliest", "max-timestamp", "earliest-local", "latest-tiered", "earliest-pending-upload"];

pub(super) const TOOL: Tool = Tool {
    name: "kafka-get-offsets",
    about: "Print offsets of partitions as TOPIC:PARTITION:OFFSET.",
    subcommand: None,
    flags: &[
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        ("topic REGEX", "The topics [default: all]"),
        ("partitions LIST", "The partitions, separated by commas [default: all]"),
        ("topic-partitions LIST", "Topics with partitions or ranges, as in a,b:1,c:0-3,d:5-"),
        (
            "time TIME",
            "latest, earliest, max-timestamp, earliest-local, latest-tiered, earliest-pending-upload, or ms since the Unix epoch [default: latest]",
        ),
        ("exclude-internal-topics", "Omit internal topics"),
    ],
    rules: &[Rule::ExactlyOne("bootstrap-server"), Rule::Excludes("topic-partitions", "topic partitions")],
    run: |options| Box::pin(run(options)),
    report: |message| {
        errorln!("Error occurred: {message}");
        1
    },
};

async fn run(options: &Options) -> Outcome {
    let time = options.value("time").unwrap_or("latest");
    let named = (1..).zip(TIMES).find(|(_, name)| *name == time);
    let timestamp = named.map_or_else(|| number("--time", time), |(position, _): (i64, _)| Ok(-position))?;
    let (filters, with_internal) = (filters(options)?, !options.has("exclude-internal-topics"));
    let mut cluster = connect(options).await?;
    let found = cluster.with_retries(async |cluster| {
        let (topics, mut partitions) = (cluster.topics(None, false).await?, BTreeSet::new());
        for topic in topics.iter().filter(|topic| with_internal || !is_internal(&topic.name)) {
            for (_, range) in filters.iter().filter(|(pattern, _)| pattern.is_match(topic.name.as_bytes())) {
                let indexes = topic.partitions.iter().map(|partition| partition.index);
                partitions.extend(
                    indexes.filter(|index| range.contains(index)).map(|index| (topic.name.clone(), index)),
                );
            }
        }
        if partitions.is_empty() {
            return Err(AttemptError::Fatal(
                "Could not match any topic-partitions with the specified filters".to_owned(),
            ));
        }
        list_offsets(cluster, &topics, &partitions, timestamp).await
    });
    let mut offsets = Vec::from_iter(found.await?.into_iter().filter(|(_, offset)| *offset >= 0));
    offsets.sort_by_cached_key(|((topic, index), _)| format!("{topic}-{index}"));
    offsets.iter().for_each(|((topic, index), offset)| outputln!("{topic}:{index}:{offset}"));
    Ok(())
}

fn filters(options: &Options) -> Outcome<Vec<(Regex, Range<i32>)>> {
    let (topic, partitions) =
        (options.value("topic").unwrap_or_default(), options.value("partitions").unwrap_or_default());
    let rules = match options.value("topic-partitions") {
        Some(list) => Vec::from_iter(list.split(',').map(|rule| rule.split_once(':').unwrap_or((rule, "")))),
        None => partitions.split(',').map(|index| (topic, index)).collect(),
    };
    let bound =
        |text: &str, default| if text.is_empty() { Ok(default) } else { number::<i32>("a partition", text) };
    let filter = |(topic, range): (&str, &str)| {
        let range = match range.split_once('-') {
            Some((first, end)) => bound(first, 0)?..bound(end, i32::MAX)?,
            None => bound(range, 0)?..bound(range, i32::MAX)?.saturating_add(1),
        };
        Ok((topic_filter(if topic.is_empty() { ".*" } else { topic })?, range))
    };
    rules.into_iter().map(filter).collect()
}
