//! `/acls/why`: the rule that allows or denies an operation.

use maud::{Markup, html};
use quorate_client::{
    acls::{self, Explanation, Question},
    names,
};
use quorate_metadata::security::{Operation, PatternType, ResourceType, WILDCARD};
use quorate_security::Principal;

use super::{
    fields::{choice, select},
    list::columns,
};
use crate::{
    command::Command,
    context::Context,
    error::Error,
    pages::access::{denied, permitted},
    params::Params,
    ui::{self, Field, Page, Section, Tone},
};

const PATH: &str = "/acls/why";

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let page = Page::new(Section::Acls, "Check access")
        .lead("Finds the rule that allows or denies an operation.")
        .fixed(form(&context.params));
    if !context.params.has("operation") {
        return Ok(page);
    }
    match answer(context).await {
        Ok(Some(answer)) => Ok(page.fixed(answer)),
        Ok(None) => Ok(page.denial(denied(context, "check access", "Describe,DescribeConfigs"))),
        Err(error) if error.remedy().is_some() => Err(error),
        Err(error) => Ok(page.fixed(ui::failure(&error.message))),
    }
}

fn form(params: &Params) -> Markup {
    let operations = Operation::VALUES.into_iter().filter(|operation| *operation != Operation::All);
    let fields = html! {
        (Field::text("user", "User", params.text("user")).required())
        (select(params, "operation", "Operation", &operations.map(Operation::name).collect::<Vec<_>>()))
        (select(params, "type", "Resource type", &ResourceType::VALUES.map(ResourceType::name)))
        (Field::text("name", "Resource name", params.text("name")))
        (Field::text("host", "Client address", params.text("host")).placeholder("Optional"))
    };
    ui::filters(PATH, "Check", fields)
}

/// `None` after a denial.
async fn answer(context: &mut Context) -> Result<Option<Markup>, Error> {
    let params = &context.params;
    let resource = match choice(params, "type") {
        "Cluster" => "cluster".to_owned(),
        kind => format!("{kind}:{}", params.required("name").map_err(|error| error.message)?),
    };
    let host = params.get("host").map(str::parse).transpose();
    let question = Question {
        principal: Principal::user(&names::user(params.text("user"))?),
        operation: names::one_of(params.text("operation"), &Operation::VALUES)?,
        resource: acls::parse_resource(&resource)?,
        host: host.map_err(|_| "the address is not an IP address".to_owned())?,
    };
    let explanation =
        context.cluster.with_retries(async |cluster| permitted(acls::why(cluster, &question).await)).await?;
    let Some(explanation) = explanation else { return Ok(None) };
    let operands = [params.text("user"), question.operation.name(), &resource];
    let command = operands.into_iter().fold(context.command().words("acl why"), Command::operand);
    let kept = ["user", "operation", "type", "name", "host"];
    let list = columns(params, &kept, explanation.acls.iter().collect());
    Ok(Some(html! {
        (ui::card("Decision", decision(&question, &explanation)))
        (ui::card("Equivalent command", ui::command(&command.option("--host", params.text("host")).to_string())))
        (ui::card("ACLs that cover the resource", list.table("ACLs", list.page()).or(ui::muted("None."))))
        (list.links())
    }))
}

fn decision(question: &Question, Explanation { reasons, depends_on_host, .. }: &Explanation) -> Markup {
    html! {
        @for (reason, nodes) in reasons {
            @let text = html! {
                (ui::message(&reason.text))
                @if reasons.len() > 1 { @for node in nodes { " " (ui::badge(Tone::Neutral, &format!("broker {node}"))) } }
            };
            (ui::notice(if reason.is_allowed { Tone::Good } else { Tone::Danger }, text))
        }
        @if *depends_on_host { p { "Some ACLs of this resource depend on the client's address: enter it above." } }
        @if reasons.keys().any(|reason| reason.lacks_acl) {
            div.toolbar { (ui::button(&addition_url(question), "Allow it", Tone::Neutral)) }
        }
    }
}

fn addition_url(Question { principal, operation, resource: (kind, name), .. }: &Question) -> String {
    // The literal name `*` would stand for all resources.
    let pattern = if name == WILDCARD { PatternType::Prefixed } else { PatternType::Literal };
    let query = [
        ("user", principal.as_str()),
        ("operation", operation.name()),
        ("type", kind.name()),
        ("name", name),
        ("pattern", pattern.name()),
    ];
    ui::url("/acl/add", &query)
}
