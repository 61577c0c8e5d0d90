//! Transactions: their state at the coordinators and in partitions, and their abort.

mod coordinators;
mod partitions;

pub(crate) use self::partitions::{DescribedProducer, producers_at};
pub use self::{
    coordinators::{
        ListedTransaction, OPEN_STATES, TransactionList, describe, describe_listed, list, list_in_states,
        missing_coordinator, try_abort,
    },
    partitions::{OpenTransaction, Owner, abort_each_hanging, abort_hanging, open_in},
};
pub use crate::released::transactions::*;
