//! The records of a topic: a list that searches or follows, its export, the page of one record, and the forms that write one.
//!
//! Every list is a [`search::Search`] over ranges of offsets. A live tail repeats it over the records that have arrived since
//! the previous one. The position is a [`cursor::Cursor`] in a URL, so the node keeps nothing between requests.

mod content;
mod cursor;
mod decode;
mod draft;
mod export;
mod filter;
mod follow;
mod formats;
mod json;
mod list;
mod lookup;
mod produce;
mod query;
mod record;
mod resend;
mod results;
mod row;
mod scan;
mod search;
mod selector;
mod source;

use crate::route::{Handler, Route};

pub(super) const ROUTES: &[Route] = &[
    ("/records", Handler::View(|context| Box::pin(list::page(context)))),
    ("/records/search", Handler::Stream(|context, events| Box::pin(results::stream(context, events)))),
    ("/records/follow", Handler::Stream(|context, events| Box::pin(follow::stream(context, events)))),
    ("/records/export", Handler::View(|context| Box::pin(export::page(context)))),
    ("/records/download", Handler::File(export::FILE)),
    ("/records/produce", Handler::Action(produce::ACTION)),
    ("/record", Handler::View(|context| Box::pin(record::page(context)))),
    ("/record/send", Handler::Action(resend::SEND)),
    ("/record/edit", Handler::Action(resend::EDIT)),
];
