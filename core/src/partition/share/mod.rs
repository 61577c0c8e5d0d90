//! The delivery of one partition's records to a share group (KIP-932); pure.
//!
//! ```text
//!            start offset                                             end
//!                 |                                                    |
//!   complete ……… .|acquired|complete|   hole   |available|acquired|writing|   not delivered yet
//! ```
//! The states are one map of disjoint offset ranges, which does not depend on the boundaries of batches. An offset in no range
//! has not been delivered, or an earlier leader has not stored its delivery.
//!
//! An acknowledgement takes effect when its write is confirmed. Every other change takes effect at once, and is stored later.

mod acknowledge;
mod acquire;
mod in_flight;
#[cfg(test)]
mod model_test;
mod ranges;
#[cfg(test)]
mod share_test;
mod stored;

pub(crate) use acknowledge::{AcknowledgeError, AcknowledgeType, Acknowledged, is_well_formed};
pub(crate) use acquire::{AcquireMode, AcquiredRange, Demand, LogBatch};
pub(crate) use in_flight::{ArchivingRange, InFlightRecords, ShareRules};
pub(crate) use ranges::{Counts, Member};
pub(crate) use stored::truncate;
