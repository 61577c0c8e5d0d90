//! One endpoint of etcd: its client and its health.

use std::{sync::Arc, time::Duration};

use etcd_client::{Client, Error};
use futures_util::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use parking_lot::Mutex;
use quorate_consensus::{
    Peer, StoreSpace,
    runtime::{Clock, Moment},
};

use super::{
    connector::{Connector, Login, Target, no_response},
    errors::{Failure, LEARNER, Retry, no_space},
    status::MemberStatus,
};
use crate::{
    quota::{QuotaUsage, QuotaWarning, WarningChange},
    storage::{Rejection, StoreError},
};

/// The new connections for one request: after a closed connection, the first token may be outdated at once.
const RECONNECTS_MAX: u32 = 2;

/// The permission that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
    Lease,
}

/// A client, or the attempt to connect it. The attempt has its own timeouts, and outlives the requests that wait for it.
type SharedClient = Arc<Shared<BoxFuture<'static, Login>>>;

pub(super) struct Endpoint {
    pub(super) target: Target,
    connector: Arc<Connector>,
    client: Mutex<Option<SharedClient>>,
    health: Mutex<Health>,
}

#[derive(Debug, Default)]
struct Health {
    contact: Option<Moment>,
    /// The reason why this endpoint could not serve the last request or probe.
    unusable: Option<String>,
    /// The reasons why the last read and the last write were rejected.
    rejected_read: Option<String>,
    rejected_write: Option<String>,
    /// An alarm in the member's status.
    alarm: Option<String>,
    quota: Option<QuotaUsage>,
    quota_warning: QuotaWarning,
}

impl Endpoint {
    pub(super) fn new(endpoint: &str, connector: Arc<Connector>) -> Self {
        Self {
            target: connector.target(endpoint),
            connector,
            client: Mutex::default(),
            health: Mutex::default(),
        }
    }

    /// Sends a request, and repeats it on a new connection where that may help.
    pub(super) async fn send<T, F>(
        &self,
        clock: &Clock,
        timeout: Duration,
        operation: &(impl Fn(Client) -> F + Sync),
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Error>> + Send,
    {
        let (deadline, mut reconnects) = (clock.now().plus(timeout), 0);
        loop {
            let client = self.client(clock.now());
            let was_connected = client.peek().is_some();
            let attempt = async {
                let result = operation(Shared::clone(&client).await.client?).await;
                result.map_err(|error| Failure::of(&error, self.connector.user.is_some()))
            };
            let (failure, is_suspect) = match clock.timeout(deadline.since(clock.now()), attempt).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(failure)) => (failure, true),
                // The time may have gone into connecting.
                Err(_) => (
                    Failure { error: no_response(timeout), retry: Retry::NextEndpointIfRepeatable },
                    was_connected,
                ),
            };
            let is_replaced = match failure.retry {
                Retry::Never => false,
                Retry::Reconnect => true,
                // Behind a load balancer, a new connection may reach another member.
                _ => is_suspect && client.peek().is_some_and(|login| self.may_replace(login, clock.now())),
            };
            if is_replaced {
                self.client.lock().take_if(|current| Arc::ptr_eq(current, &client));
            }
            if failure.retry != Retry::Reconnect || reconnects == RECONNECTS_MAX {
                return Err(failure);
            }
            reconnects += 1;
        }
    }

    /// The requests that follow a failed login get its error, until it may be repeated.
    fn client(&self, now: Moment) -> SharedClient {
        let connect = || {
            let (connector, target) = (self.connector.clone(), self.target.clone());
            Arc::new(async move { connector.login(&target).await }.boxed().shared())
        };
        let has_failed = |login: &Login| login.client.is_err() && self.may_replace(login, now);
        let mut client = self.client.lock();
        client.take_if(|client| client.peek().is_some_and(has_failed));
        client.get_or_insert_with(connect).clone()
    }

    /// Returns whether the interval of a login has passed since it has ended, and since the last response.
    fn may_replace(&self, login: &Login, now: Moment) -> bool {
        let contact = self.health.lock().contact.unwrap_or_default();
        now.since(login.ended.max(contact)) >= login.interval
    }

    /// Records the result of a request.
    pub(super) fn record_request(&self, access: Access, now: Moment, failure: Option<&Failure>) {
        let mut health = self.health.lock();
        let error = failure.map(|failure| &failure.error);
        // The next requests go to another endpoint, so the probe must be able to clear this problem.
        if let Some(Failure { error, .. }) = failure.filter(|failure| failure.retry != Retry::Never) {
            health.unusable.get_or_insert_with(|| match error {
                StoreError::Unknown(why) => format!("unreachable: {why}"),
                StoreError::Rejected(_, why) => why.clone(),
            });
            return;
        }
        health.contact = Some(now);
        health.unusable = None;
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

    /// Records that the member has responded to the probe.
    pub(super) fn record_contact(&self, now: Moment) {
        let mut health = self.health.lock();
        health.contact = Some(now);
        health.unusable = None;
    }

    /// Records the reason why the probe has failed.
    pub(super) fn record_unusable(&self, why: String) {
        let mut health = self.health.lock();
        health.unusable = Some(why);
        health.quota = None;
    }

    /// Records the member's status, and logs a warning when its database approaches the quota.
    pub(super) fn record_status(&self, status: &MemberStatus) {
        let change = {
            let mut health = self.health.lock();
            health.alarm = match status.alarms.first() {
                _ if status.alarms.iter().any(|alarm| alarm.contains("NOSPACE")) => Some(no_space()),
                None if status.is_learner => Some(LEARNER.to_owned()),
                first => first.cloned(),
            };
            health.quota = status.quota;
            status.quota.and_then(|quota| health.quota_warning.update(&quota))
        };
        match change {
            Some(WarningChange::Raised(line)) => tracing::warn!(etcd = self.target.address, "{line}"),
            Some(WarningChange::Lowered(line)) => tracing::info!(etcd = self.target.address, "{line}"),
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
            StoreError::Unknown(why) => {
                StoreError::Unknown(format!("etcd at {}: {why}", self.target.address))
            }
            StoreError::Rejected(rejection, why) => {
                StoreError::Rejected(rejection, format!("etcd at {}: {why}", self.target.address))
            }
        }
    }

    pub(super) fn peer(&self, now: Moment) -> Peer {
        let health = self.health.lock();
        let problems = [&health.unusable, &health.rejected_read, &health.rejected_write, &health.alarm];
        Peer {
            node: None,
            endpoint: self.target.address.clone(),
            contact_age: health.contact.map(|contact| now.since(contact)),
            matched: None,
            problem: problems.into_iter().flatten().next().cloned(),
        }
    }
}
