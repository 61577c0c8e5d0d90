//! The checks of the group and the member of a request.

use std::sync::{Arc, atomic::Ordering};

use quorate_protocol::{
    bodies::{StrBytes, share_fetch_request::FetchTopic},
    errors::ErrorCode,
};

use crate::{
    broker::share::{
        SharePartitions,
        sessions::{SESSION_PARTITIONS_MAX, SessionKey},
    },
    handler::{
        handlers::Handlers,
        request::{ConnectionContext, Request},
    },
    metadata::version,
    partition::share::Member,
    security::{
        Principal,
        authorizer::{Operation, ResourceType},
    },
};

/// The length of a UUID, in UTF-16 units.
const MEMBER_ID_LENGTH_MAX: usize = 36;

/// Returns the key of the sender's session, if it may read the group. Membership and assignment are not checked, as in Kafka.
pub(super) fn check<'h>(
    handlers: &'h Handlers,
    context: &ConnectionContext,
    request: &Request,
    (group, member): (Option<&StrBytes>, Option<&StrBytes>),
    topics: &[FetchTopic],
) -> Result<(&'h Arc<SharePartitions>, SessionKey), ErrorCode> {
    let image = handlers.broker.image();
    // A node that starts has no sessions, and the client opens a new one after this error.
    let cache = handlers.broker.share_partitions().filter(|_| image.bootstrap.is_some());
    let cache = cache.ok_or(ErrorCode::SHARE_SESSION_NOT_FOUND)?;
    if !version::has_share_groups(&image) {
        return Err(ErrorCode::UNSUPPORTED_VERSION);
    }
    let group = group.ok_or(ErrorCode::INVALID_REQUEST)?.as_str();
    request.caller.check(Operation::Read, (ResourceType::Group, group))?;
    let member = member.filter(|id| (1..=MEMBER_ID_LENGTH_MAX).contains(&id.encode_utf16().count()));
    let member = member.ok_or(ErrorCode::INVALID_REQUEST)?;
    // A request may replace all partitions of its session, and acknowledge records of the previous ones.
    if topics.iter().map(|topic| topic.partitions.len()).sum::<usize>() > 2 * SESSION_PARTITIONS_MAX {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let member = Member::new(member, context.principal().map_or("", Principal::as_str));
    Ok((cache, SessionKey { group: group.into(), member }))
}

/// Ends the share sessions of a connection, and releases their records.
pub(in crate::handler) fn connection_closed(handlers: &Handlers, context: &ConnectionContext) {
    if context.has_share_session.load(Ordering::Relaxed)
        && let Some(cache) = handlers.broker.share_partitions()
    {
        cache.connection_closed(context.number);
    }
}
