//! Tiered storage. `make test` runs `directory` and `operations`, `make test-rest` runs `tour`, and `make tiered` runs all.
#![expect(clippy::disallowed_methods, reason = "real processes run on real time")]
#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic here is a failed test")]

mod bad_input;
mod directory;
mod faults;
mod operations;
mod reads;
mod steps;
mod topics;
mod tour;
