//! Authorization with the semantics of Kafka's StandardAuthorizer (KIP-801).
//!
//! The [`Authorizer`] decides one operation. A [`Caller`] applies it to the sender of a request, writes the audit log, and
//! returns the resource as [`Allowed`].

mod caller;
mod decision;
mod node_principal;
mod resource;
mod rules;
#[cfg(test)]
mod rules_test;

pub use caller::{Allowed, Caller, Subject};
pub use decision::Decision;
pub use node_principal::NodePrincipal;
pub use quorate_metadata::security::{Operation, ResourceType};
pub use resource::{Cluster, Resource, config_resource, denial_message, supported_operations};
pub use rules::Authorizer;
