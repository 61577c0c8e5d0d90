//! Ties a submitted form to the preview that it has shown.

use std::{
    fmt::Debug,
    hash::{DefaultHasher, Hasher as _},
};

use maud::Markup;

use crate::{
    error::Error,
    params::Params,
    ui::{self, Form, Page},
};

const FIELD: &str = "preview";

/// Appends the preview of a plan with its form, or the reason why there is none. The error of a submission takes precedence,
/// because it tells whether the change may have been made. `plan` is `None` until the URL selects one.
pub(super) fn append<P>(
    mut page: Page,
    plan: Option<Result<P, Error>>,
    form: &Form,
    preview: impl FnOnce(P) -> Markup,
) -> Page {
    let error = match plan.transpose() {
        Ok(plan) => return page.fixed(plan.map(preview).unwrap_or_default()),
        Err(error) => error,
    };
    let reason = if error.remedy().is_some() {
        page.status = error.status;
        error.explanation()
    } else {
        error.message
    };
    page.fixed(ui::failure(form.error.as_ref().unwrap_or(&reason)))
}

/// A hidden field that identifies `plan`.
pub(super) fn field(plan: &impl Debug) -> Markup {
    ui::hidden(FIELD, &fingerprint(plan))
}

/// Fails unless the form has shown `plan`. `subject` names its content, in the plural.
pub(super) fn check(params: &Params, plan: &impl Debug, subject: &str) -> Result<(), Error> {
    if params.text(FIELD) == fingerprint(plan) { Ok(()) } else { Err(outdated(subject)) }
}

pub(super) fn outdated(subject: &str) -> Error {
    Error::invalid(format!(
        "nothing was changed, as the {subject} have changed since the preview: check the new one"
    ))
}

/// The error of a change that has failed in some partitions; `Ok` if `problems` is empty.
pub(super) fn check_partitions<'a>(
    total: usize,
    mut problems: impl Iterator<Item = &'a String>,
) -> Result<(), Error> {
    let Some(first) = problems.next() else { return Ok(()) };
    let done = total - 1 - problems.count();
    Err(format!("the deletion has succeeded in {done} of {total} partitions: {first}").into())
}

fn fingerprint(plan: &impl Debug) -> String {
    let mut hasher = DefaultHasher::new();
    hasher.write(format!("{plan:?}").as_bytes());
    format!("{:x}", hasher.finish())
}
