//! The crate `quorate_protocol`, and the table of the APIs that a node serves.
//!
//! The table is derived from the handlers, so the modules below them use `schemas` instead.

pub use quorate_protocol::*;

/// The APIs that a node serves.
pub mod apis {
    pub use quorate_protocol::apis::*;

    /// Every supported API, sorted by key.
    pub const APIS: &[Api] = crate::handler::APIS;

    #[must_use]
    pub fn find(key: ApiKey) -> Option<&'static Api> {
        APIS.iter().find(|api| api.key == key)
    }
}

/// Request and response headers.
pub mod header {
    pub use quorate_protocol::header::*;

    use super::{
        apis::{self, Api},
        primitives::Reader,
    };

    /// Like [`decode_request`], with the API in the place of its schema.
    pub fn read_request<'a>(
        reader: &mut Reader<'a>,
    ) -> Result<(RequestHeader<'a>, &'static Api), HeaderError> {
        let (header, _) = decode_request(reader)?;
        Ok((header, apis::find(header.key).ok_or(HeaderError::UnknownKey(header.key.0))?))
    }
}

#[cfg(test)]
mod tests {
    use super::apis::*;

    #[test]
    fn the_table_is_sorted_and_no_version_range_is_empty() {
        assert!(APIS.windows(2).all(|pair| pair[0].key < pair[1].key));
        assert!(APIS.iter().all(|api| api.min <= api.max && api.key.name().is_some()));
    }

    #[test]
    fn internal_apis_are_not_advertised() {
        for key in [56, 58, 62, 63, 67].into_iter().chain(32000..=32008) {
            assert!(!find(ApiKey(key)).unwrap().advertised);
        }
    }
}
