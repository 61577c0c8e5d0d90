//! SCRAM users. A password is only in the body of a POST: the equivalent commands prompt for it.

use maud::{Markup, html};
use quorate_client::{AttemptError, ClusterClient, acls, names, terminal::plural::plural, users};
use quorate_metadata::security::ScramMechanism;
use quorate_security::{Principal, Secret};

use super::{
    access::denied,
    list::{List, Search},
    paced::Paced,
};
use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    params::Params,
    route::{Handler, Route},
    ui::{self, Field, Form, Page, Section, Tone},
};

pub(super) const ROUTES: &[Route] = &[
    ("/users", Handler::View(|context| Box::pin(view(context)))),
    ("/user/create", Handler::Action(CREATE)),
    ("/user/password", Handler::Action(CHANGE_PASSWORD)),
    ("/user/delete", Handler::Action(DELETE)),
];

async fn view(context: &mut Context) -> Result<Page, Error> {
    let page = Page::new(Section::Users, "Users")
        .lead("Users with a SCRAM password. Those of certificates, OAuth and JAAS configs are not listed.");
    let params = &context.params.clone();
    let Some(list) = Paced::request(context, async |cluster| read(cluster, params).await).await? else {
        return Ok(page.denial(denied(context, "list users", "Describe")));
    };
    Ok(page
        .actions(ui::button("/user/create", "Create user", Tone::Info))
        .fixed(Search::field(params, "/users", "Search users", &[]))
        .live("users", &*list))
}

/// Returns the table, and the number of all users.
async fn read(cluster: &mut ClusterClient, params: &Params) -> Result<(Markup, usize), AttemptError> {
    let users = users::list(cluster).await?;
    let search = Search::new(params);
    let badges =
        |names: Vec<&str>| html! { span { @for name in names { (ui::badge(Tone::Neutral, name)) " " } } };
    let acls = |name| ui::link(&ui::url("/acls", &[("user", &names::user_argument(name))]), "ACLs");
    let list = List::new(params, &["q"], users.iter().filter(|(name, _)| search.matches(name)))
        .initial("User", |&(name, _)| name.as_str(), ui::text)
        .column("Mechanisms", |(_, all)| Vec::from_iter(all.iter().map(|one| one.name())), badges)
        .cell("Permissions", |&(name, _)| acls(name))
        .cell("", |(name, _)| buttons(&names::user_argument(name)));
    let advice = "Users log in on a listener with SASL. Create one for each application.";
    Ok((list.paged("Users", search.empty("No users", advice)), users.len()))
}

fn buttons(name: &str) -> Markup {
    html! {
        (ui::button(&ui::url("/user/password", &[("name", name)]), "Change password", Tone::Neutral))
        (ui::button(&ui::url("/user/delete", &[("name", name)]), "Delete", Tone::Danger))
    }
}

const CREATE: Action = action!(creation_page, creation_command, create);

const CHANGE_PASSWORD: Action = Action {
    form: |context, form| Box::pin(change_page(context, form, "Change password", password_fields())),
    command: |params, quorate| quorate.words("user password").operand(params.text("name")).to_string(),
    confirmation: Some(|params| params.text("name").to_owned()),
    run: |context| Box::pin(change_password(context)),
};

const DELETE: Action = Action {
    form: |context, form| {
        let remainder = html! { p { "Its ACLs and quotas remain, and apply to a later user of this name." } };
        Box::pin(change_page(context, form, "Delete user", remainder))
    },
    command: |params, quorate| quorate.words("user delete").operand(params.text("name")).to_string(),
    confirmation: Some(|params| params.text("name").to_owned()),
    run: |context| Box::pin(delete(context)),
};

async fn creation_page(Context { params, .. }: &Context, form: Form) -> Result<Page, Error> {
    let mut mechanisms = vec![("", "Both")];
    mechanisms.extend(ScramMechanism::VALUES.map(|mechanism| (mechanism.name(), mechanism.name())));
    let fields = html! {
        div.fields {
            (Field::text("name", "Name", params.text("name")).required())
            (Field::select("mechanism", "SCRAM mechanism", params.text("mechanism"), &mechanisms))
        }
        (password_fields())
    };
    Ok(Page::new(Section::Users, "Create user").fixed(ui::form(&form, "Create user", "/users", fields)))
}

fn creation_command(params: &Params, quorate: Command) -> String {
    let command = quorate.words("user create").operand(params.get("name").unwrap_or("NAME"));
    command.option("--mechanism", params.text("mechanism")).to_string()
}

async fn change_page(context: &Context, form: Form, title: &str, fields: Markup) -> Result<Page, Error> {
    let name = name(&context.params)?;
    let fields = html! {
        @if context.user.as_ref() == Some(&name) {
            (ui::notice(Tone::Warning, "You are logged in as this user, and will be logged out."))
        }
        (ui::notice(Tone::Warning, html! { "The brokers close the connections of " strong { (ui::text(&name)) } "." }))
        (fields)
    };
    Ok(Page::new(Section::Users, title).fixed(ui::form(&form, title, "/users", fields)))
}

fn password_fields() -> Markup {
    html! {
        div.fields {
            (Field::password("password", "New password").required())
            (Field::password("repeated", "Repeat it").required())
        }
        p.hint { "The cluster stores only a salted hash. The command prompts for the password." }
    }
}

async fn create(Context { cluster, params, .. }: &mut Context) -> Result<Done, Error> {
    let (name, password) = (name(params)?, password(params)?);
    let mechanisms = match params.get("mechanism") {
        Some(only) => vec![names::one_of(only, &ScramMechanism::VALUES).map_err(Error::invalid)?],
        None => ScramMechanism::VALUES.to_vec(),
    };
    if cluster.with_retries(users::list).await?.contains_key(&name) {
        return Err(Error::invalid(format!("user '{name}' already exists")));
    }
    users::try_set_password(cluster, &name, &mechanisms, &password).await?;
    Ok(done(format!("Created user '{name}'.")))
}

async fn change_password(context: &mut Context) -> Result<Done, Error> {
    let password = password(&context.params)?;
    let (name, mechanisms) = existing(context).await?;
    users::try_set_password(&mut context.cluster, &name, &mechanisms, &password).await?;
    Ok(done(format!("Changed the password of user '{name}'.")))
}

async fn delete(context: &mut Context) -> Result<Done, Error> {
    let (name, mechanisms) = existing(context).await?;
    // A cluster without an authorizer has no ACLs.
    let remaining =
        acls::list(&mut context.cluster, Some(Principal::user(&name).as_str())).await.unwrap_or_default();
    users::try_delete(&mut context.cluster, &name, &mechanisms).await?;
    Ok(done(match remaining.len() {
        0 => format!("Deleted user '{name}'."),
        count => format!("Deleted user '{name}'. The name still has {}.", plural(count, "ACL")),
    }))
}

async fn existing(context: &mut Context) -> Result<(String, Vec<ScramMechanism>), Error> {
    let name = name(&context.params)?;
    let found = context.cluster.with_retries(users::list).await?.remove_entry(&name);
    found.ok_or_else(|| Error::not_found(format!("unknown user '{name}'")))
}

fn name(params: &Params) -> Result<String, Error> {
    names::user(params.string("name")?).map_err(Error::invalid)
}

fn password(params: &Params) -> Result<Secret, Error> {
    if params.text("password") != params.text("repeated") {
        return Err(Error::invalid("the passwords differ"));
    }
    users::parse_password(params.text("password")).map_err(Error::invalid)
}

fn done(notice: String) -> Done {
    Done { location: "/users".to_owned(), notice }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_error_and_no_command_contains_the_password() {
        let long = "mark".repeat(2000);
        for (first, repeated) in
            [("mark", "marks"), ("", ""), ("mark ", "mark "), ("mark\0", "mark\0"), (&long, &long)]
        {
            let params = Params::of(&[("name", "a"), ("password", first), ("repeated", repeated)]);
            assert!(!password(&params).unwrap_err().message.contains("mark"));
            let commands =
                [CREATE, CHANGE_PASSWORD].map(|action| (action.command)(&params, Command::default()));
            assert_eq!(commands, ["quorate user create a", "quorate user password a"]);
        }
    }
}
