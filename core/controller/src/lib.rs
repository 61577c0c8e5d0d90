//! Decisions of the active controller: pure functions of the image, of the brokers' heartbeats, and of the time. They
//! do not wait and read no clock; `broker` performs them.
#![forbid(unsafe_code)]

mod acls;
pub mod balancer;
mod client_metrics;
mod configs;
mod cordons;
mod decide;
mod demotions;
mod duplicates;
mod elections;
mod liveness;
pub mod mirror;
mod placement;
mod registration;
mod request_error;
mod shutdown;
pub mod switch;
pub mod tiered;
mod topics;
mod upgrade;

#[cfg(test)]
mod configs_test;
#[cfg(test)]
mod cordons_test;
#[cfg(test)]
mod decide_test;
#[cfg(test)]
mod topics_test;

pub use acls::{acl_filter, acls_to_delete, no_authorizer, requested_acls};
pub use configs::{ConfigPlan, ConfigPlanner, plan_configs};
pub use cordons::check_uncordoned;
pub use decide::{
    Decision, FullReplicas, PRODUCER_ID_BLOCK, controller_up, decide, decide_by_directory, decide_sessions,
};
pub use demotions::Demotions;
pub use duplicates::{distinct, duplicates};
pub use elections::{RequestedElection, needed_elections, plan_elections};
pub use liveness::{BrokerSession, Heartbeat, HeartbeatResponse, Liveness};
pub use placement::{PlacementError, place};
pub use registration::{DirectoryEpoch, MissingDirectories, RegistrationPlan, plan_registration};
pub use request_error::{RequestError, alter_partition_code, election_code, not_controller};
pub use shutdown::DeferredShutdowns;
pub use topics::{
    METADATA_TOPIC, PartitionsRequest, PlannedTopic, TopicPlanner, TopicRequest, check_added_partitions,
    plan_deletion, plan_partitions, plan_partitions_with, plan_topics, plan_topics_with,
};
pub use upgrade::{UpgradeStep, next_upgrade_step, nodes_below};
