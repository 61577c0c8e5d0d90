//! Limits of group configs, which are broker configs: `group.consumer.min.session.timeout.ms` and
//! `group.consumer.max.session.timeout.ms` limit `consumer.session.timeout.ms`.

use super::{ConfigScope, Configs, TypedKey, Value, Values, broker_key};
use crate::Image;

/// The protocols whose groups have a session timeout and a heartbeat interval.
const PROTOCOLS: [&str; 3] = ["consumer", "share", "streams"];

/// Returns the reason if the configs of a group are invalid: a value is outside of its limits, or the session timeout is
/// not longer than the heartbeat interval. `broker` returns the value of a numeric broker config.
#[must_use]
pub fn group_conflict(configs: &Configs, broker: &dyn Fn(&str) -> Option<i64>) -> Option<String> {
    let mut conflicts = configs.iter().filter_map(|(name, value)| {
        let value: i64 = value.parse().ok()?;
        let limit = |end| broker(&limit_key(name, end)?);
        match (limit("min"), limit("max")) {
            (Some(min), Some(max)) if value < min || value > max => {
                Some(format!("{name} must be in the range {min} to {max} inclusive."))
            }
            (Some(min), None) if value < min => {
                Some(format!("{name} must be greater than or equal to {min}"))
            }
            (None, Some(max)) if value > max => Some(format!("{name} must be less than or equal to {max}")),
            _ => None,
        }
    });
    conflicts
        .next()
        .or_else(|| PROTOCOLS.iter().find_map(|protocol| session_conflict(protocol, configs, broker)))
}

/// Returns the value of a group config: that of the group, or else that of `broker`. The limits of the broker apply, because
/// they may have changed since the group's value was set.
#[must_use]
pub fn group_value<T: Value>(image: &Image, group: &str, key: &'static TypedKey<T>, broker: Values<'_>) -> T {
    let of_broker = |name: &str| broker.text(broker_key(name).ok()?);
    let within_limits = |own: &String| {
        let Ok(number) = own.parse::<i64>() else { return T::parse(own) };
        let limit = |end| of_broker(&limit_key(key.name, end)?)?.parse::<i64>().ok();
        match (limit("min"), limit("max")) {
            (Some(min), _) if number < min => T::parse(&min.to_string()),
            (_, Some(max)) if number > max => T::parse(&max.to_string()),
            _ => T::parse(own),
        }
    };
    let inherited = || match key.scope {
        ConfigScope::Group { broker } => T::parse(&of_broker(broker)?),
        _ => None,
    };
    let own = image.group_configs.get(group).and_then(|configs| configs.get(key.name));
    own.and_then(within_limits).or_else(inherited).unwrap_or_else(|| key.default_value())
}

/// Returns the broker config that limits a group config. `end` is `min` or `max`.
fn limit_key(name: &str, end: &str) -> Option<String> {
    let (protocol, rest) = name.split_once('.')?;
    // `group.streams.max.standby.replicas` limits `streams.num.standby.replicas`.
    Some(format!("group.{protocol}.{end}.{}", rest.strip_prefix("num.").unwrap_or(rest)))
}

fn session_conflict(
    protocol: &str,
    configs: &Configs,
    broker: &dyn Fn(&str) -> Option<i64>,
) -> Option<String> {
    let [session, heartbeat] =
        ["session.timeout.ms", "heartbeat.interval.ms"].map(|name| format!("{protocol}.{name}"));
    if !configs.contains_key(&session) && !configs.contains_key(&heartbeat) {
        return None;
    }
    let value = |name: &str| match configs.get(name) {
        Some(value) => value.parse().ok(),
        None => broker(&format!("group.{name}")),
    };
    (value(&session)? <= value(&heartbeat)?).then(|| format!("{session} must be greater than {heartbeat}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conflict(configs: &[(&str, &str)]) -> Option<String> {
        let configs = configs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let limits = [
            ("group.consumer.heartbeat.interval.ms", 5),
            ("group.consumer.max.heartbeat.interval.ms", 50),
            ("group.consumer.max.session.timeout.ms", 60),
            ("group.consumer.min.heartbeat.interval.ms", 1),
            ("group.consumer.min.session.timeout.ms", 10),
            ("group.consumer.session.timeout.ms", 40),
            ("group.streams.max.standby.replicas", 2),
            ("group.streams.min.task.offset.interval.ms", 15),
        ];
        group_conflict(&configs, &|name| {
            limits.iter().find(|(limit, _)| *limit == name).map(|(_, value)| *value)
        })
    }

    #[test]
    fn a_group_inherits_from_the_broker_and_stays_within_its_limits() {
        use crate::configs::keys::{self, group};
        let configs = |name: &str, value: &str| Configs::from([(name.to_owned(), value.to_owned())]);
        let (mut image, file) = (Image::default(), configs(keys::GROUP_SHARE_DELIVERY_COUNT_LIMIT.name, "7"));
        for value in ["1", "3", "70000"] {
            image
                .group_configs
                .insert(value.into(), configs(group::SHARE_DELIVERY_COUNT_LIMIT.name, value).into());
        }
        let limit = |id| group_value(&image, id, group::SHARE_DELIVERY_COUNT_LIMIT, Values::of(&file));
        assert_eq!(["1", "3", "70000", "other"].map(limit), [2, 3, 10, 7]);
        assert!(group_value(&image, "3", group::SHARE_RENEW_ACKNOWLEDGE_ENABLE, Values::of(&file)));
    }

    #[test]
    fn the_configs_of_a_group_are_compared_with_the_limits_of_the_broker_and_with_each_other() {
        const SESSION: &str = "consumer.session.timeout.ms";
        const HEARTBEAT: &str = "consumer.heartbeat.interval.ms";
        for valid in [
            &[][..],
            &[(SESSION, "10")],
            &[(SESSION, "60"), (HEARTBEAT, "50")],
            &[("streams.num.standby.replicas", "2"), ("streams.task.offset.interval.ms", "15")],
            &[("errors.deadletterqueue.topic.name", "7")],
        ] {
            assert_eq!(conflict(valid), None, "{valid:?}");
        }
        for (invalid, reason) in [
            (&[(SESSION, "9")][..], "consumer.session.timeout.ms must be in the range 10 to 60 inclusive."),
            (&[(SESSION, "61")], "consumer.session.timeout.ms must be in the range 10 to 60 inclusive."),
            (
                &[(HEARTBEAT, "40")],
                "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms",
            ),
            (
                &[(HEARTBEAT, "20"), (SESSION, "20")],
                "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms",
            ),
            (
                &[("streams.num.standby.replicas", "3")],
                "streams.num.standby.replicas must be less than or equal to 2",
            ),
            (
                &[("streams.task.offset.interval.ms", "14")],
                "streams.task.offset.interval.ms must be greater than or equal to 15",
            ),
        ] {
            assert_eq!(conflict(invalid).as_deref(), Some(reason));
        }
    }
}
