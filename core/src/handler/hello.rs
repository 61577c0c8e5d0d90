//! Hello (key 32000): identifies the node that opened an internal connection. It is served on internal listeners
//! only. Replica fetches and requests to the controller must name the node of their connection's Hello.

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    internal::{ConnectionPurpose, HelloRequest, HelloResponse},
};
use uuid::Uuid;

use super::{
    handlers::{Handler, Handlers},
    password_hashes::may_read_log,
    request::{CloseReason, ConnectionContext, Request, Response},
};
use crate::{
    broker::controller::service,
    ids::{BrokerEpoch, NodeId},
    security::{
        Principal,
        audit::{Access, Event},
        authorizer::{Cluster, Operation, Resource as _},
    },
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::HELLO,
    versions: 0..=0,
    listeners: ListenerPurposes::NODES,
    permission: Permission::Cluster(ClusterOperation::ClusterAction),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Guarded(&Handler::Immediate(handle), denied),
};

pub(super) const NOT_A_NODE: &str = "the principal of the node lacks ClusterAction: add it to super.users";

/// Checks the peer's identity and stores it for the connection.
fn handle(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: &Request,
) -> Result<Response, CloseReason> {
    let hello = HelloRequest::decode(&request.body)?;
    if !may_claim(handlers, context, hello.node) {
        let message = format!("quorate.node.principal names another principal for node {}", hello.node);
        return Ok(refused(request, message));
    }
    // Observe checks this too, but cannot tell the peer why it fails.
    if hello.purpose == ConnectionPurpose::Observe && !may_read_log(handlers, context) {
        audit_denial(handlers, context, ApiKey::HELLO, Operation::ClusterAction, rule_for_hashes(handlers));
        return denied(request);
    }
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

fn may_claim(handlers: &Handlers, context: &ConnectionContext, node: NodeId) -> bool {
    let may_claim = handlers.broker.security.may_claim_node(&principal(context), node);
    if !may_claim {
        let rule = format!("quorate.node.principal of node {node}");
        audit_denial(handlers, context, ApiKey::HELLO, Operation::ClusterAction, Some(&rule));
    }
    may_claim
}

fn principal(context: &ConnectionContext) -> Principal {
    context.principal().cloned().unwrap_or_else(Principal::anonymous)
}

/// The rule that keeps the password hashes from a peer; `None` if an ACL would permit it.
pub(super) fn rule_for_hashes(handlers: &Handlers) -> Option<&'static str> {
    handlers.broker.security.authorizer().is_none().then_some("super.users, which lacks the principal")
}

/// Records the denial of an operation on the cluster that the authorizer has allowed.
pub(super) fn audit_denial(
    handlers: &Handlers,
    context: &ConnectionContext,
    api: ApiKey,
    operation: Operation,
    rule: Option<&str>,
) {
    let access = Access {
        principal: &principal(context),
        api,
        operation: operation.name(),
        resource_type: Cluster.resource_type().name(),
        resource: Cluster.name(),
        rule,
        image_index: handlers.broker.image().index.0,
    };
    handlers.broker.security.audit(context.peer.ip(), Event::Denial(access));
}

fn problem(
    handlers: &Handlers,
    context: &ConnectionContext,
    hello: &HelloRequest,
) -> Option<(ErrorCode, String)> {
    let is_inter_broker =
        matches!(hello.purpose, ConnectionPurpose::Replication | ConnectionPurpose::Transactions);
    let wanted = if is_inter_broker { ListenerPurposes::INTER_BROKER } else { ListenerPurposes::CONTROLLER };
    if !context.purposes.intersects(wanted) {
        let message = format!("listener {} does not serve this purpose", context.listener);
        return Some((ErrorCode::CLUSTER_AUTHORIZATION_FAILED, message));
    }
    if hello.node == handlers.broker.node() && hello.incarnation != handlers.broker.incarnation {
        let message = format!("both nodes have the id {}", hello.node);
        return Some((ErrorCode::DUPLICATE_BROKER_REGISTRATION, message));
    }
    if is_inter_broker { registered(handlers, hello.node, hello) } else { None }
}

/// Checks that the peer is the registered process of its node id. A follower may have a registration that this node's image does
/// not contain yet: the partition compares broker epochs. A peer that writes must wait, because it may belong to a copy of the cluster.
fn registered(handlers: &Handlers, node: NodeId, hello: &HelloRequest) -> Option<(ErrorCode, String)> {
    if hello.broker_epoch == BrokerEpoch::NONE {
        return Some((ErrorCode::BROKER_ID_NOT_REGISTERED, format!("node {node} is not registered")));
    }
    let image = handlers.broker.image();
    let may_be_later = hello.purpose == ConnectionPurpose::Replication;
    let same = image.brokers.get(&node).map_or(may_be_later, |own| {
        own.incarnation == hello.incarnation || (may_be_later && own.epoch < hello.broker_epoch)
    });
    (!same).then(|| (ErrorCode::STALE_BROKER_EPOCH, format!("another process is registered as node {node}")))
}

fn denied(request: &Request) -> Result<Response, CloseReason> {
    Ok(refused(request, NOT_A_NODE.to_owned()))
}

/// The response identifies neither this node nor its cluster.
fn refused(request: &Request, message: String) -> Response {
    let response = HelloResponse {
        error: ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
        message: Some(message),
        cluster: Uuid::nil(),
        node: NodeId::NONE,
        incarnation: Uuid::nil(),
    };
    request.respond_raw(&response, |buffer| response.encode(buffer))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{
        handler::testing::{Bench, Peer},
        metadata::image::{DurabilityLevel, Image},
    };

    #[tokio::test]
    async fn a_broker_whose_registration_is_unknown_may_fetch_and_may_not_write() {
        let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
        let hello =
            async |node, purpose| Peer::connect(&bench.handlers, "INTERNAL").hello(node, purpose).await;
        assert_eq!(hello(2, ConnectionPurpose::Transactions).await, ErrorCode::NONE);
        let mut image = Image::clone(&bench.handlers.broker.image());
        let earlier = Arc::make_mut(image.brokers.get_mut(&NodeId(2)).unwrap());
        (earlier.epoch, earlier.incarnation) = (BrokerEpoch(1), Uuid::nil());
        bench.handlers.broker.publish(Arc::new(image));
        for node in [2, 3] {
            assert_eq!(hello(node, ConnectionPurpose::Replication).await, ErrorCode::NONE);
            assert_eq!(hello(node, ConnectionPurpose::Transactions).await, ErrorCode::STALE_BROKER_EPOCH);
        }
    }
}
