//! The quotas of users, client ids and addresses.

use maud::{Markup, html};
use quorate_client::{AttemptError, ClusterClient, names, quotas};
use quorate_metadata::security::{EntityName, QuotaEntity, QuotaKey};

use super::{
    access::denied,
    list::{List, Search, float_key},
    paced::Paced,
};
use crate::{
    action::{Action, Done},
    command::Command,
    context::Context,
    error::Error,
    params::Params,
    route::{Handler, Route},
    ui::{self, Field, Form, Page, Section, Tone},
};

pub(super) const ROUTES: &[Route] = &[
    ("/quotas", Handler::View(|context| Box::pin(view(context)))),
    ("/quota/set", Handler::Action(SET)),
    ("/quota/change", Handler::Action(CHANGE)),
    ("/quota/remove", Handler::Action(REMOVE)),
];

async fn view(context: &mut Context) -> Result<Page, Error> {
    let page = Page::new(Section::Quotas, "Quotas")
        .lead("Each broker applies the most specific quota of a client to its own traffic.");
    let params = &context.params.clone();
    let Some(list) = Paced::request(context, async |cluster| read(cluster, params).await).await? else {
        return Ok(page.denial(denied(context, "list quotas", "DescribeConfigs")));
    };
    Ok(page
        .actions(ui::button("/quota/set", "Set quota", Tone::Info))
        .fixed(Search::field(params, "/quotas", "Search quotas", &[]))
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
    let change = entity_url("/quota/change", entity, &[("key", key.name()), ("value", &value.to_string())]);
    html! {
        (ui::button(&change, "Change", Tone::Neutral))
        (ui::button(&entity_url("/quota/remove", entity, &[("key", key.name())]), "Remove", Tone::Danger))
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

const SET: Action = Action {
    form: |context, form| Box::pin(new_page(context, form)),
    command: |params, quorate| {
        let key = params.get("key").unwrap_or(QuotaKey::ProducerByteRate.name());
        let assignment = format!("{key}={}", params.get("value").unwrap_or("LIMIT"));
        entity_arguments(params, quorate.words("quota set")).operand(&assignment).to_string()
    },
    confirmation: None,
    run: |context| Box::pin(set(context)),
};

/// The entity stays in the URL, because a text field would drop the line feeds of a name.
const CHANGE: Action = Action {
    form: |context, form| {
        Box::pin(existing_page(context, form, "Change quota", limit_field(&context.params)))
    },
    ..SET
};

const REMOVE: Action = Action {
    form: |context, form| {
        let effect =
            ui::notice(Tone::Warning, "The clients then have the next less specific quota, or none.");
        Box::pin(existing_page(context, form, "Remove quota", effect))
    },
    command: |params, quorate| {
        entity_arguments(params, quorate.words("quota delete")).operand(params.text("key")).to_string()
    },
    confirmation: Some(|params| params.text("key").to_owned()),
    run: |context| Box::pin(remove(context)),
};

async fn new_page(Context { params, .. }: &Context, form: Form) -> Result<Page, Error> {
    let keys = QuotaKey::VALUES.map(|key| (key.name(), meaning(key)));
    let fields = html! {
        (entity_fields(params))
        (Field::select("key", "Quota", params.text("key"), &keys))
        (limit_field(params))
    };
    Ok(Page::new(Section::Quotas, "Set quota")
        .lead("For a user, a client id, or both. An IP address has only a quota of connections.")
        .fixed(ui::form(&form, "Set quota", "/quotas", fields)))
}

async fn existing_page(context: &Context, form: Form, title: &str, fields: Markup) -> Result<Page, Error> {
    let (entity, key) = quota(&context.params)?;
    let facts =
        ui::facts(&[("Clients", ui::message(&entity.to_string())), ("Quota", html! { (meaning(key)) })]);
    Ok(Page::new(Section::Quotas, title).fixed(ui::form(&form, title, "/quotas", html! { (facts) (fields) })))
}

fn limit_field(params: &Params) -> Markup {
    html! { (Field::number("value", "Limit on each broker", params.text("value")).required()) }
}

fn meaning(key: QuotaKey) -> &'static str {
    match key {
        QuotaKey::ProducerByteRate => "Produced bytes per second",
        QuotaKey::ConsumerByteRate => "Fetched bytes per second",
        QuotaKey::RequestPercentage => "Percent of one thread's time",
        QuotaKey::ControllerMutationRate => "Partitions created or deleted per second",
        QuotaKey::ConnectionCreationRate => "New connections per second",
    }
}

async fn set(Context { cluster, params, .. }: &mut Context) -> Result<Done, Error> {
    let (entity, key) = quota(params)?;
    let value = quotas::parse_value(params.text("value")).map_err(Error::invalid)?;
    quotas::try_alter(cluster, &entity, [(key, Some(value))]).await?;
    Ok(Done { location: "/quotas".to_owned(), notice: format!("Set {key}={value} for {entity}.") })
}

async fn remove(Context { cluster, params, .. }: &mut Context) -> Result<Done, Error> {
    let (entity, key) = quota(params)?;
    quotas::try_delete(cluster, &entity, &[key]).await?;
    Ok(Done { location: "/quotas".to_owned(), notice: format!("Removed {key} of {entity}.") })
}

fn quota(params: &Params) -> Result<(QuotaEntity, QuotaKey), Error> {
    let key = names::one_of(params.required("key")?, &QuotaKey::VALUES).map_err(Error::invalid)?;
    Ok((parse_entity(params)?, key))
}

/// The parameters for a name and for the default, each with its label. They are named like the flags of `quorate quota`.
const PARTS: [[(&str, &str); 2]; 3] = [
    [("user", "User"), ("default-user", "Default for each user")],
    [("client-id", "Client id"), ("default-client-id", "Default for each client id")],
    [("ip", "IP address"), ("default-ip", "Default for each address")],
];

fn entity_fields(params: &Params) -> Markup {
    html! {
        div.fields {
            @for [(name, label), (default, default_label)] in PARTS {
                div.stack {
                    (Field::text(name, label, params.text(name)))
                    (Field::checkbox(default, default_label, params.has(default)))
                }
            }
        }
    }
}

/// The controller checks the address, and which parts can be combined.
fn parse_entity(params: &Params) -> Result<QuotaEntity, Error> {
    let [user, client_id, ip] =
        PARTS.map(|[(name, label), (default, _)]| match (params.string(name)?, params.has(default)) {
            ("", is_default) => Ok(is_default.then_some(EntityName::Default)),
            (_, true) => Err(Error::invalid(format!("{label}: enter one or select the default, not both"))),
            (text, false) if name == "user" => Ok(Some(EntityName::Named(names::user(text)?.into()))),
            (text, false) => Ok(Some(EntityName::Named(text.into()))),
        });
    let entity = QuotaEntity { user: user?, client_id: client_id?, ip: ip? };
    if entity == QuotaEntity::default() {
        return Err(Error::invalid("enter a user, a client id or an IP address, or select a default"));
    }
    Ok(entity)
}

fn entity_url(path: &str, entity: &QuotaEntity, further: &[(&str, &str)]) -> String {
    let parts = PARTS.into_iter().zip([&entity.user, &entity.client_id, &entity.ip]);
    let pairs = parts.filter_map(|([(name, _), (default, _)], part)| match part.as_ref()? {
        EntityName::Default => Some((default, "on".to_owned())),
        EntityName::Named(text) if name == "user" => Some((name, names::user_argument(text))),
        EntityName::Named(text) => Some((name, text.to_string())),
    });
    let pairs: Vec<_> = pairs.collect();
    let query = pairs.iter().map(|(name, value)| (*name, value.as_str())).chain(further.iter().copied());
    ui::url(path, &query.collect::<Vec<_>>())
}

fn entity_arguments(params: &Params, command: Command) -> Command {
    PARTS.into_iter().fold(command, |command, [(name, _), (default, _)]| {
        command
            .option(&format!("--{name}"), params.text(name))
            .flag(&format!("--{default}"), params.has(default))
    })
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

    use super::*;

    #[test]
    fn a_url_names_exactly_its_entity() {
        let rng = Rng::seeded(1);
        let words = ["User:", "user:", "<default>", "on", " ", "\n", "&default-ip=", "ä"];
        let name = || match rng.below(4) as usize {
            0 => EntityName::Default,
            count => EntityName::Named(words[rng.below(words.len() as u64) as usize].repeat(count).into()),
        };
        let part = || (rng.below(2) == 0).then(name);
        for _ in 0..500 {
            let entity = QuotaEntity { user: part(), client_id: part(), ip: part() };
            let params = Params::parse(&entity_url("", &entity, &[("key", "k")]).as_bytes()[1..]).unwrap();
            assert_eq!(parse_entity(&params).unwrap_or_default(), entity);
        }
    }

    #[test]
    fn a_name_that_fits_no_request_is_rejected() {
        assert!(parse_entity(&Params::of(&[("client-id", &"x".repeat(40_000))])).is_err());
    }

    #[test]
    fn an_entity_is_neither_empty_nor_ambiguous() {
        assert!(parse_entity(&Params::of(&[("user", "")])).is_err());
        assert!(parse_entity(&Params::of(&[("user", "a"), ("default-user", "on")])).is_err());
    }
}
