//! The fields and checks that the requests of group members have in common.

use std::{sync::Arc, time::Duration};

use crate::{
    broker::Broker,
    coordinator::group::request::{Call, MemberIdentity},
    handler::request::ConnectionContext,
    protocol::{bodies::StrBytes, errors::ErrorCode},
};

pub(super) fn identity(member: &StrBytes, instance: Option<&StrBytes>) -> MemberIdentity {
    MemberIdentity { member: (**member).into(), instance: instance.map(|instance| (**instance).into()) }
}

/// The address of a client. Kafka's tools expect the form of Java's InetAddress.
pub(super) fn client_host(context: &ConnectionContext) -> Arc<str> {
    format!("/{}", context.peer.ip()).into()
}

pub(super) fn milliseconds(value: i32) -> Duration {
    Duration::from_millis(u64::try_from(value).unwrap_or(0))
}

impl Broker {
    /// Calls the coordinator of a group whose id must not be empty.
    pub(super) async fn call_named_group<C: Call>(
        &self,
        group: &str,
        request: C,
    ) -> Result<C::Response, ErrorCode> {
        if group.is_empty() {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        self.call_group(group, request).await
    }
}
