//! The operator of a run with a mirror. Each step begins amid random faults, which end after a while: then it must succeed.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_consensus::runtime::{Moment, Rng};
use quorate_core::metadata::mirror::MirrorState;

use super::{
    Side, Site, Sites, State,
    faults::AimedFault,
    network::User,
    procedures::{self, Procedure},
};
use crate::{Violation, client::mirrors::Clients, invariants, node::Shared};

/// The time in which a step must succeed after the end of the faults.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The most kills and aimed faults during a procedure.
const INTERRUPTIONS_MAX: u64 = 5;

/// The condition of a wait.
pub(super) type Condition<'a> = &'a dyn Fn(&mut State) -> Result<bool, Violation>;

pub(super) struct Operator {
    pub(super) sites: Arc<Sites>,
    pub(super) rng: Rng,
    shared: [Shared; 2],
    /// The clients of each cluster, which run until they are dropped.
    pub(super) clients: BTreeMap<(Side, User), Clients>,
    started_clients: u64,
}

impl Operator {
    pub(super) fn new(sites: &Arc<Sites>, shared: [Shared; 2], rng: Rng) -> Self {
        Self { sites: sites.clone(), rng, shared, clients: BTreeMap::new(), started_clients: 0 }
    }

    pub(super) fn clients(&mut self, side: Side, user: User) -> &mut Clients {
        self.clients.entry((side, user)).or_insert_with(|| {
            self.started_clients += 1;
            let site = Site { user, ..self.sites.site(side) };
            Clients::new(side.choose(self.shared.each_ref()), site, self.started_clients)
        })
    }

    /// Lets random faults occur for a random time between two limits in milliseconds. Returns their end.
    fn permit_faults(&self, least_ms: u64, most_ms: u64) -> Moment {
        let end =
            self.sites.clock.now().plus(Duration::from_millis(least_ms + self.rng.below(most_ms - least_ms)));
        let mut state = self.sites.lock();
        state.calm_at = end.max(state.calm_at);
        end
    }

    /// Waits amid random faults.
    pub(super) async fn linger(&self, least_ms: u64, most_ms: u64) {
        self.sites.clock.sleep_until(self.permit_faults(least_ms, most_ms)).await;
    }

    pub(super) fn begin_fault(&self, side: Side, fault: AimedFault) {
        self.sites.lock().clusters.of_mut(side).aimed_faults.push_back(fault);
    }

    /// Injects a fault, and waits for its end.
    pub(super) async fn inject(&self, side: Side, fault: AimedFault) {
        self.begin_fault(side, fault);
        while !self.sites.lock().clusters.of(side).aimed_faults.is_empty() {
            self.sites.clock.sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) async fn until(&self, what: &str, condition: Condition<'_>) -> Result<(), Violation> {
        while !condition(&mut self.sites.observe())? {
            self.check_timeout(what)?;
            self.sites.clock.sleep(POLL_INTERVAL).await;
        }
        self.sites.note(what.to_owned());
        self.permit_faults(0, 1);
        Ok(())
    }

    fn check_timeout(&self, what: &str) -> Result<(), Violation> {
        if self.sites.clock.now() < self.sites.lock().calm_at.plus(STEP_TIMEOUT) {
            return Ok(());
        }
        Err(Violation::new(
            60,
            format!("{STEP_TIMEOUT:?} after all faults were healed, this is false: {what}"),
        ))
    }

    /// Repeats a procedure on the mirror in `side` until it succeeds. A resync precedes a repetition while partitions are halted.
    pub(super) async fn perform(&self, side: Side, procedure: Procedure) -> Result<(), Violation> {
        self.perform_unless(side, procedure, &|_| false).await.map(drop)
    }

    /// As [`Operator::perform`], but returns false after an error that `is_final`.
    pub(super) async fn perform_unless(
        &self,
        side: Side,
        procedure: Procedure,
        is_final: &dyn Fn(&str) -> bool,
    ) -> Result<bool, Violation> {
        self.permit_faults(0, 6000);
        let (mut interruptions, mut next) = (self.rng.below(INTERRUPTIONS_MAX + 1), procedure);
        loop {
            let result = self.attempt(side, next, &mut interruptions).await;
            if result.as_ref().err().is_none_or(|error| is_final(error)) && next == procedure {
                self.permit_faults(0, 1);
                return Ok(result.is_ok());
            }
            self.check_timeout(&format!("{procedure:?} succeeds in the {side}"))?;
            self.sites.clock.sleep(Duration::from_millis(100 + self.rng.below(900))).await;
            let is_halted =
                invariants::mirrors::halts(&self.sites.observe().clusters.of(side).image).count() > 0;
            next = if is_halted && procedure == Procedure::Promote {
                Procedure::ResyncHalted
            } else {
                procedure
            };
        }
    }

    /// Runs a procedure again after a pause, and causes no further faults.
    pub(super) async fn repeat(&self, side: Side, procedure: Procedure) -> Result<(), Violation> {
        self.check_timeout(&format!("{procedure:?} has its effect in the {side}"))?;
        self.sites.clock.sleep(Duration::from_secs(1)).await;
        let _ = self.attempt(side, procedure, &mut 0).await;
        Ok(())
    }

    /// Runs a procedure once. It may be killed, or meet a fault, `interruptions` times.
    pub(super) async fn attempt(
        &self,
        side: Side,
        procedure: Procedure,
        interruptions: &mut u64,
    ) -> Result<(), String> {
        self.sites.note(format!("{procedure:?} begins in the {side}"));
        let shared = side.choose(self.shared.each_ref());
        let result = tokio::select! { biased;
            result = Box::pin(procedures::run(shared, self.sites.site(side), procedure)) => result,
            () = self.interrupt(side, interruptions) => Err("killed".to_owned()),
            () = self.sites.clock.sleep(STEP_TIMEOUT) => Err("it does not end".to_owned()),
        };
        self.sites.note(format!("{procedure:?} ends: {result:?}"));
        result
    }

    /// Returns to kill the procedure. Most interruptions closely follow one of its changes.
    async fn interrupt(&self, side: Side, interruptions: &mut u64) {
        let mut states = self.states(side);
        while *interruptions > 0 {
            self.sites.clock.sleep(Duration::from_millis(5)).await;
            let before = std::mem::replace(&mut states, self.states(side));
            if self.rng.below(if before == states { 1200 } else { 2 }) > 0 {
                continue;
            }
            *interruptions -= 1;
            self.sites.clock.sleep(Duration::from_millis(self.rng.below(2 << self.rng.below(7)))).await;
            if self.rng.below(2) == 0 {
                return self.sites.lock().observed.record_event("killed operator");
            }
            let victim = if self.rng.below(3) == 0 { side.other() } else { side };
            self.begin_fault(victim, AimedFault::Node);
            self.permit_faults(500, 3000);
        }
        std::future::pending().await
    }

    /// Returns the state of each mirrored topic, and whether it has a fence.
    fn states(&self, side: Side) -> Vec<(MirrorState, bool)> {
        let state = self.sites.lock();
        let topics = state.clusters.of(side).image.mirrors.topics.values();
        topics.map(|topic| (topic.state(), topic.fence.is_some())).collect()
    }
}
