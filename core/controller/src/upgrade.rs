//! Decides when the metadata version rises: after the last node of a rolling upgrade runs a release that supports more.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::NodeId;
use quorate_metadata::{
    Command, Image,
    command::{FeatureLevel, UpdateFeatures},
    version::{self, MetadataVersion},
};

/// Next step of an upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpgradeStep {
    /// The cluster has the latest metadata version of this build.
    Complete,
    /// These nodes do not support a higher version.
    WaitFor(BTreeSet<NodeId>),
    /// All nodes support a higher version.
    Finalize(Box<Command>),
}

/// Returns the next step. `controllers` has the highest supported level of each controller that is not a broker.
#[must_use]
pub fn next_upgrade_step(image: &Image, controllers: &BTreeMap<NodeId, u32>) -> UpgradeStep {
    let (finalized, latest) = (version::of(image).level(), MetadataVersion::LATEST.level());
    if finalized >= latest {
        // UpdateFeatures and a recovery raise the metadata version alone.
        let lacks_groups = !image.features.contains_key(version::GROUP_VERSION.0) && supports_groups(image);
        let is_missing =
            |(name, level): &(&str, u32)| image.features.get(*name).is_none_or(|set| set < level);
        let groups = lacks_groups.then_some(version::GROUP_VERSION);
        let missing: Vec<_> = groups.into_iter().chain(implied_features(latest).filter(is_missing)).collect();
        return if missing.is_empty() { UpgradeStep::Complete } else { finalize(&missing) };
    }
    let old = nodes_below(image, controllers, finalized + 1);
    if !old.is_empty() {
        return UpgradeStep::WaitFor(old);
    }
    let brokers = image.brokers.values().map(|broker| version::supported_level(&broker.features));
    let level = controllers
        .values()
        .copied()
        .chain(brokers)
        .filter(|level| *level > finalized)
        .fold(latest, u32::min);
    let mut features = vec![(version::FEATURE, level)];
    if supports_groups(image) {
        features.push(version::GROUP_VERSION);
    }
    features.extend(implied_features(level));
    finalize(&features)
}

/// Returns the features that all nodes of a cluster with the metadata version `level` support.
fn implied_features(level: u32) -> impl Iterator<Item = (&'static str, u32)> {
    let implied = version::IMPLIED_FEATURES.iter().filter(move |(since, _)| level >= since.level());
    implied.map(|(_, feature)| *feature)
}

/// Returns the nodes that do not support the metadata version `level`, without brokers that may have been removed.
#[must_use]
pub fn nodes_below(image: &Image, controllers: &BTreeMap<NodeId, u32>, level: u32) -> BTreeSet<NodeId> {
    let brokers = image.brokers.values();
    let brokers = brokers
        .filter(|broker| version::supported_level(&broker.features) < level && !image.may_be_removed(broker));
    let controllers = controllers.iter().filter(|(_, supported)| **supported < level).map(|(node, _)| *node);
    brokers.map(|broker| broker.node).chain(controllers).collect()
}

fn finalize(features: &[(&str, u32)]) -> UpgradeStep {
    let features =
        features.iter().map(|&(name, level)| FeatureLevel { name: name.to_owned(), level }).collect();
    UpgradeStep::Finalize(Box::new(Command::UpdateFeatures(UpdateFeatures { features })))
}

/// Returns whether the consumer protocol can be finalized in a cluster that is older than consumer groups.
fn supports_groups(image: &Image) -> bool {
    let (name, level) = version::GROUP_VERSION;
    let mut brokers = image.brokers.values();
    brokers.all(|broker| broker.features.get(name).is_some_and(|(_, max)| *max >= level))
}

#[cfg(test)]
mod tests {
    use quorate_metadata::testing::TestMetadata;

    use super::*;

    #[test]
    fn the_version_rises_after_the_last_broker_and_controller_are_upgraded() {
        let mut metadata = TestMetadata::of_initial_version(2, &[]);
        let controller = |level| BTreeMap::from([(NodeId(9), level)]);
        let latest = MetadataVersion::LATEST.level();
        metadata.supported = MetadataVersion::LATEST;
        metadata.register(1, 2);
        let step = next_upgrade_step(&metadata.image, &controller(latest));
        assert_eq!(step, UpgradeStep::WaitFor([NodeId(2)].into()));
        metadata.register(2, 2);
        let step = next_upgrade_step(&metadata.image, &controller(0));
        assert_eq!(step, UpgradeStep::WaitFor([NodeId(9)].into()));
        let UpgradeStep::Finalize(command) = next_upgrade_step(&metadata.image, &controller(latest)) else {
            panic!("all nodes support the latest version");
        };
        metadata.accept(*command);
        assert_eq!(metadata.image.features.get("group.version"), Some(&1), "an upgraded cluster has groups");
        assert!(version::has_dead_letters(&metadata.image) && version::has_streams_groups(&metadata.image));
        assert_eq!(next_upgrade_step(&metadata.image, &controller(0)), UpgradeStep::Complete);
    }

    #[test]
    fn the_other_features_follow_a_version_that_was_raised_alone() {
        let mut image = Image::clone(&TestMetadata::of_initial_version(0, &[]).image);
        image.features.insert(version::FEATURE.into(), MetadataVersion::LATEST.level());
        let others = finalize(&[
            version::GROUP_VERSION,
            version::TRANSACTION_VERSION,
            version::SHARE_VERSION,
            version::STREAMS_VERSION,
        ]);
        assert_eq!(next_upgrade_step(&image, &BTreeMap::new()), others);
    }

    #[test]
    fn transactions_need_the_support_of_all_nodes_and_both_features() {
        let has_transactions_after = |metadata: &mut TestMetadata, step| {
            let UpgradeStep::Finalize(command) = step else { panic!("{step:?}") };
            metadata.accept(*command);
            version::has_transactions(&metadata.image)
        };
        for manual in [(version::FEATURE, MetadataVersion::LATEST.level()), version::TRANSACTION_VERSION] {
            let mut metadata = TestMetadata::of_initial_version(1, &[]);
            metadata.supported = MetadataVersion::LATEST;
            metadata.register(1, 2);
            let old_controller = [(NodeId(9), MetadataVersion::Security.level())].into();
            let step = next_upgrade_step(&metadata.image, &old_controller);
            assert!(!has_transactions_after(&mut metadata, step));
            assert!(!has_transactions_after(&mut metadata, finalize(&[manual])));
            let step = next_upgrade_step(&metadata.image, &BTreeMap::new());
            assert!(has_transactions_after(&mut metadata, step));
        }
    }
}
