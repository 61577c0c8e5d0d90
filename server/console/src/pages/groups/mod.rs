//! Groups of all types: their members and lag, the reset and deletion of their offsets, and their own deletion.

mod actions;
mod cells;
mod group;
mod history;
mod lists;
mod members;
mod partitions;

use crate::route::{Handler, Route};

pub(super) const ROUTES: &[Route] = &[
    ("/groups", Handler::View(|context| Box::pin(lists::view(context)))),
    ("/group", Handler::View(|context| Box::pin(group::view(context)))),
    ("/topic/consumers", Handler::View(|context| Box::pin(lists::of_topic(context)))),
    ("/group/delete-offsets", Handler::Action(actions::DELETE_OFFSETS)),
    ("/group/reset", Handler::Action(actions::RESET)),
    ("/group/delete", Handler::Action(actions::DELETE)),
];
