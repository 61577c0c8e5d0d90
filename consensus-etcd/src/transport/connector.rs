//! Opens connections to etcd: TCP through the runtime, TLS, gRPC, and authentication.

use std::{future::ready, io, time::Duration};

use etcd_client::{BalancedChannelBuilder, Channel, Client, ConnectOptions, Error};
use hyper_util::rt::TokioIo;
use quorate_consensus::runtime::{Moment, Runtime};
use quorate_http::Uri;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::mpsc,
};
use tonic::transport::{Endpoint, channel::Change};

use super::{
    errors::{AUTH_NOT_ENABLED, CONNECTION_CLOSED, Failure, Retry},
    tls::TlsClient,
};
use crate::{
    config::{Credentials, EtcdConfig, host_and_port},
    storage::StoreError,
};

/// etcd closes a connection with more than one ping in 5 s.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// etcd hashes the password also for a client that has given up, so a login must not be repeated while etcd is merely slow. The
/// pings end the login at a member that hangs.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval between two logins, as a multiple of the duration of the first.
const LOGIN_INTERVAL_FACTOR: u32 = 4;
const LOGIN_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// A connection with or without TLS.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The client port of a member.
#[derive(Clone, Debug)]
pub(super) struct Target {
    /// `host:port`.
    pub(super) address: String,
    pub(super) is_encrypted: bool,
}

/// The result of an attempt to connect and to log in.
#[derive(Clone)]
pub(super) struct Login {
    pub(super) client: Result<Client, Failure>,
    pub(super) ended: Moment,
    /// The time for which failures cause no further login. It grows with the load of etcd.
    pub(super) interval: Duration,
}

pub(super) struct Connector {
    tls: Option<TlsClient>,
    pub(super) user: Option<Credentials>,
    connect_timeout: Duration,
    /// The timeout of the handshakes of TLS and HTTP/2.
    handshake_timeout: Duration,
    runtime: Runtime,
}

impl Connector {
    /// Fails if a TLS file is unreadable or invalid.
    pub(super) fn new(config: &EtcdConfig, connect_timeout: Duration) -> Result<Self, String> {
        let is_encrypted =
            config.tls.is_some() || config.endpoints.iter().any(|url| url.starts_with("https://"));
        let tls = || TlsClient::new(config.tls.clone().unwrap_or_default(), &*config.runtime.disk);
        Ok(Self {
            tls: is_encrypted.then(tls).transpose()?,
            user: config.credentials.clone(),
            connect_timeout,
            handshake_timeout: connect_timeout * 2,
            runtime: config.runtime.clone(),
        })
    }

    /// The target of an item of `consensus.etcd.endpoints`.
    pub(super) fn target(&self, endpoint: &str) -> Target {
        let is_encrypted = self.tls.is_some() && !endpoint.starts_with("http://");
        Target { address: host_and_port(endpoint).to_owned(), is_encrypted }
    }

    /// Opens a connection for `protocol`, which is a name of ALPN.
    pub(super) async fn open(&self, target: &Target, protocol: &[u8]) -> Result<Box<dyn Stream>, Failure> {
        let failed = |error: io::Error| Failure::not_sent(error.to_string());
        let connected = self.runtime.connect(&target.address, self.connect_timeout).await;
        let connected =
            connected.map_err(|_| Failure::not_sent("the connection attempt timed out".to_owned()))?;
        let connection = connected.map_err(failed)?;
        let Some(tls) = self.tls.as_ref().filter(|_| target.is_encrypted) else {
            return Ok(Box::new(connection));
        };
        let mut config = tls.reload(&self.runtime).await;
        config.alpn_protocols = vec![protocol.to_vec()];
        let handshake = tls.handshake(config, &target.address, connection);
        let encrypted = self.within(self.handshake_timeout, handshake).await?;
        Ok(Box::new(encrypted.map_err(failed)?))
    }

    /// Opens a client with one connection. It neither reconnects nor renews its token, so that every login is made here.
    pub(super) async fn login(&self, target: &Target) -> Login {
        let clock = &self.runtime.clock;
        let (connected, begun) = (self.connect(target).await, clock.now());
        let client = async {
            let mut client = connected?;
            self.within(LOGIN_TIMEOUT, self.authenticate(&mut client, target))
                .await?
                .map_err(not_connected)?;
            Ok(client)
        };
        let (client, ended) = (client.await, clock.now());
        Login {
            client,
            ended,
            interval: (ended.since(begun) * LOGIN_INTERVAL_FACTOR).min(LOGIN_INTERVAL_MAX),
        }
    }

    async fn connect(&self, target: &Target) -> Result<Client, Failure> {
        let stream = self.open(target, b"h2").await?;
        self.within(self.handshake_timeout, client_over(stream, &target.address))
            .await?
            .map_err(not_connected)
    }

    async fn authenticate(&self, client: &mut Client, target: &Target) -> Result<(), Error> {
        let Some(Credentials { username, password }) = self.user.clone() else { return Ok(()) };
        match client.update_user(Some((username, password))).await {
            Err(Error::GRpcStatus(status)) if status.message() == AUTH_NOT_ENABLED => {
                tracing::warn!(
                    etcd = target.address,
                    "authentication is not enabled in etcd: consensus.etcd.username is ignored"
                );
                Ok(())
            }
            result => result,
        }
    }

    async fn within<T>(&self, timeout: Duration, step: impl Future<Output = T>) -> Result<T, Failure> {
        let result = self.runtime.clock.timeout(timeout, step).await;
        result.map_err(|_| Failure { retry: Retry::NextEndpoint, error: no_response(timeout) })
    }
}

fn not_connected(error: Error) -> Failure {
    Failure { retry: Retry::NextEndpoint, ..Failure::of(&error, false) }
}

pub(super) fn no_response(timeout: Duration) -> StoreError {
    StoreError::Unknown(format!("no response within {} ms", timeout.as_millis()))
}

async fn client_over(stream: Box<dyn Stream>, address: &str) -> Result<Client, Error> {
    let mut stream = Some(TokioIo::new(stream));
    let once =
        tower::service_fn(move |_| ready(stream.take().ok_or_else(|| io::Error::other(CONNECTION_CLOSED))));
    // With `https` tonic would add TLS to the stream.
    let url = format!("http://{address}");
    let endpoint = Endpoint::from_shared(url.clone())?
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(false);
    let channel = endpoint.connect_with_connector(once).await?;
    let (endpoints, _unread) = mpsc::channel(1);
    let options = ConnectOptions::new().with_require_leader(true);
    Client::connect_with_balanced_channel([url], Some(options), OpenChannel { channel, endpoints }).await
}

/// Gives the etcd client a channel that is connected already.
struct OpenChannel {
    channel: tonic::transport::Channel,
    endpoints: mpsc::Sender<Change<Uri, Endpoint>>,
}

impl BalancedChannelBuilder for OpenChannel {
    type Error = Error;

    fn balanced_channel(self, _: usize) -> Result<(Channel, mpsc::Sender<Change<Uri, Endpoint>>), Error> {
        Ok((Channel::Tonic(self.channel), self.endpoints))
    }
}
