//! Periodic decisions of the active controller: it fences and unfences brokers, completes controlled shutdowns,
//! restores preferred leaders, and steps down if it seems to be isolated from the brokers.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{
    activation::Leading,
    ids::{NodeId, PartitionId},
    runtime::Moment,
};
use quorate_metadata::{
    Command, Image,
    command::{BrokerShuttingDown, ControllerIsolated, ControllerUp, FenceBroker, UnfenceBroker},
    image::BrokerRegistration,
};
use uuid::Uuid;

use super::{BrokerSession, Demotions, Liveness, demotions::ELECTIONS_MAX, liveness::index_of};

/// Number of producer ids in a block (KIP-730).
pub const PRODUCER_ID_BLOCK: i32 = 1000;

/// The replicas in full log directories, for each broker that also has a directory with space.
pub type FullReplicas = BTreeMap<NodeId, BTreeSet<PartitionId>>;

/// Actions of the active controller.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Decision {
    /// Commands to propose, in order. A command that is repeated or late has no effect.
    pub commands: Vec<Command>,
    /// Brokers to open a connection to. A new controller probes each broker whose heartbeat it has not received yet,
    /// and after a third of the session timeout without a heartbeat, the broker is probed again.
    pub probe: Vec<NodeId>,
    /// The controller steps down.
    pub step_down: bool,
    /// Time of the next decision, unless an event comes first; `None` if only events matter.
    pub next: Option<Moment>,
}

impl Decision {
    /// Returns whether more preferred leaders may be due than this decision elects.
    #[must_use]
    pub fn has_more_elections(&self) -> bool {
        let elections = self.commands.iter().map(|command| match command {
            Command::ElectLeaders(elected) => elected.partitions.len(),
            _ => 0,
        });
        elections.sum::<usize>() == ELECTIONS_MAX
    }
}

/// Returns the command that opens an epoch.
#[must_use]
pub fn controller_up(leading: &Leading, node: NodeId, incarnation: Uuid, host: &str, port: u16) -> Command {
    Command::ControllerUp(ControllerUp {
        epoch: leading.epoch().0,
        node: node.0,
        incarnation: Some(incarnation.into()),
        host: host.to_owned(),
        port: u32::from(port),
    })
}

/// Returns the actions that are due. With `rebalance`, they include elections of preferred leaders.
#[must_use]
pub fn decide(image: &Image, liveness: &Liveness, now: Moment, rebalance: bool) -> Decision {
    decide_by_directory(image, liveness, &FullReplicas::new(), now, rebalance)
}

/// As [`decide`]. A broker in `full` is demoted only in its partitions there.
#[must_use]
pub fn decide_by_directory(
    image: &Image,
    liveness: &Liveness,
    full: &FullReplicas,
    now: Moment,
    rebalance: bool,
) -> Decision {
    let mut decision = decide_sessions(image, liveness, now);
    decision.commands.extend(Demotions::of(image, liveness).elect(image, full, rebalance));
    decision
}

/// As [`decide`], without the elections of [`Demotions`]. It visits no partition.
#[must_use]
pub fn decide_sessions(image: &Image, liveness: &Liveness, now: Moment) -> Decision {
    let mut decision = Decision::default();
    if image.bootstrap.is_none() {
        return decision;
    }
    let mut expired = Vec::new();
    for broker in image.brokers.values() {
        let session = liveness.sessions.get(&broker.node).filter(|session| session.epoch == broker.epoch);
        if let Some(command) =
            session.and_then(|session| next_transition(image, liveness, broker, session, now))
        {
            decision.commands.push(command);
            continue;
        }
        if broker.fenced {
            continue;
        }
        let last = liveness.last_heartbeat(broker.node, broker.epoch);
        let (missed, expires) =
            (last.plus(liveness.session_timeout / 3), last.plus(liveness.session_timeout));
        // A broker without a heartbeat in this epoch may have failed together with the previous controller.
        let due = if session.is_none() && now < missed { last } else { missed };
        if due <= now && liveness.probed.get(&broker.node).is_none_or(|probed| *probed < due) {
            decision.probe.push(broker.node);
        }
        let next = if missed > now { missed } else { expires };
        if expires <= now {
            expired.push(broker.as_ref());
        } else {
            decision.next = Some(decision.next.map_or(next, |earlier| earlier.min(next)));
        }
    }
    handle_expired_sessions(image, liveness, now, &expired, &mut decision);
    decision
}

/// Returns the command for a broker's next state transition, as its heartbeat requests it or as a refused connection
/// requires.
fn next_transition(
    image: &Image,
    liveness: &Liveness,
    broker: &BrokerRegistration,
    session: &BrokerSession,
    now: Moment,
) -> Option<Command> {
    let (node, broker_epoch) = (broker.node.0, broker.epoch.0);
    let is_alive = now.since(session.last) < liveness.session_timeout && !session.connection_refused;
    if broker.fenced {
        let caught_up = session.applied >= index_of(broker.epoch);
        let can_unfence =
            is_alive && caught_up && !broker.shutting_down && !session.wants_fence && !session.wants_shutdown;
        return can_unfence.then_some(Command::UnfenceBroker(UnfenceBroker { node, broker_epoch }));
    }
    let fence = Command::FenceBroker(FenceBroker { node, broker_epoch });
    if session.connection_refused || (session.wants_fence && is_alive) {
        return Some(fence);
    }
    if !session.wants_shutdown || !is_alive {
        return None;
    }
    if !broker.shutting_down {
        return Some(Command::BrokerShuttingDown(BrokerShuttingDown { node, broker_epoch }));
    }
    // The broker is fenced once all others have applied the new leaders, so that none of them redirects a client to it.
    let controlled_shutdown_index = session.controlled_shutdown_index?;
    let is_known = image.brokers.values().filter(|other| other.is_active()).all(|other| {
        let session = liveness.sessions.get(&other.node).filter(|session| session.epoch == other.epoch);
        session.is_none_or(|session| session.applied >= controlled_shutdown_index)
    });
    (is_known && !session.delays_fencing).then_some(fence)
}

/// Fences brokers whose session has expired, unless most sessions have expired at once: this controller may be isolated. It
/// records the brokers whose heartbeats arrive and steps down. If the next controller receives heartbeats of the same
/// brokers only, it fences the others.
fn handle_expired_sessions(
    image: &Image,
    liveness: &Liveness,
    now: Moment,
    expired: &[&BrokerRegistration],
    decision: &mut Decision,
) {
    let epoch = image.controller.as_ref().map(|controller| controller.epoch);
    if let Some(isolated) = &image.isolated_controller
        && Some(isolated.epoch) == epoch
    {
        decision.step_down = true;
        return;
    }
    if expired.is_empty() {
        return;
    }
    // Half of the timeout, because brokers that are cut off together do not miss their heartbeats at the same moment.
    let recent = liveness.session_timeout / 2;
    let unfenced: Vec<&BrokerRegistration> = image.live_brokers().map(AsRef::as_ref).collect();
    let is_recent = |broker: &&&BrokerRegistration| {
        now.since(liveness.last_heartbeat(broker.node, broker.epoch)) <= recent
    };
    let reachable: Vec<NodeId> = unfenced.iter().filter(is_recent).map(|broker| broker.node).collect();
    let is_confirmed = image
        .isolated_controller
        .as_ref()
        .is_some_and(|isolated| Some(isolated.epoch) != epoch && isolated.reachable == reachable);
    if reachable.len() * 2 < unfenced.len() && !is_confirmed {
        let reachable = reachable.iter().map(|node| node.0).collect();
        decision.commands.push(Command::ControllerIsolated(ControllerIsolated { reachable }));
        return;
    }
    for broker in expired {
        let (node, broker_epoch) = (broker.node.0, broker.epoch.0);
        decision.commands.push(Command::FenceBroker(FenceBroker { node, broker_epoch }));
    }
}
