//! The transactions of a log: the unstable ones, which limit the last stable offset, and the index of the aborted ones.
//!
//! ```text
//!  00000000000000004711.txnindex        the aborts whose marker is in this segment; no aborts, no file
//!  aborted-transactions-checkpoint      the checksums of all indexes at the last full sync; no markers, no file
//! ```
//! Kafka's index has no checksum, and a lost file looks like a segment without aborts: aborted records would be read as
//! committed. So an entry counts only if it matches a checksum, and all others are rebuilt from the batches. The order in which
//! these files reach the disk therefore does not matter, except that the checkpoint precedes the recovery point.

mod aborted;
mod checkpoint;
mod index;
#[cfg(test)]
mod model_test;
mod unstable;

pub use aborted::AbortedReader;
pub(super) use aborted::{AbortedTransactions, IndexSync};
pub(super) use checkpoint::CHECKPOINT_FILE;
pub use index::AbortedTransaction;
pub(super) use index::TransactionIndex;
pub(super) use unstable::UnstableTransactions;
