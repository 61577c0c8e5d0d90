//! The data points of one push as series of Prometheus. Names and labels come from a client, and are not trusted.

use std::collections::BTreeMap;

use super::ClientAttributes;

/// Limits the series of a client. A Java consumer has about 100, and 10 more for each partition.
pub(super) const SERIES_MAX: usize = 2000;
/// Limits the bytes of a client's series, so that a few clients cannot take the memory of all.
const BYTES_MAX: usize = 2 << 20;
pub(super) const ATTRIBUTES_MAX: usize = 16;
/// Names and values are cut at this number of characters. Every topic name fits.
const TEXT_CHARS_MAX: usize = 255;
/// The memory of a series or a label besides its text.
const OVERHEAD_BYTES: usize = 80;

/// Precedes every name, so that a client cannot forge a metric of the broker.
const PREFIX: &str = "kafka_client_";
const STANDARD_PREFIX: &str = "org.apache.kafka.";

/// Names and values of labels.
pub type Labels = Vec<(String, String)>;

/// The series of one client instance.
#[derive(Debug, Default)]
pub struct ClientSeries {
    /// The labels that identify the client in all its series.
    pub client: Labels,
    /// The values by metric name and further labels. Names of counters end with `_total`.
    pub values: BTreeMap<(String, Labels), f64>,
    /// An estimate of the memory, and an upper bound of the text without escapes.
    pub(super) bytes: usize,
    /// Data points that exceed a limit, or have an unsupported type.
    pub(super) dropped: u64,
}

impl ClientSeries {
    pub(super) fn new(client: &ClientAttributes<'_>) -> Self {
        // The port changes with each connection.
        let stable = client.by_name().filter(|(name, _)| *name != "client_source_port");
        let client = stable.map(|(name, value)| (name.to_owned(), label_value(&value))).collect();
        Self { client, ..Self::default() }
    }

    /// Adds a data point, or counts it as dropped. It replaces an earlier one with the same name and labels.
    pub(super) fn add<'a>(
        &mut self,
        name: &str,
        is_counter: bool,
        attributes: impl Iterator<Item = (&'a str, &'a str)> + Clone,
        value: f64,
    ) {
        if self.is_full() || attributes.clone().count() > ATTRIBUTES_MAX {
            self.dropped += 1;
            return;
        }
        self.insert((metric_name(name, is_counter), self.labels(attributes)), value);
    }

    /// Adds the counters of the previous push that this one lacks: franz-go omits those that have not changed.
    pub(super) fn keep_counters(&mut self, previous: &Self) {
        if self.client.is_empty() {
            self.client.clone_from(&previous.client);
        }
        for (key, value) in previous.values.iter().filter(|((name, _), _)| name.ends_with("_total")) {
            if !self.is_full() && !self.values.contains_key(key) {
                self.insert(key.clone(), *value);
            }
        }
    }

    fn is_full(&self) -> bool {
        self.values.len() >= SERIES_MAX || self.bytes >= BYTES_MAX
    }

    fn insert(&mut self, (name, labels): (String, Labels), value: f64) {
        let text: usize =
            self.client.iter().chain(&labels).map(|(name, value)| name.len() + value.len()).sum();
        self.bytes += name.len() + text + OVERHEAD_BYTES * (1 + labels.len());
        self.values.insert((name, labels), value);
    }

    /// Converts attributes to labels that are valid, sorted and unique, and do not replace those of the client.
    fn labels<'a>(&self, attributes: impl Iterator<Item = (&'a str, &'a str)>) -> Labels {
        let is_valid = |(name, value): &(String, String)| {
            name.starts_with(|first: char| first.is_ascii_alphabetic())
                && !value.is_empty()
                && self.client.iter().all(|(reserved, _)| reserved != name)
        };
        let labels = attributes.map(|(key, value)| (identifier(key), label_value(value)));
        let unique: BTreeMap<String, String> = labels.filter(is_valid).collect();
        let mut labels = Vec::from_iter(unique);
        labels.shrink_to_fit();
        labels
    }
}

fn metric_name(name: &str, is_counter: bool) -> String {
    let name = identifier(name.strip_prefix(STANDARD_PREFIX).unwrap_or(name));
    let suffix = if is_counter && !name.ends_with("_total") { "_total" } else { "" };
    [PREFIX, &name, suffix].concat()
}

fn identifier(text: &str) -> String {
    sanitize(text, |character| character.is_ascii_alphanumeric())
}

fn label_value(text: &str) -> String {
    sanitize(text, |character| !character.is_control())
}

fn sanitize(text: &str, is_valid: impl Fn(char) -> bool) -> String {
    let characters = text.chars().take(TEXT_CHARS_MAX);
    characters.map(|character| if is_valid(character) { character } else { '_' }).collect()
}
