//! Programs of earlier releases find the table of APIs and the traits `Call` at their former paths.
#![expect(deprecated, reason = "the former paths are under test")]

use quorate_core::{
    broker::Broker,
    coordinator::{group, transaction},
    handler,
    protocol::{
        apis::{self, ApiKey},
        errors::ErrorCode,
        header,
        primitives::Reader,
    },
};

#[test]
fn the_table_of_apis_has_its_former_paths() {
    assert!(apis::APIS.iter().map(|api| api.key).eq(handler::APIS.iter().map(|api| api.key)));
    assert_eq!(apis::find(ApiKey::FETCH).map(|api| api.key), Some(ApiKey::FETCH));

    let api_versions = [0, 18, 0, 0, 0, 0, 0, 7, 0, 0];
    let (header, api) = header::read_request(&mut Reader::new(&api_versions)).unwrap();
    assert_eq!((header.correlation_id, api.key), (7, ApiKey::API_VERSIONS));
}

#[test]
fn the_former_traits_convert_requests_and_responses() {
    use group::request::{Call as _, ListGroups, Request, Response};

    assert!(matches!(ListGroups.into_request(), Request::ListGroups(_)));
    assert_eq!(ListGroups::response(Response::ListGroups(Vec::new())), Some(Vec::new()));
    assert_eq!(ListGroups::response(Response::Heartbeat(())), None);
}

#[expect(dead_code, reason = "it must compile: the broker accepts the former bounds")]
async fn call_both<G: group::request::Call, T: transaction::request::Call>(
    broker: &Broker,
    of_group: G,
    of_transaction: T,
) -> Result<(G::Response, T::Response), ErrorCode> {
    Ok((broker.call_group("g", of_group).await?, broker.call_transaction("t", of_transaction).await?))
}
