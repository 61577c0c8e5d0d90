//! The list of topics, the partitions and configs of one, and their changes.

mod add_partitions;
mod alter_config;
mod configs;
mod counts;
mod create;
mod delete;
mod delete_records;
mod list;
mod partitions;
mod replication;
mod usage;

use crate::route::{Handler, Route};

pub(super) const ROUTES: &[Route] = &[
    ("/topics", Handler::View(|context| Box::pin(list::view(context)))),
    ("/topic", Handler::View(|context| Box::pin(partitions::view(context)))),
    ("/topic/configs", Handler::View(|context| Box::pin(configs::view(context)))),
    ("/topic/create", Handler::Action(create::ACTION)),
    ("/topic/alter-config", Handler::Action(alter_config::ACTION)),
    ("/topic/add-partitions", Handler::Action(add_partitions::ACTION)),
    ("/topic/delete", Handler::Action(delete::ACTION)),
    ("/topic/delete-records", Handler::Action(delete_records::ACTION)),
    ("/topic/replication", Handler::Action(replication::ACTION)),
];
