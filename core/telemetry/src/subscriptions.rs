//! Matches clients against the CLIENT_METRICS config resources.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    ops::Bound,
    sync::Arc,
    time::Duration,
};

use imbl::OrdMap;
use quorate_consensus::ids::base64_id;
use quorate_metadata::{
    Image,
    configs::{
        Configs, Values, items,
        keys::client_metrics::{INTERVAL_MS, MATCH, METRICS},
    },
};
use quorate_protocol::re2;
use regex::bytes::Regex;
use uuid::Uuid;

const LOGGER: &str = "quorate_core::telemetry::subscriptions";

/// The prefix that stands for all metrics.
const ALL_METRICS: &str = "*";

const ATTRIBUTE_NAMES: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// The properties of a client that subscriptions select it by.
#[derive(Clone, Copy, Debug)]
pub struct ClientAttributes<'a> {
    pub instance: Uuid,
    pub client_id: &'a str,
    pub software_name: &'a str,
    pub software_version: &'a str,
    pub source: SocketAddr,
}

impl ClientAttributes<'_> {
    pub(super) fn by_name(&self) -> impl Iterator<Item = (&'static str, String)> {
        ATTRIBUTE_NAMES.into_iter().zip([
            base64_id(self.instance),
            self.client_id.to_owned(),
            self.software_name.to_owned(),
            self.software_version.to_owned(),
            self.source.ip().to_canonical().to_string(),
            self.source.port().to_string(),
        ])
    }
}

/// The config `match`: an expression for each of some attributes.
#[derive(Debug)]
pub struct ClientMatcher(BTreeMap<String, Regex>);

impl ClientMatcher {
    /// Parses a list of `attribute=expression`. The last expression of an attribute counts.
    ///
    /// # Errors
    /// A message that begins like Kafka's.
    pub fn parse(list: &str) -> Result<Self, String> {
        let illegal = |item: &str| {
            format!(
                "Illegal client matching pattern: {item}; expected NAME=EXPRESSION in RE2's syntax, with one of the \
                 names {}",
                ATTRIBUTE_NAMES.join(", ")
            )
        };
        let mut patterns = BTreeMap::new();
        for item in items(list) {
            let (name, pattern) = item.split_once('=').unwrap_or_default();
            if !ATTRIBUTE_NAMES.contains(&name.trim()) || pattern.is_empty() || pattern.contains('=') {
                return Err(illegal(item));
            }
            patterns.insert(name.trim(), (pattern.trim(), item));
        }
        let compiled = patterns.into_iter().map(|(name, (pattern, item))| {
            re2::compile(pattern).map(|regex| (name.to_owned(), regex)).map_err(|_| illegal(item))
        });
        compiled.collect::<Result<_, _>>().map(Self)
    }

    fn matches(&self, attributes: &[(&str, String)]) -> bool {
        attributes
            .iter()
            .all(|(name, value)| self.0.get(*name).is_none_or(|regex| regex.is_match(value.as_bytes())))
    }
}

/// The subscriptions of a metadata image, with compiled expressions.
#[derive(Debug, Default)]
pub struct Subscriptions {
    resources: OrdMap<Arc<str>, Arc<Configs>>,
    matchers: Vec<(ClientMatcher, Arc<Configs>)>,
}

/// The union of the subscriptions that match one client instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSubscription {
    /// A checksum of the other fields and the instance id: equal on all brokers.
    pub id: i32,
    /// Prefixes of metric names, none of which begins with another; or `*` alone.
    pub prefixes: BTreeSet<String>,
    pub interval: Duration,
}

impl Subscriptions {
    #[must_use]
    pub fn of(image: &Image) -> Self {
        let mut matchers = Vec::new();
        for (name, configs) in &image.client_metrics_configs {
            match ClientMatcher::parse(&Values::of(configs).get(MATCH)) {
                Ok(matcher) => matchers.push((matcher, configs.clone())),
                Err(problem) => {
                    tracing::warn!(target: LOGGER, "the subscription '{name}' matches no client: {problem}")
                }
            }
        }
        Self { resources: image.client_metrics_configs.clone(), matchers }
    }

    /// True if `image` has the same subscriptions.
    #[must_use]
    pub fn is_current(&self, image: &Image) -> bool {
        self.resources == image.client_metrics_configs
    }

    #[must_use]
    pub fn for_client(&self, client: &ClientAttributes<'_>) -> ClientSubscription {
        let attributes: Vec<_> = client.by_name().collect();
        // As in Kafka, an interval above the default has no effect.
        let (mut prefixes, mut interval) = (Vec::new(), INTERVAL_MS.default_value());
        for (_, configs) in self.matchers.iter().filter(|(matcher, _)| matcher.matches(&attributes)) {
            prefixes.extend(configs.get(METRICS.name).into_iter().flat_map(|list| items(list)));
            interval = interval.min(Values::of(configs).get(INTERVAL_MS));
        }
        if prefixes.contains(&ALL_METRICS) {
            prefixes = vec![ALL_METRICS];
        }
        prefixes.sort_unstable();
        prefixes.dedup_by(|longer, shorter| longer.starts_with(*shorter));
        let content = format!("{},{},{}", client.instance, interval.as_millis(), prefixes.join(","));
        let id = crc_fast::crc32_iscsi(content.as_bytes()).cast_signed();
        ClientSubscription { id, prefixes: prefixes.into_iter().map(str::to_owned).collect(), interval }
    }
}

impl ClientSubscription {
    pub(super) fn contains(&self, metric: &str) -> bool {
        let nearest = self.prefixes.range::<str, _>((Bound::Unbounded, Bound::Included(metric))).next_back();
        self.prefixes.contains(ALL_METRICS) || nearest.is_some_and(|prefix| metric.starts_with(prefix))
    }
}
