//! Groups of all types: their members and lag, the reset of their offsets, and their deletion.

mod cells;
mod delete;
mod group;
mod history;
mod list;
mod members;
mod partitions;
mod reset;
mod streams;

use crate::route::Route;

pub(super) const ROUTES: &[Route] = &[
    Route::view("/groups", |context| Box::pin(list::view(context))),
    Route::view("/group", |context| Box::pin(group::view(context))),
    Route::action("/group/reset", reset::ACTION),
    Route::action("/group/delete", delete::ACTION),
];
