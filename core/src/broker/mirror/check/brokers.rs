//! Checks that this node reaches the brokers of a source, and that they are recent enough.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use quorate_protocol::{apis::ApiKey, client::Client};

use super::findings::Findings;
use crate::{
    broker::mirror_source::{SourceClient, SourceMetadata},
    ids::NodeId,
};

/// The logins in progress.
const CONNECTING_MAX: usize = 32;

/// Versions of Kafka 2.8, for diverging epochs, topic ids, the epochs of offsets, and stable commits.
const REQUIRED: [(ApiKey, i16); 4] =
    [(ApiKey::FETCH, 12), (ApiKey::METADATA, 11), (ApiKey::LIST_OFFSETS, 4), (ApiKey::OFFSET_FETCH, 7)];

/// Releases of Kafka, the newest first, each with a version that it has introduced.
const RELEASES: [(&str, ApiKey, i16); 8] = [
    ("4.1 or later", ApiKey::FETCH, 18),
    ("4.0", ApiKey::METADATA, 13),
    ("3.9", ApiKey::FETCH, 17),
    ("3.7 or 3.8", ApiKey::FETCH, 16),
    ("3.5 or 3.6", ApiKey::FETCH, 15),
    ("3.1 to 3.4", ApiKey::FETCH, 13),
    ("3.0", ApiKey::OFFSET_FETCH, 8),
    ("2.8", ApiKey::METADATA, 11),
];

pub(super) async fn connect(
    node: NodeId,
    source: &SourceClient,
    metadata: &SourceMetadata,
    findings: &mut Findings,
) -> BTreeMap<NodeId, Client> {
    let mut clients = BTreeMap::new();
    for ids in Vec::from_iter(metadata.brokers.keys().copied()).chunks(CONNECTING_MAX) {
        let connecting: Vec<_> = ids.iter().map(|id| source.broker(*id)).collect();
        for (id, connected) in ids.iter().zip(join_all(connecting).await) {
            match connected {
                Ok(client) => drop(clients.insert(*id, client)),
                Err(error) => findings.error(
                    "",
                    format!(
                        "node {node} does not reach broker {id} of the source: {error}; every node needs a route to the \
                         advertised.listeners of every broker"
                    ),
                ),
            }
        }
    }
    clients
}

/// Returns the kind and the release of the oldest broker.
pub(super) fn check_versions(brokers: &BTreeMap<NodeId, Client>, findings: &mut Findings) -> String {
    for (id, client) in brokers {
        if let Some((key, version)) =
            REQUIRED.into_iter().find(|(key, min)| client.version(*key) < Some(*min))
        {
            let text = format!(
                "broker {id} of the source lacks version {version} of {key}: upgrade it to Kafka 2.8 or later"
            );
            findings.error("", text);
        }
    }
    let all_offer =
        |key, version| brokers.values().all(|client| client.offered_version(key) >= Some(version));
    if brokers.is_empty() { "an unknown release".to_owned() } else { release(all_offer) }
}

fn release(offers: impl Fn(ApiKey, i16) -> bool) -> String {
    if offers(ApiKey::DESCRIBE_STATUS, 0) {
        return "Quorate".to_owned();
    }
    let release = RELEASES.into_iter().find(|(_, key, version)| offers(*key, *version));
    format!("Kafka {}", release.map_or("before 2.8", |(release, ..)| release))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_release_follows_from_the_versions() {
        let of = |[fetch, metadata, offset_fetch]: [i16; 3]| {
            let offered =
                [(ApiKey::FETCH, fetch), (ApiKey::METADATA, metadata), (ApiKey::OFFSET_FETCH, offset_fetch)];
            release(|key, version| offered.iter().any(|api| api.0 == key && api.1 >= version))
        };
        assert_eq!(
            [[12, 9, 7], [12, 11, 7], [17, 12, 9], [18, 13, 10]].map(of),
            ["Kafka before 2.8", "Kafka 2.8", "Kafka 3.9", "Kafka 4.1 or later"]
        );
    }
}
