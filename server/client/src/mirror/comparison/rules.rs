//! Lists the differences between the cluster that applications leave, the origin, and their destination. Pure.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_metadata::{
    configs::{
        items,
        keys::{GROUP_MIN_SESSION_TIMEOUT_MS, OFFSETS_RETENTION_MINUTES, topic},
    },
    mirror::{TopicOptions, is_local_config},
};

use super::{
    access,
    description::{Description, SETTINGS, Topic},
};
use crate::mirror::{
    difference_kind::DifferenceKind,
    topic_configs::{Overrides, is_equal},
    wording::some_of,
};

/// The keys with which a lower value deletes records or tombstones earlier. A negative value is no limit.
const RETENTIONS: [(&str, &str); 4] = [
    (topic::RETENTION_MS.key.name, "delete"),
    (topic::RETENTION_BYTES.key.name, "delete"),
    (topic::DELETE_RETENTION_MS.key.name, "compact"),
    (topic::MIN_COMPACTION_LAG_MS.key.name, "compact"),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::mirror) struct Difference {
    pub(in crate::mirror) kind: DifferenceKind,
    /// Empty if it concerns no topic.
    pub(in crate::mirror) topic: String,
    pub(in crate::mirror) text: String,
    /// It loses data, safety or protection.
    pub(in crate::mirror) is_loss: bool,
}

/// The move that a command was asked for.
#[derive(Debug, Default)]
pub(super) struct Move {
    pub(super) topics: BTreeMap<String, Wanted>,
    /// From this cluster to the source.
    pub(super) is_return: bool,
    /// The applications have stopped, and all records and offsets should have arrived.
    pub(super) is_complete: bool,
    /// The mirror copies the ACLs of the source.
    pub(super) has_copied_access: bool,
    /// The copies do not exist yet.
    pub(super) is_preview: bool,
    /// The principal with which a return writes to the source, if its client file shows that.
    pub(super) writer: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Wanted {
    pub(super) options: Arc<TopicOptions>,
    /// The destination had the topic before, and keeps the replicas that it has had.
    pub(super) keeps_replicas: bool,
}

/// Collects the differences of one topic.
pub(super) struct Found<'a> {
    all: &'a mut Vec<Difference>,
    topic: &'a str,
    /// The origin and the destination, each as it ends a sentence.
    pub(super) places: [&'static str; 2],
}

impl Difference {
    pub(in crate::mirror) fn new(kind: DifferenceKind, topic: &str, is_loss: bool, text: String) -> Self {
        Self { kind, topic: topic.to_owned(), text, is_loss }
    }

    /// Returns the difference of a topic that moves with only some of its groups.
    pub(in crate::mirror) fn of_groups(topic: &str, options: &TopicOptions) -> Option<Self> {
        let text =
            || format!("only the groups of --groups have their offsets: [{}]", some_of(&options.groups));
        (!options.selects_group("*")).then(|| Self::new(DifferenceKind::Offsets, topic, false, text()))
    }
}

impl Found<'_> {
    pub(super) fn add(&mut self, kind: DifferenceKind, is_loss: bool, text: String) {
        self.all.push(Difference::new(kind, self.topic, is_loss, text));
    }

    fn unequal(&mut self, kind: DifferenceKind, is_loss: bool, name: &str, [before, after]: [&str; 2]) {
        let [origin, destination] = self.places;
        let [before, after] = [before, after].map(|value| if value.is_empty() { "empty" } else { value });
        self.add(kind, is_loss, format!("{name} is {before} {origin}, and {after} {destination}"));
    }
}

pub(super) fn compare(origin: &Description, destination: &Description, planned: &Move) -> Vec<Difference> {
    let places = if planned.is_return { ["here", "in the source"] } else { ["in the source", "here"] };
    let (mut all, permissions) =
        (Vec::new(), access::Sides::new(origin, destination, planned.writer.as_deref()));
    for (name, wanted) in &planned.topics {
        let found = &mut Found { all: &mut all, topic: name, places };
        let both = origin.topics.get(name).zip(destination.topics.get(name));
        match both {
            Some((before, after)) => {
                compare_records(found, (before, after), planned.is_complete);
                compare_configs(found, before, after);
                compare_replication(found, (before, after), wanted);
            }
            None if planned.is_complete => {
                found.add(DifferenceKind::Topics, true, "only one of the clusters has it".to_owned())
            }
            None => {}
        }
        if planned.is_complete {
            found.all.extend(Difference::of_groups(name, &wanted.options));
        }
        permissions.compare_topic(found, name, planned);
    }
    compare_offsets(&mut all, (origin, destination), planned, places);
    let found = &mut Found { all: &mut all, topic: "", places };
    let moving = origin
        .groups
        .iter()
        .filter(|(_, group)| group.offsets.keys().any(|(topic, _)| planned.topics.contains_key(topic)));
    let moving = Vec::from_iter(moving.map(|(name, _)| name.as_str()));
    permissions.compare_others(found, &moving, planned.is_return && planned.has_copied_access);
    compare_settings(found, origin, destination);
    compare_group_configs(found, origin, destination);
    if !(planned.is_preview && planned.has_copied_access) {
        compare_quotas(found, (origin, destination), planned);
    }
    all
}

fn compare_records(found: &mut Found<'_>, (before, after): (&Topic, &Topic), is_complete: bool) {
    let (mut heads, mut tails, mut is_loss) = (Vec::<String>::new(), Vec::<&i32>::new(), false);
    for (index, range) in &before.ranges {
        let other = after.ranges.get(index);
        let start = other.map_or(range.start, |other| other.start.min(range.end));
        is_loss |= start > range.start && before.expired.get(index).is_none_or(|expired| start > *expired);
        heads.extend(
            (start > range.start).then(|| format!("{index} (offsets {} to {})", range.start, start - 1)),
        );
        tails.extend((is_complete && other.is_none_or(|other| other.end != range.end)).then_some(index));
    }
    let [origin, destination] = found.places;
    if !heads.is_empty() {
        let text = format!("the first records of these partitions are only {origin}: {}", some_of(heads));
        found.add(DifferenceKind::Records, is_loss, text);
    }
    if !tails.is_empty() {
        found.add(
            DifferenceKind::Records,
            true,
            format!("these partitions have another end {destination}: {}", some_of(tails)),
        );
    }
}

fn compare_configs(found: &mut Found<'_>, before: &Topic, after: &Topic) {
    if before.configs.is_empty() || after.configs.is_empty() {
        let text = "its configs are not compared, which needs DescribeConfigs on the topic in both clusters";
        return found.add(DifferenceKind::Configs, false, text.to_owned());
    }
    for (key, values) in unequal_configs(before, after) {
        found.unequal(DifferenceKind::Configs, deletes_earlier(key, before, after), key, values);
    }
}

/// Returns the keys of both topics that move with a topic and differ, with both values.
pub(super) fn unequal_configs<'a>(
    one: &'a Topic,
    other: &'a Topic,
) -> impl Iterator<Item = (&'a str, [&'a str; 2])> {
    let moving = one.configs.iter().filter(|(key, _)| !is_local_config(key));
    let both =
        moving.filter_map(|(key, config)| Some((key.as_str(), [config.value.as_str(), other.value(key)?])));
    both.filter(|(key, [one, other])| !is_equal(key, one, other))
}

/// Returns whether the value of `key` in `after` removes records that stay in `before`.
pub(super) fn deletes_earlier(key: &str, before: &Topic, after: &Topic) -> bool {
    let policies =
        [before, after].map(|topic| items(topic.value(topic::CLEANUP_POLICY.name).unwrap_or_default()));
    let [kept, applied] = &policies;
    if key == topic::CLEANUP_POLICY.name {
        return applied.iter().any(|policy| !kept.contains(policy));
    }
    let limit = |topic: &Topic| Some(topic.value(key)?.parse::<i64>().ok()?.cast_unsigned());
    RETENTIONS.iter().any(|(name, policy)| *name == key && applied.contains(policy))
        && limit(after) < limit(before)
}

fn compare_replication(found: &mut Found<'_>, (before, after): (&Topic, &Topic), wanted: &Wanted) {
    let min_isr = |topic: &Topic| {
        Some(topic.value(topic::MIN_INSYNC_REPLICAS.name)?.parse::<usize>().ok()?.min(topic.replicas))
    };
    // Only the number that `--replication-factor` names is accepted, and the minimum that follows from it.
    let requested = usize::try_from(wanted.options.replication_factor)
        .ok()
        .filter(|factor| *factor > 0)
        .unwrap_or(usize::MAX);
    let counts = [
        ("the replication factor", Some((before.replicas, after.replicas))),
        (topic::MIN_INSYNC_REPLICAS.name, min_isr(before).zip(min_isr(after))),
    ];
    for (name, counts) in counts {
        if let Some((before, after)) = counts.filter(|(before, after)| after < before) {
            found.unequal(
                DifferenceKind::Replication,
                !wanted.keeps_replicas && after < requested,
                name,
                [&before.to_string(), &after.to_string()],
            );
        }
    }
    let (unclean, flush) = (topic::UNCLEAN_LEADER_ELECTION_ENABLE.name, topic::FLUSH_MESSAGES.name);
    let own_flush =
        before.configs.get(flush).filter(|config| config.is_override).map(|config| config.value.as_str());
    for (key, value, safe) in [(unclean, before.value(unclean), "false"), (flush, own_flush, "1")] {
        if let Some(other) = after.value(key).filter(|other| value == Some(safe) && *other != safe) {
            found.unequal(DifferenceKind::Replication, !wanted.keeps_replicas, key, [safe, other]);
        }
    }
}

/// An offset beyond the end counts as the end, to which an import or a return lowers it.
fn compare_offsets(
    all: &mut Vec<Difference>,
    (origin, destination): (&Description, &Description),
    planned: &Move,
    places: [&str; 2],
) {
    let mut differing = BTreeMap::<&String, BTreeSet<&String>>::new();
    for (name, group) in &origin.groups {
        let other = destination.groups.get(name);
        for (partition @ (topic, index), offset) in &group.offsets {
            let is_wanted =
                planned.topics.get(topic).is_some_and(|wanted| wanted.options.selects_group(name));
            let range = destination.topics.get(topic).and_then(|topic| topic.ranges.get(index));
            let Some(end) = range.map(|range| range.end).filter(|_| is_wanted) else { continue };
            let (before, after) = (
                *offset.min(&end),
                other.and_then(|other| other.offsets.get(partition)).map(|offset| *offset.min(&end)),
            );
            if if planned.is_complete { after != Some(before) } else { after > Some(before) } {
                differing.entry(topic).or_default().insert(name);
            }
        }
    }
    let [origin, destination] = places;
    all.extend(differing.into_iter().map(|(topic, groups)| {
        let text = match planned.is_complete {
            true => format!("these groups have other offsets {destination}: {}", some_of(groups)),
            false => format!(
                "these groups have higher offsets {destination} than {origin}, which would be lowered: {}",
                some_of(groups)
            ),
        };
        Difference::new(DifferenceKind::Offsets, topic, true, text)
    }));
}

fn compare_settings(found: &mut Found<'_>, origin: &Description, destination: &Description) {
    for key in SETTINGS {
        let Some((before, after)) = origin.settings.get(key).zip(destination.settings.get(key)) else {
            continue;
        };
        let numbers = before.parse::<i64>().ok().zip(after.parse::<i64>().ok());
        let stricter =
            if key == GROUP_MIN_SESSION_TIMEOUT_MS.name { Ordering::Greater } else { Ordering::Less };
        if numbers.map_or(before != after, |(before, after)| after.cmp(&before) == stricter) {
            found.unequal(
                DifferenceKind::Settings,
                key == OFFSETS_RETENTION_MINUTES.name,
                key,
                [before, after],
            );
        }
    }
}

fn compare_group_configs(found: &mut Found<'_>, origin: &Description, destination: &Description) {
    let (none, mut missing, mut unread) = (Some(Overrides::new()), Vec::new(), Vec::new());
    for (name, before) in &origin.group_configs {
        match (before, destination.group_configs.get(name).unwrap_or(&none)) {
            (Some(before), Some(after)) => {
                let differing = before.iter().filter(|(key, value)| after.get(*key) != Some(*value));
                missing.extend(differing.map(|(key, value)| format!("{key}={value} for group {name:?}")));
            }
            _ => unread.push(name),
        }
    }
    let [origin, destination] = found.places;
    if !missing.is_empty() {
        let text = format!(
            "these configs are set {origin}, and not {destination}: {}; 'quorate config set --group' sets them",
            some_of(missing)
        );
        found.add(DifferenceKind::Configs, false, text);
    }
    if !unread.is_empty() {
        let text = format!(
            "the configs of these groups are not compared, which needs DescribeConfigs on them in both clusters: {}",
            some_of(unread)
        );
        found.add(DifferenceKind::Configs, false, text);
    }
}

fn compare_quotas(
    found: &mut Found<'_>,
    (origin, destination): (&Description, &Description),
    planned: &Move,
) {
    let text = match (&origin.quotas, &destination.quotas) {
        (Some(before), Some(after)) if before.is_subset(after) => return,
        (Some(before), Some(after)) => {
            let [origin, destination] = found.places;
            let flag = if planned.is_return || planned.has_copied_access {
                ""
            } else {
                ", and so does --access before the promotion"
            };
            format!(
                "these quotas are set {origin}, and not {destination}: {}; 'quorate quota set' sets them{flag}",
                some_of(before.difference(after))
            )
        }
        _ => "quotas are not compared, which needs DescribeConfigs on both clusters".to_owned(),
    };
    found.add(DifferenceKind::Settings, false, text);
}
