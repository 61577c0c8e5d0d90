//! Runs with two clusters and a mirror. Each cluster has its own network and faults, while an operator moves applications
//! from one to the other with the procedures of `quorate mirror`.

mod faults;
mod migration;
pub(crate) mod network;
mod operator;
mod procedures;
mod sites;
pub(crate) mod topics;

use quorate_consensus::runtime::Rng;

pub(crate) use self::sites::{ClusterState, Side, Site, Sites, State};
use crate::{
    BUGS, Bug, Counts, Options, Report,
    cluster::SimulatedCluster,
    invariants::{self, OF_MIRRORS},
    node::Shared,
};

/// The course of a run. Each begins with a mirror of the first cluster in the second, and ends with a promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Migration {
    /// A promotion, in some runs after one that was aborted.
    Planned,
    /// A failover during transactions, writes in both clusters, and a resync in the opposite direction.
    Failback,
    /// A promotion, a return, and a resync.
    Return,
    /// The source loses copied records in an unclean election.
    UncleanElection,
    /// A topic of the source is replaced, and later deleted.
    RecreatedTopic,
    /// The source is unreachable for longer than it retains records, tombstones and open transactions.
    Outage,
    /// The source recovers from a loss of its metadata log, which raises its leader epochs beyond the target's.
    EpochJump,
    /// Another cluster responds at the source's address, and batches arrive damaged or in an old format.
    BadSource,
}

impl Migration {
    pub const ALL: [Self; 8] = [
        Self::Planned,
        Self::Failback,
        Self::Return,
        Self::UncleanElection,
        Self::RecreatedTopic,
        Self::Outage,
        Self::EpochJump,
        Self::BadSource,
    ];

    /// Returns `None` for a bug that needs no mirror.
    pub(crate) fn revealing(bug: Bug) -> Option<Self> {
        Some(match bug {
            Bug::OmitsLastEpoch | Bug::ResetsOutOfRange => Self::UncleanElection,
            Bug::AppendsRecreated => Self::RecreatedTopic,
            Bug::AppendsBeforeEntry => Self::EpochJump,
            Bug::ReturnsEpochs => Self::Return,
            Bug::AbortsCopiedTransactions | Bug::MissesTombstones | Bug::DeletesUnlistedDeny => Self::Outage,
            Bug::AppendsLateResponse | Bug::ImportsAfterPromotion => Self::Failback,
            _ if BUGS.iter().any(|(of, invariant)| *of == bug && OF_MIRRORS.contains(invariant)) => {
                Self::Planned
            }
            _ => return None,
        })
    }
}

pub(crate) async fn run(options: Options, migration: Migration) -> Report {
    let rng = Rng::seeded(options.seed ^ 0x0031_7707);
    let shared = Side::BOTH.map(|side| {
        Shared::new(&Options { seed: rng.next_u64() >> 40, ..options.clone() }, side.first_node())
    });
    let sites = Sites::new(migration, rng.below(2) == 0, &shared);
    let [east, west] = shared;
    let [mut east, mut west] = [(Side::East, east), (Side::West, west)].map(|(side, shared)| {
        SimulatedCluster::of(Shared { site: Some(sites.site(side)), ..shared }, sites.history(side))
    });
    let operator = operator::Operator::new(&sites, [east.shared.clone(), west.shared.clone()], rng);
    let result = tokio::select! { biased;
        result = Box::pin(faults::run(&mut east)) => result,
        result = Box::pin(faults::run(&mut west)) => result,
        result = Box::pin(invariants::mirrors::run(&sites)) => result,
        result = Box::pin(migration::play(operator, migration)) => result,
    };
    let (mut faults, mut paths) = sites.finish();
    let [east, west] = [east, west].map(|cluster| cluster.report(options.clone(), result.clone().err()));
    for (side, report) in [(Side::East, &east), (Side::West, &west)] {
        faults.extend(report.faults.iter().map(|(at, fault)| (*at, format!("{side}: {fault}"))));
        paths.extend(report.paths.iter().cloned());
    }
    faults.sort_by_key(|(at, _)| *at);
    let (trace, counts) = (east.trace.rotate_left(29) ^ west.trace, sum(east.counts, west.counts));
    Report {
        trace,
        counts,
        faults,
        paths,
        events: [east.events, west.events].concat(),
        met: &east.met | &west.met,
        ..east
    }
}

fn sum(one: Counts, other: Counts) -> Counts {
    Counts {
        faults: one.faults + other.faults,
        crashes: one.crashes + other.crashes,
        controllers: one.controllers + other.controllers,
        entries: one.entries + other.entries,
        acked: one.acked + other.acked,
        unknown: one.unknown + other.unknown,
        commits: one.commits + other.commits,
        transactions: one.transactions + other.transactions,
        ..one
    }
}
