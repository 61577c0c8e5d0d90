//! Reassignments of replicas: their plans, requests and throttles.

mod leaders;
pub(crate) mod planner;
pub(crate) mod requests;
pub(crate) mod throttle;

pub use self::{
    planner::Assignments,
    requests::{Move, adding_replicas, ongoing, running_brokers},
};
