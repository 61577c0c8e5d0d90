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
mod traffic;
mod usage;

use crate::route::Route;

pub(super) const ROUTES: &[Route] = &[
    Route::view("/topics", |context| Box::pin(list::view(context))),
    Route::view("/topic", |context| Box::pin(partitions::view(context))),
    Route::view("/topic/configs", |context| Box::pin(configs::view(context))),
    Route::action("/topic/create", create::ACTION),
    Route::action("/topic/alter-config", alter_config::ACTION),
    Route::action("/topic/add-partitions", add_partitions::ACTION),
    Route::action("/topic/delete", delete::ACTION),
    Route::action("/topic/delete-records", delete_records::ACTION),
    Route::action("/topic/replication", replication::ACTION),
];
