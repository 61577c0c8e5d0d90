//! ACLs, and the explanation of their decisions.

mod actions;

use std::convert::identity;

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient,
    acls::{self, Explanation, Question},
    names,
};
use quorate_metadata::{
    configs::keys,
    security::{Acl, Operation, PatternType, PermissionType, ResourceType, WILDCARD, WILDCARD_PRINCIPAL},
};
use quorate_security::Principal;

use self::actions::{choice, select};
use super::{
    access::{denied, permitted},
    list::{self, List, Search},
    paced::Paced,
};
use crate::{
    command::Command,
    context::Context,
    error::Error,
    params::Params,
    route::{Handler, Route},
    ui::{self, Field, Page, Section, Tone},
};

pub(super) const ROUTES: &[Route] = &[
    ("/acls", Handler::View(|context| Box::pin(view(context)))),
    ("/acls/why", Handler::View(|context| Box::pin(why(context)))),
    ("/acl/add", Handler::Action(actions::ADD)),
    ("/acl/remove", Handler::Action(actions::REMOVE)),
];

/// `/acls`: the ACLs, filtered by user and resource.
async fn view(context: &mut Context) -> Result<Page, Error> {
    let page = Page::new(Section::Acls, "ACLs")
        .lead("Deny takes precedence over Allow. No ACL restricts super.users.");
    if !context.cluster.with_retries(acls::has_authorizer).await? {
        return Ok(page.live("acls", no_authorizer()));
    }
    let params = &context.params.clone();
    let Some(list) = Paced::request(context, async |cluster| read(cluster, params).await).await? else {
        return Ok(page.denial(denied(context, "list ACLs", "Describe")));
    };
    let user = params.get("user").map(|user| ("user", user));
    let actions = html! {
        (ui::button(&ui::url("/acls/why", user.as_slice()), "Check access", Tone::Neutral))
        (ui::button(&ui::url("/acl/add", user.as_slice()), "Add ACL", Tone::Info))
    };
    Ok(page.actions(actions).fixed(filters(params)).live("acls", &*list))
}

/// Returns the table, and the number of all ACLs.
async fn read(cluster: &mut ClusterClient, params: &Params) -> Result<(Markup, usize), AttemptError> {
    let mut all = acls::list(cluster, None).await?;
    acls::sort_by_principal(&mut all);
    let list = columns(params, &["user", "type", "q"], find(&all, params));
    let empty = if all.is_empty() {
        ui::empty("No ACLs", "Only super.users have access, unless allow.everyone.if.no.acl.found is set.")
    } else {
        ui::empty("No matches", "No ACL applies to this user and resource.")
    };
    Ok((list.paged("ACLs", empty), all.len()))
}

fn columns<'a>(params: &'a Params, kept: &'a [&str], acls: Vec<&'a Acl>) -> List<'a, &'a Acl> {
    let tone = |acl: &Acl| if acl.permission == PermissionType::Allow { Tone::Good } else { Tone::Danger };
    let name = |acl: &&Acl| {
        let is_prefix = acl.pattern_type == PatternType::Prefixed;
        html! { span { (ui::text(&acl.name)) @if is_prefix { " " (ui::badge(Tone::Neutral, "prefix")) } } }
    };
    List::new(params, kept, acls)
        .initial("Principal", |acl| acl.principal.as_str(), ui::text)
        .cell("Permission", move |acl| ui::badge(tone(acl), acl.permission.name()))
        .sorted_by(|acl| Some(acl.permission.name()))
        .column("Operation", |acl| acl.operation.name(), identity)
        .column("Resource", |acl| acl.resource_type.name(), identity)
        .cell("Name", name)
        .sorted_by(|acl| Some(&acl.name))
        .column("Host", |acl| acl.host.as_str(), ui::text)
        .cell("", |acl| ui::button(&ui::url("/acl/remove", &actions::query(acl)), "Remove", Tone::Danger))
}

/// Includes the wildcards and prefixes that cover the user and the resource.
fn find<'a>(acls: &'a [Acl], params: &Params) -> Vec<&'a Acl> {
    let principal = names::user(params.text("user")).ok().map(|name| Principal::user(&name));
    let (kind, search) = (ResourceType::from_name(params.text("type")), Search::new(params));
    let applies = |acl: &&Acl| {
        principal
            .as_ref()
            .is_none_or(|only| acl.principal == only.as_str() || acl.principal == WILDCARD_PRINCIPAL)
            && kind.is_none_or(|kind| acl.resource_type == kind)
            && (search.matches(&acl.name) || acl.matches_name(search.text))
    };
    acls.iter().filter(applies).collect()
}

fn filters(params: &Params) -> Markup {
    let mut kinds = vec![("", "Any")];
    kinds.extend(ResourceType::VALUES.map(|kind| (kind.name(), kind.name())));
    let fields = html! {
        @for (name, value) in list::kept(params, &[]) { (ui::hidden(name, value)) }
        (Field::text("user", "User", params.text("user")).placeholder("Any"))
        (Field::select("type", "Resource type", params.text("type"), &kinds))
        (Field::text("q", "Resource name", params.text("q")).placeholder("Any"))
    };
    ui::filters("/acls", "Filter", fields)
}

fn no_authorizer() -> Markup {
    let remedy = html! {
        p {
            "Every client may do everything. To use ACLs, set " code { (keys::AUTHORIZER_CLASS_NAME.name) } " and "
            code { (keys::SUPER_USERS.name) } " on all nodes. To try them on a new cluster:"
        }
        (ui::command("quorate dev --secure"))
    };
    ui::empty("The cluster has no authorizer", remedy)
}

/// `/acls/why`: the rule that allows or denies an operation.
async fn why(context: &mut Context) -> Result<Page, Error> {
    let page = Page::new(Section::Acls, "Check access")
        .lead("Finds the rule that allows or denies an operation.")
        .fixed(why_form(&context.params));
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

fn why_form(params: &Params) -> Markup {
    let operations = Operation::VALUES.into_iter().filter(|operation| *operation != Operation::All);
    let fields = html! {
        (Field::text("user", "User", params.text("user")).required())
        (select(params, "operation", "Operation", &operations.map(Operation::name).collect::<Vec<_>>()))
        (select(params, "type", "Resource type", &ResourceType::VALUES.map(ResourceType::name)))
        (Field::text("name", "Resource name", params.text("name")))
        (Field::text("host", "Client address", params.text("host")).placeholder("Optional"))
    };
    ui::filters("/acls/why", "Check", fields)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_includes_the_patterns_that_cover_its_names() {
        let acls = [
            ("a", "ord", "Prefixed"),
            ("ab", "orders-eu", "Literal"),
            ("*", "*", "Literal"),
            ("a", "or", "Literal"),
        ]
        .map(|(user, name, pattern)| Params::of(&[("user", user), ("name", name), ("pattern", pattern)]))
        .map(|params| actions::entered(&params).unwrap());
        let names = |filter| {
            find(&acls, &Params::of(&[filter])).iter().map(|acl| acl.name.clone()).collect::<Vec<_>>()
        };
        assert_eq!(names(("user", "a")), ["ord", "*", "or"]);
        assert_eq!(names(("q", "orders")), ["ord", "orders-eu", "*"]);
        assert!(names(("type", "Group")).is_empty());
    }
}
