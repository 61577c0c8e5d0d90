//! The ids of groups and their members.

use std::sync::Arc;

pub type GroupId = Arc<str>;

/// The id of a member. Empty if the member has none yet.
pub type MemberId = Arc<str>;

/// `group.instance.id` of a static member (KIP-345).
pub type InstanceId = Arc<str>;
