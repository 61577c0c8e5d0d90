//! Compares the objects `cluster` and `owner` with the metadata, and words the reasons for which a bucket is not used. Pure.

use std::time::Duration;

use uuid::Uuid;

use crate::{
    ids::base64_id,
    metadata::{
        Image,
        configs::keys::{QUORATE_TIERED_TAKE_OVER, QUORATE_TIERED_URL},
        generation,
        tiered::{BucketClaim, ownership},
    },
    tiered::{
        envelope::FormatError,
        marker::ClusterMarker,
        ownership::Ownership,
        store::{StoreError, StoreErrorKind},
    },
};

/// The part of the image that a verification depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) cluster: Uuid,
    pub(super) claim: Option<BucketClaim>,
    is_bound: bool,
    pub(super) losses: u64,
    pub(super) is_drill: bool,
    tokens: Vec<u64>,
    pub(super) last_takeover: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// The active controller has yet to complete the claim.
    Unclaimed,
    /// The store is unsuitable, or not this cluster's.
    Wrong(String),
    /// The active controller has yet to write the object `owner`, which has this token; 0 if it is missing or damaged.
    Unproven(u64),
    /// A copy of this cluster owns the bucket, with this token.
    Rival(u64),
    /// A request has failed, which does not revoke an earlier verification.
    Outage(StoreError),
}

/// The content of the object `cluster`; `None` if it is missing.
pub(super) type Found = Option<Result<ClusterMarker, FormatError>>;

impl Owner {
    /// `None` until the cluster is bootstrapped.
    pub(super) fn of(image: &Image) -> Option<Self> {
        let (cluster, tiered) = (image.bootstrap?.cluster, &image.tiered);
        Some(Self {
            cluster,
            claim: tiered.bucket,
            is_bound: tiered.is_bound(),
            losses: generation::losses(image),
            is_drill: ownership::is_drill(image),
            tokens: ownership::tokens(image),
            last_takeover: ownership::last_takeover(image),
        })
    }

    /// The object that a verified bucket has.
    pub(super) fn marker(&self) -> Option<ClusterMarker> {
        self.claim.map(|claim| ClusterMarker::new(self.cluster, claim.id))
    }

    fn is_confirmed(&self) -> bool {
        self.claim.is_some_and(|claim| claim.is_confirmed)
    }

    /// Returns whether the active controller may claim this bucket, or complete its claim.
    pub(super) fn can_claim(&self, found: &Found) -> bool {
        match found {
            _ if self.is_drill => false,
            None => !self.is_bound,
            Some(found) => {
                !self.is_confirmed() && found.as_ref().is_ok_and(|found| Some(*found) == self.marker())
            }
        }
    }

    /// Succeeds if this cluster may write. A copy of its disks has its tokens too, so `is_proven` must show that `stored` is not
    /// from before the copy.
    pub(super) fn compare_owner(&self, stored: &Ownership, is_proven: bool) -> Result<(), Finding> {
        match self.tokens.contains(&stored.token) {
            true if is_proven => Ok(()),
            false if self.losses <= stored.losses => Err(Finding::Rival(stored.token)),
            _ => Err(Finding::Unproven(stored.token)),
        }
    }

    /// Succeeds if the bucket has the confirmed claim. `copy` is the key at which this node keeps a copy of the object.
    pub(super) fn compare(&self, found: &Found, location: &str, copy: &str) -> Result<(), Finding> {
        let url = QUORATE_TIERED_URL.name;
        let shared =
            if location.starts_with("file:") { ", and all nodes must share that directory" } else { "" };
        let restore =
            "To restore that cluster onto empty disks, run 'quorate consensus restore --from-bucket FILE'";
        let regain = if self.losses == 0 || self.is_bound {
            ""
        } else {
            ". If this cluster has used it before a restore, keep the URL, and adopt a tiered topic from that time"
        };
        let repair = format!("copy the object '{copy}' to 'cluster'");
        Err(Finding::Wrong(match found {
            None if !self.is_confirmed() => return Err(Finding::Unclaimed),
            Some(Ok(found)) if Some(*found) == self.marker() => {
                return if self.is_confirmed() { Ok(()) } else { Err(Finding::Unclaimed) };
            }
            None => format!(
                "{location} is not the bucket of this cluster: it lacks the object 'cluster'. {url} must be the same on \
                 every node{shared}. If the object was deleted by mistake, {repair}"
            ),
            Some(Ok(found)) if found.cluster != self.cluster => format!(
                "{location} belongs to another cluster, {}, and this is cluster {}: set {url} to an unused prefix. {restore}",
                base64_id(found.cluster),
                base64_id(self.cluster)
            ),
            Some(Ok(_)) => format!(
                "{location} belongs to another cluster with the same cluster.id, or this cluster has claimed another bucket \
                 since: {url} must be the same on every node{shared}, and a new cluster needs an unused prefix{regain}. {restore}"
            ),
            Some(Err(error)) => format!(
                "the object 'cluster' in {location} cannot be read ({error}): set {url} to an unused prefix, or if this is \
                 the cluster's bucket, {repair}"
            ),
        }))
    }
}

impl Finding {
    pub(super) fn faulty_conditions(location: &str, fault: &str) -> Self {
        Self::Wrong(format!(
            "{location} {fault}, so a deposed leader could overwrite the uploads of its successor: tiered storage needs a \
             store with conditional writes"
        ))
    }

    /// The time for which a finding must last before it is reported. This node's image may be older than the bucket.
    pub(super) fn report_delay(&self) -> Duration {
        Duration::from_secs(if matches!(self, Self::Unclaimed | Self::Unproven(_)) { 15 } else { 2 })
    }

    pub(super) fn message(&self, location: &str) -> String {
        match self {
            Self::Unclaimed => format!(
                "the active controller has not claimed {location} yet: set {} on every controller, and complete the upgrade \
                 of the cluster",
                QUORATE_TIERED_URL.name
            ),
            Self::Unproven(token) => format!(
                "the active controller has not confirmed yet that this cluster owns {location}: check that a controller is active, \
                 that it runs Quorate 0.4.0 or later, and that it can write to the bucket. If all brokers have new addresses, \
                 this cluster counts as a copy. If it is none, run 'quorate config set {}={}'",
                QUORATE_TIERED_TAKE_OVER.name,
                ownership::token_text(*token)
            ),
            Self::Rival(token) => format!(
                "{location} is owned by a restore or a copy of this cluster, so this one only reads it. To make this one the \
                 owner, stop the other one, and run 'quorate config set {}={}' here",
                QUORATE_TIERED_TAKE_OVER.name,
                ownership::token_text(*token)
            ),
            Self::Wrong(message) => message.clone(),
            Self::Outage(error) if error.kind == StoreErrorKind::Rejected => {
                format!("{location} cannot be used: {error}")
            }
            Self::Outage(error) => format!("{location} is unavailable: {error}"),
        }
    }
}

impl From<StoreError> for Finding {
    fn from(error: StoreError) -> Self {
        Self::Outage(error)
    }
}

/// The problem of a node without a bucket, in a cluster that uses one.
pub(in crate::broker) fn missing_url(image: &Image) -> Option<String> {
    image.tiered.is_in_use().then(|| {
        format!(
            "the cluster has tiered topics, and this node has no {}: set it as on the other nodes, and restart this node. \
             Until then it neither uploads nor reads the records in the bucket",
            QUORATE_TIERED_URL.name
        )
    })
}
