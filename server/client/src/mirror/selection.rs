//! Selects topics of a mirror by the patterns of `--topics`. No pattern selects all.

use std::{collections::BTreeMap, sync::Arc};

use quorate_metadata::mirror::{MirrorState, Notice, NoticeKind, matches_any};

use super::status::{MirrorStatus, TopicStatus};
use crate::{Error, terminal::shell::quoted};

pub(super) fn matches(patterns: &[String], name: &str) -> bool {
    patterns.is_empty() || matches_any(patterns, name)
}

/// Returns the arguments of a suggested command that selects the same topics, followed by `others`.
pub(super) fn arguments(patterns: &[String], others: &str) -> String {
    match patterns {
        [] => others.to_owned(),
        _ => format!("--topics {} {others}", quoted(patterns.join(","))).trim_end().to_owned(),
    }
}

/// Returns the matching topics in any state. A pattern without a topic is an error, as it is probably misspelled.
pub(super) fn select(status: &MirrorStatus, patterns: &[String]) -> Result<Vec<TopicStatus>, Error> {
    let names = Vec::from_iter(status.topics.iter().map(|topic| topic.name.as_str()));
    check_patterns(status, patterns, &names)?;
    Ok(in_states(status, patterns, |_| true))
}

/// Checks that each pattern matches one of `names`.
pub(super) fn check_patterns(
    status: &MirrorStatus,
    patterns: &[String],
    names: &[&str],
) -> Result<(), Error> {
    let is_unused =
        |pattern: &&String| !names.iter().any(|name| matches_any(std::slice::from_ref(pattern), name));
    let Some(unused) = patterns.iter().find(is_unused) else { return Ok(()) };
    let name = &status.spec.name;
    Err(match conflicts(status, std::slice::from_ref(unused)).next() {
        Some(notice) => format!("topic {} is not copied: {}", notice.topic, notice.text).into(),
        None => format!(
            "mirror '{name}' has no topic '{unused}'; 'quorate mirror status {name}' lists its topics"
        )
        .into(),
    })
}

pub(super) fn in_states(
    status: &MirrorStatus,
    patterns: &[String],
    has_state: fn(MirrorState) -> bool,
) -> Vec<TopicStatus> {
    status
        .topics
        .iter()
        .filter(|topic| has_state(topic.state) && matches(patterns, &topic.name))
        .cloned()
        .collect()
}

/// Returns the notices of the matching topics of the source that are not copied.
pub(super) fn conflicts<'a>(
    status: &'a MirrorStatus,
    patterns: &'a [String],
) -> impl Iterator<Item = &'a Notice> {
    status.notices.iter().filter(|notice| {
        notice.kind() == NoticeKind::Conflict
            && status.spec.selects_topic(&notice.topic)
            && matches(patterns, &notice.topic)
    })
}

pub(super) fn names(topics: &[TopicStatus]) -> Vec<String> {
    topics.iter().map(|topic| topic.name.clone()).collect()
}

/// Returns the test for the groups whose offsets move with one of `topics`.
pub(super) fn groups_of<'a>(topics: impl IntoIterator<Item = &'a TopicStatus>) -> impl Fn(&str) -> bool {
    let distinct = BTreeMap::from_iter(
        topics.into_iter().map(|topic| (Arc::as_ptr(&topic.options), topic.options.clone())),
    );
    let distinct = Vec::from_iter(distinct.into_values());
    move |group| distinct.iter().any(|options| options.selects_group(group))
}
