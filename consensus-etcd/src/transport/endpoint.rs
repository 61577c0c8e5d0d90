//! One endpoint of etcd: its client and its health.

use etcd_client::{Client, ConnectOptions, Error};
use parking_lot::Mutex;
use quorate_consensus::{Peer, StoreSpace, runtime::Moment};

use super::errors::no_space;
use crate::{
    config::{Credentials, host_and_port},
    quota::{QuotaUsage, QuotaWarning, WarningChange},
    storage::{Rejection, StoreError},
};

/// The permission that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
    Lease,
}

/// etcd's response to credentials while authentication is disabled.
const AUTH_NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

pub(super) struct ClientOptions {
    /// The options without a user.
    pub(super) anonymous: ConnectOptions,
    pub(super) user: Option<Credentials>,
}

pub(super) struct Endpoint {
    /// `host:port`.
    pub(super) address: String,
    pub(super) is_encrypted: bool,
    url: String,
    /// Locked while a client connects and authenticates.
    client: tokio::sync::Mutex<Option<Client>>,
    health: Mutex<Health>,
}

#[derive(Debug, Default)]
struct Health {
    contact: Option<Moment>,
    /// The reason why the last request had no response.
    unreachable: Option<String>,
    /// The reasons why the last read and the last write were rejected.
    rejected_read: Option<String>,
    rejected_write: Option<String>,
    /// An alarm in the member's status.
    alarm: Option<String>,
    quota: Option<QuotaUsage>,
    quota_warning: QuotaWarning,
    /// The next request needs a new client.
    must_reconnect: bool,
}

impl Endpoint {
    pub(super) fn new(endpoint: &str, is_encrypted: bool) -> Self {
        let address = host_and_port(endpoint).to_owned();
        let is_encrypted = is_encrypted && !endpoint.starts_with("http://");
        let url = format!("{}://{address}", if is_encrypted { "https" } else { "http" });
        let (client, health) = (tokio::sync::Mutex::default(), Mutex::default());
        Self { address, is_encrypted, url, client, health }
    }

    /// The client; connects if there is none.
    pub(super) async fn client(&self, options: &ClientOptions) -> Result<Client, Error> {
        let mut client = self.client.lock().await;
        if std::mem::take(&mut self.health.lock().must_reconnect) {
            *client = None;
        }
        if let Some(client) = &*client {
            return Ok(client.clone());
        }
        let with_user = options.user.as_ref().map(|user| {
            let Credentials { username, password } = user;
            options.anonymous.clone().with_user(username, password)
        });
        let anonymous = || Client::connect([&self.url], Some(options.anonymous.clone()));
        let connected = match with_user {
            None => anonymous().await?,
            Some(with_user) => match Client::connect([&self.url], Some(with_user)).await {
                Err(Error::GRpcStatus(status)) if status.message() == AUTH_NOT_ENABLED => {
                    tracing::warn!(
                        etcd = self.address,
                        "authentication is not enabled in etcd: consensus.etcd.username is ignored"
                    );
                    anonymous().await?
                }
                connected => connected?,
            },
        };
        *client = Some(connected.clone());
        Ok(connected)
    }

    /// Makes the next request open a new connection.
    pub(super) fn reconnect(&self) {
        self.health.lock().must_reconnect = true;
    }

    /// Records the result of a request.
    pub(super) fn record_request(&self, access: Access, now: Moment, error: Option<&StoreError>) {
        let mut health = self.health.lock();
        if let Some(StoreError::Unknown(why)) = error {
            if health.unreachable.is_none() {
                health.unreachable = Some(format!("unreachable: {why}"));
            }
            return;
        }
        health.contact = Some(now);
        health.unreachable = None;
        let rejected = match error {
            Some(StoreError::Rejected(Rejection::Credentials | Rejection::Other, why)) => Some(why.clone()),
            Some(StoreError::Rejected(Rejection::NoSpace, why)) => {
                health.alarm = Some(why.clone());
                None
            }
            _ => None,
        };
        match access {
            Access::Read => health.rejected_read = rejected,
            Access::Write => health.rejected_write = rejected,
            Access::Lease if rejected.is_some() => health.rejected_write = rejected,
            Access::Lease => {}
        }
    }

    /// Records the result of a status request: the member's alarms, or the reason why it is unreachable.
    pub(super) fn record_status(&self, now: Moment, status: Result<&[String], String>) {
        let mut health = self.health.lock();
        match status {
            Ok(alarms) => {
                health.contact = Some(now);
                health.unreachable = None;
                let is_full = alarms.iter().any(|alarm| alarm.contains("NOSPACE"));
                health.alarm = if is_full { Some(no_space()) } else { alarms.first().cloned() };
            }
            Err(why) => {
                health.unreachable = Some(why);
                health.quota = None;
            }
        }
    }

    /// Records the database size, and logs a warning when it approaches the quota.
    pub(super) fn record_quota(&self, quota: Option<QuotaUsage>) {
        let change = {
            let mut health = self.health.lock();
            health.quota = quota;
            quota.and_then(|quota| health.quota_warning.update(&quota))
        };
        match change {
            Some(WarningChange::Raised(line)) => tracing::warn!(etcd = self.address, "{line}"),
            Some(WarningChange::Lowered(line)) => tracing::info!(etcd = self.address, "{line}"),
            None => {}
        }
    }

    /// The quota usage in the last status response.
    pub(super) fn space(&self) -> Option<StoreSpace> {
        let health = self.health.lock();
        let QuotaUsage { used_bytes, quota_bytes, .. } = health.quota?;
        // The alarm stays after space is freed, and the configured quota may be wrong.
        let is_full = health.alarm.as_ref().is_some_and(|alarm| alarm.contains("NOSPACE"));
        let warning_percent = if is_full { 100 } else { health.quota_warning.percent };
        Some(StoreSpace { used_bytes, quota_bytes, warning_percent })
    }

    /// Adds this endpoint's address to the message of an error.
    pub(super) fn with_address(&self, error: StoreError) -> StoreError {
        match error {
            StoreError::Unknown(why) => StoreError::Unknown(format!("etcd at {}: {why}", self.address)),
            StoreError::Rejected(rejection, why) => {
                StoreError::Rejected(rejection, format!("etcd at {}: {why}", self.address))
            }
        }
    }

    pub(super) fn peer(&self, now: Moment) -> Peer {
        let health = self.health.lock();
        let problems = [&health.unreachable, &health.rejected_read, &health.rejected_write, &health.alarm];
        Peer {
            node: None,
            endpoint: self.address.clone(),
            contact_age: health.contact.map(|contact| now.since(contact)),
            matched: None,
            problem: problems.into_iter().flatten().next().cloned(),
        }
    }
}
