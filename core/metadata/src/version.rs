//! The metadata version: a finalized feature (KIP-584) that decides what [`apply`](super::apply()) does.
//!
//! Every node computes the same images from the same log, also while releases are mixed in a rolling upgrade. A changed
//! rule of `apply` therefore belongs to a new level, and applies once the log contains the command that finalizes the
//! level. The active controller proposes it when all brokers and controllers support it. A level is never lowered.

use std::collections::BTreeMap;

use super::{Rejection, image::Image};

/// Name of the feature.
pub const FEATURE: &str = "quorate.metadata.version";

/// Kafka's feature that enables the consumer protocol (KIP-848) at level 1.
pub const GROUP_VERSION: (&str, u32) = ("group.version", 1);

/// Kafka's feature that selects the transaction protocol of KIP-890 at level 2. Below it, a cluster has no transactions.
pub const TRANSACTION_VERSION: (&str, u32) = ("transaction.version", 2);

/// Kafka's feature that enables share groups (KIP-932) at level 1, and their dead letters (KIP-1191) at level 2.
pub const SHARE_VERSION: (&str, u32) = ("share.version", 2);

/// Kafka's feature that enables streams groups (KIP-1071) at level 1.
pub const STREAMS_VERSION: (&str, u32) = ("streams.version", 1);

/// At level 1, a mirror has waves, records the configs that it has copied and its leftovers in the source, and gives copies the
/// source's topic ids. An election also waits for logs on offline disks, and prefers an emptied log to a shorter one. A leader
/// stays in the ISR while it opens its log again. An upgraded cluster finalizes it only when it needs it, so that others can be
/// rolled back.
pub const MIRROR_VERSION: (&str, u32) = ("quorate.mirror.version", 1);

/// Kafka's features that a cluster finalizes by itself, each with the metadata version from which all its nodes support it.
pub const IMPLIED_FEATURES: &[(MetadataVersion, (&str, u32))] = &[
    (MetadataVersion::Transactions, TRANSACTION_VERSION),
    (MetadataVersion::ShareGroups, SHARE_VERSION),
    (MetadataVersion::ShareGroups, STREAMS_VERSION),
];

/// The features that this build supports: name, lowest and highest level. `metadata.version` 29 is that of Kafka 4.2.
pub const FEATURES: &[(&str, i16, i16)] = &[
    (GROUP_VERSION.0, 0, 1),
    ("kraft.version", 0, 1),
    ("metadata.version", 7, 29),
    (FEATURE, MetadataVersion::Initial as i16, MetadataVersion::LATEST as i16),
    (MIRROR_VERSION.0, 0, 1),
    (SHARE_VERSION.0, 0, 2),
    (STREAMS_VERSION.0, 0, 1),
    (TRANSACTION_VERSION.0, 0, 2),
];

/// The first four of [`FEATURES`].
#[deprecated(note = "use FEATURES, which also has the later features")]
pub const SUPPORTED_FEATURES: [(&str, i16, i16); 4] = *FEATURES.first_chunk().expect("no feature is removed");

/// Levels of the feature. Their numbers are persisted: they are explicit and never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i16)]
pub enum MetadataVersion {
    /// The rules before the feature existed.
    #[default]
    Initial = 0,
    /// Partitions record their last known leader and lost logs, and elections depend on both. A topic is rejected if its
    /// name collides with that of another one.
    LastKnownLeader = 1,
    /// Groups have configs.
    GroupConfigs = 2,
    /// Partitions can be added to a topic.
    CreatePartitions = 3,
    /// A registration has its intact replicas as a bitmap. If all replicas of a partition have lost their logs, the election
    /// waits for the one that lost it first. Releases without this feature reject snapshots. The replicas in an
    /// outdated log directory are not eligible as leaders.
    LostLogs = 4,
    /// Brokers acknowledge records through their write-ahead logs, which an older release would not replay.
    WriteAheadLog = 5,
    /// The election of preferred leaders skips demoted brokers.
    DemotedBrokers = 6,
    /// Partitions can be reassigned, and brokers unregistered.
    Reassignments = 7,
    /// Followers in the ISR do not fetch an empty partition until its leader announces the first records.
    DormantReplicas = 8,
    /// Subscriptions to metrics of clients have configs.
    ClientMetrics = 9,
    /// Topics record when they have become `synced`: a lost page cache may have held their earlier records.
    DurabilityChanges = 10,
    /// An unclean election chooses the longest log, and followers keep committed records unless an election was unclean.
    LongestLog = 11,
    /// The metadata has ACLs, users, delegation tokens and quotas.
    Security = 12,
    /// Logs have transactions. An older release would return aborted records, and could not coordinate transactions.
    Transactions = 13,
    /// The consensus backend can be switched. An older release would not find the log of the next generation.
    Generations = 14,
    /// Topics that the metadata has lost can be adopted from their logs.
    Adoptions = 15,
    /// Topics can be mirrors of those of another cluster, and users can be imported. Cordoned brokers get no new partitions.
    Mirrors = 16,
    /// The cluster has share groups and streams groups. An older release would skip their records, and reuse their ids.
    ShareGroups = 17,
    /// Topics can be tiered. An older release would delete records that are not uploaded, and serve none from the bucket.
    TieredStorage = 18,
}

impl MetadataVersion {
    /// The highest level that this build supports. A new cluster starts with it.
    pub const LATEST: Self = Self::TieredStorage;

    #[must_use]
    pub fn level(self) -> u32 {
        u32::from((self as i16).unsigned_abs())
    }
}

/// Returns the finalized version of a cluster.
#[must_use]
pub fn of(image: &Image) -> MetadataVersion {
    // `apply` and the snapshot reader reject levels above the latest one.
    match finalized_level(image) {
        0 => MetadataVersion::Initial,
        1 => MetadataVersion::LastKnownLeader,
        2 => MetadataVersion::GroupConfigs,
        3 => MetadataVersion::CreatePartitions,
        4 => MetadataVersion::LostLogs,
        5 => MetadataVersion::WriteAheadLog,
        6 => MetadataVersion::DemotedBrokers,
        7 => MetadataVersion::Reassignments,
        8 => MetadataVersion::DormantReplicas,
        9 => MetadataVersion::ClientMetrics,
        10 => MetadataVersion::DurabilityChanges,
        11 => MetadataVersion::LongestLog,
        12 => MetadataVersion::Security,
        13 => MetadataVersion::Transactions,
        14 => MetadataVersion::Generations,
        15 => MetadataVersion::Adoptions,
        16 => MetadataVersion::Mirrors,
        17 => MetadataVersion::ShareGroups,
        _ => MetadataVersion::TieredStorage,
    }
}

/// Returns whether transactions may be written. The metadata version keeps brokers without them from registering.
#[must_use]
pub fn has_transactions(image: &Image) -> bool {
    has_feature(image, MetadataVersion::Transactions, TRANSACTION_VERSION)
}

/// Returns whether share groups may be used.
#[must_use]
pub fn has_share_groups(image: &Image) -> bool {
    has_feature(image, MetadataVersion::ShareGroups, (SHARE_VERSION.0, 1))
}

/// Returns whether share groups write dead letters.
#[must_use]
pub fn has_dead_letters(image: &Image) -> bool {
    has_feature(image, MetadataVersion::ShareGroups, SHARE_VERSION)
}

/// Returns whether streams groups may be used.
#[must_use]
pub fn has_streams_groups(image: &Image) -> bool {
    has_feature(image, MetadataVersion::ShareGroups, STREAMS_VERSION)
}

/// Returns whether [`MIRROR_VERSION`] is finalized.
#[must_use]
pub fn has_mirror_version(image: &Image) -> bool {
    has_feature(image, MetadataVersion::Mirrors, MIRROR_VERSION)
}

fn has_feature(image: &Image, since: MetadataVersion, (name, level): (&str, u32)) -> bool {
    of(image) >= since && image.features.get(name).is_some_and(|finalized| *finalized >= level)
}

/// Checks that the cluster has at least this version: nodes of earlier releases would compute other images.
///
/// # Errors
/// [`Rejection::MetadataVersion`].
pub fn require(image: &Image, version: MetadataVersion) -> Result<(), Rejection> {
    let (required, finalized) = (version.level(), of(image).level());
    if finalized >= required { Ok(()) } else { Err(Rejection::MetadataVersion { required, finalized }) }
}

/// Returns the finalized level if this build does not support it: the node must stop.
#[must_use]
pub fn unsupported_level(image: &Image) -> Option<u32> {
    Some(finalized_level(image)).filter(|level| *level > MetadataVersion::LATEST.level())
}

/// Returns the highest supported level in the features of a registration, 0 if the broker is older than the feature.
#[must_use]
pub fn supported_level(features: &BTreeMap<String, (u32, u32)>) -> u32 {
    features.get(FEATURE).map_or(0, |(_, max)| *max)
}

fn finalized_level(image: &Image) -> u32 {
    image.features.get(FEATURE).copied().unwrap_or(0)
}
