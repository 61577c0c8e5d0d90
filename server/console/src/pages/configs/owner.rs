//! The owner of configs, in URLs and headings.

use maud::Markup;
use quorate_client::resource_configs::Resource;
use quorate_metadata::configs::{ConfigScope, broker_key};

use crate::{
    error::Error,
    params::Params,
    ui::{self, Page, Section},
};

pub(super) const ALTER_PATH: &str = "/config/alter";

pub(in crate::pages) fn broker_link(node: i32) -> Markup {
    ui::link(&view_url(&Resource::Broker(node)), &node.to_string())
}

/// The owner in the parameters of [`ALTER_PATH`]. An empty `broker` is an error, and does not stand for the cluster.
pub(super) fn parse(params: &Params) -> Result<Resource, Error> {
    match (params.has("broker"), params.has("group")) {
        (false, false) => Ok(Resource::Cluster),
        (true, false) => Ok(Resource::Broker(params.required_number("broker")?)),
        (false, true) => Ok(Resource::Group(params.required("group")?.to_owned())),
        (true, true) => Err(Error::invalid("select a broker or a group, not both")),
    }
}

/// The parameter that [`parse`] reads, which is also the flag of `quorate config`.
pub(super) fn parameter(owner: &Resource) -> Option<(&'static str, String)> {
    match owner {
        Resource::Broker(node) => Some(("broker", node.to_string())),
        Resource::Group(id) => Some(("group", id.clone())),
        _ => None,
    }
}

pub(super) fn view_url(owner: &Resource) -> String {
    match owner {
        Resource::Broker(node) => ui::url("/broker", &[("id", &node.to_string())]),
        Resource::Group(id) => ui::url("/group/configs", &[("id", id)]),
        _ => "/cluster/configs".to_owned(),
    }
}

/// The form of a key. That of a broker is the cluster's if brokers must not differ in the key.
pub(super) fn alter_url(owner: &Resource, key: &str) -> String {
    if let Resource::Topic(name) = owner {
        return ui::url("/topic/alter-config", &[("name", name), ("key", key)]);
    }
    let is_shared = matches!(owner, Resource::Broker(_)) && scope(key) == Some(ConfigScope::ClusterOnly);
    let parameter = parameter(owner).filter(|_| !is_shared);
    let query = parameter.iter().map(|(name, value)| (*name, value.as_str())).chain([("key", key)]);
    ui::url(ALTER_PATH, &Vec::from_iter(query))
}

pub(super) fn scope(key: &str) -> Option<ConfigScope> {
    broker_key(key).ok().map(|key| key.scope)
}

/// The title of the owner's view.
pub(super) fn title(owner: &Resource) -> String {
    match owner {
        Resource::Broker(node) => format!("Broker {node}"),
        Resource::Group(_) => "Configs".to_owned(),
        _ => "Cluster configs".to_owned(),
    }
}

/// Begins the owner's view, or a page below it.
pub(super) fn page(owner: &Resource, title: &str) -> Page {
    match owner {
        Resource::Group(id) => Page::new(Section::Groups, title).crumb(id, &ui::url("/group", &[("id", id)])),
        _ => Page::new(Section::Overview, title),
    }
}
