//! Groups of all types: their members and lag, the reset and deletion of their offsets, and their own deletion.

mod cells;
mod delete;
mod delete_offsets;
mod group;
mod history;
mod list;
mod members;
mod of_topic;
mod partitions;
mod reset;
mod selection;
mod streams;
mod summary;

use crate::route::Route;

pub(super) const ROUTES: &[Route] = &[
    Route::view("/groups", |context| Box::pin(list::view(context))),
    Route::view("/group", |context| Box::pin(group::view(context))),
    Route::view("/topic/consumers", |context| Box::pin(of_topic::view(context))),
    Route::action("/group/delete-offsets", delete_offsets::ACTION),
    Route::action("/group/reset", reset::ACTION),
    Route::action("/group/delete", delete::ACTION),
];
