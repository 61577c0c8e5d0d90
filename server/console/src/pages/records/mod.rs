//! The records of a topic: a list that searches or follows, the page of one record, and the form that writes one.
//!
//! Every list is a [`search::Search`] over ranges of offsets. A live tail repeats it over the records that have arrived since
//! the previous one. The position is a [`cursor::Cursor`] in a URL, so the node keeps nothing between requests.

mod content;
mod cursor;
mod decode;
mod filter;
mod follow;
mod json;
mod list;
mod produce;
mod query;
mod record;
mod results;
mod row;
mod scan;
mod search;
mod source;

use crate::route::Route;

pub(super) const ROUTES: &[Route] = &[
    Route::view("/records", |context| Box::pin(list::page(context))),
    Route::stream("/records/search", |context, events| Box::pin(results::stream(context, events))),
    Route::stream("/records/follow", |context, events| Box::pin(follow::stream(context, events))),
    Route::action("/records/produce", produce::ACTION),
    Route::view("/record", |context| Box::pin(record::page(context))),
];
