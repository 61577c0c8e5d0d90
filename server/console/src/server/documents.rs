//! The responses in HTML: views, forms and their results.

use axum::{http::StatusCode, response::Response};
use quorate_consensus::runtime::Rng;

use super::{
    cookies::NOTICE,
    request::Request,
    response,
    streams::{LIVE, RETRY},
    submissions::Submissions,
    visit::{READ_TIMEOUT, Visit},
};
use crate::{
    action::{Action, Done},
    command::Command,
    error::Error,
    route::View,
    ui::{self, Chrome, Form, Page},
};

/// A record of the default `message.max.bytes` fits, with each byte encoded as three.
pub(super) const FORM_BYTES_MAX: usize = 4 << 20;

pub(super) async fn view(mut visit: Visit, view: View) -> Response {
    match visit.run(READ_TIMEOUT, view).await {
        Ok(page) => document(&visit, StatusCode::OK, &page, page.is_live().then_some(LIVE)),
        Err(error) => failure(&visit, &error, error.status != StatusCode::BAD_REQUEST),
    }
}

/// Shows the form of an action, with the input and the error of a failed submission.
pub(super) async fn form(mut visit: Visit, action: &Action, error: Option<Error>) -> Response {
    let form = Form {
        id: Rng::system().next_u64(),
        url: visit.request.url().to_owned(),
        command: command_line(&visit, action),
        error: error.as_ref().map(|error| error.message.clone()),
        confirmation: action.name_to_type(&visit.params),
    };
    match visit.run(READ_TIMEOUT, |context| (action.form)(context, form)).await {
        Ok(page) => document(&visit, error.map_or(StatusCode::OK, |error| error.status), &page, None),
        Err(later) => failure(&visit, &error.unwrap_or(later), false),
    }
}

pub(super) async fn submit(mut visit: Visit, action: &Action, submissions: &Submissions) -> Response {
    match run(&mut visit, action, submissions).await {
        Ok(done) => NOTICE.set(&done.notice, &visit.request, response::redirect(&done.location)),
        Err(error) => form(visit, action, Some(error)).await,
    }
}

/// Responds with the command line for the present input of a form.
pub(super) async fn command(mut visit: Visit, action: &Action) -> Result<Response, Error> {
    visit.params.merge(visit.request.fields(FORM_BYTES_MAX, &visit.clock).await?);
    Ok(response::html(StatusCode::OK, ui::command(&command_line(&visit, action))))
}

/// Shows an error instead of a page. With `retries`, the browser loads the page as soon as its view succeeds.
pub(super) fn failure(visit: &Visit, error: &Error, retries: bool) -> Response {
    let title = match error.status {
        StatusCode::BAD_REQUEST => "Invalid request",
        StatusCode::NOT_FOUND => "Not found",
        _ => "Not available",
    };
    let lead = if retries { "The page loads by itself when it is available." } else { "" };
    let page = ui::error_page(title, &error.message).lead(lead);
    document(visit, error.status, &page, retries.then_some(RETRY))
}

pub(super) fn redirect_to_login(request: &Request) -> Response {
    response::redirect(&ui::url("/login", &[("next", request.url())]))
}

async fn run(visit: &mut Visit, action: &Action, submissions: &Submissions) -> Result<Done, Error> {
    let fields = visit.request.fields(FORM_BYTES_MAX, &visit.clock).await?;
    visit.params.merge(fields);
    action.check_confirmation(&visit.params)?;
    submissions.run_once(visit, action).await
}

fn command_line(visit: &Visit, action: &Action) -> String {
    (action.command)(&visit.params, Command::new(&visit.settings.bootstrap_server))
}

fn document(visit: &Visit, status: StatusCode, page: &Page, stream_prefix: Option<&str>) -> Response {
    let Visit { request, session, settings, .. } = visit;
    // The requests for this page may have shown that the credentials are revoked.
    if !session.renew() {
        return redirect_to_login(request);
    }
    let notice = NOTICE.get(request);
    let stream = stream_prefix.map(|prefix| format!("{prefix}{}", request.url()));
    let chrome = Chrome {
        user: (!settings.mechanisms.is_empty()).then(|| session.user.as_deref().unwrap_or("OAuth token")),
        cluster: &format!("Node {} · {}", settings.node_id, settings.bootstrap_server),
        notice: notice.as_deref(),
        stream: stream.as_deref(),
    };
    let response = response::html(status, ui::document(page, &chrome));
    if notice.is_some() { NOTICE.remove(request, response) } else { response }
}
