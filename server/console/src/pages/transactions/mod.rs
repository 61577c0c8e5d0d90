//! Transactions as their coordinators and as partitions report them, and their abort.

mod abort;
mod abort_hanging;
mod cells;
mod detail;
mod in_topic;
mod list;

use crate::route::{Handler, Route};

pub(super) const ROUTES: &[Route] = &[
    ("/transactions", Handler::View(|context| Box::pin(list::view(context)))),
    ("/transaction", Handler::View(|context| Box::pin(detail::view(context)))),
    ("/topic/transactions", Handler::View(|context| Box::pin(in_topic::view(context)))),
    ("/transaction/abort", Handler::Action(abort::ACTION)),
    ("/topic/abort-hanging", Handler::Action(abort_hanging::ACTION)),
];
