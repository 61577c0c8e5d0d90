//! ShareGroupDescribe (KIP-932): the epochs, members and assignments of share groups.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
        share_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions},
        text, topic_name,
    },
    errors::ErrorCode,
};

use super::{member, share_group};
use crate::{
    controller::distinct,
    coordinator::group::request::{DescribeShareGroup, DescribedShareMember},
    handler::{
        authorized_operations,
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    metadata::Image,
    security::authorizer::{Caller, Operation},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::SHARE_GROUP_DESCRIBE,
    versions: 1..=1,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the group and the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: ShareGroupDescribeRequest = request.decode()?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let mut groups = Vec::with_capacity(requested.group_ids.len());
        for id in distinct(requested.group_ids, Clone::clone) {
            let described = describe(&handlers, &request.caller, &id).await;
            let has_operations = requested.include_authorized_operations && described.is_ok();
            let operations = authorized_operations::of(&request.caller, &id, has_operations);
            let described = described.unwrap_or_else(|error| failed(error, &id));
            groups.push(described.with_group_id(id).with_authorized_operations(operations));
        }
        request.respond(&ShareGroupDescribeResponse::default().with_groups(groups))
    }))
}

async fn describe(handlers: &Handlers, caller: &Caller, id: &GroupId) -> Result<DescribedGroup, ErrorCode> {
    let group = share_group::authorize(&handlers.broker.image(), caller, Operation::Describe, id)?;
    let found = handlers.call_named_group(&group, DescribeShareGroup::new(group.id())).await?;
    let image = handlers.broker.image();
    let members = found.members.into_iter().map(|found| describe_member(&image, caller, found));
    Ok(DescribedGroup::default()
        .with_group_state(text(found.state))
        .with_group_epoch(found.epoch)
        .with_assignment_epoch(found.assignment_epoch)
        .with_assignor_name(text(found.assignor))
        .with_members(members.collect::<Result<_, _>>()?))
}

fn describe_member(image: &Image, caller: &Caller, found: DescribedShareMember) -> Result<Member, ErrorCode> {
    let topics =
        member::named_topics(image, caller, &found.assigned)?.into_iter().map(|(id, name, indexes)| {
            TopicPartitions::default().with_topic_id(id.0).with_topic_name(name).with_partitions(indexes)
        });
    Ok(Member::default()
        .with_member_id(text(&*found.member))
        .with_rack_id(found.rack.map(|rack| text(&*rack)))
        .with_member_epoch(found.epoch)
        .with_client_id(text(&*found.client_id))
        .with_client_host(text(&*found.client_host))
        .with_subscribed_topic_names(found.topics.iter().map(|name| topic_name(&**name)).collect())
        .with_assignment(Assignment::default().with_topic_partitions(topics.collect())))
}

fn failed(error: ErrorCode, id: &str) -> DescribedGroup {
    let message = match error {
        ErrorCode::GROUP_AUTHORIZATION_FAILED | ErrorCode::INVALID_GROUP_ID => None,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
            Some(text("The group is assigned a topic that this principal may not describe."))
        }
        other => share_group::message(other, id),
    };
    DescribedGroup::default().with_error_code(error.0).with_error_message(message)
}
