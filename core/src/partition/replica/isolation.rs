//! The isolation level of a consumer (KIP-98).

use crate::ids::Offset;

/// A consumer's `isolation.level`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Reads up to the high watermark.
    #[default]
    ReadUncommitted,
    /// Reads up to the last stable offset, and skips the records of aborted transactions.
    ReadCommitted,
}

impl Isolation {
    /// Converts the field of Fetch and ListOffsets.
    #[must_use]
    pub fn from_level(level: i8) -> Self {
        if level == 1 { Self::ReadCommitted } else { Self::ReadUncommitted }
    }

    /// Returns the end of the visible records.
    #[must_use]
    pub fn end(self, high_watermark: Offset, last_stable: Offset) -> Offset {
        match self {
            Self::ReadUncommitted => high_watermark,
            Self::ReadCommitted => last_stable,
        }
    }
}
