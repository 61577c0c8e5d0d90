//! `/users`: the users with their mechanisms.

use maud::{Markup, html};
use quorate_client::{AttemptError, ClusterClient, names, users};

use crate::{
    context::Context,
    error::Error,
    pages::{
        access::denied,
        list::List,
        paced::Paced,
        search::{self, Search},
    },
    params::Params,
    ui::{self, Page, Section, Tone},
};

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let page = Page::new(Section::Users, "Users")
        .lead("Users with a SCRAM password. Those of certificates, OAuth and JAAS configs are not listed.");
    let params = &context.params.clone();
    let Some(list) = Paced::request(context, async |cluster| read(cluster, params).await).await? else {
        return Ok(page.denial(denied(context, "list users", "Describe")));
    };

    Ok(page
        .actions(ui::button("/user/create", "Create user", Tone::Info))
        .fixed(search::field(params, "/users", "Search users", &[]))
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
