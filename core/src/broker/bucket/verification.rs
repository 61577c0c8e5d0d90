//! Verifies the bucket at the start, after a failed request, and once an hour. It alone logs the problems of the bucket.

use std::{
    mem::{Discriminant, discriminant},
    time::Duration,
};

use tokio::sync::Notify;

use super::{
    Bucket,
    finding::{Finding, Found, Owner},
    probe,
    requests::{Lane, Operation, Request},
};
use crate::{
    ids::NodeId,
    metadata::{Image, tiered::BucketClaim},
    runtime::{Backoff, Moment, Runtime, watch},
    tiered::{
        envelope::FormatError,
        keys, marker,
        store::{Condition, StoreErrorKind},
    },
};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(4));
/// Between two verifications of a bucket in which some requests fail.
const INTERVAL_MIN: Duration = Duration::from_secs(2);
const INTERVAL_MAX: Duration = Duration::from_secs(3600);

pub(super) struct Verification {
    state: watch::Sender<State>,
    suspicion: Notify,
}

#[derive(Default)]
struct State {
    owner: Option<Owner>,
    /// The bucket has this cluster's claim, but may have failed the probe.
    is_readable: bool,
    is_verified: bool,
    /// The store has passed the probe, and [`Owner::can_claim`] it.
    is_claimable: bool,
    problem: Option<String>,
}

impl Verification {
    pub(super) fn pending() -> Self {
        Self { state: watch::Sender::default(), suspicion: Notify::new() }
    }

    pub(super) fn skipped() -> Self {
        let state = State { is_readable: true, is_verified: true, ..State::default() };
        Self { state: watch::Sender::new(state), ..Self::pending() }
    }

    pub(super) fn suspect(&self) {
        self.suspicion.notify_one();
    }

    /// Discards a result if the image has changed since its verification began.
    fn update(&self, owner: Owner, update: impl FnOnce(&mut State)) {
        self.state.send_if_modified(|state| (state.owner == Some(owner)).then(|| update(state)).is_some());
    }
}

impl Bucket {
    /// Succeeds once the store has passed the test of conditional writes, and has this cluster's claim. An outage does not
    /// change that. Call it, or `is_readable` for a read, before each use of the bucket.
    ///
    /// # Errors
    /// The reason, which is logged already.
    pub fn check(&self) -> Result<(), String> {
        let state = self.verification.state.borrow();
        if state.is_verified {
            return Ok(());
        }
        Err(state.problem.clone().unwrap_or_else(|| format!("{} is not verified yet", self.location())))
    }

    /// Waits until [`Self::check`] succeeds.
    pub async fn checked(&self) {
        let _ = self.verification.state.subscribe().wait_for(|state| state.is_verified).await;
    }

    /// As [`Self::check`], without the test of writes. So a bucket that is full or read-only still serves its records.
    pub(in crate::broker) fn is_readable(&self) -> bool {
        self.verification.state.borrow().is_readable
    }

    /// Waits until [`Self::is_readable`].
    pub(in crate::broker) async fn readable(&self) {
        let _ = self.verification.state.subscribe().wait_for(|state| state.is_readable).await;
    }

    /// Describes an outage, or the reason for which [`Self::check`] fails, once that has lasted some seconds.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        self.verification.state.borrow().problem.clone()
    }

    /// Waits until [`Self::check`] succeeds, and no outage is reported.
    pub(in crate::broker) async fn available(&self) {
        let is_available = |state: &State| state.is_verified && state.problem.is_none();
        let _ = self.verification.state.subscribe().wait_for(is_available).await;
    }

    /// Waits until the active controller may claim the bucket. Returns the claim that the image had then.
    pub(in crate::broker) async fn claimable(&self) -> Option<BucketClaim> {
        let mut states = self.verification.state.subscribe();
        states.wait_for(|state| state.is_claimable).await.ok()?.owner?.claim
    }

    /// Takes the claim from an image, before any task sees that image.
    pub(in crate::broker) fn follow(&self, image: &Image) {
        let owner = Owner::of(image);
        self.verification.state.send_if_modified(|state| {
            let former = std::mem::replace(&mut state.owner, owner);
            let claim = |owner: Option<Owner>| owner.map(|owner| (owner.cluster, owner.claim));
            state.is_readable &= claim(former) == claim(owner);
            state.is_verified &= claim(former) == claim(owner);
            state.is_claimable &= former == owner;
            former != owner
        });
    }

    /// Runs until the node stops.
    pub(in crate::broker) async fn verify(&self, node: NodeId, runtime: &Runtime) {
        let verifier =
            Verifier { bucket: self, runtime, key: keys::probe(node), is_probed: false, lasting: None };
        tokio::select! { biased;
            () = runtime.tasks.stopping() => {}
            () = verifier.run() => {}
        }
    }
}

struct Verifier<'a> {
    bucket: &'a Bucket,
    runtime: &'a Runtime,
    key: String,
    is_probed: bool,
    lasting: Option<Lasting>,
}

/// Consecutive findings of one kind.
struct Lasting {
    kind: Discriminant<Finding>,
    since: Moment,
    repetitions: u32,
    is_logged: bool,
}

impl Verifier<'_> {
    async fn run(mut self) {
        let (verification, runtime) = (&self.bucket.verification, self.runtime);
        let (mut states, clock) = (verification.state.subscribe(), &runtime.clock);
        let backoff = BACKOFF.with_jitter(runtime.rng.clone());
        loop {
            let owner =
                states.wait_for(|state| state.owner.is_some()).await.ok().and_then(|state| state.owner);
            let Some(owner) = owner else { return };
            match self.examine(owner).await {
                Ok(()) => self.record_success(owner),
                Err(finding) => self.record(owner, &finding),
            }
            let retry = self.lasting.as_ref().map(|lasting| backoff.after(lasting.repetitions));
            let pause = async {
                clock.sleep(retry.unwrap_or(INTERVAL_MIN)).await;
                if retry.is_none() {
                    let _ = clock.timeout(INTERVAL_MAX, verification.suspicion.notified()).await;
                }
            };
            tokio::select! { biased;
                _ = states.wait_for(|state| state.owner != Some(owner)) => {}
                () = pause => {}
            }
        }
    }

    /// Writes nothing into a bucket that is not this cluster's, and cannot become it.
    async fn examine(&mut self, owner: Owner) -> Result<(), Finding> {
        let bucket = self.bucket;
        let found = self.read_marker().await?;
        let compared = owner.compare(&found, bucket.location(), &self.key);
        let is_claimable = owner.can_claim(&found);
        bucket.verification.update(owner, |state| state.is_readable = compared.is_ok());
        if !self.is_probed && (compared.is_ok() || is_claimable) {
            probe::run(bucket, &self.key, &self.runtime.rng).await?;
            self.is_probed = true;
        }
        bucket.verification.update(owner, |state| {
            (state.is_verified, state.is_claimable) = (compared.is_ok(), is_claimable);
        });
        compared?;
        // This tests writes, and leaves a copy from which an operator can repair the object.
        let copy = owner.marker().ok_or(Finding::Unclaimed)?.encode();
        let put = || bucket.store.put(&self.key, copy.clone(), Condition::None);
        let request = Request::new(Operation::Put, Lane::Verification, &self.key).once();
        bucket.requests.send(request, put, || {}).await?;
        Ok(())
    }

    async fn read_marker(&self) -> Result<Found, Finding> {
        let get = || self.bucket.store.get(keys::CLUSTER, marker::BYTES_MAX);
        let request = Request::new(Operation::Get, Lane::Verification, keys::CLUSTER).once();
        match self.bucket.requests.send(request, get, || {}).await {
            Ok(object) => Ok(Some(marker::decode(&object.bytes))),
            Err(error) if error.kind == StoreErrorKind::NotFound => Ok(None),
            Err(error) if error.kind == StoreErrorKind::Invalid => {
                Ok(Some(Err(FormatError::Invalid("it is too large"))))
            }
            Err(error) => Err(error.into()),
        }
    }

    fn record_success(&mut self, owner: Owner) {
        self.lasting = None;
        let mut had_problem = false;
        self.bucket.verification.update(owner, |state| had_problem = state.problem.take().is_some());
        if had_problem {
            tracing::info!("tiered storage resumes: {} is available", self.bucket.location());
        }
    }

    fn record(&mut self, owner: Owner, finding: &Finding) {
        let (kind, now) = (discriminant(finding), self.runtime.clock.now());
        self.lasting.take_if(|lasting| lasting.kind != kind);
        let lasting =
            self.lasting.get_or_insert(Lasting { kind, since: now, repetitions: 0, is_logged: false });
        lasting.repetitions = lasting.repetitions.saturating_add(1);
        if now.since(lasting.since) < finding.report_delay() {
            return;
        }
        let message = finding.message(self.bucket.location());
        if !std::mem::replace(&mut lasting.is_logged, true) {
            tracing::warn!("tiered storage is paused, and records stay on the disks: {message}");
        }
        self.bucket.verification.update(owner, |state| state.problem = Some(message));
    }
}
