//! Detects panics of the node's tasks and errors in its log. A client would only see a closed connection.

use std::{panic, sync::OnceLock};

use tracing::{Event, Level, Metadata, Subscriber, span};

static FIRST: OnceLock<String> = OnceLock::new();

pub(crate) fn watch() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        FIRST.get_or_init(|| panic.to_string());
        print(panic);
    }));
    tracing::subscriber::set_global_default(Errors).unwrap();
}

pub(crate) fn first() -> Option<&'static String> {
    FIRST.get()
}

struct Errors;

impl Subscriber for Errors {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() == Level::ERROR
    }

    fn event(&self, event: &Event<'_>) {
        FIRST.get_or_init(|| format!("{event:?}"));
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}
