//! The records of a topic: a list that searches or follows, its export, the page of one record, and the forms that write one.
//!
//! Every list is a [`search::Search`] over ranges of offsets. A live tail repeats it over the records that have arrived since
//! the previous one. The position is a [`cursor::Cursor`] in a URL, so the node keeps nothing between requests.

mod content;
mod copy;
mod cursor;
mod decode;
mod draft;
mod edit;
mod export;
mod export_form;
mod filter;
mod follow;
mod formats;
mod json;
mod list;
mod lookup;
mod problems;
mod produce;
mod query;
mod record;
mod results;
mod row;
mod scan;
mod search;
mod selector;
mod send;
mod source;

use crate::route::Route;

pub(super) const ROUTES: &[Route] = &[
    Route::view("/records", |context| Box::pin(list::page(context))),
    Route::stream("/records/search", |context, events| Box::pin(results::stream(context, events))),
    Route::stream("/records/follow", |context, events| Box::pin(follow::stream(context, events))),
    Route::view("/records/export", |context| Box::pin(export_form::page(context))),
    Route::file("/records/download", export::FILE),
    Route::action("/records/produce", produce::ACTION),
    Route::view("/record", |context| Box::pin(record::page(context))),
    Route::action("/record/send", send::ACTION),
    Route::action("/record/edit", edit::ACTION),
];
