//! The readiness of a node, and the warnings that `/readyz` and the log report.

pub(crate) mod catch_up;
pub(crate) mod leader_tracker;
pub(crate) mod readiness;
pub(crate) mod readiness_log;
pub(crate) mod socket;
pub(crate) mod warnings;
