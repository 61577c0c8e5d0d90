//! Determines the readiness of a node for clients, and what it waits for.

use std::{path::PathBuf, sync::Arc, time::Duration};

use quorate_client::status::{Runbook, Warning};
use quorate_consensus::{
    Peer, Status,
    ids::{NodeId, base64_id},
};
use quorate_core::{
    broker::store_warning,
    metadata::{
        report::{NodeReport, Stage},
        switch::Switch,
    },
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{leader_tracker::LeaderStatus, warnings::with_runbooks};

/// The time without an active controller for which a ready node stays ready. It still serves clients from its metadata
/// image, and an election takes about a second: load balancers must not drop all nodes in every election.
const LEADERLESS_GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The phase of a node's start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum State {
    /// The consensus backend is not started yet.
    Starting,
    /// The node was started with `--recovery`, and waits for a new generation.
    Recovery,
    /// The log of a new generation does not contain the metadata yet.
    Adopting,
    /// The new cluster is not bootstrapped yet: voters are missing.
    Bootstrapping,
    /// The cluster exists, and this controller has no consensus state: its disk was emptied, or it was not added yet.
    Joining,
    /// There is no active controller.
    Electing,
    /// The metadata image is older than the epoch of the active controller.
    CatchingUp,
    /// The broker is not registered yet, or fenced.
    Registering,
    /// The node serves clients.
    Ready,
    /// A controlled shutdown is in progress.
    Stopping,
    /// The node has a fatal error, and its process ends.
    Fatal,
}

/// The state of a node from which [`readiness`] is derived.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    /// The cluster id; `None` before the metadata image contains it.
    pub(crate) cluster: Option<Uuid>,
    /// The status of the consensus backend; `None` before its start.
    pub(crate) status: Option<Status>,
    pub(crate) leader: LeaderStatus,
    /// `None` before the node has loaded its generation.
    pub(crate) generation: Option<NodeReport>,
    /// The latest switch of the backend.
    pub(crate) switch: Option<Arc<Switch>>,
    /// The metadata image has reached the epoch of the active controller.
    pub(crate) is_caught_up: bool,
    /// The broker is registered and not fenced. Always true on a node that is no broker.
    pub(crate) is_unfenced: bool,
    /// A controlled shutdown is in progress.
    pub(crate) is_stopping: bool,
    /// The reason of a fatal error outside of the consensus backend.
    pub(crate) fatal: Option<String>,
    /// Describes the loss whose acceptance the broker waits for.
    pub(crate) unaccepted_loss: Option<String>,
    /// The reason why the controller founds no cluster, or doubts its new one.
    pub(crate) founding_problem: Option<String>,
    /// The reason why the controller has not joined the voters by itself yet.
    pub(crate) join_problem: Option<String>,
    /// Log directories with less free space than `quorate.log.reserve.bytes`.
    pub(crate) full_dirs: Vec<PathBuf>,
    /// Warnings about partitions and voters.
    pub(crate) warnings: Vec<Warning>,
}

/// A voter, or a member of an external store, that does not respond.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MissingPeer {
    /// `None` for a member of an external store, or if the id is unknown.
    pub(crate) node: Option<i32>,
    pub(crate) endpoint: String,
    /// The reason, such as "connection refused".
    pub(crate) problem: Option<String>,
}

/// An unfinished switch of the consensus backend.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SwitchProgress {
    pub(crate) to: String,
    pub(crate) step: String,
}

/// The response of `/readyz`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Readiness {
    /// The node serves clients.
    pub(crate) ready: bool,
    pub(crate) state: State,
    /// The condition that the node waits for. A ready node may wait for an election.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
    /// The replicas or the vote that the node still lacks; absent once it has caught up after its start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) catching_up: Option<String>,
    pub(crate) node: i32,
    pub(crate) pid: u32,
    /// The consensus backend; absent before its start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) backend: Option<String>,
    /// The generation of the metadata log; absent before it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) generation: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) switch: Option<SwitchProgress>,
    /// The cluster id; absent before the cluster is bootstrapped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cluster: Option<String>,
    /// The active controller; null without one.
    pub(crate) leader: Option<i32>,
    /// The latest known epoch of the metadata log.
    pub(crate) epoch: u64,
    /// The number of active controllers since the start of this node.
    pub(crate) leader_changes: u64,
    /// The time without an active controller; null while there is one.
    pub(crate) leaderless_ms: Option<u64>,
    /// The time without an active controller before the present one.
    pub(crate) last_gap_ms: u64,
    /// Voters that are missing for the bootstrap of the cluster.
    pub(crate) awaited: Vec<MissingPeer>,
    /// Voters, or members of the external store, that do not respond.
    pub(crate) missing: Vec<MissingPeer>,
    /// Conditions that stop the cluster or a part of it unless an operator acts. They do not affect the readiness.
    pub(crate) warnings: Vec<String>,
}

impl Readiness {
    /// Returns the response of `/readyz?caught-up`.
    pub(crate) fn once_caught_up(self) -> Self {
        match self.catching_up.clone().filter(|_| self.ready) {
            Some(reason) => Self { ready: false, state: State::CatchingUp, reason: Some(reason), ..self },
            None => self,
        }
    }
}

const NO_CONTROLLER: &str = "no active controller: leaderships cannot move, so stop no healthy node";
const RECOVERY: &str =
    "started with --recovery: waiting for 'quorate consensus recover' on a controller, and its start";
const METADATA_DISK: &str =
    "a write in metadata.log.dir hangs or fails, so this node cannot vote: check the disk";

/// Derives the readiness of `node` from its state.
pub(crate) fn readiness(node: NodeId, progress: &Progress) -> Readiness {
    let (state, reason) = state_and_reason(progress);
    let status = progress.status.as_ref();
    let leader = progress.leader;
    let awaited =
        status.and_then(|status| status.bootstrap.as_ref()).map(|bootstrap| bootstrap.missing.as_slice());
    let peers = status.map(|status| status.peers.as_slice()).unwrap_or_default();
    Readiness {
        ready: state == State::Ready,
        state,
        reason,
        catching_up: None,
        node: node.0,
        pid: std::process::id(),
        backend: status.map(|status| status.backend.to_owned()),
        generation: progress.generation.as_ref().map(|report| report.number).filter(|number| *number > 0),
        switch: progress.switch.as_ref().filter(|switch| !switch.step.is_over()).map(|switch| {
            SwitchProgress { to: switch.target.backend.clone(), step: switch.step.name().to_owned() }
        }),
        cluster: progress.cluster.map(base64_id),
        leader: leader.leader.map(|leader| leader.0),
        epoch: leader.epoch.0,
        leader_changes: leader.changes,
        leaderless_ms: leader.leaderless.map(millis),
        last_gap_ms: millis(leader.last_gap),
        awaited: awaited.unwrap_or_default().iter().map(missing_peer).collect(),
        missing: peers.iter().filter(|peer| peer.problem.is_some()).map(missing_peer).collect(),
        warnings: all_warnings(progress).into_iter().map(|warning| warning.text).collect(),
    }
}

/// Returns the `warnings` of [`Readiness`] with their runbooks.
pub(crate) fn all_warnings(progress: &Progress) -> Vec<Warning> {
    let status = progress.status.as_ref();
    let is_near_quota = status.and_then(|status| status.store).is_some_and(|store| store.warning_percent > 0);
    let store = if is_near_quota { Runbook::StoreNearQuota } else { Runbook::NoActiveController };
    let volatile = status.filter(|status| status.has_volatile_entries);
    let running = progress.generation.as_ref().filter(|report| report.stage == Stage::Running);
    let derived = with_runbooks(vec![
        (Runbook::Voters, running.and_then(|report| report.problem.clone())),
        (Runbook::Voters, progress.join_problem.clone()),
        (store, status.and_then(store_warning)),
        (Runbook::NoActiveController, progress.leader.leaderless.map(|_| NO_CONTROLLER.to_owned())),
        (Runbook::HangingDisk, volatile.map(|_| METADATA_DISK.to_owned())),
        (Runbook::DiskFilling, disk_space_warning(&progress.full_dirs)),
    ]);
    derived.chain(progress.warnings.clone()).collect()
}

fn disk_space_warning(full_dirs: &[PathBuf]) -> Option<String> {
    let full_dirs: Vec<String> = full_dirs.iter().map(|path| path.display().to_string()).collect();
    (!full_dirs.is_empty()).then(|| {
        format!(
            "produce requests are rejected: less than quorate.log.reserve.bytes is free in {}; delete topics, reduce \
             their retention, or enlarge the disk",
            full_dirs.join(", ")
        )
    })
}

fn state_and_reason(progress: &Progress) -> (State, Option<String>) {
    let status = progress.status.as_ref();
    if let Some(fatal) = progress.fatal.as_ref().or(status.and_then(|status| status.fatal.as_ref())) {
        return (State::Fatal, Some(fatal.clone()));
    }
    if progress.is_stopping {
        return (State::Stopping, Some("controlled shutdown in progress".to_owned()));
    }
    let Some(status) = status else {
        return (State::Starting, Some("starting the consensus backend".to_owned()));
    };
    let leader = progress.leader;
    let is_tolerated =
        leader.changes > 0 && leader.leaderless.is_some_and(|gap| gap < LEADERLESS_GRACE_PERIOD);
    match progress.generation.as_ref().map(|report| (report.stage, report)) {
        Some((Stage::Recovery, NodeReport { problem, .. })) => {
            let cause = problem.as_ref().map(|problem| format!("; {problem}")).unwrap_or_default();
            return (State::Recovery, Some(format!("{RECOVERY}{cause}")));
        }
        // The pause of a switch counts as an election.
        Some((Stage::Adopting, NodeReport { number, problem, .. }))
            if leader.leaderless.is_some() && !is_tolerated =>
        {
            let cause = problem.clone().unwrap_or_else(|| format!("waiting for {}", status.waiting_for()));
            return (State::Adopting, Some(format!("generation {number} has no metadata yet: {cause}")));
        }
        _ => {}
    }
    if let Some(problem) = &progress.founding_problem {
        return (State::Bootstrapping, Some(problem.clone()));
    }
    if let Some(loss) = &progress.unaccepted_loss {
        return (State::Registering, Some(loss.clone()));
    }
    if let Some(bootstrap) = &status.bootstrap
        && progress.cluster.is_some()
    {
        let peers: String = bootstrap.missing.iter().map(|peer| format!("; {peer}")).collect();
        let by_hand = format!("waiting to join the quorum of the existing cluster{peers}");
        return (State::Joining, progress.join_problem.clone().or(Some(by_hand)));
    }
    if status.bootstrap.is_some() {
        return (State::Bootstrapping, Some(format!("waiting for {}", status.waiting_for())));
    }
    let election = leader.leaderless.map(|_| format!("waiting for {}", status.waiting_for()));
    if election.is_some() && !is_tolerated {
        return (State::Electing, election);
    }
    if !progress.is_caught_up && !is_tolerated {
        let controller = leader.leader.map_or_else(|| "-".to_owned(), |leader| leader.to_string());
        let reason = format!(
            "waiting for the metadata of epoch {} from the active controller {controller}",
            leader.epoch
        );
        return (State::CatchingUp, Some(reason));
    }
    if !progress.is_unfenced {
        let reason = "waiting for the active controller to register and unfence this broker".to_owned();
        return (State::Registering, Some(reason));
    }
    (State::Ready, election)
}

fn missing_peer(peer: &Peer) -> MissingPeer {
    MissingPeer {
        node: peer.node.map(|node| node.0),
        endpoint: peer.endpoint.clone(),
        problem: peer.problem.clone(),
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_consensus::{BootstrapStatus, StoreSpace, ids::Epoch};

    fn peer(node: i32) -> Peer {
        Peer {
            node: Some(NodeId(node)),
            endpoint: format!("h:{node}"),
            problem: Some("connection refused".to_owned()),
            ..Peer::default()
        }
    }

    fn with_leader() -> Progress {
        let leader =
            LeaderStatus { leader: Some(NodeId(2)), epoch: Epoch(4), changes: 1, ..LeaderStatus::default() };
        let status = Some(Status { backend: "raftrs", ..Status::default() });
        Progress { status, leader, is_caught_up: true, is_unfenced: true, ..Progress::default() }
    }

    fn leaderless(progress: Progress, gap: Duration, changes: u64) -> Progress {
        let leader = LeaderStatus {
            leader: None,
            leaderless: Some(gap),
            changes,
            epoch: Epoch(4),
            ..LeaderStatus::default()
        };
        Progress { leader, ..progress }
    }

    #[test]
    fn a_node_stays_ready_in_a_short_adoption_and_is_not_ready_in_recovery() {
        let state = |stage: Stage, gap| {
            let generation = Some(NodeReport { number: 2, stage, ..NodeReport::default() });
            readiness(NodeId(1), &Progress { generation, ..leaderless(with_leader(), gap, 1) }).state
        };
        assert_eq!(state(Stage::Adopting, Duration::ZERO), State::Ready);
        assert_eq!(state(Stage::Adopting, LEADERLESS_GRACE_PERIOD), State::Adopting);
        assert_eq!(state(Stage::Recovery, Duration::ZERO), State::Recovery);
    }

    #[test]
    fn a_registered_broker_with_a_leader_is_ready() {
        let response = readiness(NodeId(1), &with_leader());
        assert!(response.ready);
        assert_eq!((response.state, response.reason, response.leader), (State::Ready, None, Some(2)));
    }

    #[test]
    fn a_voter_that_is_missing_for_the_bootstrap_is_named() {
        let bootstrap = BootstrapStatus { joined: vec![NodeId(1)], missing: vec![peer(3)] };
        let status = Some(Status { bootstrap: Some(bootstrap), ..Status::default() });
        let response = readiness(
            NodeId(1),
            &Progress { status, ..leaderless(with_leader(), LEADERLESS_GRACE_PERIOD, 0) },
        );
        assert_eq!(response.state, State::Bootstrapping);
        assert!(response.reason.unwrap().contains("node 3 at h:3 (connection refused)"));
        assert_eq!(response.awaited[0].node, Some(3));
    }

    #[test]
    fn an_emptied_voter_of_an_existing_cluster_does_not_report_a_bootstrap() {
        let bootstrap = BootstrapStatus { joined: vec![NodeId(1)], missing: vec![peer(3)] };
        let status = Some(Status { bootstrap: Some(bootstrap), ..Status::default() });
        let cluster = Some(Uuid::from_u128(1));
        let response = readiness(NodeId(1), &Progress { status, cluster, ..with_leader() });
        assert_eq!((response.ready, response.state), (false, State::Joining));
        let reason = response.reason.unwrap();
        assert!(reason.contains("node 3 at h:3") && !reason.contains("bootstrap"), "{reason}");
    }

    #[test]
    fn without_a_leader_the_missing_peers_are_named() {
        let status = Some(Status { peers: vec![peer(2), Peer::default()], ..Status::default() });
        let response =
            readiness(NodeId(1), &Progress { status, ..leaderless(with_leader(), Duration::ZERO, 0) });
        assert_eq!(response.state, State::Electing);
        assert!(response.reason.unwrap().contains("node 2 at h:2"));
        assert_eq!(response.missing.len(), 1);
    }

    #[test]
    fn the_quota_of_an_external_store_is_a_warning_and_the_node_stays_ready() {
        let response = |warning_percent| {
            let store = Some(StoreSpace { used_bytes: 80 << 20, quota_bytes: 100 << 20, warning_percent });
            let status = Some(Status { backend: "etcd", store, ..Status::default() });
            readiness(NodeId(1), &Progress { status, ..with_leader() })
        };
        assert_eq!(response(0).warnings, [""; 0]);
        let full = response(75);
        assert!(full.ready && full.reason.is_none());
        assert!(
            full.warnings[0].starts_with("etcd uses 80 MiB of its quota of 100 MiB"),
            "{:?}",
            full.warnings
        );
    }

    #[test]
    fn a_metadata_disk_that_takes_no_writes_is_a_warning() {
        let status = Some(Status { has_volatile_entries: true, ..Status::default() });
        assert_eq!(readiness(NodeId(1), &Progress { status, ..with_leader() }).warnings, [METADATA_DISK]);
    }

    #[test]
    fn a_full_disk_is_a_warning_and_the_node_stays_ready() {
        let response =
            readiness(NodeId(1), &Progress { full_dirs: vec!["/data/two".into()], ..with_leader() });
        assert!(response.ready);
        assert!(
            response.warnings[0].contains("produce requests are rejected")
                && response.warnings[0].contains("/data/two"),
            "{response:?}"
        );
    }

    #[test]
    fn a_ready_node_stays_ready_during_an_election() {
        let short = readiness(NodeId(1), &leaderless(with_leader(), Duration::from_secs(2), 3));
        assert_eq!((short.state, short.leaderless_ms), (State::Ready, Some(2000)));
        assert_eq!(short.reason.as_deref(), Some("waiting for an election"));
        assert_eq!(short.warnings, [NO_CONTROLLER]);
        assert_eq!(
            readiness(NodeId(1), &leaderless(with_leader(), LEADERLESS_GRACE_PERIOD, 3)).state,
            State::Electing
        );
    }

    #[test]
    fn a_node_passes_through_the_states_in_order() {
        let state = |progress: &Progress| readiness(NodeId(1), progress).state;
        assert_eq!(state(&Progress { status: None, ..with_leader() }), State::Starting);
        assert_eq!(
            state(&Progress { is_caught_up: false, is_unfenced: false, ..with_leader() }),
            State::CatchingUp
        );
        assert_eq!(state(&Progress { is_unfenced: false, ..with_leader() }), State::Registering);
        assert_eq!(state(&Progress { is_stopping: true, ..with_leader() }), State::Stopping);
    }

    #[test]
    fn a_fatal_error_has_precedence_over_any_other_state() {
        let status = Some(Status { fatal: Some("the disk failed".to_owned()), ..Status::default() });
        let response = readiness(NodeId(1), &Progress { status, is_stopping: true, ..with_leader() });
        assert_eq!((response.state, response.reason.as_deref()), (State::Fatal, Some("the disk failed")));
    }
}
