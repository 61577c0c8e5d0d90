//! A client of a running cluster. It links no broker, and uses only Kafka's APIs except in [`backup`], [`mirror`], [`status`] and
//! [`switch`].
//!
//! A [`ClusterClient`] holds the connections, describes topics, and sends any typed request of `quorate-protocol`. The
//! functions in [`topics`], [`resource_configs`], [`offsets`], [`groups`], [`transactions`], [`brokers`], [`disks`], [`reassign`], [`quorum`],
//! [`users`], [`acls`] and [`quotas`] return data and print nothing. [`commands`] is the command line on top of them.
//!
//! A function that fails with an [`AttemptError`] makes one attempt, so that several can be combined in one
//! [`ClusterClient::with_retries`]. One that fails with an [`Error`] has retried until the client's timeout. Both errors contain a
//! sentence for the user. Names and messages may come from other clients, and are not escaped.
//!
//! The compiler cannot prove `Send` for a retry whose closure borrows, as those of changes do. Run them on one thread.
//!
//! ```no_run
//! # async fn example() -> Result<(), quorate_client::Error> {
//! use std::time::Duration;
//!
//! use quorate_client::{ClusterClient, groups, quorum};
//! use quorate_consensus::runtime::Runtime;
//! use quorate_protocol::bodies::DescribeClusterRequest;
//!
//! let mut cluster = ClusterClient::new("localhost:9092", Duration::from_secs(15), Runtime::real());
//! let topics = cluster.with_retries(async |cluster| cluster.topics(None, false).await).await?;
//! let (group, lags) = cluster.with_retries(async |cluster| groups::describe_with_lag(cluster, "billing").await).await?;
//! let leader = cluster.with_retries(quorum::status).await?.leader;
//! let response = cluster.with_retries(async |cluster| cluster.send(&DescribeClusterRequest::default()).await).await?;
//! # Ok(())
//! # }
//! ```
#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod acls;
pub mod backup;
pub mod brokers;
mod cluster;
pub mod config;
pub mod dial;
pub mod disks;
pub mod groups;
pub mod mirror;
pub mod names;
pub mod offsets;
pub mod quorum;
pub mod quotas;
pub mod reassign;
pub mod records;
mod released;
pub mod resource_configs;
pub mod status;
pub mod switch;
pub mod topics;
pub mod transactions;
pub mod users;

// The macros that print are in scope only for the modules below.
#[macro_use]
pub mod terminal;

pub mod commands;

pub use cluster::{AttemptError, ClusterClient, Error, FailureCause, PartitionDescription, TopicDescription};
