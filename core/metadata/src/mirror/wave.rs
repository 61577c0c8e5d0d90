//! The options of a mirror that differ between its topics. Field numbers are persisted and never reused.

use std::borrow::Cow;

use prost::Message;

use super::{Mirror, MirrorSpec, MirroredTopic, matches_any};

/// The options of one topic, which its copy gets when it is created. See the fields of [`MirrorSpec`].
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct TopicOptions {
    #[prost(string, repeated, tag = "1")]
    pub groups: Vec<String>,
    #[prost(int64, tag = "2")]
    pub from_ms: i64,
    #[prost(int32, tag = "3")]
    pub replication_factor: i32,
    #[prost(bool, tag = "4")]
    pub is_tiered: bool,
}

/// The options for the new copies that one command has selected.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Wave {
    /// The patterns of the command.
    #[prost(string, repeated, tag = "1")]
    pub topics: Vec<String>,
    #[prost(message, required, tag = "2")]
    pub options: TopicOptions,
}

impl TopicOptions {
    #[must_use]
    pub fn selects_group(&self, name: &str) -> bool {
        matches_any(&self.groups, name)
    }
}

impl Wave {
    #[must_use]
    pub fn new(topics: Vec<String>, options: TopicOptions) -> Self {
        Self { topics, options }
    }
}

impl MirrorSpec {
    /// Returns the options for a new copy: those of the last wave that matches it, or else the mirror's.
    #[must_use]
    pub fn options(&self, topic: &str) -> Cow<'_, TopicOptions> {
        let wave = self.waves.iter().rfind(|wave| matches_any(&wave.topics, topic));
        wave.map_or_else(|| Cow::Owned(self.own_options()), |wave| Cow::Borrowed(&wave.options))
    }

    /// Returns the options for a new copy that no wave matches.
    #[must_use]
    pub fn own_options(&self) -> TopicOptions {
        let Self { from_ms, replication_factor, is_tiered, .. } = *self;
        TopicOptions { groups: self.groups.clone(), from_ms, replication_factor, is_tiered }
    }

    pub fn set_own_options(&mut self, options: TopicOptions) {
        TopicOptions {
            groups: self.groups,
            from_ms: self.from_ms,
            replication_factor: self.replication_factor,
            is_tiered: self.is_tiered,
        } = options;
    }

    /// Returns the patterns of the groups of the mirror, and those of each wave.
    pub fn group_patterns(&self) -> impl Iterator<Item = &Vec<String>> {
        [&self.groups].into_iter().chain(self.waves.iter().map(|wave| &wave.options.groups))
    }
}

impl Mirror {
    /// Returns the options of one of its topics. One without a record has those of a new copy.
    #[must_use]
    pub fn options(&self, name: &str, topic: &MirroredTopic) -> Cow<'_, TopicOptions> {
        let recorded = topic.options.and_then(|index| self.topic_options.get(index as usize));
        recorded.map_or_else(|| self.spec.options(name), Cow::Borrowed)
    }
}
