//! Compares a mirror with the state that was read from its source, and plans the changes that make them equal.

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
