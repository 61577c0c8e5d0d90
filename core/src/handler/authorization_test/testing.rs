//! A cluster with an authorizer, and requests in the names of its users.

use std::{cell::RefCell, net::IpAddr, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use quorate_protocol::{
    apis::ApiKey,
    bodies::{
        ShareFetchRequest, StreamsGroupHeartbeatRequest,
        streams_group_heartbeat_request::{Subtopology, Topology},
        text,
    },
    fetch::{FetchPartition, FetchRequest},
    header,
    offset_commit::{OffsetCommitPartition, OffsetCommitRequest},
    offset_fetch::{OffsetFetchGroup, OffsetFetchRequest},
    produce::{ProducePartition, ProduceRequest},
    topics::TopicRef,
};

use crate::{
    broker::{
        Broker,
        cluster_test::{SimulatedCluster, live},
        security::Security,
    },
    handler::{ConnectionContext, Handlers, find_api, serve_with_context, testing::Peer},
    ids::{Offset, TopicId},
    metadata::{
        command::{Command, SecurityProtocol},
        security::{Acl, AclList, Host, Operation, PatternType, PermissionType, ResourceType},
    },
    runtime::Connection,
    security::{
        Principal, Properties,
        audit::{Audit, Event},
    },
};

/// Builds a message from its default. `field[…]` adds an element to a list.
macro_rules! message {
    (@set $to:ident;) => {};
    (@set $to:ident; $field:ident = $value:expr $(, $($rest:tt)*)?) => {
        $to.$field = $value;
        message!(@set $to; $($($rest)*)?);
    };
    (@set $to:ident; $field:ident[$($inner:tt)*] $(, $($rest:tt)*)?) => {
        $to.$field.push(Default::default());
        let _element = $to.$field.last_mut().unwrap();
        message!(@set _element; $($inner)*);
        message!(@set $to; $($($rest)*)?);
    };
    ($type:ident { $($fields:tt)* }) => {{
        let mut _message = quorate_protocol::bodies::$type::default();
        message!(@set _message; $($fields)*);
        _message
    }};
}
pub(super) use message;

/// An operation on a resource.
pub(super) type Right = (Operation, ResourceType, &'static str);

thread_local! {
    /// The denials and grants of all nodes of a test.
    pub(super) static AUDITED: RefCell<Vec<String>> = RefCell::default();
}

struct TestAudit;

impl Audit for TestAudit {
    fn record(&self, _: IpAddr, event: Event<'_>) {
        let (verb, access) = match event {
            Event::Denial(access) => ("may not", access),
            Event::Grant(access) => ("may", access),
            _ => return,
        };
        let line = format!("{} {verb} {} {}", access.principal.name(), access.operation, access.resource);
        AUDITED.with_borrow_mut(|lines| lines.push(line));
    }
}

/// The nodes are anonymous super users.
pub(super) fn security(more: &[(&str, &str)]) -> Security {
    let configs = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:admin;User:ANONYMOUS;User:node-{id}"),
        ("delegation.token.secret.key", "a key of the tests"),
    ];
    let properties: Properties = configs.iter().chain(more).copied().collect();
    let config = &crate::handler::testing::broker().config;
    Security::read(config, &properties).unwrap().with_audit(Arc::new(TestAudit))
}

pub(super) fn acl(user: &str, permission: PermissionType, (operation, resource_type, name): Right) -> Acl {
    let (name, principal, host) = (name.to_owned(), format!("User:{user}"), Host::any());
    Acl { resource_type, name, pattern_type: PatternType::Literal, principal, host, operation, permission }
}

/// Three nodes with the topics `orders` and `payroll`.
pub(in crate::handler) struct Secured {
    pub(in crate::handler) cluster: SimulatedCluster,
    handlers: Vec<Arc<Handlers>>,
}

impl Secured {
    pub(in crate::handler) async fn start() -> Self {
        let mut cluster = SimulatedCluster::new(3);
        cluster.security = |_| security(&[]);
        for node in 1..=3 {
            cluster.start(node).await;
        }
        cluster.until("all brokers run", |image| live(image) == 3).await;
        for topic in ["orders", "payroll"] {
            let request = message!(CreateTopicsRequest { topics[name = text(topic).into(), num_partitions = 1, replication_factor = 3] });
            let mut admin = connect(&Handlers::new(cluster.broker(1).clone()), "INTERNAL", "admin");
            assert_eq!(admin.call(&request, 7).await.topics[0].error_code, 0);
        }
        let handlers = (1..=3).map(|node| Handlers::new(cluster.broker(node).clone())).collect();
        let secured = Self { cluster, handlers };
        secured.settle().await;
        secured
    }

    pub(super) async fn settle(&self) {
        self.cluster.clock.sleep(Duration::from_secs(2)).await;
    }

    pub(super) fn controller(&self) -> &Arc<Broker> {
        self.cluster.broker(self.cluster.controller())
    }

    pub(in crate::handler) async fn add(&self, user: &str, permission: PermissionType, rights: &[Right]) {
        let acls: Vec<Acl> = rights.iter().map(|right| acl(user, permission, *right)).collect();
        let (controller, entry) =
            (self.controller(), Command::CreateAcls(AclList::from_iter(&acls)).to_entry());
        let (epoch, count) = (controller.image().epoch, controller.image().security.acls.len() + acls.len());
        controller.consensus().unwrap().propose(epoch, entry).await.unwrap();
        self.cluster.until("all nodes have the ACLs", |image| image.security.acls.len() == count).await;
    }

    pub(in crate::handler) fn connect(&self, node: i32, listener: &str, user: &str) -> Peer {
        connect(&self.handlers[node as usize - 1], listener, user)
    }

    /// Connects to the leader of `orders`.
    pub(super) fn client(&self, user: &str) -> Peer {
        let leader = self.controller().image().topic("orders").unwrap().partition(0).unwrap().leader;
        self.connect(leader.0, "INTERNAL", user)
    }

    /// Connects to the coordinator of the group `g`.
    pub(super) async fn member(&self, user: &str) -> Peer {
        let request = message!(FindCoordinatorRequest { key = text("g") });
        let found = self.client(user).call(&request, 3).await;
        assert_eq!(found.error_code, 0);
        self.settle().await;
        self.connect(found.node_id.0, "INTERNAL", user)
    }
}

/// A connection of a user with a client certificate.
pub(super) fn connect(handlers: &Arc<Handlers>, listener: &str, user: &str) -> Peer {
    let (near, far) = tokio::io::duplex(64 << 10);
    let mut listener = handlers.broker.config.listener(listener).unwrap().clone();
    listener.protocol = SecurityProtocol::Ssl;
    let context = Arc::new(ConnectionContext::new(&listener, "10.0.0.1:9".parse().unwrap()));
    context.set_principal(Principal::user(user));
    let (handlers, tasks) = (handlers.clone(), handlers.broker.runtime.tasks.clone());
    tasks.clone().spawn(async move {
        serve_with_context(handlers, tasks, Connection::Memory(near), context, &listener).await;
    });
    Peer(far)
}

impl Peer {
    /// Returns the body of the response; `None` if the connection was closed.
    pub(super) async fn exchange(
        &mut self,
        key: ApiKey,
        version: i16,
        encode: impl FnOnce(&mut BytesMut),
    ) -> Option<Bytes> {
        let mut body = BytesMut::new();
        encode(&mut body);
        self.send(key, version, 1, &body).await;
        let flexible = find_api(key).unwrap().has_flexible_response_header(version);
        Some(header::read_response(self.receive().await?, flexible).unwrap().2)
    }
}

pub(super) fn named(topic: &str) -> TopicRef {
    TopicRef::Name(text(topic))
}

pub(super) fn produce(topic: TopicRef, records: Bytes) -> ProduceRequest {
    let partitions = [ProducePartition { topic, index: 0, records: Some(records) }].into_iter().collect();
    ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 5000, partitions }
}

pub(super) fn fetch(topic: TopicRef) -> FetchRequest {
    FetchRequest {
        partitions: vec![FetchPartition::new(topic, 0, Offset(0), 1 << 20)],
        ..FetchRequest::default()
    }
}

pub(super) fn offset_commit(topic: TopicRef) -> OffsetCommitRequest {
    let topics =
        vec![(topic, vec![OffsetCommitPartition { index: 0, offset: 1, leader_epoch: -1, metadata: None }])];
    let (group, member) = (text("g"), text(""));
    OffsetCommitRequest { group, generation: -1, member, instance: None, retention_ms: -1, topics }
}

pub(super) fn offset_fetch(topic: Option<TopicRef>) -> OffsetFetchRequest {
    let topics = topic.map(|topic| vec![(topic, vec![0])]);
    let group = OffsetFetchGroup { group: text("g"), member: None, member_epoch: -1, topics };
    OffsetFetchRequest { groups: vec![group], require_stable: false }
}

/// Opens a share session for partition 0.
pub(super) fn share_fetch(topic: TopicId) -> ShareFetchRequest {
    message!(ShareFetchRequest {
        group_id = Some(text("g")), member_id = Some(text("member")), max_records = 10, batch_size = 10,
        topics[topic_id = topic.0, partitions[]]
    })
}

pub(super) fn streams_join(source: &str) -> StreamsGroupHeartbeatRequest {
    let subtopology =
        Subtopology::default().with_subtopology_id(text("0")).with_source_topics(vec![text(source)]);
    message!(StreamsGroupHeartbeatRequest {
        group_id = text("g"), member_id = text("member"), process_id = Some(text("process")), rebalance_timeout_ms = 60_000,
        topology = Some(Topology::default().with_subtopologies(vec![subtopology])),
        active_tasks = Some(Vec::new()), standby_tasks = Some(Vec::new()), warmup_tasks = Some(Vec::new())
    })
}
