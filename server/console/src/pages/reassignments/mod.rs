//! The reassignments in progress, and their cancellation.

mod cancel;
mod list;
mod progress;

use crate::route::Route;

pub(super) const ROUTES: &[Route] = &[
    Route::view("/reassignments", |context| Box::pin(list::view(context))),
    Route::action("/reassignments/cancel", cancel::ACTION),
];
