//! A change of the cluster, with its form and its command line.

use futures_util::future::LocalBoxFuture;
use quorate_client::terminal::escape::escaped;

use crate::{
    command::Command,
    context::Context,
    error::Error,
    params::Params,
    ui::{Form, Page, plain},
};

/// The length of the longest topic name. A longer id is confirmed by its beginning.
const CONFIRMATION_CHARS_MAX: usize = 249;

pub(crate) struct Action {
    /// Renders the form, also after a failed submission.
    pub(crate) form: fn(&mut Context, Form) -> LocalBoxFuture<'_, Result<Page, Error>>,
    /// Returns the equivalent command line, also for incomplete input.
    pub(crate) command: fn(&Params, Command) -> String,
    /// Returns the name that the user must type before a destructive action.
    pub(crate) confirmation: Option<fn(&Params) -> String>,
    /// Makes the change. It continues if the tab closes.
    pub(crate) run: fn(&mut Context) -> LocalBoxFuture<'_, Result<Done, Error>>,
}

/// Makes an [`Action`] of its `form`, `command` and `run`, of which the first and the last are async functions. `confirm` names the
/// parameter whose value the user must type.
macro_rules! action {
    ($form:path, $command:expr, $run:path) => {
        Action {
            form: |context, form| Box::pin($form(context, form)),
            command: $command,
            confirmation: None,
            run: |context| Box::pin($run(context)),
        }
    };
    ($form:path, $command:expr, $run:path, confirm = $name:literal) => {
        Action {
            confirmation: Some(|params| params.text($name).to_owned()),
            ..action!($form, $command, $run)
        }
    };
}
pub(crate) use action;

/// The next page after a successful action.
#[derive(Clone)]
pub(crate) struct Done {
    pub(crate) location: String,
    pub(crate) notice: String,
}

impl Action {
    /// The text of the confirmation, in a form that a keyboard can produce.
    pub(crate) fn name_to_type(&self, params: &Params) -> Option<String> {
        Some(typable(&self.confirmation?(params)))
    }

    pub(crate) fn check_confirmation(&self, params: &Params) -> Result<(), Error> {
        match self.name_to_type(params) {
            Some(name) if typable(params.text("confirm")) != name => {
                Err(Error::invalid(format!("nothing was changed: type '{name}' to confirm")))
            }
            _ => Ok(()),
        }
    }
}

fn typable(name: &str) -> String {
    let beginning: String = plain(escaped(name).trim()).chars().take(CONFIRMATION_CHARS_MAX).collect();
    beginning.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invisible_characters_are_typed_as_the_page_shows_them() {
        assert_eq!(typable("a\u{200b}\n"), typable(r"a\u{200b}\n"));
    }
}
