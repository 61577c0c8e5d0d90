//! The quotas of users, client ids and addresses.

mod actions;
mod entity;
mod list;

use crate::route::{Handler, Route};

pub(super) const ROUTES: &[Route] = &[
    ("/quotas", Handler::View(|context| Box::pin(list::view(context)))),
    ("/quota/set", Handler::Action(actions::SET)),
    ("/quota/change", Handler::Action(actions::CHANGE)),
    ("/quota/remove", Handler::Action(actions::REMOVE)),
];
