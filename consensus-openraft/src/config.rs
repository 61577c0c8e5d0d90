//! The configuration of the backend and of openraft, and the types of the kit as openraft uses them.

pub use quorate_consensus_kit::config::{MAX_ENTRY_BYTES, Timings, VoterConfig as OpenraftConfig};
use quorate_consensus_kit::{handle, shared, startup, storage};

use crate::types::StoredMembership;

/// Entries in one AppendEntries request.
const MESSAGE_ENTRIES_MAX: u64 = 256;
/// A snapshot is sent as a whole. The transport limits the time without progress, which openraft does not see.
const SNAPSHOT_TIMEOUT_MS: u64 = 600_000;

pub(crate) type Handle = handle::Handle<StoredMembership>;
pub(crate) type Shared = shared::Shared<StoredMembership>;
pub(crate) type EngineContext = startup::EngineContext<StoredMembership>;
pub(crate) type Recovered = storage::Recovered<StoredMembership>;
pub(crate) type VoterStorage = storage::VoterStorage<StoredMembership>;
pub(crate) type MembershipHistory = storage::MembershipHistory<StoredMembership>;

/// Returns openraft's own configuration.
///
/// openraft sends heartbeats and campaigns only when the engine triggers it (see `election_timer`). Its timings still determine
/// the timeouts of requests, and the lease in which a leader accepts proposals and its followers vote for no other candidate.
pub(crate) fn raft_config(timings: &Timings, catch_up_entries: u64) -> Result<openraft::Config, String> {
    let lease_ms = u64::try_from(timings.election_min.as_millis()).unwrap_or(u64::MAX).max(4);
    let heartbeat_ms = u64::try_from(timings.heartbeat.as_millis()).unwrap_or(u64::MAX);
    let config = openraft::Config {
        cluster_name: "quorate".to_owned(),
        // The timeout of AppendEntries.
        heartbeat_interval: (lease_ms / 2).max(1),
        // The timeout of RequestVote.
        election_timeout_min: lease_ms - 1,
        // The lease of the leader.
        election_timeout_max: lease_ms,
        install_snapshot_timeout: SNAPSHOT_TIMEOUT_MS,
        max_payload_entries: MESSAGE_ENTRIES_MAX,
        snapshot_policy: openraft::SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: catch_up_entries,
        purge_batch_size: 1,
        enable_heartbeat: false,
        enable_elect: false,
        // A leader that has committed its own removal sends one more heartbeat, with that commit index.
        removed_leader_step_down: openraft::StepDownPolicy::After(heartbeat_ms),
        ..openraft::Config::default()
    };
    config.validate().map_err(|error| error.to_string())
}
