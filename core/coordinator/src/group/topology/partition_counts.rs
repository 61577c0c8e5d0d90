//! Decides the numbers of partitions of internal topics.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::Topology;

/// Numbers of partitions by topic.
pub(in crate::group) type Counts = BTreeMap<Arc<str>, i32>;

/// Returns the number of partitions of a topic that exists.
pub(in crate::group) type Existing<'a> = &'a dyn Fn(&str) -> Option<i32>;

/// Returns the counts of all internal topics, or the reason why the topics do not fit together. The source topics must exist.
pub(in crate::group) fn of_internal_topics(
    topology: &Topology,
    existing: Existing<'_>,
) -> Result<Counts, String> {
    let mut counts = of_repartition_topics(topology, existing)?;
    copartition(topology, existing, &mut counts)?;
    let mut changelogs = Counts::new();
    for subtopology in topology.in_hash_order() {
        let inputs = subtopology.input_topics().map(|topic| count_of(topic, existing, &counts));
        let tasks = inputs.max().unwrap_or_default();
        changelogs.extend(subtopology.changelog_topics.iter().map(|topic| (topic.name.clone(), tasks)));
    }
    counts.extend(changelogs);
    counts.extend(fixed_counts(topology));
    Ok(counts)
}

/// The count of an existing topic, or else the decided one.
pub(in crate::group) fn count_of(topic: &str, existing: Existing<'_>, counts: &Counts) -> i32 {
    existing(topic).or_else(|| counts.get(topic).copied()).unwrap_or_default()
}

/// The repartition topics whose count the application has set.
fn fixed_counts(topology: &Topology) -> Counts {
    let topics = topology.subtopologies.iter().flat_map(|subtopology| &subtopology.repartition_source_topics);
    topics.filter(|topic| topic.partitions != 0).map(|topic| (topic.name.clone(), topic.partitions)).collect()
}

/// Gives each repartition topic the largest count that is known among the inputs of its first writer. Kafka makes passes over
/// all subtopologies; here a subtopology is visited again only when one of its inputs has become known, with the same result.
pub(in crate::group) fn of_repartition_topics(
    topology: &Topology,
    existing: Existing<'_>,
) -> Result<Counts, String> {
    let (ordered, mut counts) = (topology.in_hash_order(), fixed_counts(topology));
    let mut readers: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (position, subtopology) in ordered.iter().enumerate() {
        for topic in &subtopology.repartition_source_topics {
            readers.entry(&topic.name).or_default().push(position);
        }
    }
    let mut visits: BTreeSet<(usize, usize)> = (0..ordered.len()).map(|position| (0, position)).collect();
    let mut decided = BTreeSet::new();
    while let Some((pass, position)) = visits.pop_first() {
        let Some(subtopology) = ordered.get(position).filter(|_| !decided.contains(&position)) else {
            continue;
        };
        let sources = subtopology.source_topics.iter().filter_map(|topic| existing(topic));
        let repartitions = subtopology.repartition_source_topics.iter();
        let repartitions = repartitions.filter_map(|topic| counts.get(&topic.name).copied());
        let Some(count) = sources.chain(repartitions).max() else { continue };
        decided.insert(position);
        for sink in &subtopology.repartition_sink_topics {
            counts.entry(sink.clone()).or_insert(count);
            let waiting = readers.remove(&**sink).into_iter().flatten();
            visits.extend(waiting.map(|reader| (pass + usize::from(reader <= position), reader)));
        }
    }
    let failed = "Failed to compute number of partitions for all repartition topics";
    let mut sinks = ordered.iter().flat_map(|subtopology| &subtopology.repartition_sink_topics);
    if sinks.any(|sink| !counts.contains_key(sink)) {
        return Err(format!("{failed}. There may be loops in the topology that cannot be resolved."));
    }
    if readers.keys().any(|topic| !counts.contains_key(*topic)) {
        return Err(format!("{failed}, because a repartition source topic is never used as a sink topic."));
    }
    Ok(counts)
}

/// Checks that the source topics of each copartition group agree, and adapts its repartition topics to them.
fn copartition(topology: &Topology, existing: Existing<'_>, counts: &mut Counts) -> Result<(), String> {
    let ordered = topology.in_hash_order();
    let repartitions = ordered.iter().flat_map(|subtopology| &subtopology.repartition_source_topics);
    let repartitions: BTreeSet<&Arc<str>> = repartitions.map(|topic| &topic.name).collect();
    let fixed = fixed_counts(topology);
    let all_fixed: BTreeSet<i32> = fixed.keys().map(|topic| count_of(topic, existing, counts)).collect();
    let groups = ordered.iter().flat_map(|subtopology| {
        subtopology.copartition_groups.iter().map(|group| subtopology.topics_of(group).flatten())
    });
    for group in groups {
        let topics = group.map(|topic| (topic.clone(), count_of(topic, existing, counts)));
        let (internal, sources): (Counts, Counts) =
            topics.partition(|(topic, _)| repartitions.contains(topic));
        let count = match (sources.values().next(), internal.values().max()) {
            (None, None) => continue,
            (Some(first), _) if sources.values().all(|count| count == first) => *first,
            (Some(_), _) => return Err(disagreement(&sources)),
            // As in Kafka, the fixed counts of the whole topology apply, and not only those in the group.
            (None, Some(_)) if all_fixed.len() > 1 => return Err(disagreement(&internal)),
            (None, Some(largest)) => *all_fixed.first().unwrap_or(largest),
        };
        for (topic, own) in internal {
            if fixed.contains_key(&topic) && own != count {
                return Err(format!(
                    "Number of partitions [{own}] of repartition topic [{topic}] doesn't match number of partitions [{count}] of the source topic."
                ));
            }
            counts.insert(topic, count);
        }
    }
    Ok(())
}

fn disagreement(topics: &Counts) -> String {
    let topics: Vec<String> = topics.iter().map(|(topic, count)| format!("{topic}={count}")).collect();
    format!("Following topics do not have the same number of partitions: [{{{}}}]", topics.join(", "))
}
