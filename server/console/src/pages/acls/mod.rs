//! ACLs, and the explanation of their decisions.

mod actions;
mod fields;
mod list;
mod why;

use crate::route::Route;

pub(super) const ROUTES: &[Route] = &[
    Route::view("/acls", |context| Box::pin(list::view(context))),
    Route::view("/acls/why", |context| Box::pin(why::view(context))),
    Route::action("/acl/add", actions::ADD),
    Route::action("/acl/remove", actions::REMOVE),
];
