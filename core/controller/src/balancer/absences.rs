//! The times for which brokers have been away. From the second on, they add up until a broker has run for a whole probation, so that
//! one which keeps failing is replaced too.

use std::{collections::BTreeMap, time::Duration};

use quorate_consensus::{ids::NodeId, runtime::Moment};
use quorate_metadata::{balancer::Settings, tally::Tally};

/// A first start and a restart make two absences.
const FLAPPING_COUNT: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Absences(BTreeMap<NodeId, Absence>);

#[derive(Debug, Default)]
struct Absence {
    count: u32,
    time: Duration,
    /// The last time at which the broker was seen away.
    seen_at: Moment,
    is_away: bool,
    has_replicas: bool,
    had_probation: bool,
}

impl Absences {
    /// Unless `is_enabled`, as during a hold, an absence is forgotten when it ends.
    pub(super) fn observe(&mut self, tally: &Tally, is_enabled: bool, now: Moment) {
        let (image, probation) = (tally.image(), Settings::of(tally.image()).probation);
        let known = image.brokers.keys().copied().chain(tally.brokers_with_replicas());
        for node in known.filter(|node| !image.is_active(*node)) {
            let absence = self.0.entry(node).or_default();
            absence.has_replicas = tally.broker(node).replicas > 0;
            match std::mem::replace(&mut absence.is_away, true) {
                true => absence.time += now.since(absence.seen_at),
                // A restart may follow a long maintenance.
                false if absence.count == 1 => (absence.count, absence.time) = (2, Duration::ZERO),
                false => absence.count += 1,
            }
            absence.seen_at = now;
        }
        self.0.retain(|node, absence| {
            absence.is_away = absence.seen_at == now && !image.is_active(*node);
            absence.is_away || (is_enabled && now.since(absence.seen_at) < probation)
        });
    }

    /// Gives each broker at least a probation before it is lost, once. After an outage they return one by one.
    pub(super) fn grant_probation(&mut self, settings: &Settings) {
        let time_max = settings.broker_timeout.saturating_sub(settings.probation);
        for absence in self.0.values_mut().filter(|absence| !absence.had_probation && absence.time > time_max)
        {
            (absence.time, absence.had_probation) = (time_max, true);
        }
    }

    /// Returns the brokers with replicas that are not active, and their times.
    pub(super) fn away(&self) -> BTreeMap<NodeId, Duration> {
        let away = self.0.iter().filter(|(_, absence)| absence.is_away && absence.has_replicas);
        away.map(|(node, absence)| (*node, absence.time)).collect()
    }

    pub(super) fn is_flapping(&self, node: NodeId) -> bool {
        self.0.get(&node).is_some_and(|absence| absence.count >= FLAPPING_COUNT)
    }
}
