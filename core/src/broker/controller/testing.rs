//! Clients with a principal, for the tests of forwarded requests.

use std::time::Duration;

use quorate_protocol::{
    apis::ApiKey,
    bodies::{
        self, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, RequestBody,
        create_partitions_request::CreatePartitionsTopic, create_topics_request::CreatableTopic,
        delete_topics_request::DeleteTopicState, topic_name,
    },
    client::Client,
    errors::ErrorCode,
    header::InternalFields,
    response_errors::ResponseErrors,
    schemas,
};

use crate::{
    broker::cluster_test::SimulatedCluster,
    handler::{self, ConnectionContext, Handlers},
    runtime::Connection,
    security::Principal,
};

pub(super) const TIMEOUT: Duration = Duration::from_secs(200);
/// The address of every client, which is that of no node.
pub(super) const ADDRESS: &str = "127.0.0.9";

/// A connection in memory, with the client id "app".
pub(super) struct User(pub(super) Client);

impl User {
    pub(super) fn connect(cluster: &SimulatedCluster, node: i32, listener: &str, name: &str) -> Self {
        let (broker, tasks) = (cluster.broker(node), &cluster.nodes[&node].connections);
        let listener = broker.config.listener(listener).unwrap().clone();
        let context = ConnectionContext::new(&listener, format!("{ADDRESS}:9").parse().unwrap());
        context.set_principal(Principal::user(name));
        let ((near, far), handlers, scope) =
            (tokio::io::duplex(1 << 16), Handlers::new(broker.clone()), tasks.clone());
        tasks.spawn(async move {
            handler::serve_with_context(handlers, scope, Connection::Memory(near), context.into(), &listener)
                .await;
        });
        Self(Client::over(Connection::Memory(far), tasks, cluster.clock.clone(), ("node", "app")))
    }

    pub(super) async fn call<R: RequestBody>(&self, request: R) -> R::Response {
        self.call_in(request, bodies::newest_version::<R>()).await
    }

    pub(super) async fn call_in<R: RequestBody>(&self, request: R, version: i16) -> R::Response {
        let schema = schemas::find(ApiKey(R::KEY)).unwrap();
        let write = |buffer: &mut _| bodies::encode(buffer, &request, schema.key, version);
        let (_, body) =
            self.0.send(schema, version, InternalFields::default(), write, TIMEOUT).await.unwrap();
        bodies::decode_response::<R>(body, version).unwrap()
    }

    /// Returns all error codes of the response.
    pub(super) async fn codes<R: RequestBody<Response: ResponseErrors>>(&self, request: R) -> Vec<ErrorCode> {
        let mut codes = Vec::new();
        self.call(request).await.for_each_code(&mut |code| codes.push(code));
        codes
    }
}

pub(super) fn create(names: &[&str], partitions: i32) -> CreateTopicsRequest {
    let topic = CreatableTopic::default().with_num_partitions(partitions).with_replication_factor(1);
    CreateTopicsRequest::default()
        .with_topics(names.iter().map(|name| topic.clone().with_name(topic_name(*name))).collect())
}

pub(super) fn grow(names: &[&str], count: i32) -> CreatePartitionsRequest {
    let topic = CreatePartitionsTopic::default().with_count(count).with_assignments(None);
    let topics = names.iter().map(|name| topic.clone().with_name(topic_name(*name)));
    CreatePartitionsRequest::default().with_topics(topics.collect()).with_timeout_ms(5000)
}

pub(super) fn delete(names: &[&str]) -> DeleteTopicsRequest {
    let topics = names.iter().map(|name| DeleteTopicState::default().with_name(Some(topic_name(*name))));
    DeleteTopicsRequest::default().with_topics(topics.collect()).with_timeout_ms(5000)
}
