//! The mirrors of the cluster. The pages only show: a change needs the operator's login in the source.

mod list;
mod mirror;
mod summary;
mod topic_note;

pub(super) use self::topic_note::topic_note;
use crate::route::Route;

pub(super) const ROUTES: &[Route] = &[
    Route::view("/mirrors", |context| Box::pin(list::view(context))),
    Route::view("/mirror", |context| Box::pin(mirror::view(context))),
];
