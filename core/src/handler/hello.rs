//! Hello (key 32000): identifies the node that opened an internal connection. It is served on internal listeners
//! only. There is no authentication yet: access to these listeners has to be restricted by the network.

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, Request, Response},
};
use crate::{
    broker::controller::service,
    ids::{BrokerEpoch, NodeId},
    protocol::{
        apis::{
            ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait,
        },
        errors::ErrorCode,
        internal::{ConnectionPurpose, HelloRequest},
    },
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::HELLO,
    versions: 0..=0,
    listeners: ListenerPurposes::NODES,
    permission: Permission::Cluster(ClusterOperation::ClusterAction),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Immediate(handle),
};

/// Checks the peer's identity and stores it for the connection.
fn handle(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: &Request,
) -> Result<Response, CloseReason> {
    let hello = HelloRequest::decode(&request.body)?;
    let mut response = service::hello(&handlers.broker, &hello);
    if let (true, Some((error, message))) = (response.error.is_none(), problem(handlers, context, &hello)) {
        response.error = error;
        response.message = Some(message);
    }
    if response.error.is_none() && context.hello.set(hello).is_err() {
        return Err(CloseReason("second Hello on a connection".to_owned()));
    }
    Ok(request.respond_raw(&response, |buffer| response.encode(buffer)))
}

fn problem(
    handlers: &Handlers,
    context: &ConnectionContext,
    hello: &HelloRequest,
) -> Option<(ErrorCode, String)> {
    let replication = hello.purpose == ConnectionPurpose::Replication;
    let wanted = if replication { ListenerPurposes::INTER_BROKER } else { ListenerPurposes::CONTROLLER };
    if !context.purposes.intersects(wanted) {
        let message = format!("listener {} does not serve this purpose", context.listener);
        return Some((ErrorCode::CLUSTER_AUTHORIZATION_FAILED, message));
    }
    if hello.node == handlers.broker.node() && hello.incarnation != handlers.broker.incarnation {
        let message = format!("both nodes have the id {}", hello.node);
        return Some((ErrorCode::DUPLICATE_BROKER_REGISTRATION, message));
    }
    if replication { registered(handlers, hello.node, hello) } else { None }
}

/// Checks that the peer is the registered process of its node id. A registration that this node's image does not
/// contain yet is accepted, as is an older one: the partition compares broker epochs.
fn registered(handlers: &Handlers, node: NodeId, hello: &HelloRequest) -> Option<(ErrorCode, String)> {
    if hello.broker_epoch == BrokerEpoch::NONE {
        return Some((ErrorCode::BROKER_ID_NOT_REGISTERED, format!("node {node} is not registered")));
    }
    let image = handlers.broker.image();
    let own = image.brokers.get(&node)?;
    let same = own.incarnation == hello.incarnation || own.epoch < hello.broker_epoch;
    (!same).then(|| (ErrorCode::STALE_BROKER_EPOCH, format!("another process is registered as node {node}")))
}
