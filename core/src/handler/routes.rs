//! Builds, at compile time, the table that dispatches requests.
#![expect(clippy::indexing_slicing, reason = "evaluated at compile time")]

use quorate_protocol::{
    apis::{Api, ApiKey, Declaration, ListenerPurposes, Permission, StartupWait},
    schema::Schema,
    schemas,
};

use super::handlers::{Handler, Route};
use crate::broker::controller::{envelope::FORWARDED_APIS, service::BROKER_APIS};

/// Returns the route of each API, sorted by key. One in `local` takes the place of a forwarded one with its key.
pub(super) const fn merge(local: &[Declaration<Handler>]) -> [Route; schemas::ALL.len()] {
    let mut routes = [route(local, &schemas::ALL[0]); schemas::ALL.len()];
    let mut at = 0;
    while at < routes.len() {
        routes[at] = route(local, &schemas::ALL[at]);
        at += 1;
    }
    routes
}

/// Returns the API of each route.
pub(super) const fn apis(routes: &[Route]) -> [Api; schemas::ALL.len()] {
    let mut apis = [routes[0].api; schemas::ALL.len()];
    let mut at = 0;
    while at < apis.len() {
        apis[at] = routes[at].api;
        at += 1;
    }
    apis
}

const fn route(local: &[Declaration<Handler>], schema: &Schema) -> Route {
    let Schema { key, flexible, .. } = *schema;
    let Declaration { key, versions, listeners, permission, pipelining, startup, handler } =
        match (find(local, key), find(FORWARDED_APIS, key), find(BROKER_APIS, key)) {
            (Some(api), _, None) => api.with_handler(api.handler),
            (None, Some(api), None) => api.with_handler(Handler::Forwarded(api.handler)),
            (None, None, Some(api)) => api.with_handler(Handler::Controller(api.handler)),
            _ => panic!("each API with a schema needs one declaration"),
        };
    let (min, max) = (*versions.start(), *versions.end());
    assert!(min >= schema.min, "the schema must describe each version that is served");
    assert!(max == schema.max, "other nodes and the command line send the newest version of the schema");
    assert!(
        !matches!(startup, StartupWait::Unfenced) || matches!(handler, Handler::Forwarded(_)),
        "only a forwarded request waits until the broker is unfenced"
    );
    let is_checked = match handler {
        Handler::Immediate(_) | Handler::Deferred(_) => !matches!(permission, Permission::Cluster(_)),
        Handler::Guarded(..) | Handler::Controller(_) => matches!(permission, Permission::Cluster(_)),
        Handler::Forwarded(_) => true,
    };
    assert!(is_checked, "a permission on the cluster and the response to its denial require each other");
    let advertised = key.is_of_kafka() && listeners.intersects(ListenerPurposes::CLIENTS);
    let api = Api { key, min, max, flexible, listeners, advertised };
    Route { api, permission, pipelining, startup, handler }
}

const fn find<H>(apis: &[Declaration<H>], key: ApiKey) -> Option<&Declaration<H>> {
    match apis {
        [] => None,
        [api, ..] if api.key.0 == key.0 => Some(api),
        [_, rest @ ..] => find(rest, key),
    }
}
