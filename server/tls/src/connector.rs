//! The client's side of TLS.

use std::{io, sync::Arc};

use quorate_consensus::runtime::Connection;
use quorate_security::{InvalidProperty, Properties};

use crate::{
    certificate::Certificate,
    context::{Expiry, Reloadable, Role},
    error::HandshakeError,
    handshake, stream,
};

/// Opens TLS connections. Clones share their reloads.
#[derive(Clone, Debug)]
pub struct Connector {
    pub(crate) context: Arc<Reloadable>,
    /// The key store of `context` is that of a listener, and is not presented.
    pub(crate) is_anonymous: bool,
}

impl Connector {
    /// Reads the `ssl.*` keys of a Java or librdkafka client. Without a trust store it trusts the system's CAs.
    ///
    /// # Errors
    /// If a key cannot be honoured, or a store is unusable.
    pub fn read(properties: &Properties) -> Result<Self, InvalidProperty> {
        Ok(Self { context: Reloadable::read(properties, Role::Client)?, is_anonymous: false })
    }

    /// Runs the handshake on a TCP connection to `endpoint`, which is `host:port`.
    ///
    /// # Errors
    /// [`HandshakeError`]; see also [`HandshakeError::of`].
    pub async fn connect(
        &self,
        connection: Connection,
        endpoint: &str,
    ) -> Result<Connection, HandshakeError> {
        Ok(self.connect_and_describe(connection, endpoint).await?.0)
    }

    /// As [`Self::connect`], and returns the server's certificate too.
    ///
    /// # Errors
    /// As [`Self::connect`].
    pub async fn connect_and_describe(
        &self,
        connection: Connection,
        endpoint: &str,
    ) -> Result<(Connection, Certificate), HandshakeError> {
        let Connection::Tcp(mut socket) = connection else {
            return Err(io::Error::new(io::ErrorKind::Unsupported, "TLS needs a TCP connection").into());
        };
        let host = endpoint.rsplit_once(':').map_or(endpoint, |(host, _)| host);
        let context = self.context.current();
        let config = if self.is_anonymous { context.anonymous_client() } else { context.client() }?;
        let session = handshake::as_client(&mut socket, config, host).await?;
        let certificate = handshake::peer_certificate(&session)?.ok_or(HandshakeError::UnknownAuthority)?;
        Ok((stream::connection(socket, session), certificate))
    }

    /// Reads the stores again, for new connections. Returns true if they have changed.
    ///
    /// # Errors
    /// On every call while the stores are unusable. The earlier ones stay in use.
    pub fn reload(&self) -> Result<bool, InvalidProperty> {
        self.context.reload(None)
    }

    /// As [`Self::reload`] with other properties, which later reloads use too.
    ///
    /// # Errors
    /// As [`Self::reload`].
    pub fn reload_from(&self, properties: &Properties) -> Result<bool, InvalidProperty> {
        self.context.reload(Some(properties))
    }

    /// The faults for which servers may refuse the certificate.
    #[must_use]
    pub fn warnings(&self) -> Vec<InvalidProperty> {
        self.context.warnings()
    }

    #[must_use]
    pub fn expiry(&self) -> Expiry {
        self.context.current().expiry
    }
}
