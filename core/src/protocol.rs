//! The crate `quorate_protocol`, and the former paths of the table of the APIs that a node serves.
//!
//! The table is derived from the handlers, so this module is above them. The rest of this crate imports `quorate_protocol`.

pub use quorate_protocol::*;

/// The APIs that a node serves.
pub mod apis {
    pub use quorate_protocol::apis::*;

    /// Every supported API, sorted by key.
    #[deprecated(since = "0.3.0", note = "moved to `quorate_core::handler::APIS`")]
    pub const APIS: &[Api] = crate::handler::APIS;

    #[deprecated(since = "0.3.0", note = "moved to `quorate_core::handler::find_api`")]
    #[must_use]
    pub fn find(key: ApiKey) -> Option<&'static Api> {
        crate::handler::find_api(key)
    }
}

/// Request and response headers.
pub mod header {
    pub use quorate_protocol::header::*;
    use quorate_protocol::{apis::Api, primitives::Reader};

    use crate::handler::find_api;

    /// Like [`decode_request`], with the API in the place of its schema.
    #[deprecated(since = "0.3.0", note = "use `decode_request` and `quorate_core::handler::find_api`")]
    pub fn read_request<'a>(
        reader: &mut Reader<'a>,
    ) -> Result<(RequestHeader<'a>, &'static Api), HeaderError> {
        let (header, _) = decode_request(reader)?;
        Ok((header, find_api(header.key).ok_or(HeaderError::UnknownKey(header.key.0))?))
    }
}
