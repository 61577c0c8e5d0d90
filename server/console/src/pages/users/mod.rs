//! SCRAM users. A password is only in the body of a POST: the equivalent commands prompt for it.

mod actions;
mod list;

use crate::route::Route;

pub(super) const ROUTES: &[Route] = &[
    Route::view("/users", |context| Box::pin(list::view(context))),
    Route::action("/user/create", actions::CREATE),
    Route::action("/user/password", actions::CHANGE_PASSWORD),
    Route::action("/user/delete", actions::DELETE),
];
