//! SCRAM users. A password is only in the body of a POST: the equivalent commands prompt for it.

mod actions;
mod list;

use crate::route::{Handler, Route};

pub(super) const ROUTES: &[Route] = &[
    ("/users", Handler::View(|context| Box::pin(list::view(context)))),
    ("/user/create", Handler::Action(actions::CREATE)),
    ("/user/password", Handler::Action(actions::CHANGE_PASSWORD)),
    ("/user/delete", Handler::Action(actions::DELETE)),
];
