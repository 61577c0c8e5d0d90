//! The first entries of a new [generation](super::generation)'s log: copies of an image.
//!
//! ```text
//! claim, chunk, …, end │ claim, chunk │ claim, chunk, …, end │ ControllerUp, …
//! a rehearsal          │ interrupted  │ the adoption         │ commands
//! ```
//! The log adopts the first complete copy of the generation's [first image](super::restore::first_image). The copy of any
//! other image is a rehearsal, which shows that the backend can store one. A leader can begin a copy at any time: one with
//! missing or mixed chunks fails the image's checksum and is skipped, and one after the adoption is rejected.

use std::{iter, sync::Arc};

use bytes::Bytes;
use quorate_consensus::{
    Chain, LogId,
    ids::{Epoch, LogIndex, base64_id},
};
use thiserror::Error;
use uuid::Uuid;

pub use super::lineage::commands::Adoption;
use super::{
    command::Command,
    generation::Generation,
    image::Image,
    lineage::commands::{Claim, CopyPart},
    snapshot::{self, Chunks, DecodeError},
};

/// Upper bound of the bytes that an entry adds to its chunk.
const ENTRY_OVERHEAD_BYTES: usize = 16;

/// Returns the entries of a copy of `image`, to be proposed in order.
pub fn entries(
    generation: &Generation,
    image: Arc<Image>,
    max_entry_bytes: usize,
) -> impl Iterator<Item = Bytes> + Send + use<> {
    let chunk_bytes = max_entry_bytes.saturating_sub(ENTRY_OVERHEAD_BYTES).max(1);
    let chunks = Chunks::of(image).flat_map(move |mut rest| {
        iter::from_fn(move || (!rest.is_empty()).then(|| rest.split_to(chunk_bytes.min(rest.len()))))
    });
    iter::once(CopyPart::Claim(claim_of(generation)))
        .chain(chunks.map(CopyPart::Chunk))
        .chain([CopyPart::End(true)])
        .map(|part| Command::Adoption(Adoption { part: Some(part) }).to_entry())
}

/// Returns an image equal to `adopted` that shares its unchanged parts with `own`. Nodes find changes by comparing
/// pointers, and would otherwise revisit every partition.
#[must_use]
pub fn share(adopted: Arc<Image>, own: &Image) -> Arc<Image> {
    fn keep<T: Clone + PartialEq>(adopted: &mut T, own: &T) {
        if adopted == own {
            adopted.clone_from(own);
        }
    }
    let mut image = Arc::unwrap_or_clone(adopted);
    keep(&mut image.brokers, &own.brokers);
    keep(&mut image.topics, &own.topics);
    keep(&mut image.names, &own.names);
    keep(&mut image.reassignments, &own.reassignments);
    keep(&mut image.cluster_configs, &own.cluster_configs);
    keep(&mut image.broker_configs, &own.broker_configs);
    keep(&mut image.group_configs, &own.group_configs);
    keep(&mut image.client_metrics_configs, &own.client_metrics_configs);
    keep(&mut image.security, &own.security);
    keep(&mut image.features, &own.features);
    Arc::new(image)
}

/// The state of a log for one generation. The last two are final.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogState {
    /// The log has at most copies that other attempts of this cluster have left without an adoption.
    Empty,
    /// A copy has begun.
    Claimed,
    /// A rehearsal is complete.
    Rehearsed,
    /// The image after the entry that has completed the adoption, or that of a later snapshot.
    Adopted(Arc<Image>),
    Unusable(UnusableLog),
}

/// The generation cannot use a log.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum UnusableLog {
    #[error("the new metadata log is not empty: configure an unused location for the backend")]
    NotEmpty,
    #[error(
        "the new metadata log belongs to another cluster, {}: configure an unused location for the backend",
        base64_id(*.0)
    )]
    OtherCluster(Uuid),
    #[error(
        "entry {found} of the new metadata log follows entry {last}: test the backend with 'quorate conformance'"
    )]
    Hole { last: LogIndex, found: LogIndex },
    /// A later build wrote the image.
    #[error(transparent)]
    Unreadable(DecodeError),
}

/// Reads a log from its first entry up to the adoption. Indexes and epochs are those of the backend.
pub struct Reader {
    own: Claim,
    log_id: LogId,
    index: LogIndex,
    chain: Chain,
    /// The log's first claim was of this cluster. The other cluster of a later claim finds the log unusable.
    is_owned: bool,
    copy: Option<(Claim, snapshot::Reader)>,
    state: LogState,
}

impl Reader {
    /// The generation need not be decided: the adopted image has the decided record.
    #[must_use]
    pub fn new(generation: &Generation, log_id: LogId) -> Self {
        Self {
            own: claim_of(generation),
            log_id,
            index: LogIndex(0),
            chain: Chain::start(log_id),
            is_owned: false,
            copy: None,
            state: LogState::Empty,
        }
    }

    #[must_use]
    pub fn state(&self) -> &LogState {
        &self.state
    }

    /// Returns the last entry that was read.
    #[must_use]
    pub fn index(&self) -> LogIndex {
        self.index
    }

    /// Reads the next entry, which may be empty.
    pub fn push(&mut self, index: LogIndex, epoch: Epoch, data: &[u8]) -> &LogState {
        if !self.is_final()
            && let Err(unusable) = self.read(index, epoch, data)
        {
            self.state = LogState::Unusable(unusable);
        }
        &self.state
    }

    /// Reads the snapshot of a compacted log.
    pub fn push_snapshot(&mut self, image: Image) -> &LogState {
        if self.is_final() {
            return &self.state;
        }
        self.index = image.base().backend_index(image.index).unwrap_or(self.index);
        let is_own = image.generation.as_deref().is_some_and(|generation| claim_of(generation) == self.own);
        self.state = match image.bootstrap {
            Some(_) if is_own && image.log_id == self.log_id => LogState::Adopted(Arc::new(image)),
            Some(other) if self.own.cluster != other.cluster.as_bytes() => {
                LogState::Unusable(UnusableLog::OtherCluster(other.cluster))
            }
            _ => LogState::Unusable(UnusableLog::NotEmpty),
        };
        &self.state
    }

    fn is_final(&self) -> bool {
        matches!(self.state, LogState::Adopted(_) | LogState::Unusable(_))
    }

    fn read(&mut self, index: LogIndex, epoch: Epoch, data: &[u8]) -> Result<(), UnusableLog> {
        if index != self.index.next() {
            return Err(UnusableLog::Hole { last: self.index, found: index });
        }
        (self.index, self.chain) = (index, self.chain.link(epoch, data));
        if data.is_empty() {
            return Ok(());
        }
        match Command::from_entry(data) {
            Ok(Command::Adoption(Adoption { part: Some(part) })) => match part {
                CopyPart::Claim(claim) => self.begin_copy(claim),
                CopyPart::Chunk(chunk) => self.continue_copy(&chunk),
                CopyPart::End(_) => self.end_copy(epoch),
            },
            Ok(Command::NoOp(_)) => Ok(()),
            _ => Err(UnusableLog::NotEmpty),
        }
    }

    fn begin_copy(&mut self, claim: Claim) -> Result<(), UnusableLog> {
        let is_of_cluster = claim.cluster == self.own.cluster;
        self.is_owned |= is_of_cluster;
        if !self.is_owned {
            return Err(
                Uuid::from_slice(&claim.cluster).map_or(UnusableLog::NotEmpty, UnusableLog::OtherCluster)
            );
        }
        if claim == self.own && self.state == LogState::Empty {
            self.state = LogState::Claimed;
        }
        self.copy = is_of_cluster.then(|| (claim, snapshot::Reader::new()));
        Ok(())
    }

    fn continue_copy(&mut self, chunk: &[u8]) -> Result<(), UnusableLog> {
        match self.copy.as_mut().map(|(_, copy)| copy.push(chunk)) {
            // Nodes of that build adopt this copy, so it cannot be skipped.
            Some(Err(newer @ DecodeError::UnsupportedVersion { .. })) => {
                return Err(UnusableLog::Unreadable(newer));
            }
            Some(Err(_)) => self.copy = None,
            Some(Ok(())) | None => {}
        }
        Ok(())
    }

    fn end_copy(&mut self, epoch: Epoch) -> Result<(), UnusableLog> {
        let Some((claim, Ok(image))) = self.copy.take().map(|(claim, copy)| (claim, copy.finish())) else {
            return Ok(());
        };
        let adopted = image.generation.as_deref().filter(|generation| claim_of(generation) == claim).cloned();
        match (adopted, claim == self.own) {
            (Some(generation), true) => {
                self.state = LogState::Adopted(Arc::new(Image {
                    log_id: self.log_id,
                    index: generation.base.index(self.index),
                    epoch: generation.base.epoch(epoch),
                    chain: self.chain,
                    generation: Some(Arc::new(Generation { log_id: Some(self.log_id), ..generation })),
                    ..image
                }));
            }
            (Some(_), false) => return Err(UnusableLog::NotEmpty),
            (None, true) => self.state = LogState::Rehearsed,
            (None, false) => {}
        }
        Ok(())
    }
}

fn claim_of(generation: &Generation) -> Claim {
    let [cluster, id] = [generation.cluster, generation.id].map(|id| id.as_bytes().to_vec());
    Claim { cluster, number: generation.number, id }
}
