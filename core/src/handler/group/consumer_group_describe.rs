//! ConsumerGroupDescribe (KIP-848, KIP-1099): the epochs, members and assignments of consumer groups.

use std::{collections::BTreeSet, sync::Arc};

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId, WithNulls as _,
        consumer_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions},
        text, topic_name,
    },
    errors::ErrorCode,
};

use super::{coordinator::Group, member::named_topics};
use crate::{
    controller::distinct,
    coordinator::group::request::{DescribeConsumerGroup, DescribedConsumerMember},
    handler::{
        authorized_operations,
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    ids::PartitionId,
    metadata::Image,
    security::authorizer::{Caller, Operation},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::CONSUMER_GROUP_DESCRIBE,
    versions: 0..=1,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the group and the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The first version with the protocol of each member (KIP-1099).
const MEMBER_TYPE: i16 = 1;

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: ConsumerGroupDescribeRequest = request.decode()?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let mut groups = Vec::with_capacity(requested.group_ids.len());
        for group in distinct(requested.group_ids, Clone::clone) {
            let described = describe(&handlers, &request.caller, group, request.version).await;
            let operations = authorized_operations::of(
                &request.caller,
                &described.group_id,
                requested.include_authorized_operations && described.error_code == 0,
            );
            groups.push(described.with_authorized_operations(operations));
        }
        request.respond(&ConsumerGroupDescribeResponse::default().with_groups(groups))
    }))
}

async fn describe(handlers: &Handlers, caller: &Caller, id: GroupId, version: i16) -> DescribedGroup {
    let found = match caller.check(Operation::Describe, Group::new(&id)) {
        Ok(group) => handlers.call_named_group(&group, DescribeConsumerGroup { group: group.id() }).await,
        Err(error) => Err(error),
    };
    let described = DescribedGroup::with_nulls();
    let group = match found {
        Ok(group) => group,
        Err(error) => {
            let is_missing = error == ErrorCode::GROUP_ID_NOT_FOUND;
            let message =
                is_missing.then(|| text(format!("Group {} not found, or not a consumer group.", &**id)));
            return described.with_group_id(id).with_error_code(error.0).with_error_message(message);
        }
    };
    let image = handlers.broker.image_arc();
    let members = group.members.into_iter().map(|found| member(&image, caller, found, version));
    let members = match members.collect() {
        Ok(members) => members,
        Err(ErrorCode(error)) => {
            let message = text("The group is assigned a topic that this principal may not describe.");
            return described.with_group_id(id).with_error_code(error).with_error_message(Some(message));
        }
    };
    described
        .with_group_id(id)
        .with_group_state(text(group.state))
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.assignment_epoch)
        .with_assignor_name(text(group.assignor))
        .with_members(members)
}

fn member(
    image: &Image,
    caller: &Caller,
    member: DescribedConsumerMember,
    version: i16,
) -> Result<Member, ErrorCode> {
    let shared = |name: Option<Arc<str>>| name.map(|name| text(&*name));
    let mut described = Member::with_nulls()
        .with_member_id(text(&*member.member))
        .with_instance_id(shared(member.instance))
        .with_rack_id(shared(member.rack))
        .with_member_epoch(member.epoch)
        .with_client_id(text(&*member.client_id))
        .with_client_host(text(&*member.client_host))
        .with_subscribed_topic_names(member.topics.iter().map(|name| topic_name(&**name)).collect())
        .with_subscribed_topic_regex(Some(shared(member.regex).unwrap_or_default()))
        .with_assignment(assignment(image, caller, &member.assigned)?)
        .with_target_assignment(assignment(image, caller, &member.target)?);
    if version >= MEMBER_TYPE {
        described.member_type = i8::from(!member.is_classic);
    }
    Ok(described)
}

fn assignment(
    image: &Image,
    caller: &Caller,
    partitions: &BTreeSet<PartitionId>,
) -> Result<Assignment, ErrorCode> {
    let topics = named_topics(image, caller, partitions)?.into_iter().map(|(id, name, indexes)| {
        TopicPartitions::default().with_topic_id(id.0).with_topic_name(name).with_partitions(indexes)
    });
    Ok(Assignment::default().with_topic_partitions(topics.collect()))
}
