//! The numbers of records. Brokers count offsets, so a number has a sign if it is only a bound.

use maud::{Markup, html};
use quorate_client::status::{PartitionCount, TopicCount};

use crate::ui;

const UPPER_BOUND: &str = "at most: compaction and transactions leave offsets without a record";
const LOWER_BOUND: &str = "at least: not all partitions are counted";
const NO_BOUND: &str = "roughly: not all partitions are counted once, or some offsets have no record";

#[derive(Clone, Copy)]
pub(super) struct Count {
    pub(super) offsets: u64,
    /// The sign and its meaning.
    bound: Option<(&'static str, &'static str)>,
}

impl Count {
    pub(super) fn new(offsets: u64, has_gaps: bool) -> Self {
        Self { offsets, bound: (has_gaps && offsets > 0).then_some(("≤", UPPER_BOUND)) }
    }

    pub(super) fn of_partition(partition: &PartitionCount) -> Self {
        Self::new(partition.offsets(), partition.has_gaps)
    }

    /// `None` if no leader has reported. Two brokers may report a partition while its leader changes.
    pub(super) fn of_topic(topic: &TopicCount) -> Option<Self> {
        let count = Self::new(topic.offsets, topic.has_gaps);
        let bound = match topic.counted {
            0 => return None,
            counted if counted == topic.partitions => count.bound,
            counted if counted < topic.partitions && count.bound.is_none() => Some(("≥", LOWER_BOUND)),
            _ => Some(("≈", NO_BOUND)),
        };
        Some(Self { bound, ..count })
    }

    pub(super) fn hint(self) -> &'static str {
        self.bound.map_or("in all partitions", |(_, meaning)| meaning)
    }
}

pub(super) fn cell(count: Option<Count>) -> Markup {
    let Some(Count { offsets, bound }) = count else { return ui::absent() };
    html! { @if let Some((sign, _)) = bound { (sign) " " } (ui::number(offsets)) }
}

/// Explains the signs of a table.
pub(super) fn legend(counts: impl Iterator<Item = Count>) -> Markup {
    let bounds = std::collections::BTreeSet::from_iter(counts.filter_map(|count| count.bound));
    html! { @for (sign, meaning) in bounds { p.hint { (sign) " means " (meaning) "." } } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_that_is_not_exact_has_a_sign() {
        for (counted, offsets, has_gaps, text) in [
            (2, 7, false, Some("7")),
            (2, 0, true, Some("0")),
            (2, 7, true, Some("≤ 7")),
            (1, 7, false, Some("≥ 7")),
            (1, 7, true, Some("≈ 7")),
            (3, 7, false, Some("≈ 7")),
            (0, 0, false, None),
        ] {
            let mut topic = TopicCount::default();
            (topic.partitions, topic.counted, topic.offsets, topic.has_gaps) =
                (2, counted, offsets, has_gaps);
            assert_eq!(Count::of_topic(&topic).map(|count| cell(Some(count)).0).as_deref(), text);
        }
    }
}
