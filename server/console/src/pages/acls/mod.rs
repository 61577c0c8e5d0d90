//! ACLs, and the explanation of their decisions.

mod actions;
mod fields;
mod list;
mod why;

use crate::route::{Handler, Route};

pub(super) const ROUTES: &[Route] = &[
    ("/acls", Handler::View(|context| Box::pin(list::view(context)))),
    ("/acls/why", Handler::View(|context| Box::pin(why::view(context)))),
    ("/acl/add", Handler::Action(actions::ADD)),
    ("/acl/remove", Handler::Action(actions::REMOVE)),
];
