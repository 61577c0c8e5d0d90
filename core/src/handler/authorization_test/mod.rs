//! Tests of the permissions of requests, on simulated clusters with an authorizer.

mod disclosure_test;
mod every_api_test;
mod images_test;
mod nodes_test;
mod revocation_test;
mod status_test;
pub(super) mod testing;
mod transactions_test;
