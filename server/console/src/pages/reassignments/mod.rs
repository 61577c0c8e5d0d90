//! The reassignments in progress, and their cancellation.

mod cancel;
mod list;
mod progress;

use crate::route::{Handler, Route};

pub(super) const ROUTES: &[Route] = &[
    ("/reassignments", Handler::View(|context| Box::pin(list::view(context)))),
    ("/reassignments/cancel", Handler::Action(cancel::ACTION)),
];
