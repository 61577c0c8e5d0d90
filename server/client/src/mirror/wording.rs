//! Phrases that the procedures and the status share.

use std::{collections::BTreeMap, fmt::Display};

use quorate_metadata::mirror::{Halt, HaltReason};

use super::status::{MirrorStatus, TopicStatus, partitions};
use crate::terminal::{
    plural::plural,
    shell::quoted,
    table::table,
    units::{byte_rate, duration, number},
};

/// The items of a list within a line.
const NAMED_MAX: usize = 5;
/// The rows of a table within the report of a procedure.
pub(super) const ROWS_MAX: usize = 20;

/// `a, b, c, d, e and 7 more`.
pub fn some_of(items: impl IntoIterator<Item = impl Display>) -> String {
    let mut items = items.into_iter();
    let named = Vec::from_iter(items.by_ref().take(NAMED_MAX).map(|item| item.to_string())).join(", ");
    match items.count() {
        0 => named,
        more => format!("{named} and {} more", number(more)),
    }
}

/// `topic a`, or `2 topics (a, b)`.
pub fn topics_named(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let names = Vec::from_iter(names.into_iter().map(|name| name.as_ref().to_owned()));
    match names.as_slice() {
        [name] => format!("topic {name}"),
        _ => format!("{} ({})", counted(names.len(), "topic"), some_of(&names)),
    }
}

/// As [`topics_named`], for topics of a mirror.
pub(super) fn named<'a>(topics: impl IntoIterator<Item = &'a TopicStatus>) -> String {
    topics_named(topics.into_iter().map(|topic| &topic.name))
}

/// `'quorate mirror VERB NAME FLAGS ARGUMENTS'`. Each of `flags` follows a space.
pub fn command(verb: &str, name: &str, flags: &str, arguments: &str) -> String {
    let separator = if arguments.is_empty() { "" } else { " " };
    format!("'quorate mirror {verb} {}{flags}{separator}{arguments}'", quoted(name))
}

/// Returns a line for each distinct text of notices or findings, which names their topics.
pub fn grouped<'a>(topics_and_texts: impl IntoIterator<Item = (&'a String, &'a String)>) -> Vec<String> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (topic, text) in topics_and_texts {
        topics.entry((!topic.is_empty(), text)).or_default().push(topic);
    }
    let lines = topics.into_iter().map(|((has_topics, text), topics)| match has_topics {
        true => format!("{}: {text}", topics_named(topics)),
        false => text.clone(),
    });
    lines.collect()
}

/// `12`, `at least 12` or `unknown`.
pub fn topic_lag(topic: &TopicStatus) -> String {
    match (topic.is_lag_known(), topic.lag()) {
        (true, lag) => lag.to_string(),
        (false, 0) => "unknown".to_owned(),
        (false, lag) => format!("at least {lag}"),
    }
}

/// `1 offset`, `1,234 offsets`.
pub fn counted(count: impl TryInto<i128>, noun: &str) -> String {
    match count.try_into().unwrap_or(i128::MAX) {
        1 => plural(1, noun),
        count => format!("{} {noun}s", number(count)),
    }
}

/// `2 topics with 12 partitions`.
pub fn extent(topics: &[TopicStatus]) -> String {
    let partitions: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
    format!("{} with {}", counted(topics.len(), "topic"), counted(partitions, "partition"))
}

/// `1,200 offsets behind, 5 MiB/s, 3 s remaining`.
pub fn lag(status: &MirrorStatus) -> String {
    let bound = if status.is_lag_known() { "" } else { "at least " };
    let mut text = format!("{bound}{} behind", counted(status.lag(), "offset"));
    if status.byte_rate > 0 {
        text += &format!(", {}", byte_rate(status.byte_rate as f64));
    }
    if let Some(remaining) = status.time_remaining().filter(|remaining| !remaining.is_zero()) {
        text += &format!(", {} remaining", duration(remaining));
    }
    text
}

/// Returns the remedy of a halt. `command` formats a command line from a verb of `quorate mirror` and its arguments.
pub fn remedy(topic: &str, halt: &Halt, command: &dyn Fn(&str, &str) -> String) -> String {
    let resync = command("resync", &format!("--topics {topic}"));
    let failover = command("failover", &format!("--topics {topic}"));
    match halt.reason() {
        HaltReason::Diverged if halt.common_end.is_some() => {
            format!("{resync} sets aside the records that the source lacks, and continues")
        }
        HaltReason::MissedTombstones => format!(
            "{} ends the halt if no key differs; otherwise raise delete.retention.ms in the source, and {resync} copies the \
             topic again",
            command("verify", &format!("--topics {topic}"))
        ),
        HaltReason::Diverged | HaltReason::TopicRecreated => {
            format!("{resync} sets aside the copy, and copies the topic again")
        }
        HaltReason::OtherCluster => {
            format!("correct bootstrap.servers in the file of the source on each node, and run {resync}")
        }
        HaltReason::TopicDeleted => format!(
            "{failover} keeps the copy as an ordinary topic, and {} deletes it",
            command("delete", &format!("--topics {topic} --delete-topics"))
        ),
        HaltReason::MetadataLost => format!("run {failover} or {resync}"),
        HaltReason::Circular => {
            format!("run {failover} to write here; or fail over in the source, and run {resync}")
        }
        HaltReason::OldFormat => {
            format!(
                "start behind the old batches with {}, and run {resync}",
                command("create", "--from TIME")
            )
        }
        _ => format!("repair the source or delete its records up to that batch, and run {resync}"),
    }
}

/// Describes the first halt of each topic with its remedy, in a line each.
pub fn halts(topics: &[TopicStatus], command: &dyn Fn(&str, &str) -> String) -> Vec<String> {
    let describe = |topic: &TopicStatus| {
        let (index, halt) = topic.halts().next()?;
        let others = match topic.halts().count() - 1 {
            0 => String::new(),
            count => format!(" (and {})", counted(count, "other partition")),
        };
        let remedy = remedy(&topic.name, halt, command);
        Some(format!("{}-{index}{others} is halted: {}; {remedy}", topic.name, halt.text))
    };
    topics.iter().filter_map(describe).collect()
}

/// Cuts a table to [`ROWS_MAX`] rows, and counts the others.
pub(super) fn short_table<const COLUMNS: usize>(
    header: [&str; COLUMNS],
    rows: &[[String; COLUMNS]],
) -> String {
    match rows.split_at_checked(ROWS_MAX).filter(|(_, rest)| !rest.is_empty()) {
        Some((shown, rest)) => format!("{}and {} more\n", table(header, shown), number(rest.len())),
        None => table(header, rows),
    }
}

/// Describes the records that the source has deleted before they were copied, if there are any.
pub fn skipped(topics: &[TopicStatus]) -> Option<String> {
    let ranges = some_of(partitions(topics).filter_map(|(topic, partition)| {
        let range = partition.mirrored.skipped?;
        Some(format!(
            "{}-{} ({} to {})",
            topic.name,
            partition.index,
            range.start,
            range.end.saturating_sub(1)
        ))
    }));
    (!ranges.is_empty()).then(|| format!("the source deleted offsets before they were copied: {ranges}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_are_cut_and_counted() {
        assert_eq!(some_of(1..=1005), "1, 2, 3, 4, 5 and 1,000 more");
        assert_eq!([topics_named(["a"]), topics_named(["a", "b"])], ["topic a", "2 topics (a, b)"]);
    }
}
