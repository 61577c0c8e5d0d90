//! Binds a path to the function of a page.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;

use crate::{
    action::Action, context::Context, download::Download, error::Error, events::Events, params::Params,
    ui::Page,
};

pub(crate) type View = fn(&mut Context) -> LocalBoxFuture<'_, Result<Page, Error>>;
/// The future is dropped when the tab closes or the session ends.
pub(crate) type Stream = for<'a> fn(&'a mut Context, &'a Events) -> LocalBoxFuture<'a, Result<(), Error>>;

pub(crate) struct File {
    pub(crate) name: fn(&Params) -> String,
    pub(crate) content_type: &'static str,
    /// Includes the waits for the browser.
    pub(crate) timeout: Duration,
    /// The future is dropped when the download is cancelled or the session ends. It must heed [`Download::needs_repetition`].
    pub(crate) write: for<'a> fn(&'a mut Context, &'a mut Download) -> LocalBoxFuture<'a, Result<(), Error>>,
}

/// A path with its handler.
pub(crate) type Route = (&'static str, Handler);

pub(crate) enum Handler {
    View(View),
    Action(Action),
    Stream(Stream),
    File(File),
}

pub(crate) fn find(routes: &'static [&[Route]], path: &str) -> Option<&'static Handler> {
    routes.iter().copied().flatten().find(|route| route.0 == path).map(|(_, handler)| handler)
}
