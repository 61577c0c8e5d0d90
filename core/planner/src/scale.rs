//! One measure of the load of brokers, and the rules that keep its moves from oscillating.
//!
//! ```text
//!   mean − band          mean          mean + band
//!   ─────┼────────────────┼────────────────┼─────    moves begin for a broker outside,
//!                ├───── band ─────┤                  and end when no other is further away than this
//! ```
//! No move increases the excess beyond the band of its own measure, or of an earlier one.

pub(crate) struct Scale {
    /// The amount and the capacity of each broker.
    brokers: Vec<(f64, f64)>,
    mean: f64,
    band: f64,
    /// The levels before any move.
    initial: Vec<f64>,
    /// Replaces the band for the beginning of moves.
    tolerance: Option<f64>,
}

impl Scale {
    /// `band` returns the band for the mean of `members`.
    pub(crate) fn new(brokers: Vec<(f64, f64)>, members: &[usize], band: impl Fn(f64) -> f64) -> Self {
        let sum =
            |part: fn(&(f64, f64)) -> f64| members.iter().map(|place| part(&brokers[*place])).sum::<f64>();
        let mean = sum(|broker| broker.0) / sum(|broker| broker.1).max(1.0);
        let initial = brokers.iter().map(|(amount, capacity)| amount / capacity).collect();
        Self { brokers, mean, band: band(mean), initial, tolerance: None }
    }

    /// Sets the distance from the mean at which moves begin, as a function of the band.
    pub(crate) fn tolerate(&mut self, distance: impl Fn(f64) -> f64) {
        self.tolerance = Some(distance(self.band));
    }

    pub(crate) fn level(&self, place: usize) -> f64 {
        let (amount, capacity) = self.brokers[place];
        amount / capacity
    }

    pub(crate) fn is_below_mean(&self, place: usize) -> bool {
        self.level(place) < self.mean
    }

    /// Returns whether two brokers differ enough for moves.
    pub(crate) fn is_uneven(&self, from: usize, to: usize) -> bool {
        let was_outside =
            |place: usize| (self.initial[place] - self.mean).abs() > self.tolerance.unwrap_or(self.band);
        // The racks may keep both away from the mean.
        let was_apart =
            self.tolerance.is_none_or(|distance| self.initial[from] - self.initial[to] > distance * 1.5);
        (was_outside(from) || was_outside(to)) && was_apart && self.is_far_above(from, to)
    }

    pub(crate) fn is_far_above(&self, from: usize, to: usize) -> bool {
        self.level(from) - self.level(to) > self.band
    }

    /// Returns whether a move brings uneven brokers closer, and does not make them uneven the other way. It is not worth
    /// its cost if `count` such moves, one for each replica or leader of the source, would close less than a quarter of the gap.
    pub(crate) fn narrows(&self, (from, to): (usize, usize), amount: f64, count: u64) -> bool {
        let gap = self.level(from) - self.level(to);
        let change = amount / self.brokers[from].1 + amount / self.brokers[to].1;
        change * count as f64 >= gap / 4.0
            && self.is_uneven(from, to)
            && change <= gap + self.band.min(gap / 2.0)
            && !self.worsens((from, to), amount)
    }

    /// Returns whether a move increases the excess.
    pub(crate) fn worsens(&self, (from, to): (usize, usize), amount: f64) -> bool {
        let excess = |place: usize, added: f64| {
            let (amount, capacity) = self.brokers[place];
            (((amount + added) / capacity - self.mean).abs() - self.band).max(0.0).powi(2) * capacity
        };
        excess(from, -amount) + excess(to, amount) > excess(from, 0.0) + excess(to, 0.0)
    }

    pub(crate) fn shift(&mut self, (from, to): (usize, usize), amount: f64) {
        self.brokers[from].0 -= amount;
        self.brokers[to].0 += amount;
    }
}

/// Returns the band of a rate in bytes per second. It is wide, because traffic varies.
pub(crate) fn band_of_rate(mean: f64) -> f64 {
    (mean / 4.0).max(1e6)
}
