//! Pairs each request to a coordinator with the type of its response.

use crate::{
    Shard,
    group::{self, GroupShard},
    transaction::{self, TransactionShard},
};

/// A request to a shard of type `S`, with the type of its response.
pub trait Call<S: Shard> {
    type Response;

    fn into_request(self) -> S::Request;

    /// Returns `None` for the response to another type of request.
    fn response(response: S::Response) -> Option<Self::Response>;
}

/// Derives [`Call`] from the deprecated trait of one coordinator, and not the reverse: so generic code with the deprecated
/// bound can still call a function that requires [`Call`].
macro_rules! derive_call {
    ($coordinator:ident, $shard:ty) => {
        #[expect(deprecated, reason = "programs with the deprecated bound must compile")]
        impl<C: $coordinator::request::Call> Call<$shard> for C {
            type Response = C::Response;

            fn into_request(self) -> $coordinator::request::Request {
                $coordinator::request::Call::into_request(self)
            }

            fn response(response: $coordinator::request::Response) -> Option<C::Response> {
                <C as $coordinator::request::Call>::response(response)
            }
        }
    };
}

derive_call!(group, GroupShard);
derive_call!(transaction, TransactionShard);
