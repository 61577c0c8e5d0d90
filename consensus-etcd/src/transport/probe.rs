//! The probe of the endpoints: reads version, alarms and database size, and finds out why an endpoint does not respond.

use std::{sync::Arc, time::Duration};

use etcd_client::{Client, Error};
use futures_util::future::select_all;
use quorate_consensus::runtime::Moment;
use tonic::Code;

use super::{Connection, connector::Target, endpoint::Endpoint, status::MemberStatus};
use crate::storage::StoreError;

/// The least time between two reads of a member's HTTP pages, which cost it far more than `Status`.
const PAGES_INTERVAL: Duration = Duration::from_secs(5);

/// Older releases are rejected: their leases and watches lack what the backend needs.
const VERSION_MIN: Version = Version(3, 4, 0);
/// Older releases can drop all leases (etcd#15247) or lose watch events (etcd#18089), which causes elections.
const VERSION_RECOMMENDED: Version = Version(3, 5, 16);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Version(u32, u32, u32);

impl Version {
    fn parse(text: &str) -> Option<Self> {
        let core = text.split(['-', '+']).next()?;
        let mut parts = core.split('.').map(|part| part.parse().ok());
        Some(Self(parts.next()??, parts.next()??, parts.next().flatten().unwrap_or(0)))
    }
}

/// Probes every endpoint periodically. Returns the reason if an endpoint can never be used.
pub(crate) async fn probe(connection: Arc<Connection>) -> String {
    let probes = connection.endpoints.iter().map(|endpoint| {
        let probe =
            Probe { connection: &connection, endpoint, next_pages: Moment::default(), lacks_pages: false };
        Box::pin(probe.run())
    });
    select_all(probes).await.0
}

/// The probe of one endpoint.
struct Probe<'a> {
    connection: &'a Connection,
    endpoint: &'a Endpoint,
    /// The earliest time for the next read of the HTTP pages.
    next_pages: Moment,
    /// The last read of the HTTP pages has failed.
    lacks_pages: bool,
}

impl Probe<'_> {
    async fn run(mut self) -> String {
        let (etcd, mut has_warned) = (&self.endpoint.target.address, false);
        let interval = self.connection.lease_timeout.max(Duration::from_secs(1));
        loop {
            if let Some(status) = self.read_status().await {
                self.endpoint.record_status(&status);
                let MemberStatus { version, .. } = status;
                let is_below = |least| Version::parse(&version).is_some_and(|version| version < least);
                if is_below(VERSION_MIN) {
                    return format!(
                        "etcd at {etcd} has version {version}; Quorate needs 3.4 or newer, 3.5.16 or newer is \
                         recommended: upgrade etcd"
                    );
                }
                if is_below(VERSION_RECOMMENDED) && !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(
                        etcd,
                        %version,
                        "this etcd release can drop leases and lose watch events, which causes elections; upgrade it to \
                         3.5.16 or newer"
                    );
                }
            }
            self.connection.runtime.clock.sleep(interval).await;
        }
    }

    /// Records whether the endpoint responds. Returns the status if there is a new one.
    async fn read_status(&mut self) -> Option<MemberStatus> {
        let Self { connection, endpoint, .. } = *self;
        let clock = &connection.runtime.clock;
        let operation = |mut client: Client| async move {
            match client.status().await {
                // This response, too, shows that the member runs and has a leader.
                Err(Error::GRpcStatus(status)) if status.code() == Code::PermissionDenied => Ok(None),
                result => result.map(Some),
            }
        };
        let problem = match endpoint.send(clock, connection.lease_timeout, &operation).await {
            Ok(response) => {
                endpoint.record_contact(clock.now());
                let Some(response) = response else { return self.read_pages().await };
                return Some(MemberStatus::of_response(&response, connection.quota_bytes));
            }
            Err(failure) => match failure.error {
                StoreError::Rejected(_, why) => why,
                StoreError::Unknown(why) => connection.diagnose(&endpoint.target, &why).await,
            },
        };
        endpoint.record_unusable(problem);
        None
    }

    async fn read_pages(&mut self) -> Option<MemberStatus> {
        let Connection { connector, runtime, quota_bytes, request_timeout, .. } = self.connection;
        if runtime.clock.now() < self.next_pages {
            return None;
        }
        self.next_pages = runtime.clock.now().plus(PAGES_INTERVAL);
        let read = MemberStatus::read_pages(connector, &self.endpoint.target, *quota_bytes);
        let status = runtime
            .clock
            .timeout(*request_timeout, read)
            .await
            .unwrap_or_else(|error| Err(error.to_string()));
        let lacked_pages = std::mem::replace(&mut self.lacks_pages, status.is_err());
        if let (Err(error), false) = (&status, lacked_pages) {
            tracing::warn!(
                etcd = self.endpoint.target.address,
                error,
                "the size of etcd's database is unknown: this release permits Status only to the root role, and its \
                 /metrics cannot be read at this endpoint; upgrade etcd to 3.6.12 or newer"
            );
        }
        Some(status.unwrap_or_default())
    }
}

impl Connection {
    /// Connects to the port, which distinguishes an unreachable endpoint from one where another program listens.
    async fn diagnose(&self, target: &Target, why: &str) -> String {
        match self.runtime.connect(&target.address, self.lease_timeout).await {
            Err(_) => "unreachable: the connection attempt timed out".to_owned(),
            Ok(Err(error)) => format!("unreachable: {error}"),
            Ok(Ok(_)) if why.starts_with("no response") => {
                format!("unreachable: the endpoint accepts connections, but there is {why}")
            }
            Ok(Ok(_)) if why.starts_with("etcdserver: ") => format!("unusable: {why}"),
            Ok(Ok(_)) if target.is_encrypted => {
                format!("unreachable: the endpoint accepts connections, but TLS fails: {why}")
            }
            Ok(Ok(_)) => format!(
                "unreachable: the endpoint accepts connections, but is not etcd's client port; does it need https://? \
                 ({why})"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_compare_by_number() {
        assert!(Version::parse("3.4.23").unwrap() >= VERSION_MIN);
        assert!(Version::parse("3.5.9").unwrap() < VERSION_RECOMMENDED);
        assert!(Version::parse("3.7.0-rc.0").unwrap() > VERSION_RECOMMENDED);
        assert!(Version::parse("3.3.27").unwrap() < VERSION_MIN);
        assert_eq!(Version::parse("dev"), None);
    }
}
