//! `/quotas`: each quota with its clients.

use maud::{Markup, html};
use quorate_client::quotas;
use quorate_metadata::security::{EntityName, QuotaKey};

use super::entity;
use crate::{
    context::Context,
    error::Error,
    pages::{access::denied, paced::Paced, search::Search},
    ui::{self, Page, Paging, Section, Table, Tone},
};

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let page = Page::new(Section::Quotas, "Quotas")
        .lead("Each broker applies the most specific quota of a client to its own traffic.");
    let Some(all) = Paced::request(context, Vec::len, quotas::list).await? else {
        return Ok(page.fixed(denied(context, "list quotas", "DescribeConfigs")));
    };
    let search = Search::new(&context.params);
    let found: Vec<_> =
        all.value.iter().filter(|(entity, key, _)| search.matches(&format!("{entity} {key}"))).collect();
    let paging = Paging::new(context.params.get("page"), found.len());
    let mut table = Table::new("Quotas", &["User", "Client id", "IP address", "Quota", "#Limit", ""]);
    for (entity, key, value) in paging.slice(&found) {
        let [user, client_id, ip] =
            [&entity.user, &entity.client_id, &entity.ip].map(Option::as_ref).map(name);
        let change =
            entity::url("/quota/change", entity, &[("key", key.name()), ("value", &value.to_string())]);
        let buttons = html! {
            (ui::button(&change, "Change", Tone::Neutral))
            (ui::button(&entity::url("/quota/remove", entity, &[("key", key.name())]), "Remove", Tone::Danger))
        };
        table.row(&[
            &user,
            &client_id,
            &ip,
            &html! { code { (key.name()) } },
            &limit(*key, *value),
            &buttons,
        ]);
    }
    let content = html! {
        (all.notice())
        (table.or(search.empty("No quotas", "No client is throttled. A quota keeps one client from slowing the others.")))
        (paging.links("/quotas", &[("q", search.text)]))
    };
    Ok(page
        .actions(ui::button("/quota/set", "Set quota", Tone::Info))
        .fixed(ui::search("/quotas", "Search quotas", search.text, &[]))
        .live("quotas", content))
}

fn name(name: Option<&EntityName>) -> Markup {
    match name {
        None => ui::absent(),
        Some(EntityName::Default) => ui::badge(Tone::Info, "default"),
        Some(EntityName::Named(name)) => ui::text(name),
    }
}

fn limit(key: QuotaKey, value: f64) -> String {
    match key {
        QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => ui::byte_rate(value),
        QuotaKey::RequestPercentage => format!("{value} %"),
        QuotaKey::ControllerMutationRate | QuotaKey::ConnectionCreationRate => format!("{value}/s"),
    }
}
