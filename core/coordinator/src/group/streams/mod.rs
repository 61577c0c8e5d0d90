//! Groups of Kafka Streams (KIP-1071). They have the epochs of a consumer group, but assign the tasks of a topology.
//!
//! ```text
//!  topology ───────────► configured topology ───────────► target assignment ───────────► current assignments
//!  of the first member   with the topics of the image,    active tasks and standbys      one for each member
//!                        or a status if they do not fit
//! ```
//! The log has the whole state of a group ([`StreamsGroup`]), except for its sessions, the offsets of its tasks, the epoch of
//! its endpoints and a request to shut down.

mod assignor;
mod config;
mod configured;
mod describe;
mod endpoints;
mod group;
mod heartbeat;
mod members;
mod offsets;
mod reconciliation;
mod sessions;
mod target;
#[cfg(test)]
mod tests;

pub(super) use config::StreamsConfig;
pub(super) use group::StreamsGroup;
use quorate_metadata::configs::Configs;
pub(super) use sessions::StreamsSessions;

use super::{ids::GroupId, record::streams::StreamsRecord, scope::GroupScope};

/// A decision about a streams group, with the group as the records of the decision leave it.
pub(super) struct StreamsUpdate<'a, 's> {
    pub(super) id: &'a GroupId,
    pub(super) group: StreamsGroup,
    pub(super) config: &'a StreamsConfig,
    pub(super) sessions: &'a mut StreamsSessions,
    pub(super) scope: &'a mut GroupScope<'s>,
}

impl<'s> StreamsUpdate<'_, 's> {
    /// The configs of the group; `None` if it has none.
    fn configs(&self) -> Option<&'s Configs> {
        self.scope.configs(self.id)
    }

    /// Adds a record and applies it.
    fn write(&mut self, record: StreamsRecord) {
        self.scope.output.records.push(record.encode(self.id));
        self.group.apply(record);
    }
}
