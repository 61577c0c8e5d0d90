//! Transactions: their state at the coordinators and in partitions, and their abort.

mod coordinator;
mod hanging;
mod list;
mod partitions;

pub(crate) use self::partitions::{DescribedProducer, producers_at};
pub use self::{
    coordinator::{describe, try_abort},
    hanging::abort_each_hanging,
    list::{
        ListedTransaction, OPEN_STATES, TransactionList, describe_listed, list, list_in_states,
        missing_coordinator,
    },
    partitions::{OpenTransaction, Owner, abort_hanging, open_in},
};
pub use crate::released::transactions::*;
