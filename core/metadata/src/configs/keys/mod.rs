//! The configs that have an effect, as typed constants that [`Values`](super::Values) reads. Those of brokers are in this
//! module, those of other resources in its submodules.
//!
//! A declaration is all that a key needs to be validated, described and documented. Its doc comment is the text of
//! DescribeConfigs and of `docs/configuration.md`.

/// Declares a constant for each key, and a table of them all. Keys are sorted by name.
macro_rules! keys {
    (table $table:ident; $($(#[doc = $doc:literal])+ $constant:ident: $type:ty = $key:expr;)+) => {
        $(
            $(#[doc = $doc])+
            pub const $constant: &super::TypedKey<$type> =
                &super::TypedKey::new(super::Key { doc: concat!($($doc),+).trim_ascii_start(), ..$key });
        )+

        pub(in crate::configs) const $table: &[super::Key] = &[$($constant.key),+];

        #[cfg(test)]
        #[test]
        fn types_match_the_declarations() {
            $($constant.assert_type();)+
        }
    };
}

mod balancer;
mod broker;
pub mod client_metrics;
mod coordinator;
pub mod group;
mod security;
mod share;
mod store;
mod streams;
mod tiered;
pub mod topic;
mod topic_defaults;
mod transaction;

pub use balancer::*;
pub use broker::*;
pub use coordinator::*;
pub use security::*;
pub use share::*;
pub use store::*;
pub use streams::*;
pub use tiered::*;
pub use topic_defaults::*;
pub use transaction::*;

use super::{ConfigScope, Key, Kind, TypedKey};

const MAX: i64 = i32::MAX as i64;

const fn key(name: &'static str, kind: Kind, default: Option<&'static str>, scope: ConfigScope) -> Key {
    Key { name, kind, default, scope, doc: "" }
}

/// Returns a topic key with the range and the default of the broker key that it overrides.
const fn topic_override<T>(name: &'static str, broker: &TypedKey<T>) -> Key {
    Key { name, scope: ConfigScope::Topic { broker: broker.key.name }, ..broker.key }
}

/// Returns a group key with the range and the default of the broker key that it overrides.
const fn group_override<T>(name: &'static str, broker: &TypedKey<T>) -> Key {
    Key { name, scope: ConfigScope::Group { broker: broker.key.name }, ..broker.key }
}
