//! The vote, the log end and the traffic of a voter, for metrics. The port has none of them, because they are specific to Raft.

use std::sync::{Arc, OnceLock};

use quorate_consensus::ids::{LogIndex, NodeId};

use crate::{shared::Shared, transport::Traffic};

/// The state of a voter at one time.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct VoterMetrics {
    /// The durable vote of the current term.
    pub voted_for: Option<NodeId>,
    /// The last durable entry, which may not be committed.
    pub last: LogIndex,
    /// The messages since the start of the voter.
    pub traffic: Traffic,
}

type Read = Box<dyn Fn() -> Option<VoterMetrics> + Send + Sync>;

/// Reads the metrics of a voter without keeping its files open. Clones read the same voter.
#[derive(Clone, Default)]
pub struct VoterMonitor(Arc<OnceLock<Read>>);

impl VoterMonitor {
    /// Selects the voter. Only the first call has an effect.
    pub fn attach<M: Send + 'static>(&self, shared: &Arc<Shared<M>>) {
        let shared = Arc::downgrade(shared);
        let _first = self.0.set(Box::new(move || {
            let shared = shared.upgrade()?;
            let log = &shared.storage.get()?.log;
            Some(VoterMetrics {
                voted_for: log.hard_state().voted_for,
                last: log.last().index,
                traffic: shared.transport.traffic(),
            })
        }));
    }

    /// Returns `None` before the bootstrap of the cluster, and after the voter was dropped.
    #[must_use]
    pub fn read(&self) -> Option<VoterMetrics> {
        self.0.get()?()
    }
}
