//! Keeps the signing keys of an OAUTHBEARER listener current. The last keys stay in use while the endpoint fails.

use std::{sync::Arc, time::Duration};

use quorate_consensus::runtime::{Backoff, Clock, TaskScope};
use quorate_metadata::configs::{Key, keys};
use quorate_security::{
    InvalidProperty,
    sasl::{
        config,
        oauth::{JWKS_URL_KEY, KeySet, Validator},
    },
};

use crate::endpoint::Endpoint;

/// Limits the requests that tokens with unknown keys cause. Their logins wait, so it is well below the login timeout.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(3);
const BACKOFF_MIN: Duration = Duration::from_millis(10);

pub struct KeyFetcher {
    listener: String,
    validator: Arc<Validator>,
    endpoint: Endpoint,
    refresh_interval: Duration,
    backoff: Backoff,
}

impl KeyFetcher {
    /// Checks the configs, without access to the endpoint.
    pub fn new(listener: &str, validator: &Arc<Validator>) -> Result<Self, InvalidProperty> {
        let duration = |key: &Key| {
            config::milliseconds_of(&validator.properties, key).map(|duration| duration.max(BACKOFF_MIN))
        };
        let endpoint = Endpoint::read(&validator.properties, JWKS_URL_KEY, &validator.module)?;
        let mut refresh_interval = duration(keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS)?;
        // Kafka reads a file again when it has changed, so a key that was removed or replaced does not last an hour.
        if matches!(endpoint, Endpoint::File(_)) {
            refresh_interval = refresh_interval.min(FETCH_INTERVAL_MIN);
        }
        Ok(Self {
            listener: listener.to_owned(),
            validator: validator.clone(),
            endpoint,
            refresh_interval,
            backoff: Backoff::new(
                duration(keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_RETRY_BACKOFF_MS)?,
                duration(keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_RETRY_BACKOFF_MAX_MS)?,
            ),
        })
    }

    /// Fetches the keys at the refresh interval, and when a login needs a key that is unknown, until `tasks` stop.
    pub fn start(self, tasks: &TaskScope, clock: Clock) {
        let scope = tasks.clone();
        tasks.spawn(async move {
            tokio::select! { biased;
                () = scope.stopping() => {}
                () = self.run(clock) => {}
            }
        });
    }

    async fn run(self, clock: Clock) {
        let (cache, mut failures) = (&self.validator.keys, 0u32);
        let pause = FETCH_INTERVAL_MIN.min(self.refresh_interval);
        loop {
            let request = cache.latest_request();
            match self.fetch().await {
                Ok(keys) => {
                    cache.store(request, keys);
                    failures = 0;
                    clock.sleep(pause).await;
                    // The timeout leads to a fetch too.
                    let _ =
                        clock.timeout(self.refresh_interval - pause, cache.requested_after(request)).await;
                }
                Err(reason) => {
                    tracing::warn!(
                        listener = self.listener,
                        "cannot fetch {JWKS_URL_KEY}, retrying: {reason}"
                    );
                    clock.sleep(self.backoff.after(failures)).await;
                    failures = failures.saturating_add(1);
                }
            }
        }
    }

    async fn fetch(&self) -> Result<KeySet, String> {
        let keys = KeySet::parse(&self.endpoint.fetch(None).await?)
            .ok_or("the content is not a JSON Web Key Set")?;
        if keys.is_empty() {
            tracing::warn!(
                listener = self.listener,
                "{JWKS_URL_KEY} has no signing key of type RSA, P-256, P-384 or Ed25519"
            );
        }
        Ok(keys)
    }
}
