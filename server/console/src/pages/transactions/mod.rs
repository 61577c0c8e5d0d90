//! Transactions as their coordinators and as partitions report them, and their abort.

mod actions;
mod cells;
mod ids;
mod in_topic;

use crate::route::{Handler, Route};

pub(super) const ROUTES: &[Route] = &[
    ("/transactions", Handler::View(|context| Box::pin(ids::list(context)))),
    ("/transaction", Handler::View(|context| Box::pin(ids::detail(context)))),
    ("/topic/transactions", Handler::View(|context| Box::pin(in_topic::view(context)))),
    ("/transaction/abort", Handler::Action(actions::ABORT)),
    ("/topic/abort-hanging", Handler::Action(actions::ABORT_HANGING)),
];
