//! Transactions: their state at the coordinators and in partitions, and their abort.

mod coordinator;
mod list;
mod partitions;

pub use self::{
    coordinator::{abort, describe},
    list::{ListedTransaction, TransactionList, list},
    partitions::{OpenTransaction, Owner, abort_hanging, open_in},
};
