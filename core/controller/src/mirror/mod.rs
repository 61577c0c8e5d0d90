//! Compares a mirror with the state that was read from its source, and plans the changes that make them equal.
//!
//! - A copy takes the source's topic id only if no topic of this cluster can have had it. Logs, offsets and objects are
//!   stored by id, and outlast a deletion on a stopped broker or in the bucket.
//! - The image has the source's configs as they were last copied. The controller and a return merge later changes against
//!   them.
//! - A topic keeps the options with which it was copied. The mirror's spec has only those for new copies.
//! - A difference from the source that the controller cannot remove is reported as a *notice*.

mod access;
mod configs;
mod exposure;
mod revocation;
mod topics;

#[cfg(test)]
mod plans_test;

pub use access::{copies_access, plan_acls, plan_acls_for, plan_quotas, withhold_cluster_acls};
pub use configs::{copied_configs, tiering_configs, tiering_configs_if};
pub use exposure::exposed_topics;
pub use topics::{
    SourceTopic, TopicPlan, conflict, plan_copy, plan_copy_with, plan_update, plan_update_with,
    replication_factor,
};
