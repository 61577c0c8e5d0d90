//! The only writer of a partition's manifest in one leader epoch. It does one step at a time.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use super::{
    commit::{Committed, Proposal},
    leadership::{Context, Leadership},
    problem::Problem,
    takeover,
    upload::{self, Staged, Uncommitted},
};
use crate::{
    broker::bucket::load::{self, LoadError},
    ids::base64_id,
    metadata::tiered::ownership::is_drill,
    partition::replica::{AttachError, Tiers, UploadError},
    runtime::Moment,
    tiered::{
        keys,
        manifest::RemoteLog,
        segment::{META_BYTES_MAX, SegmentMeta},
        store::Version,
    },
};

const BACKOFF_FIRST: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Each attempt reads and sends the segment up to its damage.
const UNREADABLE_BACKOFF_FIRST: Duration = Duration::from_secs(1);
const UNREADABLE_BACKOFF_MAX: Duration = Duration::from_secs(600);
/// The bucket reports an outage sooner, so longer failures concern only some keys.
const STORE_REPORT_DELAY: Duration = Duration::from_secs(30);

pub(super) struct Writer {
    context: Arc<Context>,
    leadership: Arc<Leadership>,
    /// `None` before the fence.
    committed: Option<Committed>,
    proposal: Option<Proposal>,
    staged: Option<Staged>,
    /// The number of the next upload.
    attempts: u32,
    /// An upload has failed since the tiered end offset last rose. Only then can a sweep delete its objects.
    has_failed_upload: bool,
    is_stopped: bool,
    /// The takeover of the bucket that the last fence has applied.
    takeover: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Sends the proposal.
    Commit,
    Fence,
    Attach,
    Reload,
    FollowLogStart,
    Upload,
}

/// Consecutive failures.
#[derive(Default)]
struct Failures {
    count: u32,
    since: Option<Moment>,
}

impl Writer {
    pub(super) fn new(context: Arc<Context>, leadership: Arc<Leadership>) -> Self {
        Self {
            context,
            leadership,
            committed: None,
            proposal: None,
            staged: None,
            attempts: 0,
            has_failed_upload: false,
            is_stopped: false,
            takeover: 0,
        }
    }

    pub(super) fn has_work(&self, tiers: &Tiers, attached: Option<&RemoteLog>) -> bool {
        self.next_step(tiers, attached).is_some()
    }

    /// Returns when nothing is left to do.
    pub(super) async fn run(&mut self) {
        let mut failures = Failures::default();
        while let Some(tiers) = self.leadership.tiers()
            && let Some(step) =
                self.next_step(&tiers, self.leadership.replica.tiering().remote_log().as_deref())
        {
            match self.perform(step, tiers.is_recovering).await {
                // A proposal is no success yet.
                Ok(()) if self.proposal.is_some() => {}
                Ok(()) if step == Step::Upload => break,
                Ok(()) => {
                    failures = Failures::default();
                    self.leadership.clear_problem();
                }
                Err(Problem::Ended) => break,
                Err(problem) => self.fail(&problem, &mut failures).await,
            }
        }
        if !self.is_stopped {
            self.leadership.clear_problem();
        }
    }

    fn next_step(&self, tiers: &Tiers, attached: Option<&RemoteLog>) -> Option<Step> {
        match &self.committed {
            _ if self.takeover != self.context.bucket.ownership().takeover => Some(Step::Fence),
            _ if self.is_stopped => None,
            _ if self.proposal.is_some() => Some(Step::Commit),
            None => Some(Step::Fence),
            Some(committed) if !committed.is(attached) => Some(Step::Attach),
            Some(_) if is_drill(&self.context.node.image()) => None,
            Some(_) if self.leadership.is_reload_requested.load(Relaxed) => Some(Step::Reload),
            Some(committed) if tiers.log_start > committed.log.log_start() => Some(Step::FollowLogStart),
            Some(_) => tiers.is_upload_due.then_some(Step::Upload),
        }
    }

    async fn perform(&mut self, step: Step, is_recovering: bool) -> Result<(), Problem> {
        let context = self.context.clone();
        let turns = match step {
            Step::Upload => &context.limits.uploads,
            _ if is_recovering => &context.limits.recoveries,
            _ => &context.limits.manifests,
        };
        let _turn = turns.acquire().await;
        // During an outage all partitions wait here, without a timer, and read no disk.
        context.bucket.available_or_drill().await;
        let tiers = self.leadership.tiers().ok_or(Problem::Ended)?;
        match step {
            Step::Fence if is_drill(&context.node.image()) => self.load(&tiers).await,
            Step::Commit => self.commit().await,
            Step::Fence => self.fence(&tiers).await,
            Step::Attach => self.attach(&tiers).await,
            Step::Reload => self.reload().await,
            Step::FollowLogStart => self.follow_log_start(&tiers).await,
            Step::Upload => self.upload().await.inspect_err(|_| self.has_failed_upload = true),
        }
    }

    async fn fail(&mut self, problem: &Problem, failures: &mut Failures) {
        let context = &self.context;
        context.counters.count(&self.leadership.replica, |counts| counts.errors += 1);
        if problem.is_final() {
            self.is_stopped = true;
            return self.leadership.report(context, problem);
        }
        let now = context.node.runtime.clock.now();
        let lasted = now.since(*failures.since.get_or_insert(now));
        let is_lasting = match problem {
            Problem::Store(_) => lasted >= STORE_REPORT_DELAY && context.bucket.problem().is_none(),
            _ => true,
        };
        // A single failure may be a response that was damaged on its way.
        if is_lasting && failures.count > 0 {
            self.leadership.report(context, problem);
        }
        let (first, max) = match problem {
            Problem::Unreadable(_) => (UNREADABLE_BACKOFF_FIRST, UNREADABLE_BACKOFF_MAX),
            _ => (BACKOFF_FIRST, BACKOFF_MAX),
        };
        context.back_off(first, max, failures.count).await;
        failures.count = failures.count.saturating_add(1);
        if context.bucket.problem().is_some() {
            // The outage explains the failures so far.
            *failures = Failures::default();
        }
    }

    fn committed(&self) -> Result<&Committed, Problem> {
        self.committed.as_ref().ok_or(Problem::Ended)
    }

    async fn fence(&mut self, tiers: &Tiers) -> Result<(), Problem> {
        let (context, epoch) = (self.context.clone(), self.leadership.epoch);
        (self.committed, self.proposal, self.staged, self.is_stopped) = (None, None, None, false);
        self.takeover = context.bucket.ownership().takeover;
        let (log, version) = self.stored(tiers).await?;
        let (runtime, previous) = (&context.node.runtime, version.map(|version| (log.revision(), version)));
        if self.takeover != log.takeover() {
            takeover::confirm(&context.bucket, self.takeover).await?;
        }
        let fenced = if self.takeover == 0 || self.takeover == log.takeover() {
            let fenced = log.fenced(epoch, runtime.rng.next_u64())?;
            check_is_current(&log, tiers)?;
            fenced
        } else {
            takeover::successor((&context.bucket, runtime), &log, tiers, (epoch, self.takeover)).await?
        };
        // The number of a writer returns if an older manifest is put back. Its keys must not.
        self.attempts = fenced.settled_attempts() + context.node.runtime.rng.below(1 << 30) as u32;
        self.proposal = Some(Proposal::new(fenced, previous));
        self.commit().await
    }

    /// Takes the manifest without a fence, for a drill.
    async fn load(&mut self, tiers: &Tiers) -> Result<(), Problem> {
        self.takeover = self.context.bucket.ownership().takeover;
        let (log, version) = self.stored(tiers).await?;
        let owner = log.owner();
        let log = load::load(&self.context.bucket, owner.partition, owner.tiered_epoch).await?.unwrap_or(log);
        self.committed = Some(Committed { log: Arc::new(log), version: version.unwrap_or_default() });
        Ok(())
    }

    /// Returns the manifest, without a version if the partition has never had one.
    async fn stored(&self, tiers: &Tiers) -> Result<(RemoteLog, Option<Version>), Problem> {
        let (bucket, owner) = (&self.context.bucket, self.leadership.owner);
        match load::load_versioned(bucket, owner.partition, owner.tiered_epoch).await? {
            Some((found, _)) if found.owner() != owner => {
                Err(Problem::Foreign { cluster: base64_id(found.owner().cluster) })
            }
            Some((found, version)) => Ok((load::load_pages(bucket, found).await?, Some(version))),
            None if may_create_manifest(tiers) && !load::has_segments(bucket, owner).await? => {
                Ok((RemoteLog::empty(owner, &self.leadership.replica.topic, tiers.log_start), None))
            }
            None => Err(Problem::Missing { key: keys::manifest(owner.partition, owner.tiered_epoch) }),
        }
    }

    async fn commit(&mut self) -> Result<(), Problem> {
        let owner = self.leadership.owner;
        // The replica learns later than the image that the prefix is retired. A PUT could outlive its removal.
        if self.context.node.image().tiered.epoch(owner.partition.topic) != Some(owner.tiered_epoch) {
            return Err(Problem::Ended);
        }
        let Some(proposal) = &mut self.proposal else { return Ok(()) };
        match proposal.send(&self.context.bucket).await {
            Ok(committed) => self.complete(committed),
            // The previous leader has committed once more, or the manifest was repaired. The next step fences it.
            Err(Problem::Replaced) => (self.committed, self.proposal) = (None, None),
            Err(unknown) => return Err(unknown),
        }
        Ok(())
    }

    fn complete(&mut self, committed: Committed) {
        let (context, leadership, log) = (&self.context, &self.leadership, committed.log.clone());
        self.proposal = None;
        context.is_failure_logged.store(false, Relaxed);
        let Some(Committed { log: before, .. }) = self.committed.replace(committed) else { return };
        if let Some(added) = log.segments().last().filter(|last| last.end > before.end()) {
            context.counters.count(&leadership.replica, |counts| {
                counts.segments += 1;
                counts.bytes += added.bytes;
            });
        }
        leadership.replica.tiering().committed(leadership.epoch, log.clone());
        let has_orphans = log.end() > before.end() && std::mem::take(&mut self.has_failed_upload);
        if !context.deletions.add(log.owner(), before.objects_below(log.log_start())) || has_orphans {
            leadership.has_orphans.store(true, Relaxed);
        }
    }

    async fn attach(&self, tiers: &Tiers) -> Result<(), Problem> {
        let (context, log) = (&self.context, self.committed()?.log.clone());
        let mut last = None;
        if tiers.is_recovering {
            // The replica may truncate its log because of the election.
            let index = context.node.image().index;
            context.node.durable_metadata.wait_for(index).await;
        }
        if let Some(segment) = log.segments().last().filter(|_| tiers.is_recovering) {
            let key = log.meta_key(segment);
            let object = load::get(&context.bucket, &key, META_BYTES_MAX).await?;
            last =
                Some(SegmentMeta::decode(&object.bytes).map_err(|error| LoadError::Format { key, error })?);
        }
        let (replica, epoch) = (self.leadership.replica.clone(), self.leadership.epoch);
        let _thread = context.limits.attaches.acquire().await;
        let attached =
            context.run_blocking(move || replica.tiering().attach(epoch, log, last.as_ref())).await?;
        match attached {
            Ok(()) if self.committed()?.is(self.leadership.replica.tiering().remote_log().as_deref()) => {
                Ok(())
            }
            Ok(()) | Err(AttachError::NotLeader) => Err(Problem::Ended),
            Err(AttachError::Mismatch(reason)) => Err(Problem::Diverged(reason)),
            Err(AttachError::Storage(reason)) => Err(Problem::Local(reason)),
        }
    }

    async fn reload(&mut self) -> Result<(), Problem> {
        match self.committed()?.verify(&self.context.bucket).await {
            Err(Problem::Replaced) => self.committed = None,
            verified => verified?,
        }
        self.leadership.is_reload_requested.store(false, Relaxed);
        Ok(())
    }

    async fn follow_log_start(&mut self, tiers: &Tiers) -> Result<(), Problem> {
        let committed = self.committed()?;
        self.proposal = Some(Proposal::after(committed, committed.log.with_log_start(tiers.log_start)));
        self.commit().await
    }

    /// Leaves the commit to the next step, so that another partition uploads meanwhile.
    async fn upload(&mut self) -> Result<(), Problem> {
        let (context, leadership) = (self.context.clone(), self.leadership.clone());
        let (replica, epoch) = (leadership.replica.clone(), leadership.epoch);
        let next = context.run_blocking(move || replica.tiering().next_upload(epoch)).await?;
        let next = match next {
            Ok(Some(next)) => next,
            Ok(None) => return Ok(()),
            Err(UploadError::NotLeader) => return Err(Problem::Ended),
            Err(error) => return Err(Problem::Local(error.to_string())),
        };
        let (staged, epochs) = (self.staged.take().filter(|staged| staged.is_of(&next)), next.epochs.clone());
        let committed = self.committed.as_ref().ok_or(Problem::Ended)?;
        let is_retry = staged.is_some();
        let staged = match staged {
            Some(staged) => staged,
            None => {
                let (mut objects, attempt) = (Uncommitted::new(&context, leadership.owner), self.attempts);
                self.attempts = attempt.saturating_add(1);
                upload::store(&mut objects, &leadership.replica, &committed.log, next, attempt).await?
            }
        };
        let staged = self.staged.insert(staged);
        let log = staged.complete(&context.bucket, &committed.log, &epochs).await?;
        let is_stored = !is_retry || staged.is_stored(&context.bucket, leadership.owner).await?;
        self.staged = None;
        if !is_stored {
            return Ok(());
        }
        self.proposal = Some(Proposal::after(committed, log));
        Ok(())
    }
}

/// A manifest that lacked records of the bucket would make them orphans, and consumers would skip them.
fn may_create_manifest(tiers: &Tiers) -> bool {
    !tiers.has_remote_only_records && tiers.tiered_end.is_none_or(|end| end <= tiers.log_start)
}

/// A fence would mark the later segments as given up, and no repair would list them again.
fn check_is_current(log: &RemoteLog, tiers: &Tiers) -> Result<(), Problem> {
    let (end, local_start) = (log.end(), tiers.local_start);
    if !tiers.is_recovering && tiers.has_remote_only_records && end < local_start {
        let reason =
            format!("the bucket ends at offset {end}, and the records below {local_start} were uploaded");
        return Err(Problem::Diverged(reason));
    }
    Ok(())
}
