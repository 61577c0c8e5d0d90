//! Requests to group coordinators: one file for each API. The coordinator's decisions are in `coordinator::group`.

pub(super) mod consumer_group_describe;
pub(super) mod consumer_group_heartbeat;
pub(super) mod delete_groups;
pub(super) mod describe_groups;
pub(super) mod find_coordinator;
pub(super) mod heartbeat;
pub(super) mod join_group;
pub(super) mod leave_group;
pub(super) mod list_groups;
pub(super) mod offset_commit;
pub(super) mod offset_delete;
pub(super) mod offset_fetch;
pub(super) mod sync_group;

use std::{sync::Arc, time::Duration};

use super::request::ConnectionContext;
use crate::{
    broker::Broker,
    coordinator::group::request::{Call, MemberIdentity},
    protocol::{bodies::StrBytes, errors::ErrorCode},
};

fn identity(member: &StrBytes, instance: Option<&StrBytes>) -> MemberIdentity {
    MemberIdentity { member: (**member).into(), instance: instance.map(|instance| (**instance).into()) }
}

/// The address of a client. Kafka's tools expect the form of Java's InetAddress.
fn client_host(context: &ConnectionContext) -> Arc<str> {
    format!("/{}", context.peer.ip()).into()
}

fn milliseconds(value: i32) -> Duration {
    Duration::from_millis(u64::try_from(value).unwrap_or(0))
}

impl Broker {
    /// Calls the coordinator of a group whose id must not be empty.
    async fn call_named_group<C: Call>(&self, group: &str, request: C) -> Result<C::Response, ErrorCode> {
        if group.is_empty() {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        self.call_group(group, request).await
    }
}
