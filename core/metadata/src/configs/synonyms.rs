//! Broker keys that set the same value in different units, and the synonyms of DescribeConfigs (KIP-226).

use quorate_consensus::ids::NodeId;

use super::{Configs, Key, Setting, Source, broker_key, file_value, keys};
use crate::Image;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;

/// Keys with their units in milliseconds, by precedence. Only the first of each can be set dynamically.
const UNITS: [&[(&str, i64)]; 4] = [
    &[("log.flush.interval.ms", 1), ("log.flush.scheduler.interval.ms", 1)],
    &[
        (keys::LOG_RETENTION_MS.key.name, 1),
        (keys::LOG_RETENTION_MINUTES.key.name, MINUTE_MS),
        (keys::LOG_RETENTION_HOURS.key.name, HOUR_MS),
    ],
    &[(keys::LOG_ROLL_JITTER_MS.key.name, 1), (keys::LOG_ROLL_JITTER_HOURS.key.name, HOUR_MS)],
    &[(keys::LOG_ROLL_MS.key.name, 1), (keys::LOG_ROLL_HOURS.key.name, HOUR_MS)],
];

fn units(name: &str) -> Option<&'static [(&'static str, i64)]> {
    UNITS.into_iter().find(|keys| keys.iter().any(|(key, _)| *key == name))
}

/// Returns the milliseconds that a config file sets for the key `name` in any unit.
pub(super) fn milliseconds(file: &Configs, name: &str) -> Option<i64> {
    units(name)?.iter().find_map(|(key, unit)| {
        let number: i64 = file.get(*key)?.parse().ok()?;
        Some(number.saturating_mul(*unit).max(-1))
    })
}

/// Returns the values of a broker key and of the keys with other units, by precedence. As in Kafka, the list begins
/// with the first value of `key` itself, and is empty without one.
#[must_use]
pub fn broker_synonyms(image: &Image, node: NodeId, file: &Configs, key: &'static Key) -> Vec<Setting> {
    let keys = match units(key.name) {
        Some(units) => units.iter().filter_map(|(name, _)| broker_key(name).ok()).collect(),
        None => vec![key],
    };
    let setting = |source, key: &Key| {
        let value = match source {
            Source::DynamicBroker => image.broker_configs.get(&node)?.get(key.name)?.as_str(),
            Source::DynamicCluster => image.cluster_configs.get(key.name)?,
            Source::StaticBroker => file_value(image, file, key)?,
            _ => key.default?,
        };
        Some(Setting { value: Some(value.to_owned()), source, name: key.name })
    };
    [Source::DynamicBroker, Source::DynamicCluster, Source::StaticBroker, Source::Default]
        .into_iter()
        .flat_map(|source| keys.iter().filter_map(move |key| setting(source, key)))
        .skip_while(|setting| setting.name != key.name)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: &str = "log.retention.ms";
    const HOURS: &str = "log.retention.hours";

    fn configs(pairs: &[(&str, &str)]) -> Configs {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn the_finest_unit_has_precedence() {
        assert_eq!(
            milliseconds(&configs(&[(HOURS, "2"), ("log.retention.minutes", "3")]), MS),
            Some(180_000)
        );
        assert_eq!(milliseconds(&configs(&[(HOURS, "2"), (MS, "5")]), MS), Some(5));
        assert_eq!(milliseconds(&configs(&[(HOURS, "-1")]), MS), Some(-1));
    }

    #[test]
    fn the_defaults_in_hours_equal_those_of_topics() {
        for (hours, milliseconds) in [
            (keys::LOG_RETENTION_HOURS, keys::topic::RETENTION_MS),
            (keys::LOG_ROLL_HOURS, keys::topic::SEGMENT_MS),
            (keys::LOG_ROLL_JITTER_HOURS, keys::topic::SEGMENT_JITTER_MS),
        ] {
            assert_eq!(
                i64::from(hours.default_value()) * HOUR_MS,
                milliseconds.default_value(),
                "{}",
                hours.name
            );
        }
    }

    #[test]
    fn synonyms_are_ordered_by_source_and_begin_with_the_key_itself() {
        let synonyms = |image: &Image, name| -> Vec<_> {
            let found =
                broker_synonyms(image, NodeId(1), &configs(&[(HOURS, "2")]), broker_key(name).unwrap());
            found.into_iter().map(|setting| (setting.name, setting.source)).collect()
        };
        let mut image = Image::default();
        assert_eq!(synonyms(&image, MS), []);
        image.cluster_configs = configs(&[(MS, "5")]).into();
        image.broker_configs.insert(NodeId(1), configs(&[(MS, "6")]).into());
        let all = [
            (MS, Source::DynamicBroker),
            (MS, Source::DynamicCluster),
            (HOURS, Source::StaticBroker),
            (HOURS, Source::Default),
        ];
        assert_eq!(synonyms(&image, MS), all);
        assert_eq!(synonyms(&image, HOURS), all[2..]);
    }
}
