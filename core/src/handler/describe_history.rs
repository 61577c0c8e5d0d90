//! DescribeHistory (key 32017): the samples of the last minutes. Each part needs the permission of its current values.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    history::{DescribeHistoryRequest, DescribeHistoryResponse, TopicLags},
};

use super::{
    handlers::{Handler, Handlers},
    history::History,
    partitions::find_named_topic,
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
};
use crate::security::authorizer::{Caller, Cluster, Operation, ResourceType};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_HISTORY,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the cluster for the node, on the topic, and on the group"),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Deferred(begin),
};

impl Handlers {
    /// Lets clients read `history` by DescribeHistory. Only the first call has an effect.
    pub fn expose_history(&self, history: Arc<dyn History>) {
        self.history.get_or_init(|| history);
    }
}

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DescribeHistoryRequest = request.decode()?;
    let respond = move |handlers: &Arc<Handlers>, request: &Request| {
        let described = describe(handlers, &request.caller, &requested);
        request.respond(&described.unwrap_or_else(|error| DescribeHistoryResponse::failed(error, "")))
    };
    Ok(PendingResponse::later(handlers.clone().on_other_thread(context.clone(), request, respond)))
}

/// A process that keeps no history has no samples.
fn describe(
    handlers: &Handlers,
    caller: &Caller,
    requested: &DescribeHistoryRequest,
) -> Result<DescribeHistoryResponse, ErrorCode> {
    let (history, mut response) = (handlers.history.get(), DescribeHistoryResponse::default());
    if requested.include_node {
        caller.check(Operation::Describe, Cluster)?;
        response.node = history.map(|history| history.of_node()).unwrap_or_default();
    }
    if let Some(name) = &requested.topic {
        match find_named_topic(&handlers.broker.image_arc(), caller, Operation::Describe, name) {
            Ok(topic) => {
                response.topic = history.map(|history| history.of_topic(topic.id)).unwrap_or_default()
            }
            Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {}
            Err(error) => return Err(error),
        }
    }
    if let Some(group) = &requested.group {
        caller.check(Operation::Describe, (ResourceType::Group, group.as_str()))?;
        for (topic, samples) in history.map(|history| history.of_group(group)).unwrap_or_default() {
            if caller.filter(Operation::Describe, (ResourceType::Topic, topic.as_str())).is_some() {
                let mut lags = TopicLags::default();
                (lags.topic, lags.samples) = (topic, samples);
                response.lags.push(lags);
            }
        }
    }
    Ok(response)
}
