//! The responses in HTML: views, forms and their results.

use axum::{http::StatusCode, response::Response};
use maud::Markup;
use quorate_consensus::runtime::Rng;

use super::{
    cookies::NOTICE,
    request::Request,
    response,
    streams::{LIVE, RETRY},
    submissions::Submissions,
    visit::{Mode, Visit},
};
use crate::{
    action::Action,
    error::Error,
    route::View,
    ui::{self, Chrome, Form, Page},
};

pub(super) async fn view(mut visit: Visit, view: View) -> Response {
    match visit.run_view(Mode::Document, view).await {
        Ok(page) => {
            let (status, prefix) = (page.status, page.is_live().then_some(LIVE));
            document(&visit, status, renderer(&visit, page, prefix)())
        }
        // Each attempt after a denial would be a line of the audit log.
        Err(error) => {
            failure(&visit, &error, ![StatusCode::BAD_REQUEST, StatusCode::FORBIDDEN].contains(&error.status))
        }
    }
}

/// Shows the form of an action, with the input and the error of a failed submission.
pub(super) async fn form(mut visit: Visit, action: &'static Action, error: Option<Error>) -> Response {
    let (url, outcome) = (visit.request.url().to_owned(), error.as_ref().map(Error::outcome));
    let page = visit.run_view(Mode::Document, move |context| {
        let form = Form {
            id: Rng::system().next_u64(),
            url,
            command: (action.command)(&context.params, context.command()),
            error: outcome,
            confirmation: action.name_to_type(&context.params),
        };
        (action.form)(context, form)
    });
    let rendered = match page.await {
        Ok(page) => {
            let status = error.as_ref().map_or(page.status, |error| error.status);
            visit.compute(renderer(&visit, page, None)).await.map(|markup| document(&visit, status, markup))
        }
        Err(later) => Err(later),
    };
    rendered.unwrap_or_else(|later| match error {
        Some(error) => {
            let page = ui::error_page(error.title(), &error.outcome());
            document(&visit, error.status, renderer(&visit, page, None)())
        }
        None => failure(&visit, &later, false),
    })
}

/// Runs an action whose form has been received.
pub(super) async fn submit(mut visit: Visit, action: &'static Action, submissions: &Submissions) -> Response {
    match submissions.run(&mut visit, action).await {
        Ok(done) => NOTICE.set(&done.notice, &visit.request, response::redirect(&done.location)),
        Err(error) => form(visit, action, Some(error)).await,
    }
}

/// Responds with the command line for the present input of a form.
pub(super) async fn command(mut visit: Visit, action: &'static Action) -> Result<Response, Error> {
    let (quorate, params) = (visit.command(), std::mem::take(&mut visit.params));
    let markup = visit.compute(move || ui::command(&(action.command)(&params, quorate))).await?;
    Ok(response::html(StatusCode::OK, markup))
}

/// Shows an error instead of a page. With `retries`, the browser loads the page as soon as its view succeeds.
pub(super) fn failure(visit: &Visit, error: &Error, retries: bool) -> Response {
    let lead =
        error.remedy().into_iter().chain(retries.then_some("The page loads by itself when it is available."));
    let page = ui::error_page(error.title(), &error.message).lead(Vec::from_iter(lead).join(" "));
    document(visit, error.status, renderer(visit, page, retries.then_some(RETRY))())
}

pub(super) fn redirect_to_login(request: &Request) -> Response {
    response::redirect(&ui::url("/login", &[("next", request.url())]))
}

/// Returns a function that renders the whole document on any thread.
fn renderer(
    visit: &Visit,
    page: Page,
    stream_prefix: Option<&str>,
) -> impl FnOnce() -> Markup + Send + use<> {
    let Visit { request, session, settings, .. } = visit;
    let (page, notice) = (visit.restricted(page), NOTICE.get(request));
    let stream = stream_prefix.map(|prefix| format!("{prefix}{}", request.url()));
    let user = session.user.as_deref().unwrap_or("OAuth token");
    let user = (!settings.mechanisms.is_empty()).then(|| user.to_owned());
    let cluster = format!("Node {} · {}", settings.node_id, settings.bootstrap_server);
    move || {
        let (user, notice, stream) = (user.as_deref(), notice.as_deref(), stream.as_deref());
        ui::document(&page, &Chrome { user, cluster: &cluster, notice, stream })
    }
}

fn document(Visit { request, session, .. }: &Visit, status: StatusCode, markup: Markup) -> Response {
    // The requests for this page may have shown that the credentials are revoked.
    if !session.renew() {
        return redirect_to_login(request);
    }
    let response = response::html(status, markup);
    if NOTICE.get(request).is_some() { NOTICE.remove(request, response) } else { response }
}
