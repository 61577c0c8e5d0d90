//! The metadata log by the names of KRaft, for every backend.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;
use quorate_consensus::{ids::NodeId, runtime::Moment};
use quorate_core::broker::Broker;
use uuid::Uuid;

use super::{
    Sample,
    encoding::{counter, gauge, gauges},
    latency::{self, Window},
};

const PREFIX: &str = "kafka_server_raftmetrics";

/// The progress of the metadata log at one time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LogProgress {
    at: Moment,
    pub(super) generation: Option<Uuid>,
    /// The index after which the log of the node's generation begins.
    pub(super) base: u64,
    applied: u64,
    proposed: u64,
}

/// Entries per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct LogRates {
    appended: f64,
    fetched: f64,
}

impl LogProgress {
    pub(super) fn read(broker: &Broker) -> Self {
        let generation = broker.generation_report().and_then(|report| report.generation);
        Self {
            at: broker.runtime.clock.now(),
            generation: generation.as_ref().map(|record| record.id),
            base: generation.map_or(0, |record| record.base.index),
            applied: broker.image().index.0,
            proposed: broker.event_metrics().commits.count(),
        }
    }

    /// The index jumps when the image is loaded, and with a new generation. Neither counts as entries.
    pub(super) fn rates(self, window: &Window<Self>) -> LogRates {
        let oldest = window.0.iter().find(|earlier| earlier.applied > self.base && earlier.at < self.at);
        oldest.map_or_else(LogRates::default, |oldest| {
            let seconds = self.at.since(oldest.at).as_secs_f64();
            let appended = self.proposed.saturating_sub(oldest.proposed);
            let fetched = self.applied.saturating_sub(oldest.applied + appended);
            LogRates { appended: appended as f64 / seconds, fetched: fetched as f64 / seconds }
        })
    }
}

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, sample: &Sample) -> fmt::Result {
    let Sample { node, leader, status, log_rates, .. } = sample;
    let state = match leader.leader {
        None => "unattached",
        Some(_) if status.as_ref().is_some_and(|status| status.is_observer) => "observer",
        Some(leader) if leader == *node => "leader",
        Some(_) => "follower",
    };
    let help = "1 for the role of this node: leader, follower, observer, or unattached without a leader";
    gauges(encoder, &format!("{PREFIX}_current_state"), help, [([("current_state", state)], 1)])?;
    let help = "Id of the active controller; -1 without one";
    gauge(encoder, &format!("{PREFIX}_current_leader"), help, leader.leader.unwrap_or(NodeId::NONE).0)?;
    gauge(encoder, &format!("{PREFIX}_current_epoch"), "Equals quorate_consensus_epoch", leader.epoch.0)?;
    let committed = status.as_ref().map_or(0, |status| status.committed.0);
    gauge(
        encoder,
        &format!("{PREFIX}_high_watermark"),
        "Equals quorate_consensus_committed_index",
        committed,
    )?;
    let help = "Metadata entries per second that this node has committed as the leader, in the last minute";
    gauge(encoder, &format!("{PREFIX}_append_records_rate"), help, log_rates.appended)?;
    let help = "Metadata entries per second that this node has received, in the last minute";
    gauge(encoder, &format!("{PREFIX}_fetch_records_rate"), help, log_rates.fetched)?;
    encode_position(encoder, sample)?;
    encode_peers(encoder, sample)?;
    let help = "time to commit this node's metadata entries of the last minute";
    latency::encode_avg_and_max(encoder, &format!("{PREFIX}_commit_latency"), help, &sample.latencies.commits)
}

fn encode_position(encoder: &mut DescriptorEncoder<'_>, sample: &Sample) -> fmt::Result {
    let last = sample.raft.and_then(|raft| raft.last).map_or(0, |last| sample.base_index + last.0);
    let help = "Index of the last metadata entry on this node; on a Raft voter it may not be committed";
    gauge(encoder, &format!("{PREFIX}_log_end_offset"), help, last.max(sample.image.index.0))?;
    // KRaft appends empty records to an idle log, so its lag also grows on a node that is cut off.
    let contact_age = sample.status.as_ref().and_then(|status| status.quorum_contact_age);
    let lag = contact_age.or(sample.leader.leaderless).unwrap_or_default().max(sample.apply_wait);
    let help = "Time since the last contact with a quorum or, if longer, for which a committed entry has not been applied";
    gauge(encoder, "kafka_controller_kafkacontroller_lastappliedrecordlagms", help, lag.as_millis() as f64)
}

fn encode_peers(encoder: &mut DescriptorEncoder<'_>, sample: &Sample) -> fmt::Result {
    let Some(raft) = sample.raft else { return Ok(()) };
    let help = "Id of the node that this one has voted for in its epoch; -1 without a vote";
    gauge(encoder, &format!("{PREFIX}_current_vote"), help, raft.voted_for.unwrap_or(NodeId::NONE).0)?;
    for (name, help, value) in [
        (
            "incoming_byte",
            "Bytes of messages and snapshots received from voters",
            raft.traffic.received_bytes,
        ),
        ("outgoing_byte", "Bytes of messages and snapshots sent to voters", raft.traffic.sent_bytes),
        ("request", "Requests sent to voters, mostly by the leader and by observers", raft.traffic.requests),
        ("response", "Responses received from voters", raft.traffic.responses),
    ] {
        counter(encoder, &format!("kafka_server_raftchannelmetrics_{name}"), help, value)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gap_between_generations_has_no_entries() {
        let progress = |seconds: u64, base, applied, proposed| LogProgress {
            at: Moment(seconds * 1_000_000_000),
            base,
            generation: None,
            applied,
            proposed,
        };
        let window = Window([progress(0, 0, 7, 0), progress(10, 1000, 1010, 5)].into());
        assert_eq!(progress(20, 1000, 1040, 15).rates(&window), LogRates { appended: 1.0, fetched: 2.0 });
    }
}
