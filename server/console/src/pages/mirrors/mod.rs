//! The mirrors of the cluster. The pages only show: a change needs the operator's login in the source.

mod list;
mod mirror;
mod summary;
mod topic_note;

use crate::route::{Handler, Route};

pub(super) use self::topic_note::topic_note;

pub(super) const ROUTES: &[Route] = &[
    ("/mirrors", Handler::View(|context| Box::pin(list::view(context)))),
    ("/mirror", Handler::View(|context| Box::pin(mirror::view(context)))),
];
