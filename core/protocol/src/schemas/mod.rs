//! The schemas of the messages of Apache Kafka 4.4 that Quorate sends or receives. Brokers and clients share them.

mod cluster;
mod configs;
mod groups;
mod nodes;
pub(crate) mod notation;
mod partitions;
mod security;
mod share_fetch;
mod share_groups;
mod share_state;
mod streams_groups;
mod topics;
mod transactions;

use std::fmt;

use super::{
    apis::ApiKey,
    schema::{Layout, Schema},
};

/// The types that have a schema: those of `kafka_protocol`, and the derived ones.
pub(crate) mod generated {
    pub use super::{
        cluster::generated::*, configs::generated::*, groups::generated::*, nodes::generated::*,
        partitions::generated::*, security::generated::*, share_fetch::generated::*,
        share_groups::generated::*, share_state::generated::*, streams_groups::generated::*,
        topics::generated::*, transactions::generated::*,
    };
}

const SUBJECTS: &[&[Schema]] = &[
    cluster::SCHEMAS,
    configs::SCHEMAS,
    groups::SCHEMAS,
    nodes::SCHEMAS,
    partitions::SCHEMAS,
    security::SCHEMAS,
    share_fetch::SCHEMAS,
    share_groups::SCHEMAS,
    share_state::SCHEMAS,
    streams_groups::SCHEMAS,
    topics::SCHEMAS,
    transactions::SCHEMAS,
];

/// Every schema, sorted by key.
pub static ALL: &[Schema] = &sorted::<{ count(SUBJECTS) }>();

/// The schemas of the APIs of version 0.2.0, sorted by key.
#[deprecated(since = "0.3.0", note = "use `ALL`: the length is part of this type, so it lacks later APIs")]
pub static SCHEMAS: [Schema; 76] = of_version_0_2();

#[must_use]
pub const fn find(key: ApiKey) -> Option<&'static Schema> {
    let mut schemas = ALL;
    while let [schema, rest @ ..] = schemas {
        if schema.key.0 == key.0 {
            return Some(schema);
        }
        schemas = rest;
    }
    None
}

/// The layout of a request body; `None` if `kafka_protocol` does not decode it.
#[must_use]
pub fn request(key: ApiKey) -> Option<Layout> {
    find(key)?.request
}

/// The layout of a response body; `None` if `kafka_protocol` does not decode it.
#[must_use]
pub fn response(key: ApiKey) -> Option<Layout> {
    find(key)?.response
}

impl ApiKey {
    /// The API's constant name; `None` for a key without a schema.
    #[must_use]
    pub const fn name(self) -> Option<&'static str> {
        match find(self) {
            Some(schema) => Some(schema.name),
            None => None,
        }
    }
}

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.write_str(name),
            None => write!(f, "API {}", self.0),
        }
    }
}

impl fmt::Debug for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

const fn count(subjects: &[&[Schema]]) -> usize {
    match subjects {
        [] => 0,
        [schemas, rest @ ..] => schemas.len() + count(rest),
    }
}

#[expect(clippy::indexing_slicing, reason = "evaluated at compile time")]
const fn of_version_0_2<const N: usize>() -> [Schema; N] {
    let (mut selected, mut length, mut schemas) = ([ALL[0]; N], 0, ALL);
    while let [schema, rest @ ..] = schemas {
        if let 0..=3 | 8..=51 | 55..=58 | 60..=69 | 71..=72 | 74..=75 | 80..=81 | 94 | 32000..=32006 =
            schema.key.0
        {
            (selected[length], length) = (*schema, length + 1);
        }
        schemas = rest;
    }
    assert!(length == N, "a released API has lost its schema");
    selected
}

/// An insertion sort, because the standard library does not sort at compile time.
#[expect(clippy::indexing_slicing, reason = "evaluated at compile time")]
const fn sorted<const N: usize>() -> [Schema; N] {
    let (mut sorted, mut length, mut subjects) = ([SUBJECTS[0][0]; N], 0, SUBJECTS);
    while let &[mut schemas, ref rest @ ..] = subjects {
        while let [schema, rest @ ..] = schemas {
            let mut at = length;
            while at > 0 && sorted[at - 1].key.0 > schema.key.0 {
                sorted[at] = sorted[at - 1];
                at -= 1;
            }
            (sorted[at], length, schemas) = (*schema, length + 1, rest);
        }
        subjects = rest;
    }
    sorted
}
