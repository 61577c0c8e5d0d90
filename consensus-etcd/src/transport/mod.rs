//! The connection to etcd: one client for each endpoint. Requests go to one endpoint until it fails, then to the next.

mod connector;
mod endpoint;
mod errors;
mod probe;
mod requests;
mod status;
mod tls;

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use etcd_client::{Client, Error, LeaseKeepAliveStream, WatchOptions, WatchStream};
use quorate_consensus::{Peer, StoreSpace, runtime::Runtime};

use crate::{
    config::EtcdConfig,
    storage::{Lease, Range, RangeResponse, Rejection, Revision, Store, StoreError, Txn, TxnResponse, Watch},
};
use connector::Connector;
use endpoint::{Access, Endpoint};
use errors::{Failure, LEASE_EXPIRED, Retry, classify, of_cancelled_watch};
pub(crate) use probe::probe;

/// The largest response that the client decodes. A larger page is requested again with fewer entries; one entry always
/// fits.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// A connection to an etcd cluster.
pub(crate) struct Connection {
    endpoints: Vec<Endpoint>,
    /// The index of the endpoint of the next request.
    current: AtomicUsize,
    connector: Arc<Connector>,
    /// The timeout of transactions and reads.
    request_timeout: Duration,
    /// The timeout of lease requests, which must complete well before the lease expires.
    lease_timeout: Duration,
    /// The quota of releases that do not report it.
    quota_bytes: u64,
    runtime: Runtime,
}

impl Connection {
    /// Reads the TLS files. Connects at the first request.
    pub(crate) fn new(config: &EtcdConfig) -> Result<Self, String> {
        let ttl = config.lease_ttl;
        let (request_timeout, lease_timeout) = (ttl / 3, (ttl / 6).max(Duration::from_millis(500)));
        let connector = Arc::new(Connector::new(config, lease_timeout)?);
        let endpoints = config.endpoints.iter().map(|url| Endpoint::new(url, connector.clone())).collect();
        let runtime = config.runtime.clone();
        Ok(Self {
            endpoints,
            current: AtomicUsize::new(0),
            connector,
            request_timeout,
            lease_timeout,
            quota_bytes: config.quota_bytes,
            runtime,
        })
    }

    /// Sends a request to the current endpoint, and to the following ones as [`Retry`] permits, until `timeout` has
    /// passed. An endpoint that fails is not the current one afterwards.
    async fn call<T, F>(
        &self,
        timeout: Duration,
        access: Access,
        operation: impl Fn(Client) -> F + Send + Sync,
    ) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, Error>> + Send,
    {
        let (clock, count) = (&self.runtime.clock, self.endpoints.len());
        let deadline = clock.now().plus(timeout);
        let mut last_error = StoreError::Unknown("no endpoint is configured".to_owned());
        let endpoints = self.endpoints.iter().enumerate().cycle();
        for (at, endpoint) in endpoints.skip(self.current.load(Ordering::Relaxed)).take(count) {
            let result = endpoint.send(clock, timeout, &operation).await;
            endpoint.record_request(access, clock.now(), result.as_ref().err());
            let Failure { error, retry } = match result {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            last_error = endpoint.with_address(error);
            if retry == Retry::Never {
                break;
            }
            let _ = self.current.compare_exchange(at, (at + 1) % count, Ordering::Relaxed, Ordering::Relaxed);
            let may_be_written = retry == Retry::NextEndpointIfRepeatable && access == Access::Write;
            if may_be_written || clock.now() >= deadline {
                break;
            }
        }
        Err(last_error)
    }

    /// Reads a stream whose requests have ended until etcd ends it. Before 3.7, etcd counts a stream that the client
    /// cancels as a failed request.
    fn finish(&self, mut responses: LeaseKeepAliveStream) {
        let (runtime, timeout) = (self.runtime.clone(), self.lease_timeout);
        self.runtime.tasks.spawn(async move {
            tokio::select! { biased;
                _ = runtime.clock.timeout(timeout, responses.message()) => {}
                () = runtime.tasks.stopping() => {}
            }
        });
    }
}

#[async_trait]
impl Store for Connection {
    async fn txn(&self, txn: &Txn) -> Result<TxnResponse, StoreError> {
        let access = if txn.is_write() { Access::Write } else { Access::Read };
        let operation = |client: Client| async move {
            let mut kv = client.kv_client().max_decoding_message_size(RESPONSE_BYTES_MAX);
            kv.txn(requests::txn(txn)).await
        };
        let response = self.call(self.request_timeout, access, operation).await;
        match response {
            Ok(response) => Ok(requests::txn_response(&response)),
            // The transaction may have been carried out: only the response was too large.
            Err(StoreError::Rejected(Rejection::ResponseTooLarge, why)) => Err(StoreError::Unknown(why)),
            Err(error) => Err(error),
        }
    }

    async fn range(&self, range: &Range) -> Result<RangeResponse, StoreError> {
        let operation = |client: Client| async move {
            let (key, options) = requests::get(range);
            let mut kv = client.kv_client().max_decoding_message_size(RESPONSE_BYTES_MAX);
            kv.get(key, Some(options)).await
        };
        Ok(requests::range_response(&self.call(self.request_timeout, Access::Read, operation).await?))
    }

    async fn grant(&self, ttl_s: i64) -> Result<(Lease, i64), StoreError> {
        let operation = |mut client: Client| async move { client.lease_grant(ttl_s, None).await };
        let granted = self.call(self.lease_timeout, Access::Lease, operation).await?;
        Ok((granted.id(), granted.ttl()))
    }

    async fn revoke(&self, lease: Lease) -> Result<(), StoreError> {
        let operation = |mut client: Client| async move { client.lease_revoke(lease).await };
        match self.call(self.lease_timeout, Access::Lease, operation).await {
            Ok(_) | Err(StoreError::Rejected(Rejection::LeaseNotFound, _)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn keep_alive(&self, lease: Lease) -> Result<(), StoreError> {
        // A stream for each keep-alive, so that a response cannot belong to an earlier request.
        let operation = |mut client: Client| async move { client.lease_keep_alive(lease).await };
        let (requests, responses) = self.call(self.lease_timeout, Access::Lease, operation).await?;
        drop(requests);
        self.finish(responses);
        Ok(())
    }

    async fn lease_age(&self, lease: Lease) -> Result<Duration, StoreError> {
        let operation = |mut client: Client| async move { client.lease_time_to_live(lease, None).await };
        let response = self.call(self.lease_timeout, Access::Lease, operation).await?;
        if response.ttl() < 0 {
            return Err(StoreError::Rejected(Rejection::LeaseNotFound, LEASE_EXPIRED.to_owned()));
        }
        // etcd rounds the remaining time down. After an election it exceeds the granted time.
        let remaining_s = response.ttl().unsigned_abs() + 1;
        Ok(Duration::from_secs(response.granted_ttl().unsigned_abs().saturating_sub(remaining_s)))
    }

    async fn watch(&self, ranges: &[Range], after: Revision) -> Result<Box<dyn Watch>, StoreError> {
        let operation = |mut client: Client| async move {
            let mut stream: Option<WatchStream> = None;
            for Range { from, to, .. } in ranges.iter().cloned() {
                let options =
                    WatchOptions::new().with_start_revision(after.saturating_add(1)).with_progress_notify();
                let options = Some(if let Some(to) = to { options.with_range(to) } else { options });
                match &mut stream {
                    None => stream = Some(created(client.watch(from, options).await?).await?),
                    Some(stream) => stream.watch(from, options).await?,
                }
            }
            stream.ok_or_else(|| Error::InvalidArgs("no ranges to watch".to_owned()))
        };
        let stream = self.call(self.lease_timeout, Access::Read, operation).await?;
        Ok(Box::new(EtcdWatch(stream)))
    }

    fn peers(&self) -> Vec<Peer> {
        let now = self.runtime.clock.now();
        self.endpoints.iter().map(|endpoint| endpoint.peer(now)).collect()
    }

    fn space(&self) -> Option<StoreSpace> {
        self.endpoints.iter().filter_map(Endpoint::space).max_by_key(|space| {
            // In thousandths of the quota, since the members may have different quotas.
            u128::from(space.used_bytes) * 1_000 / u128::from(space.quota_bytes.max(1))
        })
    }
}

/// Waits for the first response of a watch, in which etcd rejects a token or a missing permission.
async fn created(mut stream: WatchStream) -> Result<WatchStream, Error> {
    match stream.message().await? {
        Some(response) if response.canceled() => Err(of_cancelled_watch(response.cancel_reason())),
        Some(_) => Ok(stream),
        None => Err(Error::WatchError("etcd closed the watch".to_owned())),
    }
}

struct EtcdWatch(WatchStream);

#[async_trait]
impl Watch for EtcdWatch {
    async fn changed(&mut self) -> Result<(), StoreError> {
        loop {
            match self.0.message().await {
                Ok(Some(message)) if message.canceled() => {
                    return Err(StoreError::Rejected(
                        Rejection::Compacted,
                        message.cancel_reason().to_owned(),
                    ));
                }
                Ok(Some(message)) if !message.events().is_empty() => return Ok(()),
                Ok(Some(_)) => {}
                Ok(None) => return Err(StoreError::Unknown("etcd closed the watch".to_owned())),
                Err(error) => return Err(classify(&error)),
            }
        }
    }
}
