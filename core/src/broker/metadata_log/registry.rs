//! The records of a cluster's generations in an external store, beside their logs.
//!
//! An empty controller finds its generation there without another node. And the store decides between rivals that cannot
//! reach each other: it holds one prepared generation, and only that one can be started, by a compare-and-set.

use std::sync::Arc;

use async_trait::async_trait;
use prost::Message;
use uuid::Uuid;

use crate::{
    ids::NodeId,
    metadata::{
        Image,
        generation::{Generation, InvalidGeneration},
    },
};

/// The content of a registry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Registered {
    /// The latest generation that has started in this store; `None` for the first one, which has no record.
    pub started: Option<Generation>,
    /// The generation whose origin the store holds. That is the started one until it has an active controller.
    pub prepared: Option<Generation>,
    /// Changes with each write.
    pub revision: u64,
}

/// A linearizable register in the store of a backend. Each error is a message for the operator. Methods are cancel safe, and a
/// write that has failed or was cancelled may still take effect.
#[async_trait]
pub trait Registry: Send + Sync + 'static {
    /// Reads the content.
    async fn read(&self) -> Result<Registered, String>;

    /// Replaces the content if the registry is still at the revision of `next`, and returns whether it was. `origin` is that of a
    /// new prepared generation. The origins of all other generations are removed.
    async fn write(&self, next: &Registered, origin: Option<Arc<Image>>) -> Result<bool, String>;

    /// Reads the origin of the prepared generation with this id.
    async fn origin(&self, id: Uuid) -> Result<Arc<Image>, String>;

    /// Returns the node that leads the log of a generation.
    async fn leader(&self, generation: Option<&Generation>) -> Result<Option<NodeId>, String>;

    /// Returns whether the store has the log of `image`, with all of its entries. For an empty image, any first log counts.
    async fn has_log(&self, image: &Image) -> Result<bool, String>;
}

impl Registered {
    /// Encodes the records, without the revision.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let [started, prepared] =
            [&self.started, &self.prepared].map(|one| one.as_ref().map(Generation::encode));
        Records { started, prepared }.encode_to_vec()
    }

    /// Decodes [`Registered::encode`]. No bytes are an empty registry.
    ///
    /// # Errors
    /// [`InvalidGeneration`].
    pub fn decode(bytes: &[u8], revision: u64) -> Result<Self, InvalidGeneration> {
        let Records { started, prepared } = Records::decode(bytes).map_err(|_| InvalidGeneration)?;
        let decode = |record: Option<Vec<u8>>| record.as_deref().map(Generation::decode).transpose();
        Ok(Self { started: decode(started)?, prepared: decode(prepared)?, revision })
    }

    /// Returns the prepared generation, unless it has started.
    pub(super) fn waiting(&self) -> Option<&Generation> {
        let started = self.started.as_ref().map(|started| started.id);
        self.prepared.as_ref().filter(|prepared| Some(prepared.id) != started)
    }

    /// Returns the waiting generation if it shows that this store has lost entries of the log of `image`. A restore does not: it
    /// may replace an intact log.
    pub(super) fn recovery_of(&self, image: &Image) -> Option<&Generation> {
        let (waiting, cluster) = (self.waiting()?, image.bootstrap?.cluster);
        let (origin, loss) = (waiting.origin?, waiting.loss.as_ref()?);
        let is_continued = origin.log_id == image.log_id || origin.index > image.index;
        (waiting.cluster == cluster && is_continued && !loss.is_from_backup).then_some(waiting)
    }

    /// Returns whether a record is of a cluster other than this one.
    pub(super) fn is_foreign(&self, cluster: Uuid) -> bool {
        self.started.iter().chain(&self.prepared).any(|record| record.cluster != cluster)
    }
}

/// Field numbers are persisted: they are explicit and never reused.
#[derive(Clone, PartialEq, Message)]
struct Records {
    #[prost(bytes = "vec", optional, tag = "1")]
    started: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "2")]
    prepared: Option<Vec<u8>>,
}
