//! The options of a mirror that differ between its topics. Field numbers are persisted and never reused.

use prost::Message;

use super::{MirrorSpec, matches_any};

/// Replaces options of the mirror for the topics that one command has named.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Wave {
    /// Patterns.
    #[prost(string, repeated, tag = "1")]
    pub topics: Vec<String>,
    #[prost(message, optional, tag = "2")]
    pub groups: Option<Patterns>,
    #[prost(int64, optional, tag = "3")]
    pub from_ms: Option<i64>,
    #[prost(int32, optional, tag = "4")]
    pub replication_factor: Option<i32>,
    #[prost(bool, optional, tag = "5")]
    pub is_tiered: Option<bool>,
}

/// A list that may be empty without being absent.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Patterns {
    #[prost(string, repeated, tag = "1")]
    pub patterns: Vec<String>,
}

/// The options that apply to one topic. See the fields of [`MirrorSpec`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicOptions<'a> {
    pub groups: &'a [String],
    pub from_ms: i64,
    pub replication_factor: i32,
    pub is_tiered: bool,
}

impl From<Vec<String>> for Patterns {
    fn from(patterns: Vec<String>) -> Self {
        Self { patterns }
    }
}

impl Wave {
    /// Returns whether it has no effect.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.topics.is_empty()
            || (self.groups.is_none()
                && self.from_ms.is_none()
                && self.replication_factor.is_none()
                && self.is_tiered.is_none())
    }
}

impl TopicOptions<'_> {
    #[must_use]
    pub fn selects_group(&self, name: &str) -> bool {
        matches_any(self.groups, name)
    }
}

impl MirrorSpec {
    /// Returns each option from the last wave that has it and matches the topic, or else from the mirror.
    #[must_use]
    pub fn options(&self, topic: &str) -> TopicOptions<'_> {
        let Self { groups, from_ms, replication_factor, is_tiered, .. } = self;
        let own = TopicOptions {
            groups,
            from_ms: *from_ms,
            replication_factor: *replication_factor,
            is_tiered: *is_tiered,
        };
        self.waves.iter().filter(|wave| matches_any(&wave.topics, topic)).fold(own, |before, wave| {
            TopicOptions {
                groups: wave.groups.as_ref().map_or(before.groups, |groups| &groups.patterns),
                from_ms: wave.from_ms.unwrap_or(before.from_ms),
                replication_factor: wave.replication_factor.unwrap_or(before.replication_factor),
                is_tiered: wave.is_tiered.unwrap_or(before.is_tiered),
            }
        })
    }

    /// Returns the patterns of the groups of the mirror, and those of each wave.
    pub fn group_patterns(&self) -> impl Iterator<Item = &Vec<String>> {
        let of_waves = self.waves.iter().filter_map(|wave| Some(&wave.groups.as_ref()?.patterns));
        [&self.groups].into_iter().chain(of_waves)
    }
}
