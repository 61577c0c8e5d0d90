//! One login or re-authentication, from the first request to the last response. It records at most one audit event.

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use bytes::Bytes;
use quorate_protocol::{
    apis::{ApiKey, ListenerPurposes},
    bodies::{RequestBody, SaslAuthenticateRequest, SaslHandshakeRequest},
    errors::ErrorCode,
    frame::{Frame, FrameError},
    header,
};

use super::{channel::Channel, credentials::Credentials, responses};
use crate::{
    handler::{
        dispatch,
        handlers::Handlers,
        request::{CloseReason, ConnectionContext, Request, Response},
        startup,
    },
    metadata::command::SecurityProtocol,
    security::{
        audit::Event,
        sasl::{
            EnabledMechanism, Exchange, Failure, Identity, Inputs, ListenerSettings, Mechanism, Session,
            Step,
            kerberos::{self, GSSAPI, Refusal},
            oauth,
        },
    },
};

/// Limits the time for which an unknown peer holds a connection.
const TIMEOUT: Duration = Duration::from_secs(10);
/// A client repeats ApiVersions in an older version, and some probe for the release of the broker.
const API_VERSIONS_MAX: usize = 8;

const AWAITS_CLIENT: &str = "the client has not completed it";
const AWAITS_METADATA: &str = "this node has not loaded the metadata, which has the SCRAM users";
const AWAITS_KEYS: &str = "the signing keys cannot be fetched from sasl.oauthbearer.jwks.endpoint.url";
const AWAITS_KEYTAB: &str = "a read of the keytab blocks, or too many Kerberos logins are in progress";

pub(super) struct Attempt<'a> {
    handlers: &'a Arc<Handlers>,
    context: &'a Arc<ConnectionContext>,
    settings: &'a ListenerSettings,
    channel: Channel<'a>,
    /// Set by the handshake.
    mechanism: Option<&'static str>,
    /// False after a handshake of version 0.
    has_headers: bool,
    /// The cause of a timeout at this point; `None` before the first frame.
    awaited: Option<&'static str>,
    is_audited: bool,
}

#[derive(Clone, Copy)]
enum Selected<'a> {
    Text(&'a EnabledMechanism),
    Kerberos(&'a kerberos::Listener),
}

/// The attempt has failed, or the peer has closed the connection.
struct Ended;

impl<'a> Attempt<'a> {
    /// Returns `None` for a listener without settings, which accepts no login.
    pub(super) fn new(
        handlers: &'a Arc<Handlers>,
        context: &'a Arc<ConnectionContext>,
        channel: Channel<'a>,
    ) -> Option<Self> {
        let Some(settings) = handlers.broker.security.sasl(&context.listener) else {
            tracing::error!(
                listener = context.listener,
                "connection closed: the listener has no SASL settings"
            );
            return None;
        };
        Some(Self {
            handlers,
            context,
            settings,
            channel,
            mechanism: None,
            has_headers: true,
            awaited: None,
            is_audited: false,
        })
    }

    /// A re-authentication has received its handshake already.
    pub(super) async fn run(&mut self, handshake: Option<Frame>) -> Option<Session> {
        let clock = &self.handlers.broker.runtime.clock;
        let timeout = TIMEOUT.saturating_add(self.settings.failure_delay);
        let attempt = async {
            let first = match handshake {
                Some(handshake) => handshake,
                None => self.receive().await?,
            };
            // Boxed to keep the state of silent connections small.
            Box::pin(self.authenticate(first)).await
        };
        let Ok(result) = clock.timeout(timeout, attempt).await else {
            self.fail(format!("login timed out after {} s: {}", TIMEOUT.as_secs(), self.awaited?));
            return None;
        };
        result.ok()
    }

    async fn authenticate(&mut self, first: Frame) -> Result<Session, Ended> {
        self.awaited = Some(AWAITS_CLIENT);
        self.context.record_client_id(&first.bytes);
        let handshake = self.serve_api_versions(first).await?;
        match self.serve_handshake(handshake).await? {
            Selected::Text(enabled) => self.exchange_text(enabled).await,
            Selected::Kerberos(listener) => self.exchange_kerberos(listener).await,
        }
    }

    async fn exchange_text(&mut self, enabled: &EnabledMechanism) -> Result<Session, Ended> {
        let clock = &self.handlers.broker.runtime.clock;
        let begin = |identity| Session::begin(enabled, identity, clock.now(), clock.wall_ms());
        // Decided before the first step, which sends the salt from the image.
        let credentials = if matches!(enabled.mechanism, Mechanism::Scram(_)) {
            self.await_metadata().await?
        } else {
            Credentials::Current
        };
        let mut exchange = enabled.exchange.clone();
        loop {
            let (request, message) = self.receive_message().await?;
            let failure = match self.step(exchange, message).await? {
                Ok(Step::Challenge(challenge, next)) => {
                    self.send(responses::message(request, &challenge, None)).await?;
                    exchange = next;
                    continue;
                }
                Ok(Step::Success(_, Identity { principal, .. }))
                    if !credentials.admit(&self.handlers.broker, self.context, &principal).await =>
                {
                    Failure::of_user(principal.name(), "the password or token may have been revoked")
                }
                Ok(Step::Success(last, identity)) => match self.admit(begin(identity)) {
                    Ok(session) => {
                        self.send(responses::message(request, &last, session.lifetime)).await?;
                        return Ok(session);
                    }
                    Err(failure) => failure,
                },
                Err(failure) => failure,
            };
            if credentials == Credentials::Current {
                self.fail_slowly(failure).await;
                self.reject(request, enabled.mechanism).await?;
            } else {
                let reason = format!("{}; this node's metadata may be outdated", failure.reason);
                self.fail_slowly(Failure { reason, ..failure }).await;
            }
            return Err(Ended);
        }
    }

    async fn exchange_kerberos(&mut self, listener: &kerberos::Listener) -> Result<Session, Ended> {
        let clock = &self.handlers.broker.runtime.clock;
        let mut negotiation = listener.acceptor.clone().begin();
        let (request, verdict) = loop {
            let (request, message) = self.receive_message().await?;
            self.awaited = Some(AWAITS_KEYTAB);
            let step = negotiation.step(message.into()).await;
            self.awaited = Some(AWAITS_CLIENT);
            match step {
                Ok(ControlFlow::Continue(token)) => {
                    self.send(responses::message(request, token, None)).await?
                }
                Ok(ControlFlow::Break(principal)) => {
                    let session = Session::of_kerberos(principal, clock.now(), listener.lifetime_max);
                    break (request, self.admit(session).map_err(Refusal::fatal));
                }
                Err(refusal) => break (request, Err(refusal)),
            }
        };
        match verdict {
            // The mechanism has no last message, so only a request has a response.
            Ok(session) if request.is_none() => Ok(session),
            Ok(session) => {
                self.send(responses::message(request, "", session.lifetime)).await.map(|()| session)
            }
            Err(Refusal { failure, is_retriable, .. }) => {
                self.fail_slowly(failure).await;
                self.send(responses::failure(request.filter(|_| !is_retriable), GSSAPI, self.context))
                    .await?;
                Err(Ended)
            }
        }
    }

    /// Returns the handshake that follows.
    async fn serve_api_versions(&mut self, mut frame: Frame) -> Result<Frame, Ended> {
        for _ in 0..API_VERSIONS_MAX {
            match self.key_of(&frame)? {
                ApiKey::SASL_HANDSHAKE => return Ok(frame),
                ApiKey::API_VERSIONS => self.dispatch(frame).await?,
                key @ ApiKey::SASL_AUTHENTICATE => {
                    return Err(self.fail(format!("{key} before SASL_HANDSHAKE")));
                }
                key => return Err(self.fail(format!("{key} before login: {}", self.needed_protocol()))),
            }
            frame = self.receive().await?;
        }
        Err(self.fail("too many requests before login"))
    }

    async fn serve_handshake(&mut self, frame: Frame) -> Result<Selected<'a>, Ended> {
        let (request, body) = self.decode::<SaslHandshakeRequest>(frame)?;
        let (settings, name) = (self.settings, body.mechanism.as_str());
        self.has_headers = request.version >= 1;
        self.mechanism =
            Mechanism::VALUES.map(Mechanism::name).into_iter().chain([GSSAPI]).find(|known| *known == name);
        let kerberos = self.handlers.broker.security.kerberos(&self.context.listener);
        let mut enabled = Vec::from_iter(kerberos.map(|listener| (GSSAPI, Selected::Kerberos(listener))));
        enabled.extend(settings.mechanisms.iter().map(|one| (one.mechanism.name(), Selected::Text(one))));
        let respond = |error| responses::handshake(&request, enabled.iter().map(|(name, _)| *name), error);
        if let Some(&(_, selected)) = enabled.iter().find(|(own, _)| *own == name) {
            self.send(respond(ErrorCode::NONE)).await?;
            return Ok(selected);
        }
        let reason = match name {
            GSSAPI => {
                "Kerberos (GSSAPI), the default of clients, is not enabled: set the client's sasl.mechanism"
            }
            _ => "the client's sasl.mechanism is not in sasl.enabled.mechanisms",
        };
        self.fail_slowly(Failure::new(reason)).await;
        self.send(respond(ErrorCode::UNSUPPORTED_SASL_MECHANISM)).await?;
        Err(Ended)
    }

    async fn await_metadata(&mut self) -> Result<Credentials, Ended> {
        let broker = &self.handlers.broker;
        self.awaited = Some(AWAITS_METADATA);
        startup::wait(broker, self.context).await.map_err(|CloseReason(reason)| self.fail(reason))?;
        self.awaited = Some(AWAITS_CLIENT);
        Ok(Credentials::of_image(broker))
    }

    async fn step(&mut self, exchange: Exchange, message: Bytes) -> Result<Result<Step, Failure>, Ended> {
        if let Some(validator) = exchange.validator().filter(|validator| validator.lacks_key_of(&message)) {
            self.awaited = Some(AWAITS_KEYS);
            validator.keys.refresh().await;
            self.awaited = Some(AWAITS_CLIENT);
        }
        let broker = &self.handlers.broker;
        let inputs = Inputs {
            metadata: broker.image().security.clone(),
            token_key: broker.security.token_key().cloned(),
            now_ms: broker.runtime.clock.wall_ms(),
            random: broker.runtime.rng.bytes(),
        };
        if !exchange.is_slow() {
            return Ok(exchange.step(&message, &inputs));
        }
        let permit = self.handlers.large_responses.permits(ApiKey::SASL_AUTHENTICATE).acquire_owned().await;
        let step = move || {
            let _permit = permit;
            exchange.step(&message, &inputs)
        };
        broker.runtime.tasks.run_blocking(step).await.ok_or(Ended)
    }

    fn admit(&mut self, session: Session) -> Result<Session, Failure> {
        let (broker, context, principal) = (&self.handlers.broker, self.context, session.principal());
        let differs = |first: &Session| {
            first.principal() != principal || first.mechanism_name() != session.mechanism_name()
        };
        if context.first_session.get().is_some_and(differs) {
            return Err(Failure::of_user(
                principal.name(),
                "a re-authentication must keep the principal and the mechanism",
            ));
        }
        // Otherwise the right to create users would include the rights of nodes.
        if !context.purposes.intersects(ListenerPurposes::NODES)
            && broker.security.is_node_principal(principal)
        {
            return Err(Failure::of_user(
                principal.name(),
                "quorate.node.principal reserves this name for the listeners of nodes",
            ));
        }
        let (listener, mechanism) = (context.listener.as_str(), session.mechanism_name());
        self.audit(match context.first_session.get() {
            None => Event::Login { listener, mechanism, principal },
            Some(_) => Event::Reauthentication { listener, mechanism, principal },
        });
        Ok(session)
    }

    async fn reject(&mut self, mut request: Option<Request>, mechanism: Mechanism) -> Result<(), Ended> {
        if mechanism == Mechanism::OAuthBearer {
            self.send(responses::message(request, oauth::ERROR_CHALLENGE, None)).await?;
            (request, _) = self.receive_message().await?;
        }
        self.send(responses::failure(request, mechanism.name(), self.context)).await
    }
}

/// Frames.
impl Attempt<'_> {
    /// Returns the next message of the mechanism, and the request that contains it.
    async fn receive_message(&mut self) -> Result<(Option<Request>, Bytes), Ended> {
        let frame = self.receive().await?;
        if !self.has_headers {
            return Ok((None, frame.bytes.freeze()));
        }
        let key = self.key_of(&frame)?;
        if key == ApiKey::SASL_AUTHENTICATE {
            let (request, body) = self.decode::<SaslAuthenticateRequest>(frame)?;
            return Ok((Some(request), body.auth_bytes));
        }
        let ended = self.fail(format!("{key} instead of SASL_AUTHENTICATE"));
        if key == ApiKey::SASL_HANDSHAKE {
            self.dispatch(frame).await?;
        }
        Err(ended)
    }

    async fn receive(&mut self) -> Result<Frame, Ended> {
        self.channel.receive(self.settings.frame_bytes_max).await.map_err(|error| match error {
            _ if error.is_tls() => {
                self.fail(format!("a TLS client on a listener without TLS: {}", self.needed_protocol()))
            }
            FrameError::Length { .. } => {
                self.fail(format!("{error}; the limit is sasl.server.max.receive.size"))
            }
            FrameError::Io(_) | FrameError::Truncated | FrameError::Stalled => Ended,
        })
    }

    fn key_of(&mut self, frame: &Frame) -> Result<ApiKey, Ended> {
        let prefix = header::read_prefix(&frame.bytes);
        prefix.map(|prefix| prefix.key).map_err(|error| self.fail(format!("malformed request: {error}")))
    }

    fn decode<R: RequestBody>(&mut self, frame: Frame) -> Result<(Request, R), Ended> {
        let (_, request) =
            dispatch::decode(self.handlers, self.context, frame).map_err(|reason| self.fail(reason.0))?;
        let body = request.decode().map_err(|error| self.fail(format!("malformed request: {error}")))?;
        Ok((request, body))
    }

    /// Serves a request that needs no principal.
    async fn dispatch(&mut self, frame: Frame) -> Result<(), Ended> {
        let response = dispatch::begin(self.handlers, self.context, frame).complete().await;
        self.send(response).await
    }

    async fn send(&mut self, response: Response) -> Result<(), Ended> {
        match response {
            Response::Frame(frame) => self.channel.send(frame).await.map_err(|_| Ended),
            Response::Nothing => Ok(()),
            Response::Close(CloseReason(reason)) => Err(self.fail(reason)),
        }
    }
}

/// Audit events.
impl Attempt<'_> {
    fn fail(&mut self, reason: impl Into<String>) -> Ended {
        self.audit_failure(&Failure::new(reason));
        Ended
    }

    /// The delay slows clients that retry at once.
    async fn fail_slowly(&mut self, failure: Failure) {
        self.audit_failure(&failure);
        self.handlers.broker.runtime.clock.sleep(self.settings.failure_delay).await;
    }

    fn audit_failure(&mut self, Failure { user, reason }: &Failure) {
        let mechanism = self.mechanism.unwrap_or("SASL");
        self.audit(Event::FailedLogin {
            listener: &self.context.listener,
            mechanism,
            user: user.as_deref(),
            reason,
        });
    }

    fn audit(&mut self, event: Event<'_>) {
        if !std::mem::replace(&mut self.is_audited, true) {
            self.handlers.broker.security.audit(self.context.peer.ip(), event);
        }
    }

    fn needed_protocol(&self) -> &'static str {
        match self.handlers.broker.config.listener(&self.context.listener).map(|listener| listener.protocol) {
            Some(SecurityProtocol::SaslSsl) => "the client needs security.protocol=SASL_SSL",
            _ => "the client needs security.protocol=SASL_PLAINTEXT",
        }
    }
}
