//! The partitions whose offsets are reset.

use std::{
    collections::{BTreeMap, BTreeSet},
    str::FromStr,
};

use crate::{
    cluster::{AttemptError, ClusterClient, TopicDescription},
    offsets::TopicPartition,
};

/// A topic with some of its partitions, or all if there are none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPartitions {
    pub(crate) topic: String,
    pub(crate) partitions: Vec<i32>,
}

impl FromStr for TopicPartitions {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (topic, partitions) = match text.split_once(':') {
            Some((topic, list)) => (topic, list.split(',').map(parse_partition).collect::<Result<_, _>>()?),
            None => (text, Vec::new()),
        };
        if topic.is_empty() {
            return Err("the topic is missing".to_owned());
        }
        Ok(Self { topic: topic.to_owned(), partitions })
    }
}

fn parse_partition(text: &str) -> Result<i32, String> {
    let partition = text.trim().parse().ok().filter(|partition| *partition >= 0);
    partition.ok_or_else(|| format!("'{text}' is not a partition; use TOPIC:0,1"))
}

/// Selects the partitions to reset, with their topics.
pub(super) async fn select(
    cluster: &mut ClusterClient,
    scope: &[TopicPartitions],
    committed: &BTreeMap<TopicPartition, i64>,
) -> Result<(Vec<TopicDescription>, BTreeSet<TopicPartition>), AttemptError> {
    if scope.is_empty() {
        let names: BTreeSet<&String> = committed.keys().map(|(topic, _)| topic).collect();
        let topics = cluster.existing_topics(names).await?;
        let by_name = TopicDescription::by_name(&topics);
        let exists = |(name, index): &TopicPartition| {
            by_name.get(name).is_some_and(|topic| topic.partition(*index).is_some())
        };
        let partitions = committed.keys().filter(|partition| exists(partition)).cloned().collect();
        return Ok((topics, partitions));
    }
    let names: BTreeSet<String> = scope.iter().map(|selected| selected.topic.clone()).collect();
    let names: Vec<String> = names.into_iter().collect();
    let topics = cluster.topics(Some(&names), false).await?;
    let (by_name, mut partitions) = (TopicDescription::by_name(&topics), BTreeSet::new());
    for TopicPartitions { topic, partitions: selected } in scope {
        let omitted =
            TopicDescription { name: topic.clone(), id: Default::default(), partitions: Vec::new() };
        let selected = by_name.get(topic).copied().unwrap_or(&omitted).select_all(selected)?;
        partitions.extend(selected.iter().map(|partition| (topic.clone(), partition.index)));
    }
    Ok((topics, partitions))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_may_have_partitions() {
        let parse = |text: &str| text.parse::<TopicPartitions>();
        let parsed = |topic: &str, partitions: &[i32]| {
            Ok(TopicPartitions { topic: topic.to_owned(), partitions: partitions.to_vec() })
        };
        assert_eq!(parse("orders"), parsed("orders", &[]));
        assert_eq!(parse("orders:0,12"), parsed("orders", &[0, 12]));
        for invalid in ["", ":1", "orders:", "orders:x", "orders:-1"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
