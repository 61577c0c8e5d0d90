//! Reassignments of replicas: their plans, requests and throttles.

pub(crate) mod cordon;
mod leaders;
pub(crate) mod obstacles;
pub(crate) mod planner;
pub(crate) mod requests;
pub(crate) mod throttle;

pub use self::{
    obstacles::{obstacle, stopped_brokers},
    planner::Assignments,
    requests::{Move, adding_replicas, cancel, ongoing, require_all_topics, running_brokers},
    throttle::remove_throttle,
};
