//! Test clusters, clients and benchmarks for the tests of real processes.

pub mod backend;
pub mod browser;
pub mod certificates;
pub mod clients;
pub mod cluster;
pub mod command;
mod dependencies;
pub mod drivers;
pub mod etcd;
pub mod generated;
pub mod history;
pub mod kafka;
pub mod kerberos;
pub mod migration;
pub mod namespace;
mod ports;
pub mod process;
pub mod requests;
pub mod s3;
pub mod scenarios;
pub mod schema_registry;
pub mod security;
pub mod share;
pub mod test_clusters;
pub mod token_server;
pub mod verdicts;
