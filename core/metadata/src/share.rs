//! The configs of share groups that need more than their type.

use std::time::Duration;

use super::{
    Image,
    configs::{
        Values, group_value,
        keys::group::{ERRORS_DEADLETTERQUEUE_TOPIC_NAME, SHARE_AUTO_OFFSET_RESET},
        parse_duration_ms,
    },
    version,
};

/// `share.auto.offset.reset`: the start of a share group in a topic that is new to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OffsetReset {
    #[default]
    Latest,
    Earliest,
    /// The first record that is at most this old.
    ByDuration(Duration),
}

impl OffsetReset {
    /// Returns the strategy of a group; the default if an earlier release has stored an invalid one.
    #[must_use]
    pub fn of(image: &Image, group: &str) -> Self {
        Self::parse(&group_value(image, group, SHARE_AUTO_OFFSET_RESET, Values::DEFAULTS)).unwrap_or_default()
    }

    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            _ => {
                let duration_ms = parse_duration_ms(text.strip_prefix("by_duration:")?)?;
                Some(Self::ByDuration(Duration::from_millis(duration_ms.try_into().ok()?)))
            }
        }
    }
}

/// Returns the name of a group's dead-letter topic, which may not exist; `None` if the group writes no dead letters.
#[must_use]
pub fn dead_letter_topic<'a>(image: &'a Image, group: &str) -> Option<&'a str> {
    let name = image.group_configs.get(group)?.get(ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name)?;
    (!name.is_empty() && version::has_dead_letters(image)).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_strategy_is_a_name_or_a_duration_that_is_not_negative() {
        let hour = OffsetReset::ByDuration(Duration::from_secs(3600));
        assert_eq!(
            ["latest", "earliest", "by_duration:PT1H"].map(OffsetReset::parse),
            [OffsetReset::Latest, OffsetReset::Earliest, hour].map(Some)
        );
        for invalid in
            ["", "none", "Latest", "by_duration", "by_duration:", "by_duration:PT-1H", "by_duration:1h"]
        {
            assert_eq!(OffsetReset::parse(invalid), None, "{invalid}");
        }
    }
}
