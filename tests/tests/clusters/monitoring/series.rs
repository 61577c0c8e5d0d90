//! Parses pages of metrics, and the selectors in queries of them.

use std::collections::BTreeMap;

use quorate_tests::cluster::http_get;

const METRIC_PREFIXES: [&str; 3] = ["kafka_", "process_", "quorate_"];
/// The labels that Prometheus adds.
pub(super) const TARGET_LABELS: [&str; 6] =
    ["job", "instance", "namespace", "env", "kafka_cluster", "strimzi_io_cluster"];

/// A series, or a selector of series: a name with labels.
#[derive(Debug)]
pub(super) struct Selector {
    pub(super) name: String,
    /// The value is `None` for any operator other than `=`.
    pub(super) labels: BTreeMap<String, Option<String>>,
}

impl Selector {
    /// Parses the start of `text`. Label values must not contain commas or braces.
    pub(super) fn parse(text: &str) -> Self {
        let (name, rest) = split_name(text);
        let matchers = rest.strip_prefix('{').and_then(|rest| rest.split('}').next());
        let labels = matchers.into_iter().flat_map(|list| list.split(',')).map(|matcher| {
            let (label, rest) = split_name(matcher.trim());
            let value = rest.strip_prefix("=\"").and_then(|value| value.strip_suffix('"'));
            (label.to_owned(), value.map(str::to_owned))
        });
        let labels = labels.filter(|(label, _)| !TARGET_LABELS.contains(&label.as_str())).collect();
        Self { name: name.to_owned(), labels }
    }

    pub(super) fn all_in(query: &str) -> Vec<Self> {
        let starts = METRIC_PREFIXES.into_iter().flat_map(|prefix| query.match_indices(prefix));
        let names = starts.map(|(start, _)| Self::parse(&query[start..]));
        names.filter(|selector| !TARGET_LABELS.contains(&selector.name.as_str())).collect()
    }

    fn selects(&self, series: &Self) -> bool {
        let has_label = |(label, wanted): (&String, &Option<String>)| {
            series.labels.get(label).is_some_and(|value| wanted.is_none() || wanted == value)
        };
        self.name == series.name && self.labels.iter().all(has_label)
    }
}

pub(super) fn split_name(text: &str) -> (&str, &str) {
    let end = text.find(|character: char| !character.is_ascii_alphanumeric() && character != '_');
    text.split_at(end.unwrap_or(text.len()))
}

/// The pages of several nodes.
pub(super) struct Scrape {
    pub(super) text: String,
    pub(super) series: Vec<(Selector, f64)>,
}

impl Scrape {
    /// Leaves out nodes that do not respond in time.
    pub(super) fn of(ports: &[u16], path: &str) -> Self {
        let text: String = ports.iter().filter_map(|port| Some(http_get(*port, path).ok()?.1)).collect();
        let series = text.lines().filter(|line| !line.starts_with('#')).map(|line| {
            let (series, value) = line.rsplit_once(' ').expect(line);
            (Selector::parse(series), value.parse().expect(line))
        });
        Self { series: series.collect(), text }
    }

    pub(super) fn find(&self, selector: &Selector) -> Option<&Selector> {
        self.series.iter().map(|(series, _)| series).find(|series| selector.selects(series))
    }

    pub(super) fn sum(&self, selector: &str) -> f64 {
        let selector = Selector::parse(selector);
        self.series.iter().filter(|(series, _)| selector.selects(series)).map(|(_, value)| value).sum()
    }

    /// The `TYPE` or `HELP` of a metric.
    pub(super) fn descriptor(&self, kind: &str, name: &str) -> &str {
        let prefix = format!("# {kind} {} ", name.trim_end_matches("_total"));
        self.text.lines().find_map(|line| line.strip_prefix(&prefix)).expect(&prefix)
    }
}
