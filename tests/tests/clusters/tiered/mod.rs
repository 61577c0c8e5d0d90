//! Tiered storage. `make test` runs `directory` and `operations`, `make test-rest` runs `tour`, and `make tiered` runs all.
#![expect(clippy::disallowed_methods, reason = "real processes run on real time")]

mod bad_input;
mod directory;
mod faults;
mod operations;
mod reads;
mod steps;
mod topics;
mod tour;
