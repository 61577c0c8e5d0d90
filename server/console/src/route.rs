//! Binds a path to the function of a page.

use futures_util::future::LocalBoxFuture;

use crate::{action::Action, context::Context, error::Error, events::Events, ui::Page};

pub(crate) type View = fn(&mut Context) -> LocalBoxFuture<'_, Result<Page, Error>>;
/// The future is dropped when the tab closes or the session ends.
pub(crate) type Stream = for<'a> fn(&'a mut Context, &'a Events) -> LocalBoxFuture<'a, Result<(), Error>>;

pub(crate) struct Route {
    pub(crate) path: &'static str,
    pub(crate) handler: Handler,
}

pub(crate) enum Handler {
    View(View),
    Action(Action),
    Stream(Stream),
}

impl Route {
    pub(crate) const fn view(path: &'static str, view: View) -> Self {
        Self { path, handler: Handler::View(view) }
    }

    pub(crate) const fn action(path: &'static str, action: Action) -> Self {
        Self { path, handler: Handler::Action(action) }
    }

    pub(crate) const fn stream(path: &'static str, stream: Stream) -> Self {
        Self { path, handler: Handler::Stream(stream) }
    }
}
