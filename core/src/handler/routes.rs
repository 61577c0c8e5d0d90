//! Builds the table that dispatches requests at compile time.
#![expect(clippy::indexing_slicing, reason = "evaluated at compile time")]

use super::handlers::{Handler, Route};
use crate::{
    broker::controller::{envelope::FORWARDED_APIS, service::BROKER_APIS},
    protocol::apis::{self, APIS, Declaration},
};

/// Returns the route of each API, sorted by key. One in `local` takes the place of a forwarded one with its key.
pub(super) const fn merge(local: &[Declaration<Handler>]) -> [Route; APIS.len()] {
    let mut routes = [const { route(&[], apis::ApiKey::ENVELOPE) }; APIS.len()];
    let mut at = 0;
    while at < routes.len() {
        routes[at] = route(local, APIS[at].key);
        at += 1;
    }
    routes
}

const fn route(local: &[Declaration<Handler>], key: apis::ApiKey) -> Route {
    let declared = match (find(local, key), find(FORWARDED_APIS, key), find(BROKER_APIS, key)) {
        (Some(api), _, None) => api.with_handler(api.handler),
        (None, Some(api), None) => api.with_handler(Handler::Forwarded(api.handler)),
        (None, None, Some(api)) => api.with_handler(Handler::Controller(api.handler)),
        _ => panic!("each API with a schema needs one declaration"),
    };
    Route { api: APIS[apis::position(key)], declared }
}

const fn find<H>(apis: &[Declaration<H>], key: apis::ApiKey) -> Option<&Declaration<H>> {
    match apis {
        [] => None,
        [api, ..] if api.key.0 == key.0 => Some(api),
        [_, rest @ ..] => find(rest, key),
    }
}
