//! Transactions as their coordinators and as partitions report them, and their abort.

mod abort;
mod abort_hanging;
mod cells;
mod detail;
mod in_topic;
mod list;

use crate::route::Route;

pub(super) const ROUTES: &[Route] = &[
    Route::view("/transactions", |context| Box::pin(list::view(context))),
    Route::view("/transaction", |context| Box::pin(detail::view(context))),
    Route::view("/topic/transactions", |context| Box::pin(in_topic::view(context))),
    Route::action("/transaction/abort", abort::ACTION),
    Route::action("/topic/abort-hanging", abort_hanging::ACTION),
];
