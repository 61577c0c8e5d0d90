//! The state of a running node, shared by the port's calls, the streams and the tasks.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_consensus::{
    Peer, StartError, Status,
    runtime::{Clock, Moment},
};
use tokio_util::sync::CancellationToken;

use super::{
    call_thread::BlockedEntry,
    calls::{CallError, PendingCall},
    leader_state::LeaderState,
    node::Node,
    table::LibraryInfo,
    violations::Rule,
};
use crate::{raw::status, reply::Reply, status_json};

/// The time to wait for `status`; after it the previous status is returned. The call takes a few microseconds, and on a
/// busy machine some milliseconds.
const STATUS_TIMEOUT: Duration = Duration::from_millis(100);

/// The state of a running node. Only `PluginHandle` owns it: streams and tasks have weak
/// references while they wait, so that dropping the owner destroys the node at once.
pub(super) struct NodeState {
    pub(super) node: Node,
    pub(super) library: Arc<LibraryInfo>,
    pub(super) leader: LeaderState,
    /// Cancelled after the node has stopped or failed: only `destroy` is called then.
    pub(super) stopped: CancellationToken,
    /// Cancelled when the streams end: with `stopped`, or before it when the library reports that the node has stopped.
    pub(super) streams_ended: CancellationToken,
    reported: Mutex<Reported>,
    /// A call of `status` that did not return in time.
    late_status: Mutex<Option<PendingCall>>,
}

#[derive(Default)]
struct Reported {
    /// The reason why the host has failed the node.
    fatal: Option<String>,
    status: Status,
    status_at: Moment,
}

impl NodeState {
    pub(super) fn new(node: Node, library: Arc<LibraryInfo>) -> Arc<Self> {
        let stopped = CancellationToken::new();
        Arc::new(Self {
            node,
            library,
            leader: LeaderState::default(),
            streams_ended: stopped.child_token(),
            stopped,
            reported: Mutex::default(),
            late_status: Mutex::default(),
        })
    }

    /// Converts the result of `start`.
    pub(super) fn check_start(&self, result: Result<Reply, CallError>) -> Result<(), StartError> {
        let failed = |problem: &str| {
            let name = self.library.recorded_name;
            Err(StartError::Storage(format!("{name} {problem}")))
        };
        let undocumented = |problem: &str| {
            let violation = format!("completed start with {problem}");
            self.library.violations.record(Rule::RepliesAreDocumented, &violation);
            failed(&format!("violates the plugin interface: it {violation}"))
        };
        let reply = match result {
            Ok(reply) => reply,
            Err(CallError::TimedOut) => {
                let timeout = self.library.timeouts.start.as_secs();
                return failed(&format!("has not completed start within {timeout} s"));
            }
            Err(CallError::Malformed(problem)) => return undocumented(&problem),
            Err(CallError::Stopped) => return failed("has stopped"),
        };
        match reply.status {
            status::OK => Ok(()),
            status::CONFIG => Err(StartError::Config(reply.message())),
            status::FOREIGN => Err(StartError::Foreign(reply.message())),
            status::STORAGE => Err(StartError::Storage(reply.message())),
            status::PANIC => failed("panicked in start; the log lines above show the location"),
            other => undocumented(&status::name(other)),
        }
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped.is_cancelled()
    }

    /// Ends the streams and all pending calls.
    pub(super) fn stop(&self) {
        self.stopped.cancel();
        self.end_streams();
        self.node.calls().stop();
    }

    /// Ends the streams. `shutdown` may still be called.
    fn end_streams(&self) {
        self.streams_ended.cancel();
        self.leader.stop();
    }

    /// Stops the node with a fatal failure. `problem` continues a sentence about the library.
    fn fail(&self, problem: &str) {
        let fatal = format!("{} {problem}", self.library.recorded_name);
        let is_first = {
            let mut reported = self.reported.lock();
            let is_first = reported.fatal.is_none();
            reported.fatal.get_or_insert_with(|| fatal.clone());
            is_first
        };
        if is_first {
            tracing::error!("the consensus backend has failed: {fatal}");
        }
        self.stop();
    }

    /// Fails the node because of a reply that the header does not allow.
    pub(super) fn fail_reply(&self, entry: &str, problem: &str) {
        self.fail_rule(Rule::RepliesAreDocumented, &format!("completed {entry} with {problem}"));
    }

    fn fail_rule(&self, rule: Rule, violation: &str) {
        self.library.violations.record(rule, violation);
        self.fail(&format!("violates the plugin interface: it {violation}"));
    }

    /// Fails the node if the reply is malformed or reports a panic.
    pub(super) fn check_reply(
        &self,
        entry: &str,
        result: Result<Reply, CallError>,
    ) -> Result<Reply, CallError> {
        match result {
            Err(CallError::Malformed(problem)) => {
                self.fail_reply(entry, &problem);
                Err(CallError::Stopped)
            }
            Ok(reply) if reply.status == status::PANIC => {
                self.fail(&format!("panicked in {entry}; the log lines above show the location"));
                Err(CallError::Stopped)
            }
            other => other,
        }
    }

    /// Fails the node because of a status that the header does not list for this entry point.
    pub(super) fn fail_status(&self, entry: &str, reply: &Reply) {
        let name = status::name(reply.status);
        let reason = reply.reason().map(|reason| format!(" ({reason})")).unwrap_or_default();
        self.fail_reply(entry, &format!("{name}{reason}, which is not a status of this entry point"));
    }

    /// The status that the library reports, or the previous one while an entry point blocks.
    pub(super) fn status(&self) -> Status {
        if !self.is_stopped() {
            self.update_status();
        }
        let reported = self.reported.lock();
        let mut status = reported.status.clone();
        status.backend = self.library.recorded_name;
        status.fatal = reported.fatal.clone().or(status.fatal);
        let age = Clock::system().now().since(reported.status_at);
        status.quorum_contact_age = status.quorum_contact_age.map(|contact| contact.saturating_add(age));
        if let Some(BlockedEntry { entry, for_s }) = self.node.blocked() {
            status.peers.push(Peer {
                endpoint: status.backend.to_owned(),
                problem: Some(format!("has not returned from {entry} for {for_s} s")),
                ..Peer::default()
            });
        }
        status
    }

    fn update_status(&self) {
        // Holds the lock while it waits, so that there is one call at a time.
        let mut late = self.late_status.lock();
        let timeout = if late.is_some() { Duration::ZERO } else { STATUS_TIMEOUT };
        let mut call = late.take().unwrap_or_else(|| self.node.status());
        if !self.node.wait_returned(&call, timeout) {
            *late = Some(call);
            return;
        }
        drop(late);
        self.set_status(call.try_reply());
    }

    /// Stores the reply to `status` after the library has returned from it.
    fn set_status(&self, result: Result<Reply, CallError>) {
        let reply = match self.check_reply("status", result) {
            Ok(reply) => reply,
            Err(CallError::TimedOut) => {
                let violation = "returned from status without completing it";
                return self.fail_rule(Rule::RepliesAreDocumented, violation);
            }
            Err(_) => return,
        };
        let defaults = Status {
            backend: self.library.recorded_name,
            voters: self.node.calls().peers(),
            max_entry_bytes: self.library.layout.entry_bytes,
            ..Status::default()
        };
        match (reply.status, status_json::read(&reply.data, defaults)) {
            (status::OK, Ok(status)) => {
                let mut reported = self.reported.lock();
                (reported.status, reported.status_at) = (status, Clock::system().now());
            }
            (status::OK, Err(problem)) => self.fail_reply("status", &format!("malformed JSON: {problem}")),
            (status::STOPPED, _) => {}
            _ => self.fail_status("status", &reply),
        }
    }
}

/// Handles a reply that the node has stopped. Without a `shutdown` before it the node has failed, and its status has
/// the reason. If it has none, the host fails the node: a node that only stops its streams would look like a follower.
pub(super) async fn handle_stopped(state: &Weak<NodeState>, entry: &str) {
    let Some((call, timeout)) = state.upgrade().and_then(|state| {
        if state.is_stopped() || state.node.is_shut_down() {
            state.end_streams();
            return None;
        }
        Some((state.node.status(), state.library.timeouts.entry))
    }) else {
        return;
    };
    let result = call.reply_within(timeout).await;
    let Some(state) = state.upgrade() else { return };
    if !matches!(result, Err(CallError::TimedOut)) {
        state.set_status(result);
    }
    let has_reason = state.reported.lock().status.fatal.is_some();
    if has_reason || state.is_stopped() || state.node.is_shut_down() {
        return state.end_streams();
    }
    let violation = format!(
        "completed {entry} with QC_STOPPED without a shutdown, and its status reports no fatal failure"
    );
    state.fail_rule(Rule::FailuresHaveAReason, &violation);
}
