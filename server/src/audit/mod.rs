//! Counts logins, denials and changes, writes them to `quorate.audit.log.file`, and explains refusals in the node's log.

mod file;
mod ocsf;
mod sampler;

use std::{collections::BTreeMap, io, net::IpAddr, path::Path, sync::OnceLock};

use parking_lot::Mutex;
use quorate_client::acls::add_command;
use quorate_consensus::{ids::NodeId, runtime::Clock};
use quorate_core::security::{
    Principal,
    audit::{Access, Audit, Event},
};
use tracing::{info, warn};

use self::{
    file::{AuditFile, Kind},
    sampler::Sampler,
};

/// Limits the distinct events of one kind in a window of the sampler, so that a flood of one kind hides no other.
const FILE_EVENTS_MAX: usize = 10_000;
/// The same limit for the node's log, which people read.
const LOG_EVENTS_MAX: usize = 50;

pub(crate) struct AuditLog {
    node: NodeId,
    clock: Clock,
    file: OnceLock<AuditFile>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    counts: AuditCounts,
    logins: Sampler,
    failed_logins: Sampler,
    denials: Sampler,
}

/// Events since the start of the node, including those that are not written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AuditCounts {
    /// By listener.
    pub(crate) logins: BTreeMap<String, LoginCounts>,
    pub(crate) denials: u64,
    /// Events that the file lacks, other than repetitions.
    pub(crate) omitted: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LoginCounts {
    pub(crate) successful: u64,
    pub(crate) reauthenticated: u64,
    pub(crate) failed: u64,
}

impl AuditLog {
    /// The counters of `listeners` exist from the start, so that an alert sees their first increase.
    pub(crate) fn new(node: NodeId, listeners: Vec<String>) -> Self {
        let mut state = State::default();
        state.counts.logins.extend(listeners.into_iter().map(|name| (name, LoginCounts::default())));
        Self { node, clock: Clock::system(), file: OnceLock::new(), state: Mutex::new(state) }
    }

    /// Creates or continues the file. This is a step of its own, because a check of the configuration writes nothing.
    pub(crate) fn open(&self, path: &Path) -> io::Result<()> {
        let file = AuditFile::open(path)?;
        self.file.get_or_init(|| file);
        Ok(())
    }

    pub(crate) fn counts(&self) -> AuditCounts {
        let mut counts = self.state.lock().counts.clone();
        counts.omitted += self.file.get().map_or(0, AuditFile::omitted);
        counts
    }

    /// Waits until the recorded events are on the disk, unless it hangs.
    pub(crate) fn flush(&self) {
        self.file.get().into_iter().for_each(AuditFile::flush);
    }

    /// Counts an event. Returns the number of earlier distinct events of its kind in this window; `None` to omit it.
    fn sample(&self, peer: IpAddr, event: Event<'_>) -> Option<usize> {
        let now = self.clock.now();
        let State { counts, logins, failed_logins, denials } = &mut *self.state.lock();
        let rank = match event {
            Event::Login { listener, mechanism, principal } => {
                counts.logins.entry(listener.to_owned()).or_default().successful += 1;
                logins.rank(now, (peer, listener, mechanism, identity(principal)), FILE_EVENTS_MAX)
            }
            Event::Reauthentication { listener, mechanism, principal } => {
                counts.logins.entry(listener.to_owned()).or_default().reauthenticated += 1;
                logins.rank(now, (peer, listener, mechanism, identity(principal)), FILE_EVENTS_MAX)
            }
            Event::FailedLogin { listener, mechanism, user, reason } => {
                counts.logins.entry(listener.to_owned()).or_default().failed += 1;
                failed_logins.rank(now, (peer, listener, mechanism, user, reason), FILE_EVENTS_MAX)
            }
            // Only the index is left out: it grows with every change of the metadata.
            Event::Denial(Access {
                principal,
                api,
                operation,
                resource_type,
                resource,
                rule,
                image_index: _,
            }) => {
                counts.denials += 1;
                let denial = (peer, identity(principal), api.0, operation, resource_type, resource, rule);
                denials.rank(now, denial, FILE_EVENTS_MAX)
            }
            Event::Grant(_) | Event::Change { .. } => Some(0),
        }?;
        counts.omitted += u64::from(rank == FILE_EVENTS_MAX && self.file.get().is_some());
        (rank < FILE_EVENTS_MAX).then_some(rank)
    }
}

impl Audit for AuditLog {
    fn record(&self, peer: IpAddr, event: Event<'_>) {
        let Some(rank) = self.sample(peer, event) else { return };
        if rank < LOG_EVENTS_MAX {
            log(peer, event);
        }
        if let Some(file) = self.file.get() {
            let kind = match event {
                Event::Grant(_) | Event::Change { .. } => Kind::Change,
                Event::Login { .. } | Event::Reauthentication { .. } => Kind::Login,
                Event::FailedLogin { .. } | Event::Denial(_) => Kind::Refusal,
            };
            file.append(ocsf::line(self.node, self.clock.wall_ms(), peer, event), kind);
        }
    }
}

/// A delegation token is not a repetition of its owner.
fn identity(principal: &Principal) -> (&str, bool) {
    (principal.as_str(), principal.by_token)
}

fn log(peer: IpAddr, event: Event<'_>) {
    match event {
        Event::FailedLogin { listener, mechanism, user, reason } => {
            let user = user.map(ocsf::cut);
            warn!(listener, %peer, mechanism, user = user.as_deref(), "authentication failed: {}", ocsf::cut(reason));
        }
        Event::Denial(access) => info!(%peer, api = %access.api, "{}", explain(&access)),
        Event::Change { principal, description, .. } => {
            info!(%peer, principal = principal.as_str(), "{description}")
        }
        Event::Login { .. } | Event::Reauthentication { .. } | Event::Grant(_) => {}
    }
}

fn explain(access: &Access<'_>) -> String {
    let Access { operation, resource_type, .. } = access;
    let (principal, resource) = (ocsf::cut(access.principal.as_str()), ocsf::cut(access.resource));
    let cause = match access.rule {
        Some(rule) => format!("denied by {rule}"),
        None => format!(
            "no ACL allows it. To allow it, run `{}`",
            add_command(&principal, operation, resource_type, &resource)
        ),
    };
    format!("{principal} may not {operation} {resource_type} {resource:?}: {cause}")
}

#[cfg(test)]
#[path = "audit_test.rs"]
mod tests;
