//! The checks and error messages that the requests about share groups have in common.

use quorate_protocol::{
    bodies::{StrBytes, text},
    errors::ErrorCode,
};

use super::coordinator::Group;
use crate::{
    coordinator::group::request::{SHARE_PARTITIONS_MAX, SHARE_TOPICS_MAX},
    metadata::{Image, version::has_share_groups},
    security::authorizer::{Allowed, Caller, Operation},
};

/// Returns the group, if the cluster has share groups and the caller may perform `operation` on it.
pub(super) fn authorize(
    image: &Image,
    caller: &Caller,
    operation: Operation,
    id: &str,
) -> Result<Allowed<Group>, ErrorCode> {
    // Without an image, the cluster may have them.
    if image.bootstrap.is_none() {
        return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
    } else if !has_share_groups(image) {
        return Err(ErrorCode::UNSUPPORTED_VERSION);
    }
    caller.check(operation, Group::new(id))
}

/// The message of an error; `None` without one.
pub(super) fn message(error: ErrorCode, group: &str) -> Option<StrBytes> {
    Some(match error {
        ErrorCode::NONE => return None,
        ErrorCode::GROUP_ID_NOT_FOUND => text(format!("Group {group} not found, or not a share group.")),
        ErrorCode::INVALID_REQUEST => text(format!(
            "A share group has at most {SHARE_TOPICS_MAX} topics and {SHARE_PARTITIONS_MAX} partitions. Delete the offsets of \
             unused topics, or use another group."
        )),
        ErrorCode::UNSUPPORTED_VERSION => {
            text("Share groups are not enabled: the feature share.version is 0.")
        }
        ErrorCode::GROUP_AUTHORIZATION_FAILED => text("Group authorization failed."),
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => text("Topic authorization failed."),
        ErrorCode::INVALID_GROUP_ID => text("The group id is invalid."),
        ErrorCode::NON_EMPTY_GROUP => text("The group is not empty."),
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => text("This server does not host this topic-partition."),
        ErrorCode::GROUP_MAX_SIZE_REACHED => text("The share group has group.share.max.size members."),
        ErrorCode::FENCED_MEMBER_EPOCH | ErrorCode::UNKNOWN_MEMBER_ID => {
            text("The member must abandon its partitions and join again.")
        }
        other => text(other.to_string()),
    })
}
