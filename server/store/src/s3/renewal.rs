//! Signs with the last credentials while their issuer fails, until the store rejects them.
//!
//! `object_store` renews credentials five minutes before they expire, and fails every request for which that fails.

use std::{fmt, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures_util::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use object_store::{
    CredentialProvider,
    aws::{AwsCredential, AwsCredentialProvider},
};
use parking_lot::Mutex;
use quorate_consensus::runtime::{Clock, Moment};
use quorate_tiered::store::{StoreError, StoreErrorKind};

use super::errors;

/// Requests that have credentials wait for a renewal only during this time after its begin.
const WAIT_MAX: Duration = Duration::from_secs(2);
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(30);
/// The time between two renewals after a failure, while there are credentials.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

type Renewed = Result<Arc<AwsCredential>, StoreError>;

pub(super) struct Credentials {
    issuer: AwsCredentialProvider,
    clock: Clock,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    last: Option<Arc<AwsCredential>>,
    /// The latest request to the issuer, which outlives the requests that wait for it, and its begin.
    renewal: Option<(Shared<BoxFuture<'static, Renewed>>, Moment)>,
    failure: Option<StoreError>,
}

impl Credentials {
    pub(super) fn new(issuer: AwsCredentialProvider) -> Self {
        Self { issuer, clock: Clock::system(), state: Mutex::default() }
    }

    /// The error of the last renewal, which explains why the store rejects the credentials.
    pub(super) fn failure(&self) -> Option<StoreError> {
        let state = self.state.lock();
        state.failure.clone().filter(|_| state.last.is_some())
    }

    fn begin(&self) -> (Shared<BoxFuture<'static, Renewed>>, Moment) {
        let (mut state, now) = (self.state.lock(), self.clock.now());
        let has_last = state.last.is_some();
        state.renewal.take_if(|(renewal, begun)| {
            renewal
                .peek()
                .is_some_and(|done| done.is_ok() || !has_last || now.since(*begun) >= RETRY_INTERVAL)
        });
        let (issuer, clock) = (self.issuer.clone(), self.clock.clone());
        let renew = async move {
            let late = |_| StoreError::new(StoreErrorKind::Unavailable, "no credentials were issued in time");
            let issued = clock.timeout(RENEWAL_TIMEOUT, issuer.get_credential()).await.map_err(late)?;
            issued.map_err(|error| errors::of_library(&error))
        };
        state.renewal.get_or_insert_with(|| (renew.boxed().shared(), now)).clone()
    }
}

#[async_trait]
impl CredentialProvider for Credentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let ((renewal, begun), last) = (self.begin(), self.state.lock().last.clone());
        let renewed = match &last {
            None => renewal.await,
            Some(last) => {
                match self.clock.timeout(begun.plus(WAIT_MAX).since(self.clock.now()), renewal).await {
                    Ok(renewed) => renewed,
                    Err(_) => return Ok(last.clone()),
                }
            }
        };
        let mut state = self.state.lock();
        state.failure = renewed.clone().err();
        match renewed {
            Ok(credentials) => Ok(state.last.insert(credentials).clone()),
            Err(error) => {
                last.ok_or_else(|| object_store::Error::Generic { store: "S3", source: error.into() })
            }
        }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Credentials")
    }
}
