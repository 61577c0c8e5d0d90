//! Sets, changes and removes a quota.

use maud::{Markup, html};
use quorate_client::{names, quotas};
use quorate_metadata::security::{QuotaEntity, QuotaKey};

use super::entity;
use crate::{
    action::{Action, Done},
    context::Context,
    error::Error,
    params::Params,
    ui::{self, Field, Form, Page, Section, Tone},
};

pub(super) const SET: Action = Action {
    form: |context, form| Box::pin(new_page(context, form)),
    command: |params, quorate| {
        let key = params.get("key").unwrap_or(QuotaKey::ProducerByteRate.name());
        let assignment = format!("{key}={}", params.get("value").unwrap_or("LIMIT"));
        entity::arguments(params, quorate.words("quota set")).operand(&assignment).to_string()
    },
    confirmation: None,
    run: |context| Box::pin(set(context)),
};

/// The entity stays in the URL, because a text field would drop the line feeds of a name.
pub(super) const CHANGE: Action = Action {
    form: |context, form| {
        Box::pin(existing_page(context, form, "Change quota", limit_field(&context.params)))
    },
    ..SET
};

pub(super) const REMOVE: Action = Action {
    form: |context, form| {
        let effect =
            ui::notice(Tone::Warning, "The clients then have the next less specific quota, or none.");
        Box::pin(existing_page(context, form, "Remove quota", effect))
    },
    command: |params, quorate| {
        entity::arguments(params, quorate.words("quota delete")).operand(params.text("key")).to_string()
    },
    confirmation: Some(|params| params.text("key").to_owned()),
    run: |context| Box::pin(remove(context)),
};

async fn new_page(Context { params, .. }: &Context, form: Form) -> Result<Page, Error> {
    let keys = QuotaKey::VALUES.map(|key| (key.name(), meaning(key)));
    let fields = html! {
        (entity::fields(params))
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
    Ok((entity::parse(params)?, key))
}
