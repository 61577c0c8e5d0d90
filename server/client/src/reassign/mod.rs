//! Reassignments of replicas: their plans, requests and throttles.

pub(crate) mod balancer;
pub(crate) mod cordon;
pub(crate) mod elections;
pub(crate) mod layout;
pub(crate) mod obstacles;
mod of_topic;
pub(crate) mod requests;
pub(crate) mod throttle;

pub use self::{
    balancer::{balancer_status, balancer_summary},
    layout::Assignments,
    obstacles::{obstacle, stopped_brokers},
    of_topic::Reassignment,
    requests::{Move, adding_replicas, ongoing, require_all_topics, running_brokers, try_cancel},
    throttle::try_remove_throttle,
};
pub use crate::released::reassign::*;
