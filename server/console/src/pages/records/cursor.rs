//! The position of a list in each of its partitions, as a parameter of a URL.

use std::{collections::BTreeMap, fmt};

use quorate_consensus::ids::TopicId;

/// Written as `TOPIC_PARTITION.OFFSET.OFFSET_PARTITION.OFFSET`, with one number of a partition for consecutive ones.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Cursor {
    topic: u128,
    /// Lacks the partitions that have not been read yet.
    pub(super) offsets: BTreeMap<i32, i64>,
}

impl Cursor {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut runs = text.split('_');
        let mut cursor = Self { topic: u128::from_str_radix(runs.next()?, 16).ok()?, ..Self::default() };
        for run in runs {
            let (first, offsets) = run.split_once('.')?;
            for (partition, offset) in (first.parse().ok()?..=i32::MAX).zip(offsets.split('.')) {
                cursor.offsets.insert(partition, offset.parse().ok().filter(|offset| *offset >= 0)?);
            }
        }
        Some(cursor)
    }

    /// Discards the offsets if they belong to a deleted topic of the same name.
    pub(super) fn bind(&mut self, topic: TopicId) {
        if std::mem::replace(&mut self.topic, topic.0.as_u128()) != self.topic {
            self.offsets.clear();
        }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:x}", self.topic)?;
        let mut next = None;
        for (&partition, offset) in &self.offsets {
            if next != Some(partition) {
                write!(formatter, "_{partition}")?;
            }
            write!(formatter, ".{offset}")?;
            next = partition.checked_add(1);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::btree_map, prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

        #[test]
        fn a_cursor_survives_its_url(topic: u128, offsets in btree_map(0..12, 0..=i64::MAX, 0..8)) {
            let cursor = Cursor { topic, offsets };
            prop_assert_eq!(Cursor::parse(&cursor.to_string()), Some(cursor));
        }

        #[test]
        fn no_text_has_a_negative_offset(text in r"[0-9a-g](_(2147483647|-?[0-9])(\.-?[0-9]{0,20}){0,3}){0,2}") {
            prop_assert!(Cursor::parse(&text).unwrap_or_default().offsets.values().all(|offset| *offset >= 0));
        }
    }
}
