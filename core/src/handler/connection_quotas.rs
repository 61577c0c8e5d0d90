//! The quotas of a connection's client, and the time for which the connection is muted.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;

use crate::{
    broker::Broker,
    ids::LogIndex,
    runtime::{Clock, Moment},
    security::{
        Principal,
        quota::{Client, Quota, QuotaKey},
    },
};

/// A client that shares an allowance because the table was full gets its own at the next lookup.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct ConnectionQuotas {
    /// Those of the latest request, so that requests do not contend for the node's table.
    latest: Mutex<Option<Arc<ClientQuotas>>>,
    /// A [`Moment`]; 0 if the connection is not muted.
    muted_until: AtomicU64,
}

/// The quotas of a user with a client id.
#[derive(Debug)]
pub(super) struct ClientQuotas {
    pub(super) produce: Option<Quota>,
    pub(super) fetch: Option<Quota>,
    pub(super) request_time: Option<Quota>,
    /// The controller counts mutations; this node mutes the connection.
    has_mutation_quota: bool,
    client_id: Vec<u8>,
    version: LogIndex,
    expires: Moment,
}

impl ConnectionQuotas {
    /// Returns the quotas of a request; `None` if none applies.
    pub(super) fn find(
        &self,
        broker: &Broker,
        user: Option<&Principal>,
        client_id: &[u8],
    ) -> Option<Arc<ClientQuotas>> {
        let (now, version) = (broker.runtime.clock.now(), broker.image().security.version);
        let mut latest = self.latest.lock();
        latest.take_if(|kept| kept.version != version || kept.client_id != client_id || now >= kept.expires);
        let quotas = latest.get_or_insert_with(|| {
            let user = user.cloned().unwrap_or_else(Principal::anonymous);
            let client = Client::new(user.name(), &String::from_utf8_lossy(client_id));
            Arc::new(ClientQuotas {
                produce: broker.quota(QuotaKey::ProducerByteRate, &client),
                fetch: broker.quota(QuotaKey::ConsumerByteRate, &client),
                request_time: broker.quota(QuotaKey::RequestPercentage, &client),
                has_mutation_quota: broker.quota(QuotaKey::ControllerMutationRate, &client).is_some(),
                client_id: client_id.to_vec(),
                version,
                expires: now.plus(LOOKUP_INTERVAL),
            })
        });
        let has_rate = quotas.produce.is_some() || quotas.fetch.is_some() || quotas.request_time.is_some();
        (has_rate || quotas.has_mutation_quota).then(|| quotas.clone())
    }

    /// Keeps further requests from beginning.
    pub(super) fn mute(&self, now: Moment, throttle: Duration) {
        if !throttle.is_zero() {
            self.muted_until.fetch_max(now.plus(throttle).0, Relaxed);
        }
    }

    pub(super) fn is_muted(&self) -> bool {
        self.muted_until.load(Relaxed) != 0
    }

    /// Waits for the end of the throttle time. Only the connection's task mutes it, and cancels this future then.
    pub(super) async fn unmute(&self, clock: &Clock) {
        clock.sleep_until(Moment(self.muted_until.load(Relaxed))).await;
        self.muted_until.store(0, Relaxed);
    }
}

impl ClientQuotas {
    /// Counts the time that a thread has spent on a request. Returns the throttle time.
    pub(super) fn record_request_time(&self, busy: Duration, now: Moment) -> Duration {
        self.request_time
            .as_ref()
            .map_or(Duration::ZERO, |quota| quota.record(busy.as_secs_f64() * 100.0, now))
    }
}
