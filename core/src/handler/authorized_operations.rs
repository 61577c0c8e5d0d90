//! The fields with a caller's authorized operations (KIP-430).

use crate::security::authorizer::{Caller, Cluster, Operation, Resource};

/// The value if the client has not requested the field.
pub(super) const NOT_REQUESTED: i32 = i32::MIN;

/// The operations on a topic or group.
pub(super) fn of(caller: &Caller, resource: impl Resource, requested: bool) -> i32 {
    if requested { caller.operations(resource) } else { NOT_REQUESTED }
}

/// The operations on the cluster; none for a caller that may not describe it.
pub(super) fn cluster(caller: &Caller, requested: bool) -> i32 {
    if requested && !caller.may(Operation::Describe, Cluster) { 0 } else { of(caller, Cluster, requested) }
}
