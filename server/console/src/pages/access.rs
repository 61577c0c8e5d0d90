//! Parts of pages that need a permission on the cluster.

use maud::{Markup, html};
use quorate_client::AttemptError;
use quorate_security::Principal;

use crate::{context::Context, ui};

/// Turns a denial into `None`.
pub(super) fn permitted<T>(attempt: Result<T, AttemptError>) -> Result<Option<T>, AttemptError> {
    match attempt {
        Err(AttemptError::Denied(_)) => Ok(None),
        other => other.map(Some),
    }
}

/// Explains a denial of `activity`, with the command that allows it. `operations` is a value of `--operation`.
/// A page with only this is not live, as each update would add a denial to the audit log.
pub(super) fn denied(context: &Context, activity: &str, operations: &str) -> Markup {
    let principal = Principal::user(context.user.as_deref().unwrap_or("NAME"));
    let command = context.command().words("acl add").operand(principal.as_str());
    let command = command.option("--operation", operations).flag("--cluster", true);
    let remedy = html! {
        p {
            "This needs " (operations.replace(',', " and ")) " on the cluster. "
            "Unless an ACL denies it, an administrator can allow it:"
        }
        (ui::command(&command.to_string()))
    };
    ui::empty(&format!("You may not {activity}"), remedy)
}
