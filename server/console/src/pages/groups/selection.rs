//! The parameter `topics`, which selects partitions of a group for a reset or a deletion.

use maud::{Markup, html};
use quorate_client::groups::reset::TopicPartitions;

use crate::{
    command::Command,
    error::Error,
    params::Params,
    ui::{self, Field},
};

pub(super) fn fields(params: &Params) -> Markup {
    html! {
        (ui::hidden("id", params.text("id")))
        (Field::text("topics", "Topics", params.text("topics")).placeholder("All with offsets"))
    }
}

pub(super) fn hint() -> Markup {
    html! { "Topics are separated by spaces and may have partitions: " code { "orders:0,1 payments" } "." }
}

pub(super) fn flags(params: &Params, command: Command) -> Command {
    let topics = params.text("topics").trim();
    let command = command.flag("--all-topics", topics.is_empty());
    topics.split_whitespace().fold(command, |command, topic| command.option("--topic", topic))
}

/// Empty for all partitions.
pub(super) fn scope(params: &Params) -> Result<Vec<TopicPartitions>, Error> {
    let scope = params.string("topics")?.split_whitespace().map(str::parse);
    scope.collect::<Result<_, String>>().map_err(Error::invalid)
}
