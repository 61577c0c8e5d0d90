//! The heading that all pages of a topic share.

use maud::{Markup, html};
use quorate_metadata::internal_topics::is_internal;

use crate::ui::{self, Page, Section, Tone};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Tab {
    Partitions,
    Records,
    Consumers,
    Configs,
    Transactions,
}

impl Tab {
    pub(super) fn url(self, topic: &str) -> String {
        let (path, parameter) = match self {
            Self::Partitions => ("/topic", "name"),
            Self::Records => ("/records", "topic"),
            Self::Consumers => ("/topic/consumers", "name"),
            Self::Configs => ("/topic/configs", "name"),
            Self::Transactions => ("/topic/transactions", "name"),
        };
        ui::url(path, &[(parameter, topic)])
    }
}

const TABS: [(Tab, &str); 5] = [
    (Tab::Partitions, "Partitions"),
    (Tab::Records, "Records"),
    (Tab::Consumers, "Consumers"),
    (Tab::Configs, "Configs"),
    (Tab::Transactions, "Transactions"),
];

pub(super) fn link(topic: &str) -> Markup {
    ui::link(&Tab::Partitions.url(topic), topic)
}

/// Begins a page with the name of the topic, its actions and its tabs.
pub(super) fn page(topic: &str, current: Tab) -> Page {
    let button = |path, label, tone| ui::button(&ui::url(path, &[("name", topic)]), label, tone);
    let replication = button("/topic/replication", "Change replication", Tone::Neutral);
    let actions = html! {
        @if is_internal(topic) {
            (ui::badge(Tone::Neutral, "internal"))
            (replication)
        } @else {
            (ui::button(&ui::url("/records/produce", &[("topic", topic)]), "Produce", Tone::Info))
            (button("/topic/add-partitions", "Add partitions", Tone::Neutral))
            (replication)
            (button("/topic/delete-records", "Delete records", Tone::Danger))
            (button("/topic/delete", "Delete", Tone::Danger))
        }
    };
    let tabs = TABS.map(|(tab, label)| (label, tab.url(topic), tab == current));
    Page::new(Section::Topics, topic).actions(actions).fixed(ui::tabs(&tabs))
}

pub(super) fn denied() -> Markup {
    ui::empty("You may not describe this topic", "This needs Describe on the topic.")
}

/// Begins the page of an action on a topic.
pub(super) fn action_page(topic: &str, title: &str) -> Page {
    Page::new(Section::Topics, title).crumb(topic, &Tab::Partitions.url(topic))
}
