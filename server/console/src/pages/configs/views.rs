//! `/cluster/configs`, `/broker` and `/group/configs`.

use maud::{Markup, html};
use quorate_client::resource_configs::Resource;

use super::{owner, table::with_table};
use crate::{
    context::Context,
    error::Error,
    ui::{self, Page, Tone},
};

pub(super) async fn cluster(context: &mut Context) -> Result<Page, Error> {
    let lead = "Dynamic defaults for all brokers. They take precedence over the brokers' files.";
    of_brokers(context, Resource::Cluster, lead).await
}

pub(super) async fn broker(context: &mut Context) -> Result<Page, Error> {
    let lead = "A value comes from the first that sets it: this broker, the cluster, the broker's file, the default.";
    of_brokers(context, Resource::Broker(context.params.required_number("id")?), lead).await
}

pub(super) async fn group(context: &mut Context) -> Result<Page, Error> {
    let group = Resource::Group(context.params.required("id")?.to_owned());
    let page = owner::page(&group, &owner::title(&group))
        .lead("The keys of all types of groups. Only those of this group's type apply to it.");
    with_table(context, page, &group, "/group/configs").await
}

async fn of_brokers(context: &mut Context, current: Resource, lead: &str) -> Result<Page, Error> {
    let running = context.cluster.with_retries(async |cluster| cluster.brokers().await).await?;
    let page = owner::page(&current, &owner::title(&current))
        .lead(lead)
        .actions(ui::button(&owner::alter_url(&current, ""), "Set config", Tone::Info))
        .fixed(tabs(&running, &current));
    match current {
        Resource::Broker(node) if !running.contains(&node) => {
            let body = html! { "Only a running broker reports its configs. The " (ui::link("/", "overview")) " has its state." };
            Ok(page.live("configs", ui::empty(&format!("Broker {node} is not running"), body)))
        }
        Resource::Broker(_) => with_table(context, page, &current, "/broker").await,
        _ => with_table(context, page, &current, "/cluster/configs").await,
    }
}

fn tabs(brokers: &[i32], current: &Resource) -> Markup {
    let brokers = brokers.iter().map(|node| (format!("Broker {node}"), Resource::Broker(*node)));
    let owners = Vec::from_iter([("Cluster".to_owned(), Resource::Cluster)].into_iter().chain(brokers));
    let tabs = owners.iter().map(|(label, one)| (label.as_str(), owner::view_url(one), one == current));
    ui::tabs(&Vec::from_iter(tabs))
}
