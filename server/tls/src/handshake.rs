//! Runs a handshake, on a socket or in memory.

use std::{future::poll_fn, io, sync::Arc, time::Duration};

use quorate_consensus::runtime::Clock;
use rustls::{
    ClientConfig, ClientConnection, Connection as Session, ServerConfig, ServerConnection,
    pki_types::ServerName,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::{
    certificate::Certificate,
    error::HandshakeError,
    stream::{poll_receive, poll_send},
};

/// The first bytes of TLS records.
const ALERT_RECORD: u8 = 0x15;
const HANDSHAKE_RECORD: u8 = 0x16;

/// Limits the wait for a refused client to close. Closing with unread data sends a reset, which can hide the alert.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
const LINGER_BYTES_MAX: u64 = 64 << 10;

/// True if the first bytes of a connection are those of a TLS client.
#[must_use]
pub fn is_client_hello(first_bytes: &[u8]) -> bool {
    matches!(first_bytes, [HANDSHAKE_RECORD, 3, ..])
}

/// Waits for the first byte, without consuming it. `None` if the connection ends before it.
pub(crate) async fn first_byte(socket: &TcpStream) -> Option<u8> {
    let mut byte = 0;
    matches!(socket.peek(std::slice::from_mut(&mut byte)).await, Ok(1)).then_some(byte)
}

pub(crate) async fn as_server(
    socket: &mut TcpStream,
    config: Arc<ServerConfig>,
    first_byte: u8,
) -> Result<Box<Session>, HandshakeError> {
    let mut session = Box::new(Session::from(ServerConnection::new(config)?));
    let Err(error) = complete(&mut session, socket).await else { return Ok(session) };
    if socket.shutdown().await.is_ok() {
        let (mut unread, mut sink) = (socket.take(LINGER_BYTES_MAX), tokio::io::sink());
        let _ = Clock::system().timeout(LINGER_TIMEOUT, tokio::io::copy(&mut unread, &mut sink)).await;
    }
    Err(if first_byte == HANDSHAKE_RECORD { error } else { HandshakeError::NotTls })
}

pub(crate) async fn as_client(
    socket: &mut TcpStream,
    config: Arc<ClientConfig>,
    host: &str,
) -> Result<Session, HandshakeError> {
    let mut session = client_session(config, host)?;
    poll_fn(|cx| poll_send(&mut session, socket, cx)).await?;
    if !matches!(first_byte(socket).await, Some(HANDSHAKE_RECORD | ALERT_RECORD)) {
        return Err(HandshakeError::PlaintextServer);
    }
    complete(&mut session, socket).await?;
    Ok(session)
}

/// Returns the session of the server. The client must not check the host.
pub(crate) fn in_memory(
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
) -> Result<Session, HandshakeError> {
    let mut client = client_session(client, "localhost")?;
    let mut server = Session::from(ServerConnection::new(server)?);
    while client.wants_write() {
        transfer(&mut client, &mut server)?;
        transfer(&mut server, &mut client)?;
    }
    if server.is_handshaking() { Err(HandshakeError::Closed) } else { Ok(server) }
}

pub(crate) fn peer_certificate(session: &Session) -> Result<Option<Certificate>, HandshakeError> {
    let parsed = session.peer_certificates().and_then(<[_]>::first).map(|der| Certificate::from_der(der));
    parsed.transpose().map_err(|error| HandshakeError::InvalidCertificate(error.to_string()))
}

/// A certificate has an IPv6 address without brackets and zone.
pub(crate) fn bare_host(host: &str) -> &str {
    host.trim_matches(['[', ']']).split('%').next().unwrap_or_default()
}

fn client_session(config: Arc<ClientConfig>, host: &str) -> Result<Session, HandshakeError> {
    let name = ServerName::try_from(bare_host(host).to_owned()).map_err(|_| {
        io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{host:?} is neither a DNS name nor an IP address"),
        )
    })?;
    Ok(ClientConnection::new(config, name)?.into())
}

async fn complete(session: &mut Session, socket: &mut TcpStream) -> Result<(), HandshakeError> {
    while session.is_handshaking() {
        match poll_fn(|cx| poll_receive(session, socket, cx)).await {
            Ok(1..) => {}
            Err(error) if error.kind() != io::ErrorKind::ConnectionReset => return Err(error.into()),
            _ => return Err(HandshakeError::Closed),
        }
        let processed = session.process_new_packets();
        // After an error this sends the alert.
        let sent = poll_fn(|cx| poll_send(session, socket, cx)).await;
        processed?;
        sent?;
    }
    Ok(())
}

fn transfer(from: &mut Session, to: &mut Session) -> Result<(), HandshakeError> {
    let mut flight = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut flight)?;
    }
    let mut rest = flight.as_slice();
    while !rest.is_empty() && to.read_tls(&mut rest)? > 0 {
        to.process_new_packets()?;
    }
    Ok(())
}
