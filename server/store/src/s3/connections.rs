//! Opens the connections of the pool, with the TLS of all other connections.

use std::{
    error::Error,
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::BoxFuture;
use hyper::{
    Uri,
    rt::{Read, ReadBufCursor, Write},
};
use hyper_util::{
    client::legacy::connect::{self, Connected, HttpConnector, proxy::Tunnel},
    rt::TokioIo,
};
use quorate_consensus::runtime::Connection;
use quorate_metadata::configs::keys;
use quorate_security::{Properties, client_keys};
use quorate_tls::{Connector, HandshakeError};
use tower::{Service, ServiceExt as _};

use super::{errors, origin::Origin, proxy::Proxy};

/// The addresses of a host share this time, so that a request passes over one that is down before its own timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);

/// Unlike the network between nodes, it tolerates a peer that pauses, and looks up the host for each connection: S3 spreads
/// the load over its addresses.
#[derive(Clone, Debug)]
pub(super) struct Connections {
    tcp: HttpConnector,
    tls: Option<Connector>,
    proxy: Option<Proxy>,
}

impl Connections {
    pub(super) fn new(has_tls: bool, ca_file: Option<&str>, proxy: Option<Proxy>) -> Result<Self, String> {
        let properties = Properties::from_iter(ca_file.map(|path| (client_keys::SSL_CA_LOCATION, path)));
        let tls = has_tls.then(|| Connector::read(&properties)).transpose();
        let tls =
            tls.map_err(|error| format!("{}: {}", keys::QUORATE_TIERED_S3_CA_FILE.name, error.reason))?;
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        Ok(Self { tcp, tls, proxy })
    }

    async fn open(self, uri: Uri) -> Result<Stream, Box<dyn Error + Send + Sync>> {
        let origin = Origin::of(&uri).ok_or("the URL is invalid")?;
        let proxy = self.proxy.filter(|proxy| proxy.serves(&origin));
        let is_forwarded = proxy.is_some() && !origin.has_tls;
        let tcp = match proxy {
            None => self.tcp.oneshot(uri).await?,
            Some(proxy) if is_forwarded => {
                self.tcp.oneshot(proxy.uri).await.map_err(|error| of_proxy(&error))?
            }
            Some(proxy) => {
                let tunnel =
                    proxy.authorization.into_iter().fold(Tunnel::new(proxy.uri, self.tcp), Tunnel::with_auth);
                tunnel.oneshot(uri).await.map_err(|error| of_proxy(&error))?
            }
        };
        let mut connection = Connection::Tcp(tcp.into_inner());
        if origin.has_tls {
            let tls = self.tls.ok_or("TLS is not configured")?;
            connection = tls.connect(connection, &origin.address()).await.map_err(describe)?;
        }
        Ok(Stream { io: TokioIo::new(connection), is_forwarded })
    }
}

fn of_proxy(error: &(dyn Error + 'static)) -> String {
    format!(
        "{} has failed: {}",
        keys::QUORATE_TIERED_S3_PROXY.name,
        errors::causes(error).last().unwrap_or(error)
    )
}

fn describe(error: HandshakeError) -> String {
    match error {
        HandshakeError::UnknownAuthority => format!(
            "its certificate is not signed by a trusted CA: set {}",
            keys::QUORATE_TIERED_S3_CA_FILE.name
        ),
        error => format!("the TLS handshake has failed: {error}"),
    }
}

impl Service<Uri> for Connections {
    type Response = Stream;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = BoxFuture<'static, Result<Stream, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().open(uri))
    }
}

pub(super) struct Stream {
    io: TokioIo<Connection>,
    /// A proxy reads the requests, so they have absolute URLs.
    is_forwarded: bool,
}

impl connect::Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_forwarded)
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl Write for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    /// Otherwise hyper copies each part into a buffer that the connection keeps.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
