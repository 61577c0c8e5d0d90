//! The quotas of users, client ids and addresses.

mod actions;
mod entity;
mod list;

use crate::route::Route;

pub(super) const ROUTES: &[Route] = &[
    Route::view("/quotas", |context| Box::pin(list::view(context))),
    Route::action("/quota/set", actions::SET),
    Route::action("/quota/change", actions::CHANGE),
    Route::action("/quota/remove", actions::REMOVE),
];
