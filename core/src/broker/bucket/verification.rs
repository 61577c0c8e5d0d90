//! Verifies the bucket at the start, after a failed request, and once an hour, and its owner every few seconds. It alone logs the
//! problems of the bucket.

use std::{
    mem::{Discriminant, discriminant},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use tokio::sync::Notify;

use super::{
    Bucket,
    addresses::OwnerAddresses,
    finding::{Finding, Found, Owner},
    ownership::READS_PER_TIMEOUT,
    probe,
    requests::{Lane, Operation, Request},
};
use crate::{
    ids::{Epoch, NodeId},
    metadata::{Image, image::Endpoint, tiered::BucketClaim},
    runtime::{Backoff, Moment, Runtime, watch},
    tiered::{
        envelope::FormatError,
        keys, marker,
        ownership::Ownership,
        store::{Condition, Object, StoreErrorKind},
    },
};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(4));
/// Between two verifications of a bucket in which some requests fail.
const INTERVAL_MIN: Duration = Duration::from_secs(2);
const INTERVAL_MAX: Duration = Duration::from_secs(3600);

/// The state of the node that a verification depends on.
pub(in crate::broker) trait VerifyingNode: Sync {
    fn owner_timeout(&self) -> Duration;
    /// Returns `None` until the image has caught up: one from the disk may have the epoch in which the disk was copied.
    fn current_epoch(&self) -> Option<Epoch>;
    /// Returns the endpoints that this process has registered; `None` if it is no broker, or addresses are not compared.
    fn compared_endpoints(&self) -> Option<Vec<Endpoint>>;
}

pub(super) struct Verification {
    state: watch::Sender<State>,
    is_suspected: AtomicBool,
    /// Ends the pause before the next read of `owner`.
    owner_changed: Notify,
}

#[derive(Default)]
struct State {
    owner: Option<Owner>,
    /// The bucket has this cluster's claim, but may have failed the probe.
    is_readable: bool,
    is_verified: bool,
    /// The store has passed the probe, and [`Owner::can_claim`] it.
    is_claimable: bool,
    /// The bucket has the claim of another cluster.
    is_foreign: bool,
    /// This process has seen an active controller of its history become the owner. So its tokens are not those of a copy.
    is_proven: bool,
    /// The last content of `owner` that has permitted writes.
    ownership: Ownership,
    /// The time at which it was last read, if it was proven.
    owned_at: Option<Moment>,
    problem: Option<String>,
}

impl Verification {
    pub(super) fn pending() -> Self {
        Self {
            state: watch::Sender::default(),
            is_suspected: AtomicBool::new(false),
            owner_changed: Notify::new(),
        }
    }

    pub(super) fn skipped() -> Self {
        let state = State { is_readable: true, is_verified: true, ..State::default() };
        Self { state: watch::Sender::new(state), ..Self::pending() }
    }

    pub(super) fn suspect(&self) {
        self.is_suspected.store(true, Relaxed);
    }

    /// Discards a result if the image has changed since its verification began.
    fn update(&self, owner: &Owner, update: impl FnOnce(&mut State)) {
        self.state
            .send_if_modified(|state| (state.owner.as_ref() == Some(owner)).then(|| update(state)).is_some());
    }
}

impl Bucket {
    /// Succeeds once the store has passed the test of conditional writes, has this cluster's claim, and is owned by
    /// it. An outage does not change that. Call it, or `is_readable` for a read, before each use of the bucket.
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

    /// Also waits until the object `owner` names this cluster.
    pub(in crate::broker) async fn proven(&self) {
        let _ =
            self.verification.state.subscribe().wait_for(|state| state.is_verified && state.is_proven).await;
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

    /// As [`Self::available`]. In a drill it suffices that the bucket is readable.
    pub(in crate::broker) async fn available_or_drill(&self) {
        let is_available = |state: &State| {
            (state.is_verified || (state.is_readable && state.is_drill())) && state.problem.is_none()
        };
        let _ = self.verification.state.subscribe().wait_for(is_available).await;
    }

    /// Waits until the active controller may claim the bucket. Returns the claim that the image had then.
    pub(in crate::broker) async fn claimable(&self) -> Option<BucketClaim> {
        let mut states = self.verification.state.subscribe();
        states.wait_for(|state| state.is_claimable).await.ok()?.owner.as_ref()?.claim
    }

    /// Returns whether the bucket has the claim of another cluster.
    pub(in crate::broker) fn is_foreign(&self) -> bool {
        self.verification.state.borrow().is_foreign
    }

    /// Returns whether this process was running when its cluster has last become the owner.
    pub(in crate::broker) fn is_proven(&self) -> bool {
        self.verification.state.borrow().is_proven
    }

    /// The object `owner` as it has last permitted writes.
    pub(in crate::broker) fn ownership(&self) -> Ownership {
        self.verification.state.borrow().ownership
    }

    /// The time at which this process has last seen its cluster as the owner.
    pub(in crate::broker) fn owned_at(&self) -> Option<Moment> {
        let state = self.verification.state.borrow();
        state.owned_at.filter(|_| state.is_proven)
    }

    /// The takeover under which this cluster has last owned the bucket, and the one before it if that is known.
    pub(in crate::broker) fn own_takeovers(&self) -> (u64, Option<u64>) {
        let state = self.verification.state.borrow();
        match state.ownership {
            Ownership { takeover: 0, .. } => {
                (state.owner.as_ref().map_or(0, |owner| owner.last_takeover), None)
            }
            Ownership { takeover, continues, .. } => (takeover, Some(continues)),
        }
    }

    /// Reports that another cluster is configured with this bucket, which this one owns.
    #[must_use]
    pub fn rival(&self) -> Option<String> {
        let state = self.verification.state.borrow();
        (state.is_verified && state.ownership.has_rival).then(|| {
            format!(
                "another cluster runs with {} too. It writes nothing there, because this cluster is the owner: stop it. \
                 A copy that needs the uploaded records needs a copy of the prefix too",
                self.location()
            )
        })
    }

    /// Makes the verification read `owner` at once.
    pub(in crate::broker) fn owner_changed(&self) {
        self.verification.owner_changed.notify_one();
    }

    /// Takes the claim and the tokens from an image, before any task sees that image.
    pub(in crate::broker) fn follow(&self, image: &Image) {
        let owner = Owner::of(image);
        self.verification.state.send_if_modified(|state| {
            let former = std::mem::replace(&mut state.owner, owner.clone());
            let claim = |owner: &Option<Owner>| owner.as_ref().map(|owner| (owner.cluster, owner.claim));
            // After a loss, the cluster from before it may still run.
            let history = |owner: &Option<Owner>| owner.as_ref().map(|owner| (owner.losses, owner.is_drill));
            let is_same = claim(&former) == claim(&owner) && history(&former) == history(&owner);
            state.is_readable &= claim(&former) == claim(&owner);
            state.is_verified &= is_same;
            state.is_proven &= is_same;
            state.is_claimable &= former == owner;
            former != owner
        });
    }

    /// Runs until the node stops.
    pub(in crate::broker) async fn verify(&self, id: NodeId, runtime: &Runtime, node: &dyn VerifyingNode) {
        let verifier = Verifier {
            bucket: self,
            runtime,
            node,
            key: keys::probe(id),
            verified_at: None,
            lasting: None,
            addresses: OwnerAddresses::default(),
        };
        tokio::select! { biased;
            () = runtime.tasks.stopping() => {}
            () = verifier.run() => {}
        }
    }
}

impl State {
    fn is_drill(&self) -> bool {
        self.owner.as_ref().is_some_and(|owner| owner.is_drill)
    }
}

struct Verifier<'a> {
    bucket: &'a Bucket,
    runtime: &'a Runtime,
    node: &'a dyn VerifyingNode,
    key: String,
    /// The time of the last verification of all objects, unless one has failed since or the image has changed.
    verified_at: Option<Moment>,
    lasting: Option<Lasting>,
    addresses: OwnerAddresses,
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
        let (mut states, backoff) =
            (verification.state.subscribe(), BACKOFF.with_jitter(runtime.rng.clone()));
        loop {
            let owner = states
                .wait_for(|state| state.owner.is_some())
                .await
                .ok()
                .and_then(|state| state.owner.clone());
            let Some(owner) = owner else { return };
            match self.examine(&owner).await {
                Ok(()) => self.record_success(&owner),
                Err(finding) => self.record(&owner, &finding),
            }
            let interval = self.node.owner_timeout() / READS_PER_TIMEOUT;
            let pause = self
                .lasting
                .as_ref()
                .map_or(interval, |lasting| backoff.after(lasting.repetitions).min(interval));
            tokio::select! { biased;
                _ = states.wait_for(|state| state.owner.as_ref() != Some(&owner)) => self.verified_at = None,
                _ = runtime.clock.timeout(pause, verification.owner_changed.notified()) => {}
            }
        }
    }

    /// Writes nothing into a bucket that this cluster does not own, and cannot claim.
    async fn examine(&mut self, owner: &Owner) -> Result<(), Finding> {
        let (bucket, now) = (self.bucket, self.runtime.clock.now());
        let interval =
            if bucket.verification.is_suspected.load(Relaxed) { INTERVAL_MIN } else { INTERVAL_MAX };
        let recent = self.verified_at.take().filter(|verified_at| now.since(*verified_at) < interval);
        if recent.is_none() {
            bucket.verification.is_suspected.store(false, Relaxed);
            self.examine_claim(owner).await?;
        }
        if !owner.is_drill {
            self.examine_ownership(owner).await?;
        }
        if !owner.is_drill && recent.is_none() {
            // This tests writes, and leaves a copy from which an operator can repair the object.
            let copy = owner.marker().ok_or(Finding::Unclaimed)?.encode();
            let put = || bucket.store.put(&self.key, copy.clone(), Condition::None);
            let request = Request::new(Operation::Put, Lane::Verification, &self.key).once();
            bucket.requests.send(request, put, || {}).await?;
        }
        self.verified_at = recent.or(Some(now));
        Ok(())
    }

    async fn examine_claim(&self, owner: &Owner) -> Result<(), Finding> {
        let bucket = self.bucket;
        let found: Found = self.read(keys::CLUSTER).await?.map(|object| marker::decode(&object?.bytes));
        let (compared, is_claimable) =
            (owner.compare(&found, bucket.location(), &self.key), owner.can_claim(&found));
        bucket.verification.update(owner, |state| {
            (state.is_readable, state.is_verified) =
                (compared.is_ok(), state.is_verified && compared.is_ok());
            state.is_foreign = matches!((&found, &compared), (Some(Ok(_)), Err(Finding::Wrong(_))));
        });
        if is_claimable {
            probe::run_once(bucket, &self.key, &self.runtime.rng).await?;
        }
        bucket.verification.update(owner, |state| state.is_claimable = is_claimable);
        compared
    }

    async fn examine_ownership(&mut self, owner: &Owner) -> Result<(), Finding> {
        let (bucket, node) = (self.bucket, self.node);
        let stored = match self.read(keys::OWNER).await?.map(|object| Ownership::from_object(&object?.bytes))
        {
            // The controllers of an earlier release write none.
            None => None,
            Some(Ok(stored)) => Some(stored),
            // The damage may be that of one response. The active controller replaces the object otherwise.
            Some(Err(_)) => return Err(Finding::Unproven(0)),
        };
        if stored.is_none()
            && bucket.check().is_err()
            && let Some(endpoints) = node.compared_endpoints()
            && !self.addresses.admit((bucket, self.runtime), &endpoints, owner.losses).await?
        {
            return Err(Finding::Unproven(0));
        }
        let is_current = |stored: Ownership| node.current_epoch() == Some(Epoch(stored.epoch));
        let is_proven = stored.is_some_and(|stored| bucket.is_proven() || is_current(stored));
        if let Some(Err(finding)) = stored.map(|stored| owner.compare_owner(&stored, is_proven)) {
            bucket.verification.update(owner, |state| state.is_verified = false);
            return Err(finding);
        }
        probe::run_once(bucket, &self.key, &self.runtime.rng).await?;
        let had_rival = bucket.rival().is_some();
        bucket.verification.update(owner, |state| {
            (state.is_verified, state.is_proven) = (true, state.is_proven || is_proven);
            state.ownership = stored.unwrap_or(state.ownership);
            state.owned_at = is_proven.then(|| self.runtime.clock.now());
        });
        bucket.rival().filter(|_| !had_rival).inspect(|rival| tracing::warn!("{rival}"));
        Ok(())
    }

    /// Returns `None` for a missing object.
    async fn read(&self, key: &str) -> Result<Option<Result<Object, FormatError>>, Finding> {
        let get = || self.bucket.store.get(key, marker::BYTES_MAX);
        let request = Request::new(Operation::Get, Lane::Verification, key).once();
        match self.bucket.requests.send(request, get, || {}).await {
            Ok(object) => Ok(Some(Ok(object))),
            Err(error) if error.kind == StoreErrorKind::NotFound => Ok(None),
            Err(error) if error.kind == StoreErrorKind::Invalid => {
                Ok(Some(Err(FormatError::Invalid("it is too large"))))
            }
            Err(error) => Err(error.into()),
        }
    }

    fn record_success(&mut self, owner: &Owner) {
        self.lasting = None;
        let mut had_problem = false;
        self.bucket.verification.update(owner, |state| had_problem = state.problem.take().is_some());
        if had_problem {
            tracing::info!("tiered storage resumes: {} is available", self.bucket.location());
        }
    }

    fn record(&mut self, owner: &Owner, finding: &Finding) {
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
