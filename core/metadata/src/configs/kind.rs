//! Types of config values, and their canonical text.

use std::collections::BTreeSet;

use super::{ConfigError, ConfigScope, Key};

/// Type of a config value. Numbers have a minimum and a maximum.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// `true` or `false`, in upper or lower case.
    Boolean,
    /// A 16-bit integer.
    Short(i64, i64),
    /// A 32-bit integer.
    Int(i64, i64),
    /// A 32-bit integer, or -1 for the default of the codec or no limit.
    IntOrUnset(i64, i64),
    /// A 64-bit integer.
    Long(i64, i64),
    /// A 64-bit integer, or -1 for no limit.
    LongOrUnset(i64, i64),
    Double(f64, f64),
    Text,
    /// Name of a Java class.
    Class,
    OneOf(&'static [&'static str]),
    /// A comma-separated list of these items; of any items if there are none.
    List(&'static [&'static str]),
    /// A comma-separated list of `partition:broker`, or `*` for all replicas.
    Replicas,
    /// A secret, which is never returned.
    Password,
}

impl Kind {
    /// Returns Kafka's id of the type, for DescribeConfigs.
    #[must_use]
    pub fn number(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::Text | Self::OneOf(_) => 2,
            Self::Int(..) | Self::IntOrUnset(..) => 3,
            Self::Short(..) => 4,
            Self::Long(..) | Self::LongOrUnset(..) => 5,
            Self::Double(..) => 6,
            Self::List(_) | Self::Replicas => 7,
            Self::Class => 8,
            Self::Password => 9,
        }
    }

    /// Returns the canonical text of a value; `None` if the value is invalid.
    fn canonical(self, value: &str) -> Option<String> {
        let is_one = |allowed: &[&str], item: &str| allowed.contains(&item);
        match self {
            Self::Boolean => {
                let value = value.to_ascii_lowercase();
                is_one(&["true", "false"], &value).then_some(value)
            }
            Self::Short(from, to) | Self::Int(from, to) | Self::Long(from, to) => {
                let number = value.parse::<i64>().ok()?;
                (from..=to).contains(&number).then(|| number.to_string())
            }
            Self::IntOrUnset(from, to) | Self::LongOrUnset(from, to) => {
                let number = value.parse::<i64>().ok()?;
                (number == -1 || (from..=to).contains(&number)).then(|| number.to_string())
            }
            Self::Double(from, to) => {
                let number = value.parse::<f64>().ok()?;
                (from..=to).contains(&number).then(|| value.to_owned())
            }
            Self::OneOf(allowed) => is_one(allowed, value).then(|| value.to_owned()),
            Self::List(allowed) if !allowed.is_empty() => {
                let (mut items, mut seen) = (items(value), BTreeSet::new());
                items.retain(|item| seen.insert(*item));
                items.iter().all(|item| is_one(allowed, item)).then(|| items.join(","))
            }
            Self::Replicas => {
                let is_replica = |item: &&str| {
                    item.split_once(':').is_some_and(|(partition, broker)| {
                        partition.parse::<u32>().is_ok() && broker.parse::<u32>().is_ok()
                    })
                };
                let items = items(value);
                (items == ["*"] || items.iter().all(is_replica)).then(|| items.join(","))
            }
            Self::Text | Self::Class | Self::List(_) | Self::Password => Some(value.to_owned()),
        }
    }

    /// Describes the valid values.
    #[must_use]
    pub fn expected(self) -> String {
        match self {
            Self::Boolean => "true or false".to_owned(),
            Self::Short(from, to) | Self::Int(from, to) | Self::Long(from, to) => {
                format!("an integer from {from} to {to}")
            }
            Self::IntOrUnset(from, to) | Self::LongOrUnset(from, to) => {
                format!("an integer from {from} to {to}, or -1")
            }
            Self::Double(from, to) => format!("a number from {from} to {to}"),
            Self::Text | Self::Class | Self::Password => "text".to_owned(),
            Self::OneOf(allowed) => format!("one of {}", allowed.join(", ")),
            Self::List(allowed) => format!("a list of {}", allowed.join(", ")),
            Self::Replicas => "a list of partition:broker, or *".to_owned(),
        }
    }
}

/// Splits a comma-separated list. Items are trimmed, and empty ones left out.
pub fn items(text: &str) -> Vec<&str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
}

/// Keys that promise a protection that this build does not have, with the effect of ignoring them.
const UNSAFE_TO_IGNORE: &[(&str, &str)] = &[
    ("alter.config.policy.class.name", "config changes would not be checked by the policy"),
    ("create.topic.policy.class.name", "new topics would not be checked by the policy"),
    ("max.decompressed.message.bytes", "larger records would still be accepted"),
];

/// Topic keys that would have an effect in Kafka. They are rejected, because a client does not see a broker's warnings.
const UNSUPPORTED_FOR_TOPICS: [&str; 3] = ["compression.lz4.level", "internal.segment.bytes", "preallocate"];

impl Key {
    /// Parses a value and returns its canonical text: trimmed, booleans in lower case.
    ///
    /// # Errors
    /// [`ConfigError::Invalid`] if the value has another type or range; [`ConfigError::Unsupported`] if this build
    /// does not implement it.
    pub fn read(&'static self, value: &str) -> Result<String, ConfigError> {
        /// The longest string of the protocol.
        const VALUE_BYTES_MAX: usize = i16::MAX as usize;
        let shown =
            || if self.is_sensitive() { "[hidden]".to_owned() } else { value.chars().take(100).collect() };
        let invalid = |expected| ConfigError::Invalid { name: self.name, value: shown(), expected };
        if value.len() > VALUE_BYTES_MAX {
            return Err(invalid(format!("at most {VALUE_BYTES_MAX} bytes")));
        }
        let canonical = self.kind.canonical(value.trim()).ok_or_else(|| invalid(self.kind.expected()))?;
        match self.unsupported_reason() {
            Some(reason) if canonical != self.default.unwrap_or_default() => {
                Err(ConfigError::Unsupported { name: self.name, value: shown(), reason })
            }
            _ => Ok(canonical),
        }
    }

    /// Returns the reason if the key accepts only its default.
    #[must_use]
    pub fn unsupported_reason(&self) -> Option<&'static str> {
        let is_of_topics = matches!(self.scope, ConfigScope::Topic { .. } | ConfigScope::TopicOnly);
        if is_of_topics && UNSUPPORTED_FOR_TOPICS.contains(&self.name) {
            return Some(self.doc);
        }
        UNSAFE_TO_IGNORE.iter().find(|(name, _)| *name == self.name).map(|(_, effect)| *effect)
    }

    /// Returns whether values are secrets.
    #[must_use]
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }

    #[must_use]
    pub fn is_list(&self) -> bool {
        matches!(self.kind, Kind::List(_) | Kind::Replicas)
    }
}
