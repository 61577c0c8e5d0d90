//! `/quotas`: each quota with its clients.

use maud::{Markup, html};
use quorate_client::{AttemptError, ClusterClient, quotas};
use quorate_metadata::security::{EntityName, QuotaEntity, QuotaKey};

use super::entity;
use crate::{
    context::Context,
    error::Error,
    pages::{
        access::denied,
        list::{List, float_key},
        paced::Paced,
        search::{self, Search},
    },
    params::Params,
    ui::{self, Page, Section, Tone},
};

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let page = Page::new(Section::Quotas, "Quotas")
        .lead("Each broker applies the most specific quota of a client to its own traffic.");
    let params = &context.params.clone();
    let Some(list) = Paced::request(context, async |cluster| read(cluster, params).await).await? else {
        return Ok(page.denial(denied(context, "list quotas", "DescribeConfigs")));
    };

    Ok(page
        .actions(ui::button("/quota/set", "Set quota", Tone::Info))
        .fixed(search::field(params, "/quotas", "Search quotas", &[]))
        .live("quotas", &*list))
}

/// Returns the table, and the number of all quotas.
async fn read(cluster: &mut ClusterClient, params: &Params) -> Result<(Markup, usize), AttemptError> {
    let all = quotas::list(cluster).await?;
    let search = Search::new(params);
    let found = all.iter().filter(|(entity, key, _)| search.matches(&format!("{entity} {key}")));
    let list = List::new(params, &["q"], found)
        .optional("User", |quota| quota.0.user.as_ref(), name)
        .optional("Client id", |quota| quota.0.client_id.as_ref(), name)
        .optional("IP address", |quota| quota.0.ip.as_ref(), name)
        .column("Quota", |quota| quota.1.name(), |key| html! { code { (key) } })
        .cell("#Limit", |quota| limit(quota.1, quota.2))
        .sorted_by(|quota| Some(float_key(quota.2)))
        .cell("", |quota| buttons(quota));
    let advice = "No client is throttled. A quota keeps one client from slowing the others.";
    Ok((list.paged("Quotas", search.empty("No quotas", advice)), all.len()))
}

fn buttons((entity, key, value): &(QuotaEntity, QuotaKey, f64)) -> Markup {
    let change = entity::url("/quota/change", entity, &[("key", key.name()), ("value", &value.to_string())]);
    html! {
        (ui::button(&change, "Change", Tone::Neutral))
        (ui::button(&entity::url("/quota/remove", entity, &[("key", key.name())]), "Remove", Tone::Danger))
    }
}

fn name(name: &EntityName) -> Markup {
    match name {
        EntityName::Default => ui::badge(Tone::Info, "default"),
        EntityName::Named(name) => ui::text(name),
    }
}

fn limit(key: QuotaKey, value: f64) -> String {
    match key {
        QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => ui::byte_rate(value),
        QuotaKey::RequestPercentage => format!("{value} %"),
        QuotaKey::ControllerMutationRate | QuotaKey::ConnectionCreationRate => format!("{value}/s"),
    }
}
