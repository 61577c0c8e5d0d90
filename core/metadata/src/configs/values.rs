//! Reads the effective values of [typed keys](super::keys). A subsystem builds its struct of settings from them.

use std::borrow::Cow;

use quorate_consensus::ids::NodeId;

use super::{
    Configs, Key, TypedKey, Value,
    precedence::{broker_value, topic_setting},
};
use crate::{Image, image::Topic};

/// The effective configs of a broker or topic.
///
/// The server and the controller store only valid values, in their canonical text. Other texts come from a program that
/// builds the config of a broker itself. So [`Values::get`] is the method for a new key; the others treat such texts differently.
#[derive(Clone, Copy)]
pub struct Values<'a> {
    sources: Sources<'a>,
    trims: bool,
}

#[derive(Clone, Copy)]
enum Sources<'a> {
    Only(&'a Configs),
    Broker(&'a Image, NodeId, &'a Configs),
    Topic(&'a Image, &'a Topic, NodeId, &'a Configs),
}

impl<'a> Values<'a> {
    /// The default of every key.
    pub const DEFAULTS: Self = Self::of(const { &Configs::new() });

    /// Reads `configs` alone, such as a config file.
    #[must_use]
    pub const fn of(configs: &'a Configs) -> Self {
        Self { sources: Sources::Only(configs), trims: false }
    }

    /// Reads broker keys for a broker with the config file `file`.
    #[must_use]
    pub fn of_broker(image: &'a Image, node: NodeId, file: &'a Configs) -> Self {
        Self { sources: Sources::Broker(image, node, file), trims: false }
    }

    /// Reads topic keys for a topic on a broker with the config file `file`.
    #[must_use]
    pub fn of_topic(image: &'a Image, topic: &'a Topic, node: NodeId, file: &'a Configs) -> Self {
        Self { sources: Sources::Topic(image, topic, node, file), trims: false }
    }

    /// Ignores whitespace around the values that are parsed.
    #[must_use]
    pub fn trimmed(self) -> Self {
        Self { trims: true, ..self }
    }

    /// Returns the effective value, or the default if that value is no `T`.
    #[must_use]
    pub fn get<T: Value>(&self, key: &'static TypedKey<T>) -> T {
        self.try_get(key).unwrap_or_else(|| key.default_value())
    }

    /// Returns the effective value, if it is a `T`.
    #[must_use]
    pub fn try_get<T: Value>(&self, key: &'static TypedKey<T>) -> Option<T> {
        let text = self.text(key)?;
        T::parse(if self.trims { text.trim() } else { &text })
    }

    /// Returns whether the effective value is `value`, in upper or lower case.
    #[must_use]
    pub fn is(&self, key: &'static TypedKey<bool>, value: bool) -> bool {
        self.text(key).is_some_and(|text| text.eq_ignore_ascii_case(if value { "true" } else { "false" }))
    }

    /// Returns the effective value as it is stored; `None` if the key has neither a value nor a default.
    #[must_use]
    pub fn text(&self, key: &'static Key) -> Option<Cow<'a, str>> {
        match self.sources {
            Sources::Only(configs) => {
                configs.get(key.name).map(String::as_str).or(key.default).map(Cow::from)
            }
            Sources::Broker(image, node, file) => broker_value(image, node, file, key).0.map(Cow::from),
            Sources::Topic(image, topic, node, file) => {
                topic_setting(image, topic, node, file, key).value.map(Cow::from)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configs::keys::{LOG_CLEANER_ENABLE, LOG_CLEANER_THREADS};

    fn configs(key: &Key, value: &str) -> Configs {
        Configs::from([(key.name.to_owned(), value.to_owned())])
    }

    #[test]
    fn a_broker_overrides_the_cluster_and_that_the_file() {
        let (mut image, file) = (Image::default(), configs(LOG_CLEANER_THREADS, "2"));
        let threads =
            |image: &Image, node| Values::of_broker(image, NodeId(node), &file).get(LOG_CLEANER_THREADS);
        assert_eq!(threads(&image, 1), 2);
        image.cluster_configs = configs(LOG_CLEANER_THREADS, "3").into();
        image.broker_configs.insert(NodeId(1), configs(LOG_CLEANER_THREADS, "4").into());
        assert_eq!([threads(&image, 1), threads(&image, 2)], [4, 3]);
    }

    #[test]
    fn the_default_replaces_a_value_that_the_type_cannot_hold() {
        for text in ["-2", "18446744073709551616", "two", ""] {
            let file = configs(LOG_CLEANER_THREADS, text);
            let values = Values::of(&file);
            assert_eq!(
                (values.try_get(LOG_CLEANER_THREADS), values.get(LOG_CLEANER_THREADS)),
                (None, 1),
                "{text}"
            );
        }
    }

    #[test]
    fn whitespace_and_case_are_ignored_only_on_request() {
        let file = configs(LOG_CLEANER_THREADS, " 2 ");
        assert_eq!(Values::of(&file).try_get(LOG_CLEANER_THREADS), None);
        assert_eq!(Values::of(&file).trimmed().get(LOG_CLEANER_THREADS), 2);
        let file = configs(LOG_CLEANER_ENABLE, "FALSE");
        assert_eq!(Values::of(&file).try_get(LOG_CLEANER_ENABLE), None);
        assert!(Values::of(&file).is(LOG_CLEANER_ENABLE, false));
    }
}
