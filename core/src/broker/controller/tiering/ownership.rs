//! Makes this cluster the [owner](crate::tiered::ownership) of its bucket, and answers the challenges of others.
//!
//! A cluster may replace the owner if it has the owner's token, if it has recovered from a loss since, or if its operator has
//! requested that. An answer to its claim voids all three, so a copy cannot wait for a later outage of the owner. Silence is no
//! proof either: an owner that has been running takes the bucket back from a copy whose claim it has missed, and
//! a cluster at [other addresses](crate::broker::bucket::addresses) needs the request or the recovery.

use std::{sync::Arc, time::Duration};

use super::{claim, context::Context};
use crate::{
    broker::bucket::{
        addresses::OwnerAddresses,
        backups::{self, BackupError},
        ownership::{READS_PER_TIMEOUT, StoredOwner},
    },
    metadata::{
        configs::keys::{QUORATE_TIERED_OWNER_ADDRESS_CHECK_ENABLE, QUORATE_TIERED_OWNER_TIMEOUT_MS},
        generation,
        image::BrokerRegistration,
        tiered::ownership::{add_token, is_drill, last_takeover, record_takeover, takes_over, tokens},
    },
    runtime::Moment,
    tiered::{
        backup::MetadataBackup,
        envelope::FormatError,
        keys,
        ownership::{Challenge, Ownership},
        store::{Condition, Version},
    },
};

/// A cluster that is not the owner reports itself once in this many timeouts. The owner forgets it after three such intervals.
const REPORT_TIMEOUTS: u32 = 2;

/// An owner that was last confirmed longer ago may have been replaced on purpose. A copy deletes nothing before the default of
/// `quorate.tiered.delete.delay.ms`.
const RECLAIM_TIME: Duration = Duration::from_secs(240);

struct Keeper<'a> {
    context: &'a Context<'a>,
    /// The token of this controller that is in the metadata, and not known to be in the bucket.
    pending: Option<u64>,
    /// The time at which this controller has last reported itself, or has read the report of another cluster.
    reported_at: Option<Moment>,
    addresses: OwnerAddresses,
}

pub(super) async fn run(context: &Context<'_>) {
    let (node, mut keeper) = (
        context.node,
        Keeper { context, pending: None, reported_at: None, addresses: OwnerAddresses::default() },
    );
    loop {
        if let Err(error) = keeper.step().await {
            tracing::debug!(%error, "the owner of the bucket is not confirmed");
        }
        let pause = keeper.timeout() / READS_PER_TIMEOUT;
        match context.bucket.is_readable() {
            true => node.runtime.clock.sleep(pause).await,
            false => _ = node.runtime.clock.timeout(pause, context.bucket.readable()).await,
        }
    }
}

/// Returns whether the bucket names this controller as its owner now.
pub(super) async fn is_owner(context: &Context<'_>) -> bool {
    let stored = context.bucket.read_owner().await.ok().flatten();
    stored.and_then(|stored| stored.content.ok()).is_some_and(|owner| is_own(context, &owner))
}

fn is_own(context: &Context<'_>, owner: &Ownership) -> bool {
    owner.epoch == context.epoch.0 && tokens(&context.node.image()).contains(&owner.token)
}

impl Keeper<'_> {
    fn timeout(&self) -> Duration {
        self.context.node.value(QUORATE_TIERED_OWNER_TIMEOUT_MS)
    }

    async fn step(&mut self) -> Result<(), BackupError> {
        let bucket = self.context.bucket;
        if is_drill(&self.context.node.image()) || !(bucket.is_readable() || bucket.is_foreign()) {
            return Ok(());
        }
        if bucket.is_foreign() {
            return if claim::regain(self.context).await? { Ok(()) } else { self.report().await };
        }
        match bucket.read_owner().await? {
            Some(StoredOwner { content: Ok(owner), version }) if is_own(self.context, &owner) => {
                self.pending.take_if(|token| *token == owner.token);
                let image = self.context.node.image_arc();
                if owner.takeover != last_takeover(&image) {
                    self.context.propose_command(record_takeover(&image, owner.takeover)).await;
                }
                self.answer(owner, version).await
            }
            Some(stored) => self.replace(stored).await,
            None => self.create().await,
        }
    }

    /// An earlier release has recorded a restore only in the backup of the metadata.
    async fn create(&mut self) -> Result<(), BackupError> {
        if self.may_be_copy(0).await? {
            return Ok(());
        }
        let backup = backups::find(self.context.bucket, keys::METADATA_BACKUP).await?;
        let stored = backup.and_then(|object| MetadataBackup::decode(&object.bytes).ok());
        let mut owner = self.context.bucket.ownership();
        owner.losses = owner.losses.max(generation::losses(&self.context.node.image()));
        (owner.token, owner.losses) = match stored.filter(|stored| stored.losses > owner.losses) {
            // The token of no cluster: that one replaces it by its losses.
            Some(later) => (self.context.node.runtime.rng.next_u64(), later.losses - 1),
            None => (self.token(None).await?, owner.losses),
        };
        self.write(owner, Condition::Absent).await
    }

    async fn replace(&mut self, stored: StoredOwner) -> Result<(), BackupError> {
        let (Context { node, bucket, .. }, image) = (self.context, self.context.node.image_arc());
        let (mut owner, losses) =
            (stored.content.clone().unwrap_or(bucket.ownership()), generation::losses(&image));
        let (has_token, is_requested) =
            (tokens(&image).contains(&owner.token), takes_over(&image, owner.token));
        let (known, now) = (bucket.ownership(), node.runtime.clock.now());
        let has_missed_claim = stored.content.is_ok()
            && !has_token
            && (owner.takeover, owner.losses) == (known.takeover, known.losses)
            && bucket.owned_at().is_some_and(|owned_at| now.since(owned_at) < RECLAIM_TIME);
        if has_missed_claim {
            // The commit of a token shows that the stored one is not that of this controller's successor.
            self.pending = None;
        }
        let may_replace = match &stored.content {
            Ok(_) => has_token || is_requested || has_missed_claim || losses > owner.losses,
            Err(error) => !matches!(error, FormatError::NewerRelease(_)),
        };
        if !may_replace {
            return self.report().await;
        }
        let token = self.token(Some(owner.token)).await?;
        if !(has_missed_claim || (has_token && bucket.is_proven() && stored.content.is_ok())) {
            let mut claim = Challenge::default();
            (claim.is_rival, claim.claim, claim.losses) = (true, token, losses);
            owner.answered = bucket.challenge(claim, &node.runtime).await?;
            let is_answered = bucket.is_answered(&stored, self.timeout(), &node.runtime).await?;
            // The damage may have been that of one response.
            if is_answered
                || self.may_be_copy(owner.token).await?
                || (stored.content.is_err() && bucket.read_owner().await?.as_ref() != Some(&stored))
            {
                return Ok(());
            }
        }
        (owner.token, owner.losses) = (token, losses.max(owner.losses));
        if has_missed_claim || (is_requested && !has_token) {
            owner.continues = bucket.own_takeovers().0;
            (owner.takeover, owner.losses, owner.has_rival) = (token, owner.losses.saturating_add(1), false);
        }
        self.write(owner, Condition::Matches(stored.version)).await?;
        if has_missed_claim {
            tracing::warn!(
                "a copy of this cluster had taken {}, and this cluster has taken it back",
                bucket.location()
            );
        } else if !has_token {
            tracing::info!(
                "this cluster has taken over {}, whose last owner has not answered",
                bucket.location()
            );
        }
        Ok(())
    }

    /// Returns whether no running broker has an address of the owner with this token, and no takeover is requested.
    async fn may_be_copy(&mut self, token: u64) -> Result<bool, BackupError> {
        let (Context { server, node, bucket, .. }, image) = (self.context, self.context.node.image_arc());
        if takes_over(&image, token) || !node.value(QUORATE_TIERED_OWNER_ADDRESS_CHECK_ENABLE) {
            return Ok(false);
        }
        let mut running = Vec::new();
        if let Some(controller) = server.active.load_full() {
            for (id, session) in &controller.liveness.lock().sessions {
                // The image of a copy has the registrations of the original, which send no heartbeats.
                let is_running = |broker: &&Arc<BrokerRegistration>| {
                    broker.epoch == session.epoch && !session.connection_refused
                };
                running.extend(
                    image
                        .brokers
                        .get(id)
                        .filter(is_running)
                        .into_iter()
                        .flat_map(|broker| broker.endpoints.clone()),
                );
            }
        }
        Ok(!self.addresses.admit((bucket, &node.runtime), &running, generation::losses(&image)).await?)
    }

    async fn answer(&mut self, mut owner: Ownership, version: Version) -> Result<(), BackupError> {
        let (Context { node, bucket, .. }, before) = (self.context, owner);
        let challenge = backups::find(bucket, keys::CHALLENGE)
            .await?
            .and_then(|object| Challenge::from_object(&object.bytes).ok());
        // The claim of an earlier controller of this cluster may arrive late.
        let is_new = |challenge: &Challenge| {
            challenge.nonce != owner.answered && !tokens(&node.image()).contains(&challenge.claim)
        };
        let now = node.runtime.clock.now();
        if let Some(challenge) = challenge.filter(is_new) {
            (owner.answered, owner.has_rival) = (challenge.nonce, owner.has_rival || challenge.is_rival);
            self.reported_at = challenge.is_rival.then_some(now).or(self.reported_at);
            if challenge.claim != 0 {
                (owner.token, owner.losses) =
                    (self.token(Some(owner.token)).await?, owner.losses.max(challenge.losses));
            }
        }
        owner.has_rival &=
            now.since(*self.reported_at.get_or_insert(now)) < self.timeout() * REPORT_TIMEOUTS * 3;
        if owner == before && u128::from(owner.timeout_ms) == self.timeout().as_millis() {
            return Ok(());
        }
        self.write(owner, Condition::Matches(version)).await
    }

    async fn report(&mut self) -> Result<(), BackupError> {
        let (runtime, interval) = (&self.context.node.runtime, self.timeout() * REPORT_TIMEOUTS);
        if self.reported_at.is_none_or(|reported_at| runtime.clock.now().since(reported_at) >= interval) {
            self.reported_at = Some(runtime.clock.now());
            let mut report = Challenge::default();
            report.is_rival = true;
            self.context.bucket.challenge(report, runtime).await?;
        }
        Ok(())
    }

    /// Returns a token that is in the metadata, and that no copy of the disks from before this call has.
    async fn token(&mut self, stored: Option<u64>) -> Result<u64, BackupError> {
        let node = self.context.node;
        if let Some(token) = self.pending {
            return Ok(token);
        }
        let token = node.runtime.rng.next_u64().max(1);
        if !self.context.propose_command(add_token(&node.image_arc(), stored, token)).await {
            return Err(BackupError::Unavailable("the token is not committed".to_owned()));
        }
        Ok(*self.pending.insert(token))
    }

    async fn write(&mut self, mut owner: Ownership, condition: Condition) -> Result<(), BackupError> {
        let Context { node, bucket, epoch, .. } = self.context;
        bucket.probe(node.id(), &node.runtime).await.map_err(BackupError::Unavailable)?;
        (owner.epoch, owner.timeout_ms) =
            (epoch.0, self.timeout().as_millis().try_into().unwrap_or(u64::MAX));
        bucket.put(keys::OWNER, owner.to_object(), condition).await?;
        self.pending.take_if(|token| *token == owner.token);
        bucket.owner_changed();
        Ok(())
    }
}
