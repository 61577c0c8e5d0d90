//! Sequences of faults that independent random choices rarely produce. A run with a scenario alternates between it and a
//! random fault.

mod balancer;
pub(crate) mod bucket_operations;
pub(crate) mod bucket_restore;
mod disks;
mod emptied_voters;
pub(crate) mod filling_disk;
mod followers;
mod invisible_records;
mod recovery;
pub(crate) mod replication_cut;
mod switch;
mod tiering;
mod tired_operator;

pub use switch::Aim;
pub use tired_operator::Mistake;

use crate::{
    Bug, Choice, Violation, cluster::SimulatedCluster, faults::heal, machine_faults::slow_down_syncs,
};

/// A sequence of faults that a run repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scenario {
    /// A leader is cut off until it is replaced. It returns, truncates its logs, and loses power.
    IsolatedLeader,
    /// No follower can fetch for longer than the retention, and then a leader crashes.
    StalledReplication,
    /// Followers cannot connect to one leader, which continues without them.
    ReplicationCut,
    /// A follower is down for longer than the retention of tombstones.
    AbsentFollower,
    /// A broker reaches its leaders, but not the controller.
    LostHeartbeats,
    /// A leader is replaced, but gets no metadata, and still reaches its clients and the other brokers.
    DeposedLeader,
    /// A leader continues without its followers and crashes, and one of them writes other records at the same offsets.
    UncleanElection,
    /// A sync fails, and the machine loses power soon after.
    FailedSync,
    /// A node restarts at once with an empty disk.
    ReplacedDisk,
    /// With `controller.quorum.auto.join.enable`, one or two voters restart with an empty disk, and their old disks may return.
    EmptiedVoters,
    /// A bit flips in one replica of a partition, or in each.
    DamagedLogs,
    /// Reassignments move leaders and coordinators, while a slow disk keeps their requests in flight.
    SlowReassignments,
    /// An operator switches the consensus backend repeatedly, with this fault or with any.
    Switch(Option<Aim>),
    /// The metadata log is lost and recovered.
    Recovery,
    /// An operator runs the commands for a loss of the metadata log at random, after this mistake or any. This takes the
    /// whole run.
    TiredOperator(Option<Mistake>),
    /// The object store is down for longer than every retention.
    StoreOutage,
    /// No node reaches the metadata log, while segments are uploaded.
    ConsensusOutage,
    /// A leader is replaced while it has segments to upload, and then reaches the store again.
    DeposedWriter,
    /// One broker or two stay away for longer than the balancer waits, and the controller may change meanwhile.
    LostBroker,
    /// The disk of one broker is slow, or those of all. Another broker may fail meanwhile.
    SlowBroker,
}

impl Scenario {
    pub(crate) const WEIGHTED: [(Self, u64); 20] = [
        (Self::IsolatedLeader, 1),
        (Self::StalledReplication, 1),
        (Self::ReplicationCut, 1),
        (Self::AbsentFollower, 1),
        (Self::LostHeartbeats, 1),
        (Self::DeposedLeader, 1),
        (Self::UncleanElection, 1),
        (Self::FailedSync, 1),
        (Self::ReplacedDisk, 1),
        (Self::EmptiedVoters, 1),
        (Self::SlowReassignments, 1),
        (Self::StoreOutage, 1),
        (Self::ConsensusOutage, 1),
        (Self::DeposedWriter, 1),
        (Self::LostBroker, 1),
        (Self::SlowBroker, 1),
        (Self::DamagedLogs, 2),
        (Self::Switch(None), 2),
        (Self::Recovery, 2),
        (Self::TiredOperator(None), 2),
    ];

    /// Returns the scenario of a bug that random faults take many seeds to reveal.
    pub(crate) fn revealing(bug: Bug) -> Option<Self> {
        match bug {
            Bug::CallsAllVisible
            | Bug::RespondsToUncommitted
            | Bug::TakesLateEnds
            | Bug::HidesLastEpoch
            | Bug::BelievesOffsets
            | Bug::ReplaysTruncated
            | Bug::EpochsSurviveCut => Some(Self::IsolatedLeader),
            Bug::FollowerCutsToHighWatermark
            | Bug::DeletesInvisible
            | Bug::CleansInvisible
            | Bug::UploadsInvisible => Some(Self::StalledReplication),
            Bug::SourceContinues
            | Bug::AdoptsRehearsal
            | Bug::AcksPastBarrier
            | Bug::EpochRestarts
            | Bug::RemovesSourceEarly => Some(Self::Switch(None)),
            Bug::ReusesLostEpochs | Bug::AdmitsOldVoters => Some(Self::Recovery),
            Bug::KeepsOldRetention => Some(Self::TiredOperator(Some(Mistake::OutdatedImage))),
            Bug::TruncatesAfterLoss | Bug::ForgetsRejection => {
                Some(Self::TiredOperator(Some(Mistake::IgnoredMajority)))
            }
            Bug::StartsWithoutVerdict => Some(Self::TiredOperator(Some(Mistake::UnusedRecovery))),
            Bug::IgnoresRivals => Some(Self::TiredOperator(Some(Mistake::Rivals))),
            Bug::TakesLateMarkers => Some(Self::SlowReassignments),
            Bug::BringsDeletedBack => Some(Self::AbsentFollower),
            Bug::UnfencedStaysOut => Some(Self::LostHeartbeats),
            Bug::SkipsLeaderEpochCheck => Some(Self::DeposedLeader),
            Bug::RetriesWithNewVersion => Some(Self::DeposedWriter),
            Bug::KeepsLostStates | Bug::ServesBeforeFence => Some(Self::UncleanElection),
            Bug::SilentRejoins => Some(Self::ReplicationCut),
            Bug::DeletesKeptSegments => Some(Self::DamagedLogs),
            Bug::IgnoresFailedSyncs | Bug::RecreatesOfflineLogs | Bug::AbortsFailureHandler => {
                Some(Self::FailedSync)
            }
            Bug::ReplacesIntactVoters => Some(Self::EmptiedVoters),
            Bug::ReplacesAtOnce | Bug::JoinsWithoutSnapshot => Some(Self::ReplacedDisk),
            _ => None,
        }
    }

    pub(crate) async fn play(self, cluster: &mut SimulatedCluster) -> Result<(), Violation> {
        let before = cluster.faults.len();
        let played = self.inject(cluster).await;
        let has_fault = cluster.faults.iter().skip(before).any(|(_, fault)| fault != crate::faults::HEALED);
        cluster.met.extend(has_fault.then_some(Choice::Plays(self)));
        played
    }

    async fn inject(self, cluster: &mut SimulatedCluster) -> Result<(), Violation> {
        let node = if matches!(self, Self::Recovery | Self::EmptiedVoters) {
            cluster.any_voter()
        } else {
            cluster.any_broker()
        };
        match self {
            Self::IsolatedLeader => invisible_records::isolate_leader(cluster).await,
            Self::StalledReplication => invisible_records::stall_replication(cluster).await,
            Self::ReplicationCut => replication_cut::inject(cluster, node).await,
            Self::FailedSync => disks::fail_sync(cluster, node).await,
            Self::SlowReassignments => {
                heal(cluster).await?;
                slow_down_syncs(cluster, node);
                Ok(())
            }
            Self::AbsentFollower => followers::miss_tombstones(cluster, node).await,
            Self::LostHeartbeats => followers::lose_heartbeats(cluster, node).await,
            Self::DeposedLeader => invisible_records::depose_leader(cluster).await,
            Self::UncleanElection => invisible_records::elect_uncleanly(cluster).await,
            Self::Recovery => recovery::play(cluster, node).await,
            Self::TiredOperator(first) => tired_operator::play(cluster, first).await,
            Self::Switch(aim) => switch::play(cluster, aim).await,
            Self::DamagedLogs => disks::damage_logs(cluster, node).await,
            Self::EmptiedVoters => emptied_voters::play(cluster, node).await,
            Self::ReplacedDisk => disks::replace(cluster, node).await,
            Self::LostBroker => balancer::lose_brokers(cluster).await,
            Self::SlowBroker => balancer::slow_down(cluster, node).await,
            Self::StoreOutage => tiering::lose_store(cluster).await,
            Self::ConsensusOutage => tiering::lose_consensus(cluster).await,
            Self::DeposedWriter => tiering::depose_writer(cluster).await,
        }
    }
}
