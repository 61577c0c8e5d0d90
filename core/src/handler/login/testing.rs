//! A node with SASL on all listeners, and the client's side of its logins.

use std::{net::IpAddr, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_protocol::{
    apis::ApiKey,
    bodies::{self, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, text},
};

use crate::{
    broker::{Broker, security::Security},
    handler::{
        Handlers,
        testing::{self, LIMITS, Peer},
    },
    ids::TopicId,
    metadata::{
        Image,
        command::SecurityProtocol,
        image::Partition,
        security::{ScramMechanism::Sha256, SecurityMetadata},
    },
    security::{
        Properties, Secret,
        audit::{Audit, Event},
        sasl::scram,
    },
};

pub(super) const ALICE: &str = "\0alice\0swordfish";
const SETTINGS: &str = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,OAUTHBEARER
java.security.auth.login.config=KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required \
    user_alice=swordfish user_node-2=swordfish; };
sasl.oauthbearer.jwks.endpoint.url=file:unused
sasl.oauthbearer.expected.audience=a
sasl.oauthbearer.expected.issuer=i
delegation.token.secret.key=swordfish";

pub(super) struct Node {
    pub(super) handlers: Arc<Handlers>,
    events: Arc<Events>,
}

#[derive(Default)]
struct Events(Mutex<Vec<String>>);

impl Audit for Events {
    fn record(&self, _: IpAddr, event: Event<'_>) {
        self.0.lock().push(format!("{event:?}"));
    }
}

impl Node {
    /// An unfenced broker with the SCRAM user alice.
    pub(super) fn joined(extra: &str) -> Self {
        let node = Self::without_image(SecurityProtocol::SaslPlaintext, extra);
        node.load_image(true);
        node
    }

    pub(super) fn without_image(protocol: SecurityProtocol, extra: &str) -> Self {
        let (open, events) = (testing::broker(), Arc::new(Events::default()));
        let mut config = open.config.clone();
        for listener in &mut config.listeners {
            listener.protocol = protocol;
        }
        let properties: Properties =
            SETTINGS.lines().chain(extra.lines()).filter_map(|line| line.split_once('=')).collect();
        let security = Security::read(&config, &properties).unwrap().with_audit(events.clone());
        Self {
            handlers: Handlers::with_limits(
                Broker::with_security(config, security, open.runtime.clone()),
                LIMITS,
            ),
            events,
        }
    }

    pub(super) fn load_image(&self, has_joined: bool) {
        let broker = &self.handlers.broker;
        let incarnation = if has_joined { broker.incarnation } else { uuid::Uuid::nil() };
        broker.publish(Arc::new(testing::image(
            incarnation,
            TopicId(broker.incarnation),
            &Partition::default(),
            0,
        )));
        self.set_password("alice", "swordfish");
    }

    pub(super) fn set_password(&self, user: &str, password: &str) {
        let salted = scram::salted_password(Sha256, password, b"salt", 4096);
        self.change(|metadata| {
            metadata.users.set(user, Sha256, Some(scram::credential(Sha256, &salted, b"salt", 4096)))
        });
    }

    pub(super) fn change(&self, change: impl FnOnce(&mut SecurityMetadata)) {
        let mut image = Image::clone(&self.handlers.broker.image());
        change(Arc::make_mut(&mut image.security));
        self.handlers.broker.publish(Arc::new(image));
    }

    pub(super) fn connect(&self) -> Peer {
        Peer::connect(&self.handlers, "PLAINTEXT")
    }

    pub(super) async fn sleep(&self, seconds: u64) {
        self.handlers.broker.runtime.clock.sleep(Duration::from_secs(seconds)).await;
    }

    /// Checks the events since the last call.
    #[track_caller]
    pub(super) fn assert_events(&self, expected: &[&str]) {
        let events = std::mem::take(&mut *self.events.0.lock());
        let matches = |(event, part): (&String, &&str)| event.contains(part) && !event.contains("swordfish");
        assert!(events.len() == expected.len() && events.iter().zip(expected).all(matches), "{events:?}");
    }
}

/// `None` stands for a closed connection.
impl Peer {
    pub(super) async fn handshake(&mut self, mechanism: &str, version: i16) -> i16 {
        self.call(&SaslHandshakeRequest::default().with_mechanism(text(mechanism)), version).await.error_code
    }

    pub(super) async fn authenticate(&mut self, message: &str) -> Option<SaslAuthenticateResponse> {
        self.send(ApiKey::SASL_AUTHENTICATE, 1, 0, &authenticate_body(message)).await;
        Some(bodies::decode_response::<SaslAuthenticateRequest>(self.receive().await?.slice(4..), 1).unwrap())
    }

    pub(super) async fn plain(&mut self, message: &str) -> SaslAuthenticateResponse {
        assert_eq!(self.handshake("PLAIN", 1).await, 0);
        self.authenticate(message).await.unwrap()
    }

    pub(super) async fn scram(
        &mut self,
        user: &str,
        password: &str,
        is_token: bool,
    ) -> Option<SaslAuthenticateResponse> {
        assert_eq!(self.handshake(Sha256.name(), 1).await, 0);
        let client = scram::Client::new(Sha256, user, is_token, "nonce");
        let first = self.authenticate(&client.first_message()).await?.auth_bytes;
        let (last, _) =
            client.final_message(str::from_utf8(&first).unwrap(), &Secret::new(password)).unwrap();
        self.authenticate(&last).await
    }

    pub(super) async fn is_served(&mut self) -> bool {
        self.send(ApiKey::METADATA, 1, 0, &[0; 4]).await;
        self.receive().await.is_some()
    }
}

pub(super) fn authenticate_body(message: &str) -> Vec<u8> {
    [&(message.len() as i32).to_be_bytes(), message.as_bytes()].concat()
}
