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

use crate::route::{Handler, Route};

pub(super) const ROUTES: &[Route] = &[
    ("/groups", Handler::View(|context| Box::pin(list::view(context)))),
    ("/group", Handler::View(|context| Box::pin(group::view(context)))),
    ("/topic/consumers", Handler::View(|context| Box::pin(of_topic::view(context)))),
    ("/group/delete-offsets", Handler::Action(delete_offsets::ACTION)),
    ("/group/reset", Handler::Action(reset::ACTION)),
    ("/group/delete", Handler::Action(delete::ACTION)),
];
