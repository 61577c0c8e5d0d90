//! `quorate feature`: describes the finalized features (KIP-584), and finalizes an upgrade.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::version::{
    FEATURE, GROUP_VERSION, MIRROR_VERSION, MetadataVersion, SHARE_VERSION, STREAMS_VERSION,
    TRANSACTION_VERSION,
};
use quorate_protocol::{
    bodies::{
        ApiVersionsRequest, ApiVersionsResponse, UpdateFeaturesRequest, text,
        update_features_request::FeatureUpdateKey,
    },
    errors::ErrorCode,
    tags::TAG_HELD_VERSION,
};
use serde_json::json;

use super::{Context, args::FeatureCommand};
use crate::{
    Error,
    cluster::{
        AttemptError, CONTROLLER_TIMEOUT_MS, ClusterClient,
        describe_quorum::{describe_request, tagged_text},
    },
    terminal::{Output, table::list},
};

pub(super) async fn run(command: &FeatureCommand, cx: &mut Context<'_>) -> Result<(), Error> {
    let features = cx.cluster.with_retries(Features::read).await?;
    match command {
        FeatureCommand::Describe(_) => describe(&features, cx).await,
        FeatureCommand::Upgrade { dry_run, .. } => upgrade(&features, *dry_run, cx).await,
    }
}

/// The ApiVersions response of each running broker.
struct Features(BTreeMap<i32, ApiVersionsResponse>);

impl Features {
    async fn read(cluster: &mut ClusterClient) -> Result<Self, AttemptError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text("quorate"))
            .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
        let mut responses = BTreeMap::new();
        for node in cluster.brokers().await? {
            responses.insert(node, cluster.send_to(node, &request).await?);
        }
        if responses.is_empty() {
            return Err(AttemptError::Retriable("no broker is running".to_owned()));
        }
        Ok(Self(responses))
    }

    /// A level is never lowered, so the highest one is the newest.
    fn finalized(&self, name: &str) -> i16 {
        let all = self.0.values().flat_map(|response| &response.finalized_features);
        all.filter(|one| one.name.as_str() == name).map(|one| one.max_version_level).max().unwrap_or(0)
    }

    /// Returns the brokers by their highest supported level.
    fn supported(&self, name: &str) -> BTreeMap<i16, Vec<i32>> {
        let mut brokers = BTreeMap::<i16, Vec<i32>>::new();
        for (node, response) in &self.0 {
            let feature = response.supported_features.iter().find(|one| one.name.as_str() == name);
            brokers.entry(feature.map_or(0, |one| one.max_version)).or_default().push(*node);
        }
        brokers
    }

    /// Returns the levels that an upgrade raises. If no broker supports a later metadata version, that of this program is
    /// requested, so that the refusal names the nodes to upgrade.
    fn upgrades(&self) -> Vec<(&'static str, i16)> {
        let highest =
            self.supported(FEATURE).into_keys().max().filter(|level| *level > self.finalized(FEATURE));
        let others = [GROUP_VERSION, TRANSACTION_VERSION].map(|(name, level)| (name, level as i16));
        let wanted = [(FEATURE, highest.unwrap_or(MetadataVersion::LATEST as i16))].into_iter().chain(others);
        // A cluster of an earlier release would refuse the whole upgrade because of these.
        let newer =
            [SHARE_VERSION, STREAMS_VERSION, MIRROR_VERSION].map(|(name, level)| (name, level as i16));
        let newer =
            newer.into_iter().filter(|(name, level)| self.supported(name).keys().any(|max| max >= level));
        wanted.chain(newer).filter(|(name, level)| *level > self.finalized(name)).collect()
    }
}

async fn describe(features: &Features, cx: &mut Context<'_>) -> Result<(), Error> {
    let all = features.0.values().flat_map(|response| &response.supported_features);
    let names: BTreeSet<&str> = all.map(|feature| feature.name.as_str()).collect();
    let rows = names.into_iter().map(|name| {
        let supported = features.supported(name);
        let levels = supported.iter().map(|(level, nodes)| match supported.len() {
            1 => level.to_string(),
            _ => format!("{level} (broker {})", list(nodes)),
        });
        let items = supported.iter().map(|(level, nodes)| json!({ "max_version": level, "brokers": nodes }));
        row! {
            "feature": name, "finalized_version": features.finalized(name),
            "supported": Vec::from_iter(items) => Vec::from_iter(levels).join(", "),
        }
    });
    cx.out.print(Output::table("features", ["FEATURE", "FINALIZED", "SUPPORTED"], rows));
    cx.out.set(json!({ "note": null }));
    if cx.cluster.may_describe_cluster().await {
        let quorum = cx.cluster.with_retries(async |cluster| cluster.send(&describe_request()).await).await?;
        if let Some(held) = tagged_text(&quorum.unknown_tagged_fields, TAG_HELD_VERSION) {
            cx.out.print(Output::line(json!({ "note": held }), held));
        }
    }
    Ok(())
}

async fn upgrade(features: &Features, dry_run: bool, cx: &mut Context<'_>) -> Result<(), Error> {
    let upgrades = features.upgrades();
    cx.out.set(json!({ "dry_run": dry_run, "upgrades": [] }));
    if upgrades.is_empty() {
        cx.out.line(format!("nothing to upgrade: the metadata version is {}", features.finalized(FEATURE)));
        return Ok(());
    }
    let updates = upgrades.iter().map(|(name, level)| {
        FeatureUpdateKey::default().with_feature(text(*name)).with_max_version_level(*level)
    });
    let request = UpdateFeaturesRequest::default()
        .with_feature_updates(updates.collect())
        .with_validate_only(dry_run)
        .with_timeout_ms(CONTROLLER_TIMEOUT_MS);
    let updated = cx.cluster.with_retries(async |cluster| {
        let response = cluster.send_to_controller(&request).await?;
        let mut message = response.error_message.as_deref().unwrap_or_default().to_owned();
        // An active controller of an earlier release names no node.
        if message.contains("the controller supports") {
            let supported = features.supported(FEATURE).into_iter();
            let target = upgrades.first().map_or(0, |(_, level)| *level);
            let old: Vec<i32> =
                supported.filter(|(level, _)| *level < target).flat_map(|(_, nodes)| nodes).collect();
            let brokers = if old.is_empty() { String::new() } else { format!(" and broker {}", list(&old)) };
            message = format!("{message} Upgrade the controllers{brokers} first.");
        }
        AttemptError::check(ErrorCode(response.error_code), "no feature was upgraded", Some(&message))
    });
    updated.await?;
    let verb = if dry_run { "would upgrade" } else { "upgraded" };
    for (name, level) in upgrades {
        let previous = features.finalized(name);
        cx.out.push("upgrades", json!({ "feature": name, "previous_version": previous, "version": level }));
        cx.out.line(format!("{verb} {name} from {previous} to {level}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_protocol::bodies::api_versions_response::{FinalizedFeatureKey, SupportedFeatureKey};

    use super::*;

    #[test]
    fn an_upgrade_requests_the_highest_version_of_a_broker_and_the_features_that_follow_it() {
        let upgrades = |finalized: &[(&str, i16)], supported: [i16; 2]| {
            let finalized = finalized.iter().map(|(name, level)| {
                FinalizedFeatureKey::default().with_name(text(*name)).with_max_version_level(*level)
            });
            let response = ApiVersionsResponse::default().with_finalized_features(finalized.collect());
            let feature = SupportedFeatureKey::default().with_name(text(FEATURE));
            let responses = supported.map(|level| {
                response.clone().with_supported_features(vec![feature.clone().with_max_version(level)])
            });
            Features((1..).zip(responses).collect()).upgrades()
        };
        let (latest, groups, transactions) =
            (MetadataVersion::LATEST as i16, ("group.version", 1), ("transaction.version", 2));
        assert_eq!(upgrades(&[(FEATURE, 10)], [10, 14]), [(FEATURE, 14), groups, transactions]);
        assert_eq!(upgrades(&[(FEATURE, 14), groups, transactions], [14, 14]), [(FEATURE, latest)]);
        assert_eq!(upgrades(&[(FEATURE, latest), groups], [latest, latest]), [transactions]);
    }

    #[test]
    fn an_upgrade_enables_share_groups_and_streams_groups_if_a_broker_has_them() {
        let features = [("share.version", 2), ("streams.version", 1)];
        let supported = features.map(|(name, level)| {
            SupportedFeatureKey::default().with_name(text(name)).with_max_version(level)
        });
        let response = ApiVersionsResponse::default().with_supported_features(supported.into());
        assert!(Features([(1, response)].into()).upgrades().ends_with(&features));
    }
}
