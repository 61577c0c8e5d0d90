//! The fields that the requests of group members have in common.

use std::{sync::Arc, time::Duration};

use quorate_protocol::bodies::StrBytes;

use crate::{coordinator::group::request::MemberIdentity, handler::request::ConnectionContext};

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
