//! Reassignments of replicas: their plans, requests and throttles.

pub(crate) mod cordon;
pub(crate) mod elections;
mod leaders;
pub(crate) mod obstacles;
mod of_topic;
pub(crate) mod planner;
mod replication_factor;
pub(crate) mod requests;
pub(crate) mod throttle;

pub use self::{
    obstacles::{obstacle, stopped_brokers},
    of_topic::Reassignment,
    planner::Assignments,
    requests::{Move, adding_replicas, cancel, ongoing, require_all_topics, running_brokers},
    throttle::remove_throttle,
};
