//! `kafka-consumer-groups --reset-offsets`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::{errors::ErrorCode, java_hash::sort_as_hash_map};

use super::{
    admin::{check, check_with_class},
    format::{DEFAULT_BUCKETS, joined, partition_hash, sort_by_name_hash, table},
    group_description::{find, print_error},
    options::{Failure, Options, Outcome, read_text, usage},
};
use crate::{
    Error,
    cluster::{ClusterClient, TopicDescription},
    groups::{Membership, commit_offsets, committed_offsets, reset::TopicPartitions},
    offsets::{EARLIEST, LATEST, TopicPartition, list_offsets, parse_datetime},
};

pub(super) const TARGETS: &str =
    "to-earliest to-latest to-current to-offset to-datetime by-duration shift-by from-file";
/// Kafka's CSV has longer names in quotes.
const UNQUOTED_LENGTH_MAX: usize = 24;

type Offsets = BTreeMap<TopicPartition, i64>;

enum Target {
    /// An offset, which is moved into the log.
    Offset(i64),
    Current,
    Shift(i64),
    /// In ms since the Unix epoch.
    Time(i64),
    /// The offsets by group.
    File(BTreeMap<String, Offsets>),
}

pub(super) async fn run(options: &Options, cluster: &mut ClusterClient, mut groups: Vec<&str>) -> Outcome {
    let target = Target::new(options, cluster.runtime.clock.wall_ms())?;
    if !options.has("dry-run execute") {
        errorln!("WARN: no offset is changed without --execute");
    }
    sort_by_name_hash(&mut groups, DEFAULT_BUCKETS, |name| name);
    let mut rows = Vec::new();
    for group in &groups {
        let state = find(cluster, group).await?.map_or_else(|_| "Dead".to_owned(), |found| found.state);
        if !["Empty", "Dead"].contains(&state.as_str()) {
            print_error(&format!(
                "Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}."
            ));
            continue;
        }
        let mut offsets = Vec::from_iter(reset(options, cluster, group, &target).await?);
        sort_as_hash_map(&mut offsets, DEFAULT_BUCKETS, |(partition, _)| partition_hash(partition));
        let row = |((topic, index), offset): (TopicPartition, i64)| {
            vec![(*group).to_owned(), topic, index.to_string(), offset.to_string()]
        };
        rows.extend(offsets.into_iter().map(row));
    }
    if options.has("export") {
        let skipped = usize::from(options.values("group").len() == 1);
        rows.iter().for_each(|row| {
            outputln!("{}", joined(row.iter().skip(skipped).map(|field| quoted(field)), ","))
        });
    } else if !groups.is_empty() {
        output!("\n{}", table(&[("GROUP", 15), ("TOPIC", 15), ("PARTITION", 10), ("NEW-OFFSET", 0)], &rows));
        return Ok(());
    }
    outputln!("");
    Ok(())
}

impl Target {
    fn new(options: &Options, now_ms: i64) -> Outcome<Self> {
        let value = options.value(TARGETS).unwrap_or_default();
        let invalid = |remedy: String| Failure::Usage(format!("invalid value '{value}': {remedy}"));
        Ok(match TARGETS.split(' ').find(|flag| options.has(flag)).unwrap_or_default() {
            "to-earliest" => Self::Offset(0),
            "to-latest" => Self::Offset(i64::MAX),
            "to-current" => Self::Current,
            "to-offset" => Self::Offset(options.number("to-offset")?.unwrap_or(0)),
            "shift-by" => Self::Shift(options.number("shift-by")?.unwrap_or(0)),
            "to-datetime" => Self::Time(parse_datetime(value).map_err(invalid)?),
            "by-duration" => {
                let duration_ms = quorate_metadata::configs::parse_duration_ms(value)
                    .ok_or_else(|| invalid("use the format P1DT2H3M4S".to_owned()))?;
                Self::Time(now_ms.saturating_sub(duration_ms))
            }
            _ => Self::File(parse_csv(&read_text(value)?, &options.values("group"))?),
        })
    }
}

/// Returns the new offsets of a group, which `--execute` commits.
async fn reset(
    options: &Options,
    cluster: &mut ClusterClient,
    group: &str,
    target: &Target,
) -> Outcome<Offsets> {
    let committed = cluster.with_retries(async |cluster| committed_offsets(cluster, group).await).await?;
    let planned = if let Target::File(groups) = target { groups.get(group) } else { None };
    let partitions = match (planned, target) {
        (Some(planned), _) => planned.keys().cloned().collect(),
        (None, Target::File(_)) => {
            print_error(&format!("No reset plan for group {group} found."));
            return Ok(Offsets::new());
        }
        _ if options.has("all-topics") => committed.keys().cloned().collect(),
        _ => match selected_partitions(options, cluster).await? {
            (partitions, missing) if missing.is_empty() => partitions,
            _ => return Ok(check(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0, None).map(|()| Offsets::new())?),
        },
    };
    let topics = describe_partitions(cluster, &partitions).await?;
    let mut list = async |timestamp: i64| {
        let found = cluster.with_retries(async |cluster| {
            let topics = cluster.existing_topics(topics.iter().map(|topic| &topic.name)).await?;
            list_offsets(cluster, &topics, &partitions, timestamp).await
        });
        found.await
    };
    let (starts, mut offsets) = (list(EARLIEST).await?, list(LATEST).await?);
    // Negative timestamps stand for the ends of the log.
    let at_time =
        if let Target::Time(time_ms) = target { list((*time_ms).max(0)).await? } else { Offsets::new() };
    for (partition @ (topic, index), end) in &mut offsets {
        let wanted = match (target, committed.get(partition), at_time.get(partition)) {
            (Target::Offset(offset), ..) | (Target::Time(_), _, Some(offset @ 0..)) => *offset,
            (Target::Current, current, _) => {
                *end = *current.unwrap_or(&*end);
                continue;
            }
            (Target::Shift(count), Some(current), _) => current.saturating_add(*count),
            (Target::Shift(_), None, _) => {
                return usage(format!("{topic}-{index} has no committed offset to shift"));
            }
            (Target::Time(_), ..) => {
                output!(
                    "\nWarn: Partition {index} from topic {topic} is empty. Falling back to latest known offset.\n"
                );
                *end
            }
            (Target::File(_), ..) => *planned.and_then(|planned| planned.get(partition)).unwrap_or(&*end),
        };
        *end = wanted.min(*end).max(starts.get(partition).copied().unwrap_or(0));
    }
    if options.has("execute") && !offsets.is_empty() {
        let outsider = Membership::none();
        let code = cluster.with_retries(async |cluster| {
            commit_offsets(cluster, (group, &outsider), &topics, &offsets).await
        });
        check(code.await?.0, None)?;
    }
    Ok(offsets)
}

/// Returns the topics of partitions that all exist.
async fn describe_partitions(
    cluster: &mut ClusterClient,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<Vec<TopicDescription>, Error> {
    let names = BTreeSet::from_iter(partitions.iter().map(|(topic, _)| topic));
    let topics =
        cluster.with_retries(async |cluster| cluster.existing_topics(names.iter().copied()).await).await?;
    if topics.len() < names.len() {
        check_with_class(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0, None)
            .map_err(|error| format!("java.util.concurrent.ExecutionException: {error}"))?;
    }
    let by_name = TopicDescription::by_name(&topics);
    let missing = partitions
        .iter()
        .filter(|(name, index)| by_name.get(name).and_then(|topic| topic.partition(*index)).is_none());
    match joined(missing.map(|(topic, index)| format!("{topic}-{index}")), ",") {
        missing if missing.is_empty() => Ok(topics),
        missing => Err(format!("The partitions \"{missing}\" do not exist").into()),
    }
}

/// Returns the partitions of `--topic`, and the topics without a list of partitions that do not exist.
pub(super) async fn selected_partitions(
    options: &Options,
    cluster: &mut ClusterClient,
) -> Outcome<(BTreeSet<TopicPartition>, BTreeSet<String>)> {
    let (mut partitions, mut whole) = (BTreeSet::new(), BTreeSet::new());
    for text in options.values("topic") {
        let selected = text.parse::<TopicPartitions>();
        let selected = selected.map_err(|problem| Failure::Usage(format!("--topic {text}: {problem}")))?;
        partitions.extend(selected.partitions.iter().map(|index| (selected.topic.clone(), *index)));
        whole.extend(selected.partitions.is_empty().then_some(selected.topic));
    }
    for topic in cluster.with_retries(async |cluster| cluster.existing_topics(&whole).await).await? {
        partitions.extend(topic.partitions.iter().map(|partition| (topic.name.clone(), partition.index)));
        whole.remove(&topic.name);
    }
    Ok((partitions, whole))
}

pub(super) fn quoted(field: &str) -> String {
    let needs_quotes = field.len() > UNQUOTED_LENGTH_MAX || field.contains(|letter| letter <= ',');
    if needs_quotes { format!("\"{}\"", field.replace('"', "\"\"")) } else { field.to_owned() }
}

/// Parses lines of `group,topic,partition,offset`. With one `--group`, a line may lack its first field.
pub(super) fn parse_csv(text: &str, groups: &[&str]) -> Outcome<BTreeMap<String, Offsets>> {
    let unquoted = |field: &str| match field.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(inside) => inside.replace("\"\"", "\""),
        None => field.to_owned(),
    };
    let parse = |line: &str| {
        // Only the name of a group can contain a comma.
        let mut fields = line.rsplitn(4, ',');
        let (offset, index) = (fields.next()?.trim().parse().ok()?, fields.next()?.trim().parse().ok()?);
        let topic = unquoted(fields.next()?);
        let only = if let [only] = groups { Some((*only).to_owned()) } else { None };
        Some((fields.next().map(unquoted).or(only)?, (topic, index), offset))
    };
    let mut plan = BTreeMap::<String, Offsets>::new();
    for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
        let Some((group, partition, offset)) = parse(line) else {
            return usage(format!("--from-file: line {number} is not GROUP,TOPIC,PARTITION,OFFSET"));
        };
        plan.entry(group).or_default().insert(partition, offset);
    }
    Ok(plan)
}
