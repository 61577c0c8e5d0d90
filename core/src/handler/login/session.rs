//! The SASL session of a connection that serves requests.

use std::{sync::Arc, time::Duration};

use quorate_protocol::{
    apis::ApiKey,
    frame::{Frame, FrameReader},
    header,
};

use super::{attempt::Attempt, channel::Channel, credentials::RECOVERY_APIS};
use crate::{
    handler::{
        handlers::Handlers,
        request::{CloseReason, ConnectionContext},
        turn::TurnReader,
    },
    runtime::{Moment, WriteHalf},
    security::sasl::{Session, SessionEnd},
};

/// Limits the work that one connection causes. A faster client is delayed, because an error would be fatal for it.
const REAUTHENTICATION_INTERVAL_MIN: Duration = Duration::from_secs(1);

pub(in crate::handler) struct ActiveSession {
    handlers: Arc<Handlers>,
    context: Arc<ConnectionContext>,
    session: Session,
    /// Begins a re-authentication when all earlier responses have been sent.
    handshake: Option<Frame>,
    next_reauthentication: Moment,
}

impl ActiveSession {
    /// Returns `None` for a connection without SASL.
    pub(in crate::handler) fn of(
        handlers: &Arc<Handlers>,
        context: &Arc<ConnectionContext>,
    ) -> Option<Box<Self>> {
        let session = context.first_session.get()?.clone();
        let (handlers, context) = (handlers.clone(), context.clone());
        Some(Box::new(Self {
            handlers,
            context,
            next_reauthentication: session.began,
            session,
            handshake: None,
        }))
    }

    /// Returns the request if the session is valid. A handshake is kept for [`Self::reauthenticate`].
    pub(in crate::handler) fn admit(&mut self, frame: Frame) -> Result<Option<Frame>, CloseReason> {
        let is_one_of = |keys: &[ApiKey]| {
            header::read_prefix(&frame.bytes).is_ok_and(|prefix| keys.contains(&prefix.key))
        };
        if self.context.has_scram_login()
            && !self.handlers.broker.has_current_image()
            && !is_one_of(&RECOVERY_APIS)
        {
            return Err(CloseReason(
                "the login is not confirmed: this node's metadata may be outdated".to_owned(),
            ));
        }
        if self.session.lifetime.is_some() && is_one_of(&[ApiKey::SASL_HANDSHAKE]) {
            self.handshake = Some(frame);
            return Ok(None);
        }
        // Nodes do not re-authenticate, and the end of their connections would interrupt replication and heartbeats.
        if self.context.hello.get().is_none() {
            self.session.check_lifetime(self.context.last_request())?;
        }
        self.check_credential()?;
        Ok(Some(frame))
    }

    pub(in crate::handler) fn check_credential(&self) -> Result<(), SessionEnd> {
        let broker = &self.handlers.broker;
        let metadata = &broker.image().security;
        match self.session.check_credential(metadata, || broker.runtime.clock.wall_ms()) {
            // A node gets its new password at another time than the cluster, and must replicate meanwhile.
            Err(SessionEnd::UserChanged)
                if self.context.hello.get().is_some() && self.session.has_user(metadata) =>
            {
                Ok(())
            }
            checked => checked,
        }
    }

    /// True if no request may begin before [`Self::reauthenticate`].
    pub(in crate::handler) fn has_handshake(&self) -> bool {
        self.handshake.is_some()
    }

    pub(in crate::handler) async fn reauthenticate(
        &mut self,
        input: &mut FrameReader<TurnReader>,
        output: &mut WriteHalf,
    ) -> Result<(), CloseReason> {
        let failed = || CloseReason("the re-authentication has failed".to_owned());
        self.handlers.broker.runtime.clock.sleep_until(self.next_reauthentication).await;
        let mut attempt =
            Attempt::new(&self.handlers, &self.context, Channel::Served(input, output)).ok_or_else(failed)?;
        self.session = attempt.run(self.handshake.take()).await.ok_or_else(failed)?;
        self.next_reauthentication = self.session.began.plus(REAUTHENTICATION_INTERVAL_MIN);
        Ok(())
    }
}

impl From<SessionEnd> for CloseReason {
    fn from(end: SessionEnd) -> Self {
        Self(end.to_string())
    }
}
