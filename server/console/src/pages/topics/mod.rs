//! The list of topics, the partitions and configs of one, and their changes.

mod actions;
mod counts;
mod delete_records;
mod list;
mod partitions;
mod usage;

use crate::route::{Handler, Route};

pub(super) const ROUTES: &[Route] = &[
    ("/topics", Handler::View(|context| Box::pin(list::view(context)))),
    ("/topic", Handler::View(|context| Box::pin(partitions::view(context)))),
    ("/topic/create", Handler::Action(actions::CREATE)),
    ("/topic/add-partitions", Handler::Action(actions::ADD_PARTITIONS)),
    ("/topic/delete", Handler::Action(actions::DELETE)),
    ("/topic/delete-records", Handler::Action(delete_records::ACTION)),
    ("/topic/replication", Handler::Action(actions::CHANGE_REPLICATION)),
];
