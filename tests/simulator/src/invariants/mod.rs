//! Invariants of replication and consensus, one file per group.
//!
//! An unclean election that the topic permits excuses the offsets that it has [lost](crate::losses). In the log of a
//! coordinator, those are the records of the requests before it: later transactions, commits and deliveries are checked again.
//!
//! The history may fork in a run of [`Scenario::TiredOperator`](crate::Scenario), which asserts only 47 to 49, 51 and 52 after its first fault.
//!
//! Only runs with a [`Migration`](crate::Migration) assert 53 to 60. They do not assert 25 and 32, because their logs have the
//! batches of another cluster. A partition that a mirror has truncated or restarted counts as one with an unclean election.
//!
//! Only runs with share groups assert 62 to 68.
//!
//! Only runs with tiered storage assert 69 to 75 and 77 to 80. They hold also after unclean elections. The others apply to the local logs there.
//!
//! | nr | invariant | asserted in | planted bugs that it finds |
//! |---|---|---|---|
//! | 1 | the leader has every acknowledged record | `records`, consumers | `ElectsAnybody` |
//! | 2 | every member of ISR and ELR has all visible records | `records` | `JoinsBehind`, `RecreatesOfflineLogs` |
//! | 3 | the leader's maximal ISR contains the ISR of the metadata | `records` | `IgnoresJoining` |
//! | 4 | logs with an equal offset and epoch are equal up to there | `records` | `HidesLastEpoch` |
//! | 5 | the logs of the ISR are equal below the leader's high watermark | `records` | `BelievesOffsets` |
//! | 6 | no acknowledged record is lost | `convergence` | `AcksAtOnce` |
//! | 7 | an offset returns the same record in every read | consumers, `convergence` | `CallsAllVisible` |
//! | 8 | a leader epoch has one leader, and epochs never decrease | `metadata` | `LeaderEpochStays` |
//! | 9 | the leader epoch cache of a log agrees with its batches | `scan`, `records` | `ForgetsEpochs` |
//! | 10 | leader ∈ ISR ⊆ replicas, ISR ∩ ELR = ∅ | `metadata` | `FencedStaysLeader` |
//! | 11 | a fenced broker is in no ISR | `metadata` | `FencedStaysInIsr` |
//! | 12 | a replica that has lost records is in ISR or ELR only after it has caught up | `restarts` | `ForgetsLosses` |
//! | 13 | the broker epoch grows with each registration | `metadata` | `BrokerEpochStays` |
//! | 14 | a process with other log directories registers only after the previous broker is fenced | `metadata` | `ReplacesAtOnce` |
//! | 15 | log start ≤ last stable offset ≤ high watermark ≤ log end; the high watermark never decreases | `records` | `HighWatermarkFalls` |
//! | 16 | consumers read nothing past the high watermark, or with `read_committed` past the last stable offset | consumers | `ServesInvisible` |
//! | 17 | visible records of `synced` topics are synced by the maximal ISR | `records`, `convergence` | `CountsUnsynced` |
//! | 18 | a leader truncates nothing, and a follower nothing visible | `records` | `LeaderCutsToHighWatermark`, `FollowerCutsToHighWatermark` |
//! | 19 | a restart truncates no record that the leader has | `restarts` | `CutsToCheckpoint` |
//! | 20 | offsets of a log have no gaps | `scan` | `LeavesGaps` |
//! | 21 | a removed member counts for the high watermark until the metadata has the new ISR | `records` | `ShrinksAtOnce` |
//! | 22 | a leader in recovery is alone in the ISR | `metadata` | `RecoversAlways` |
//! | 23 | unclean elections happen only where permitted, and are counted | `metadata` | `ElectsUncleanly` |
//! | 24 | a reassignment removes replicas only when its target has caught up, or is cancelled | `reassignment` | `CompletesEarly` |
//! | 25 | topics are identified by id, not by name | `scan`, consumers | `FindsByName` |
//! | 26 | after faults end, a node has one directory of each of its replicas, and none of another | `convergence` | |
//! | 27 | batches of a producer are in sequence; a duplicate gets the offset of the first | `scan`, producers, `convergence` | `ForgetsProducers`, `TrustsNewProducers` |
//! | 28 | batches of an old producer epoch are rejected | producers, `scan` | `TakesOldEpochs` |
//! | 29 | `read_committed` returns all records of a committed transaction, and none of an aborted one | `transactions`, `transaction_scan` | `TakesLateMarkers`, `TakesLateEnds`, `ListsEarlierAborts` |
//! | 30 | last stable offset and aborted transactions agree with the batches; no transaction hangs | `transaction_scan`, `transactions`, `convergence` | `ForgetsTransactions`, `StableTooEarly`, `TrustsSnapshot` |
//! | 31 | the offsets of a transaction are pending until it ends, and take effect if and only if it commits | `transactions` | `PublishesAbortedOffsets`, `HidesPendingOffsets` |
//! | 32 | a transaction coordinator responds and sends markers only after its records are committed | `transactions`, producers | `EndsUncommitted`, `MarksUncommitted` |
//! | 33 | a partition has one owner in a generation of a group; an acknowledged commit is never lost | group members | `RespondsToUncommitted`, `KeepsGeneration`, `SkipsLoading` |
//! | 34 | retention deletes visible records only | `records` | `DeletesInvisible` |
//! | 34 | the log cleaner keeps the newest record of each key, tombstones for a time, and the last batch of each producer | `compaction` | `CleansInvisible`, `RemovesTombstonesEarly`, `ForgetsSequences`, `BringsDeletedBack` |
//! | 35 | every image is the result of the metadata log | `metadata` | `SkipsEntries` |
//! | 36 | nodes apply committed entries only; an epoch has one controller | `metadata` | `YieldsUncommitted` |
//! | 37 | only a registered process leads partitions | `records` | `LeadsUnregistered` |
//! | 38 | no batch with a wrong checksum is stored, served or replicated | `scan`, consumers | `SkipsChecksum`, `VerifiesNothing` |
//! | 39 | a reopened log has all synced records | `restarts` | `OpensShort`, `IgnoresFailedSyncs`, `KeepsBuffers`, `AcksBeforeSegmentSync` |
//! | 40 | after faults end, the cluster converges; writes continue without followers that are cut off | `convergence`, `machine_faults`, `replication_cut` | `UnfencedStaysOut`, `EpochsSurviveCut`, `SilentRejoins` |
//! | 41 | a change of metadata is applied once, however often brokers forward it to controllers | clients | |
//! | 42 | one metadata log accepts commands at a time: the source until its barrier, the target after it | `generations` | `SourceContinues`, `AdoptsRehearsal` |
//! | 43 | a switch loses no acknowledged change of metadata, and an acknowledged cancellation is final | `generations` | `AcksPastBarrier` |
//! | 44 | indexes, epochs and producer ids grow across generations, also beyond lost ones | `generations` | `EpochRestarts`, `ReusesLostEpochs` |
//! | 45 | a node keeps the source's files until the switch is finalized, and never starts a removed backend | `generations` | `RemovesSourceEarly` |
//! | 46 | a node that has missed a recovery is rejected until it rejoins | `recovery` | `AdmitsOldVoters` |
//! | 47 | no command destroys an acknowledged record that has survived on a disk | `surviving_records` | `TruncatesAfterLoss`, `KeepsOldRetention` |
//! | 48 | a rejected node never serves its generation again | `succession` | `ForgetsRejection` |
//! | 49 | a generation that has not served replaces no running cluster | `succession` | `StartsWithoutVerdict` |
//! | 50 | a repair destroys no acknowledged record that has an intact copy on some disk | `repairs` | `DeletesKeptSegments` |
//! | 51 | of two rivals that reach each other or one registry, at most one serves | `succession` | `IgnoresRivals` |
//! | 52 | after any commands, an operator who follows the messages restores the cluster | `tired_operator` | |
//! | 53 | each replica of a mirror equals one history of the source, byte for byte, apart from compaction | `mirrors::history` | `OmitsLastEpoch`, `AppendsRecreated`, `ResetsOutOfRange` |
//! | 54 | no epoch in a batch or commit exceeds the leader's, and no epoch has writers in both clusters | `mirrors::epochs` | `AppendsBeforeEntry`, `ReturnsEpochs` |
//! | 55 | both clusters return the same with `read_committed`, and the same last value of each key | `mirrors::content` | `AbortsCopiedTransactions`, `MissesTombstones`, `ExpiresCopies` |
//! | 56 | after a promotion, every acknowledged record and commit of the source is in the target | `mirrors::promotion` | `ReadsEndsEarly`, `PromotesUncommitted`, `MissesPartitions` |
//! | 57 | every record acknowledged after a promotion is stored once, and no copied transaction stays open | `mirrors::producers` | `KeepsCopiedProducers`, `FollowersKeepProducers`, `RestoresProducers`, `AppendsLateResponse` |
//! | 58 | no group skips a record, and no import replaces a local commit | `mirrors::offsets`, `mirrors::share_groups` | `ImportsUnclamped`, `ImportsAfterPromotion`, `ReplacesLocalCommits` |
//! | 59 | the target grants no more than the source; a name of a source is never a path | `mirrors::access` | `DeletesUnlistedDeny`, `OpensAnyName` |
//! | 60 | a mirror halts only with a cause, and every procedure succeeds after faults end | `mirrors`, `migration` | |
//! | 61 | a voter is removed automatically only while its node runs with another disk | `voter_disks` | `ReplacesIntactVoters` |
//! | 62 | a record has at most one live lock in a leader epoch | `share_groups::deliveries` | `ForgetsRenewals` |
//! | 63 | only a reset, or an unclean election that lost it, delivers a record after a confirmed ACCEPT or REJECT | `share_groups::deliveries` | `RespondsBeforeWrite`, `SkipsLeaderEpochCheck` |
//! | 64 | a share group delivers every retained record from its start on, until a member or the limit ends it; the lag ends at 0 | `share_groups::completion` | `SkipsGapAfterReload`, `AddsAtLatest`, `KeepsLostStates` |
//! | 65 | a share group with `read_committed` gets no aborted record | `share_groups::completion` | `DeliversAborted` |
//! | 66 | a record that is rejected or reaches the delivery limit is in the dead-letter topic | `share_groups::completion` | `DropsDeadLetters` |
//! | 67 | a share coordinator keeps a snapshot of each state, no state after its deletion, and no older records | `share_groups::states` | `PrunesNeededSnapshot` |
//! | 68 | an active task has one owner, no process holds a task twice, and a streams group converges | `streams_groups` | `AssignsUnrevoked` |
//! | 69 | every record within the retention is in each replica's log or in the manifest | `tiering::log_starts` | `DeletesUncommitted`, `TrustsOwnSegments` |
//! | 70 | manifests form one chain, in which epoch, log start offset and tiered end offset never decrease | `tiering::bucket` | `CommitsAlways`, `RetriesWithNewVersion` |
//! | 71 | remote segments are contiguous, and equal the committed log byte for byte | `tiering::bucket`, `tiering::replicas` | `UploadsInvisible`, `ServesBeforeFence` |
//! | 72 | every object in the current manifest exists | `tiering::bucket` | `SweepsOwnUploads`, `AbandonsUnknownCommits` |
//! | 73 | Fetch and ListOffsets return the same as without tiering, also with `read_committed` | `tiering::reads` | `ResetsAfterErrors`, `MissesLaterAborts` |
//! | 74 | a replica in the ISR has the epochs and the producer state of the whole log | `tiering::replicas` | `JoinsWithoutSnapshot` |
//! | 75 | after faults end, the bucket has only referenced objects; a prefix is deleted only after the entry of its removal | `tiering::bucket` | `LeaksAfterCrash`, `RemovesUnknownPrefixes` |
//! | 76 | no task panics, so every assertion in the broker holds | `panics` | `CommitsBeyondLogEnd` |
//! | 77 | the end of tiering deletes no record within the local retention | `bucket_operations` | `DisablesAtALoss` |
//! | 78 | a cluster that does not own its bucket changes nothing in it, reports that, and can take it back | `bucket_operations` | `WritesWithoutProof` |
//! | 79 | a restore has the records of all segments, with or without manifests; no object is deleted during the pause | `bucket_restore`, `tiering::bucket` | `TrustsManifests` |
//! | 80 | a restore has the values of a compacted topic with a backup | `bucket_restore` | `SkipsTopicBackups` |
//! | 81 | an automatic move keeps the factor and an operator's reassignment; few large ones start together | `balancer` | `MovesPinned`, `CopiesAllAtOnce` |
//! | 82 | a broker is replaced only after its timeout under one controller, and not in a mass failure | `balancer` | `KeepsTimers`, `HealsMassFailures` |
//! | 83 | a lost broker is replaced | `scenarios::balancer` | `AsksLostBroker`, `ForgetsAbsence` |
//! | 84 | at most one broker is demoted, until its probation ends, it restarts, or another one is slow | `balancer` | `SkipsProbation` |
//! | 85 | a broker that alone is slow leaves the ISRs that can spare it, and gets no replica that another one can take | `scenarios::balancer` | `DemotesAmongSlow`, `DemotedStaysOut`, `LoadsSlowBroker` |
//! | 86 | a relief ends at its lower level, and no move fills a disk beyond its ceiling | `filling_disk` | `IgnoresPendingBytes`, `StopsAtLimit`, `RacksUndoRelief` |
//! | 87 | under a constant load the moves end, and a rolling restart causes none | `filling_disk` | `RestartedLooksEmpty` |
//! | 88 | a failed sync takes its directory offline, or ends the process | `scenarios::disks` | `AbortsFailureHandler` |

pub(super) mod balancer;
mod compaction;
pub(super) mod convergence;
mod generations;
pub(super) mod metadata;
pub(super) mod mirrors;
mod reassignment;
pub(super) mod records;
pub(super) mod repairs;
pub(crate) mod restarts;
mod scan;
pub(super) mod share_groups;
mod streams_groups;
pub(super) mod succession;
pub(super) mod surviving_records;
pub(super) mod tiering;
mod transaction_scan;
pub(super) mod transactions;

use std::{cell::Cell, fmt, ops::RangeInclusive};

use super::{
    Choice, Scenario,
    client::{Cause, SuspectedViolation},
    cluster::SimulatedCluster,
};

/// The invariants that only runs with a mirror can violate.
pub(super) const OF_MIRRORS: RangeInclusive<u32> = 53..=60;

/// Returns the features without which a run cannot violate an invariant.
pub(super) fn needs(invariant: u32) -> &'static [Choice] {
    match invariant {
        24 => &[Choice::Reassignments],
        29..=32 => &[Choice::Transactions],
        33 => &[Choice::ClassicGroup],
        65 => &[Choice::Transactions, Choice::ShareGroups],
        62..=68 => &[Choice::ShareGroups],
        69..=75 => &[Choice::Transactions, Choice::Tiers],
        77 => &[Choice::Transactions, Choice::EndOfTiering],
        78 => &[Choice::Transactions, Choice::OtherOwner],
        79 | 80 => &[Choice::Transactions, Choice::RestoreFromBucket],
        81 => &[Choice::Brokers(4), Choice::Transactions, Choice::Plays(Scenario::LostBroker)],
        82 | 83 => &[Choice::Brokers(5), Choice::Plays(Scenario::LostBroker)],
        84 | 85 => &[Choice::Brokers(5), Choice::Plays(Scenario::SlowBroker)],
        86 | 87 => &[Choice::Brokers(4), Choice::Transactions, Choice::FillingDisk],
        _ => &[],
    }
}

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Number in the table above.
    pub invariant: u32,
    pub what: String,
}

impl Violation {
    pub(super) fn new(invariant: u32, what: impl Into<String>) -> Self {
        Self { invariant, what: what.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invariant {} is violated: {}", self.invariant, self.what)
    }
}

thread_local! {
    static ONLY: Cell<Option<u32>> = const { Cell::new(None) };
    static HAS_MIRRORS: Cell<bool> = const { Cell::new(false) };
}

/// Restricts the assertions in this thread to one invariant; `None` asserts all.
pub(super) fn assert_only(invariant: Option<u32>) {
    ONLY.set(invariant);
}

/// Declares whether the logs in this thread may have the batches of another cluster.
pub(super) fn expect_mirrors(has_mirrors: bool) {
    HAS_MIRRORS.set(has_mirrors);
}

/// Returns whether an invariant is asserted.
pub(super) fn asserts(invariant: u32) -> bool {
    ONLY.get().is_none_or(|only| only == invariant) && !(HAS_MIRRORS.get() && matches!(invariant, 25 | 32))
}

/// Returns a violation unless the condition holds.
macro_rules! ensure {
    ($invariant:expr, $condition:expr, $($what:tt)+) => {
        if $crate::invariants::asserts($invariant) && !$condition {
            return Err($crate::Violation::new($invariant, format!($($what)+)));
        }
    };
}
pub(super) use ensure;

/// State of all checks.
#[derive(Default)]
pub(super) struct CheckerState {
    pub(super) balancer: balancer::Observed,
    compaction: compaction::Observed,
    generations: generations::Observed,
    pub(super) metadata: metadata::Observed,
    pub(super) records: records::Observed,
    pub(super) repairs: repairs::Observed,
    pub(super) restarts: restarts::Observed,
    reassignment: reassignment::Observed,
    shares: share_groups::Observed,
    streams: streams_groups::Observed,
    tiering: tiering::Observed,
    checks: u64,
}

/// Number of checks for each scan of all logs.
const CHECKS_PER_SCAN: u64 = 25;
/// The same in a run with a mirror, which is longer.
const MIRROR_CHECKS_PER_SCAN: u64 = 100;

pub(super) fn check(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    reassignment::forget_removed_logs(&mut cluster.checker);
    generations::forget_stray_logs(cluster);
    metadata::follow(cluster)?;
    mirrors::exchange(cluster);
    records::observe(cluster);
    generations::check(cluster)?;
    let removed = cluster.shared.logs.removed_intact_voter();
    ensure!(61, removed.is_none(), "voter {removed:?} was removed, and has not returned with another disk");
    metadata::check_nodes(cluster)?;
    let suspected = std::mem::take(&mut cluster.history.lock().suspected);
    let confirmed = suspected.into_iter().find(|suspected| is_confirmed(cluster, suspected));
    if let Some(suspected) = confirmed {
        return Err(suspected.violation);
    }
    tiering::check(cluster)?;
    records::check_progress(cluster)?;
    share_groups::check(cluster)?;
    streams_groups::check(cluster)?;
    repairs::forget_removed(cluster);
    cluster.checker.checks += 1;
    let checks_per_scan = if HAS_MIRRORS.get() { MIRROR_CHECKS_PER_SCAN } else { CHECKS_PER_SCAN };
    if cluster.checker.checks.is_multiple_of(checks_per_scan) {
        records::scan(cluster)?;
        tiering::scan(cluster)?;
        repairs::check(cluster)?;
        share_groups::check_snapshots(cluster)?;
    }
    let history = cluster.history.lock().violation.clone();
    history.map_or(Ok(()), Err)
}

/// Returns whether the client's broker was the current leader, and no permitted loss explains the violation.
fn is_confirmed(cluster: &SimulatedCluster, suspected: &SuspectedViolation) -> bool {
    let image = cluster.expected.newest();
    let present =
        image.partition(suspected.id).is_some_and(|partition| suspected.epoch >= partition.leader_epoch);
    let losses = &cluster.expected.losses;
    let is_explained = match suspected.cause {
        Cause::At(offset) => losses.contains(suspected.id, offset),
        Cause::Sent(sent) => losses.of(suspected.id).may_include(sent),
        Cause::Of(producer) => {
            let history = cluster.history.lock();
            // A coordinator that has lost its last records grants their epochs again.
            let may_repeat_epoch = suspected.violation.invariant == 27
                && history.transactions.epochs.contains_key(&producer.0)
                && image.topic(crate::topics::TRANSACTIONS.name).is_some_and(|topic| {
                    let mut partitions = crate::expected::partitions(&image);
                    partitions.any(|(id, _)| {
                        id.topic == topic.id && losses.of(id).may_include(history.began(producer))
                    })
                });
            may_repeat_epoch || losses.of(suspected.id).may_include(history.began(producer))
        }
    };
    present && !is_explained
}

/// Returns whether a replica's log is readable from start to end.
pub(super) fn can_be_read(
    replica: &std::sync::Arc<quorate_core::partition::replica::Replica>,
) -> Result<bool, Violation> {
    scan::LogScan::of(replica).map(|scan| scan.is_some())
}
