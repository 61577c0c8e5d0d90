//! `/group/delete`.

use maud::html;
use quorate_client::groups;
use quorate_metadata::configs::keys::group::SHARE_AUTO_OFFSET_RESET;

use super::cells::group_url;
use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    params::Params,
    ui::{self, Form, Page, Section, Tone},
};

pub(super) const ACTION: Action = action!(page, command, run, confirm = "id");

async fn page(context: &Context, form: Form) -> Result<Page, Error> {
    let id = context.params.string("id")?;
    let effect = html! {
        "This deletes all committed offsets of the group, which must have no members. "
        "Its next consumers start at their " code { "auto.offset.reset" } ". "
        "A share group loses its delivery states, and starts at its " code { (SHARE_AUTO_OFFSET_RESET.name) } ". "
        "The internal topics of a streams group remain."
    };
    let form = ui::form(&form, "Delete group", &group_url(id), ui::notice(Tone::Warning, effect));
    Ok(Page::new(Section::Groups, "Delete group").crumb(id, &group_url(id)).fixed(form))
}

fn command(params: &Params, quorate: Command) -> String {
    quorate.words("group delete").operand(params.text("id")).to_string()
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let id = context.params.string("id")?;
    groups::try_delete(&mut context.cluster, id).await?;
    Ok(Done { location: "/groups".to_owned(), notice: format!("Deleted group '{id}'.") })
}
