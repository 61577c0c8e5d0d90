//! The metrics of the built-in Raft voters and of observers. The controllers of etcd and of plugins have neither.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use quorate_consensus::ids::{LogIndex, NodeId};
#[cfg(any(feature = "openraft", feature = "raftrs"))]
use quorate_consensus_kit::monitor::VoterMonitor;
use quorate_core::broker::metadata_log::observer_client::{ObserverMonitor, ObserverTraffic};
use uuid::Uuid;

/// The state of a node in one generation.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RaftMetrics {
    pub(crate) voted_for: Option<NodeId>,
    /// The last entry of a voter, without the base of its generation.
    pub(crate) last: Option<LogIndex>,
    /// Includes that of the voter.
    pub(crate) traffic: ObserverTraffic,
}

/// Returns `None` after its backend was dropped.
type Monitor = Box<dyn Fn() -> Option<RaftMetrics> + Send>;

/// The monitors by the id of their generation; `None` for the one without a record.
#[derive(Clone, Default)]
pub(crate) struct Monitors(Arc<Mutex<BTreeMap<Option<Uuid>, Monitor>>>);

impl Monitors {
    pub(crate) fn read(&self, generation: Option<Uuid>) -> Option<RaftMetrics> {
        self.0.lock().get(&generation)?()
    }

    pub(super) fn add_observer(&self, generation: Option<Uuid>, observer: ObserverMonitor) {
        self.add(generation, move || {
            Some(RaftMetrics { traffic: observer.read()?, ..RaftMetrics::default() })
        });
    }

    #[cfg(any(feature = "openraft", feature = "raftrs"))]
    pub(super) fn add_voter(&self, generation: Option<Uuid>, observer: ObserverMonitor, voter: VoterMonitor) {
        self.add(generation, move || {
            let mut traffic = observer.read()?;
            let Some(voter) = voter.read() else {
                return Some(RaftMetrics { traffic, ..RaftMetrics::default() });
            };
            traffic.requests += voter.traffic.requests;
            traffic.responses += voter.traffic.responses;
            traffic.sent_bytes += voter.traffic.sent_bytes;
            traffic.received_bytes += voter.traffic.received_bytes;
            Some(RaftMetrics { voted_for: voter.voted_for, last: Some(voter.last), traffic })
        });
    }

    fn add(&self, generation: Option<Uuid>, monitor: impl Fn() -> Option<RaftMetrics> + Send + 'static) {
        let mut monitors = self.0.lock();
        monitors.retain(|_, read| read().is_some());
        monitors.insert(generation, Box::new(monitor));
    }
}
