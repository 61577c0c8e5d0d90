//! Checks the group configs whose type is a text with a syntax of its own.

use std::collections::BTreeSet;

use super::keys::group::{
    ERRORS_DEADLETTERQUEUE_TOPIC_NAME, SHARE_AUTO_OFFSET_RESET, STREAMS_RACK_AWARE_ASSIGNMENT_TAGS,
};
use crate::share::OffsetReset;

/// Returns the reason if a new value of such a config is invalid. Stored values are not checked, because earlier releases
/// have accepted any.
#[must_use]
pub fn invalid_group_text(name: &str, value: &str) -> Option<String> {
    if name == SHARE_AUTO_OFFSET_RESET.name && OffsetReset::parse(value).is_none() {
        let value: String = value.chars().take(100).collect();
        return Some(format!(
            "invalid value '{value}' for config '{name}': expected earliest, latest, or by_duration:PnDTnHnMn.nS"
        ));
    }
    if name == ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name && value.starts_with("__") {
        return Some(format!("{name}: DLQ topic name must not start with '__'"));
    }
    let has_empty_tag = !value.is_empty() && value.split(',').any(|tag| tag.trim().is_empty());
    if name == STREAMS_RACK_AWARE_ASSIGNMENT_TAGS.name && has_empty_tag {
        return Some(format!("{name} must not contain empty tag keys."));
    }
    let mut tags = BTreeSet::new();
    let is_repeated = |tag| !tags.insert(str::trim(tag));
    (name == STREAMS_RACK_AWARE_ASSIGNMENT_TAGS.name && value.split(',').any(is_repeated))
        .then(|| format!("{name} must not contain duplicate tag keys."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strategies_topics_and_tags_are_checked() {
        for (key, valid, invalid) in [
            (SHARE_AUTO_OFFSET_RESET, "by_duration:PT1H", "none"),
            (ERRORS_DEADLETTERQUEUE_TOPIC_NAME, "", "__consumer_offsets"),
            (STREAMS_RACK_AWARE_ASSIGNMENT_TAGS, "zone,rack", "zone, zone"),
            (STREAMS_RACK_AWARE_ASSIGNMENT_TAGS, "", "zone,,rack"),
        ] {
            assert_eq!(invalid_group_text(key.name, valid), None);
            assert!(invalid_group_text(key.name, invalid).unwrap().contains(key.name));
        }
    }
}
