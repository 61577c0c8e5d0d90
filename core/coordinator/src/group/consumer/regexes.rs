//! Subscriptions by regular expression.
//!
//! The members with one expression share its topics, so it gets only those that all of them may describe. Their filters are not
//! replicated: after an election, an expression gains no topic until each of its members has sent a heartbeat.

use std::{collections::BTreeSet, sync::Arc};

use quorate_protocol::errors::ErrorCode;

use super::GroupUpdate;
use crate::group::{
    record::{ConsumerGroupRegularExpression, ConsumerRecord},
    regex::TopicRegex,
    request::MemberId,
    topic_filter::TopicFilter,
};

/// A regular expression that is new to the group, with the topics that match it.
pub(super) type NewRegex = (Arc<str>, ConsumerGroupRegularExpression);

impl GroupUpdate<'_, '_> {
    /// Finds the topics that match a regular expression, unless the group has it already.
    pub(super) fn resolve(
        &self,
        regex: Option<&str>,
        filter: &TopicFilter,
    ) -> Result<Option<NewRegex>, ErrorCode> {
        let Some(regex) = regex.filter(|regex| !regex.is_empty() && !self.group.is_resolved(regex)) else {
            return Ok(None);
        };
        let matcher = TopicRegex::compile(regex)?;
        Ok(Some((regex.into(), self.matching_topics(&matcher, |topic| filter.permits(topic)))))
    }

    /// Updates the topics of a member's expression if the member is new to it, or its permissions may have changed.
    pub(super) fn apply_filter(&mut self, id: &MemberId, filter: &TopicFilter) {
        let regex = self.group.member(id).and_then(|(metadata, _)| metadata.regex.clone());
        let Some(session) = self.sessions.get_mut(id) else { return };
        let filtered = regex.clone().map(|regex| (regex, filter.clone()));
        let is_changed = session.filtered != filtered;
        session.filtered = filtered;
        if let Some(regex) = regex.filter(|_| is_changed && (filter.is_restricted() || self.has_acls())) {
            self.resolve_again(&regex, filter);
            self.update_epoch();
        }
    }

    /// Called when a member has left or changed its subscription, before the next group epoch begins.
    pub(super) fn release_regex(&mut self, regex: Option<Arc<str>>) {
        let Some(regex) = regex.filter(|regex| self.group.is_resolved(regex)) else { return };
        if !self.group.uses_regex(&regex) {
            self.write(ConsumerRecord::RegularExpression(regex, None));
        } else if self.has_acls() {
            self.resolve_again(&regex, &TopicFilter::default());
        }
    }

    /// Called when topics were created or deleted, or have more partitions. Members get them with the next target assignment.
    pub(in crate::group) fn topics_changed(&mut self) {
        let regexes: Vec<Arc<str>> = self.group.regexes().map(|(regex, _)| regex.clone()).collect();
        for regex in regexes {
            self.resolve_again(&regex, &TopicFilter::default());
        }
        self.update_epoch();
    }

    /// The present topics of `regex` have passed all filters but `changed`.
    fn resolve_again(&mut self, regex: &Arc<str>, changed: &TopicFilter) {
        // Only valid expressions are stored.
        let Ok(matcher) = TopicRegex::compile_valid(regex) else { return };
        let Some(before) = self.group.topics_of(regex) else { return };
        let members = self.group.members().filter(|(_, metadata, _)| metadata.regex.as_ref() == Some(regex));
        let filter_of = |id| Some(&self.sessions.get(id)?.filtered.as_ref()?.1);
        let mut filters: Vec<Option<&TopicFilter>> = members.map(|(id, ..)| filter_of(id)).collect();
        filters.dedup();
        let is_open = !self.has_acls();
        let resolved = self.matching_topics(&matcher, |topic| {
            let permits =
                |filter: &Option<&TopicFilter>| filter.map_or(is_open, |filter| filter.permits(topic));
            changed.permits(topic) && (before.contains(topic) || filters.iter().all(permits))
        });
        if resolved.topics != *before {
            self.write(ConsumerRecord::RegularExpression(regex.clone(), Some(resolved)));
        }
    }

    fn matching_topics(
        &self,
        regex: &TopicRegex,
        permits: impl Fn(&str) -> bool,
    ) -> ConsumerGroupRegularExpression {
        let context = self.scope.context;
        let topics: BTreeSet<Arc<str>> =
            regex.matching(context.image).filter(|topic| permits(topic)).cloned().collect();
        let version = i64::try_from(context.image.index.0).unwrap_or(i64::MAX);
        ConsumerGroupRegularExpression { topics, version, time_ms: context.wall_ms }
    }

    /// Without ACLs, a principal that may read the group may describe every topic.
    fn has_acls(&self) -> bool {
        !self.scope.context.image.security.acls.is_empty()
    }
}
