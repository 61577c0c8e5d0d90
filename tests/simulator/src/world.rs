//! The world of a run: its cluster, features, faults and commands. The seed draws each dimension independently of the others,
//! apart from the [excluded pairs](exclusion).

use std::{collections::BTreeSet, fmt, sync::LazyLock};

use quorate_consensus::runtime::Rng;

use self::Choice::*;
use crate::{
    Migration,
    Scenario::{self, *},
};

/// The value of one dimension.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Choice {
    Brokers(i32),
    Voters(i32),
    /// The first nodes have both roles.
    Combined,
    Dedicated,
    Racks(i32),
    /// The log directories of each broker.
    Disks(i32),
    /// A model of a backend whose log the nodes cannot see. For a tired operator it is on the disks of the voters.
    Memory,
    /// A model of etcd.
    Store,
    /// The real backend.
    Raftrs,

    Transactions,
    /// With a streams group, except beside a mirror.
    ShareGroups,
    ClassicGroup,
    ConsumerGroup,
    Tiers,
    /// Two clusters of the same shape.
    Mirror(Migration),
    /// The cluster begins with the features of an earlier release, and the operator may upgrade them.
    HeldVersion,
    /// The controller repairs, within seconds.
    Balancer,
    /// It also evens out the brokers.
    Balances,

    Crashes,
    PowerCuts,
    Partitions,
    Elections,
    SlowDisks,
    FullDisks,
    IoErrors,
    /// Failed syncs, flipped bits and replaced disks.
    DataLosses,
    ClockSteps,
    Plays(Scenario),

    Reassignments,
    TopicChurn,
    Switches,
    Cordons,
    DirectoryMoves,
    /// These follow the convergence of a run with tiers.
    EndOfTiering,
    OtherOwner,
    RestoreFromBucket,
    /// This follows the convergence of a run with a balancer.
    FillingDisk,
}

/// Values with their weights. `None` is the absence of a feature. The first value is the plainest one, and fits all others.
type Dimension = Vec<(Option<Choice>, u64)>;

pub(crate) const FAULTS: [Choice; 9] =
    [Crashes, PowerCuts, Partitions, Elections, SlowDisks, FullDisks, IoErrors, DataLosses, ClockSteps];

const ENDINGS: [Choice; 3] = [EndOfTiering, OtherOwner, RestoreFromBucket];

/// An earlier dimension restricts the later ones, so the rare values come first.
static DIMENSIONS: LazyLock<Vec<Dimension>> = LazyLock::new(|| {
    let one_of = |values: &[(Choice, u64)]| {
        values.iter().map(|(choice, weight)| (Some(*choice), *weight)).collect::<Dimension>()
    };
    let maybe = |absent, values: &[(Choice, u64)]| [vec![(None, absent)], one_of(values)].concat();
    let mut all = vec![
        maybe(10, &Scenario::WEIGHTED.map(|(scenario, weight)| (Plays(scenario), weight))),
        maybe(40, &Migration::ALL.map(|migration| (Mirror(migration), 1))),
        one_of(
            &[(3, 5), (1, 1), (2, 1), (4, 1), (5, 1), (6, 1)].map(|(count, weight)| (Brokers(count), weight)),
        ),
        one_of(&[(3, 4), (1, 2), (2, 1), (5, 1)].map(|(count, weight)| (Voters(count), weight))),
        one_of(&[(Combined, 2), (Dedicated, 1)]),
        maybe(2, &[(Racks(2), 1), (Racks(3), 1)]),
        one_of(&[(Disks(1), 2), (Disks(2), 1), (Disks(3), 1)]),
        one_of(&[(Memory, 2), (Store, 1), (Raftrs, 1)]),
        maybe(3, &[(ClassicGroup, 2), (ConsumerGroup, 1)]),
        maybe(3, &[(Transactions, 2)]),
    ];
    all.extend([ShareGroups, Tiers, HeldVersion].map(|feature| maybe(3, &[(feature, 1)])));
    all.extend(FAULTS.map(|fault| maybe(1, &[(fault, 3)])));
    all.extend(
        [Reassignments, TopicChurn, Switches, Cordons, DirectoryMoves]
            .map(|command| maybe(4, &[(command, 1)])),
    );
    all.push(maybe(2, &ENDINGS.map(|ending| (ending, 1))));
    all.extend([Balancer, Balances].map(|choice| maybe(7, &[(choice, 1)])));
    all.push(maybe(3, &[(FillingDisk, 1)]));
    all
});

/// Returns the reason why two choices never meet.
fn exclusion(one: Choice, other: Choice) -> Option<&'static str> {
    Some(match (one, other) {
        (Dedicated, Voters(5)) => "a cluster has at most nine nodes",
        (Disks(1), DirectoryMoves) | (Brokers(1), Reassignments) => "there is no other place for a replica",
        (Brokers(1), DataLosses | Plays(FailedSync | ReplacedDisk | DamagedLogs | EmptiedVoters)) => {
            "a sole replica survives no loss"
        }
        (Voters(1 | 2) | Store | Switches, Plays(EmptiedVoters)) => {
            "a replacement needs the other voters of one log"
        }
        (
            Plays(Recovery | TiredOperator(_)) | Mirror(Migration::EpochJump),
            Reassignments | TopicChurn | Balancer,
        ) => "a recovery may undo these changes, which the checks cannot tell from a loss",
        (Mirror(_), ClassicGroup | ConsumerGroup | TopicChurn) => {
            "a migration has groups and deletions of its own"
        }
        (Plays(Recovery) | Mirror(Migration::EpochJump), Store | Raftrs | Plays(TiredOperator(_))) => {
            "these lose their log to a tired operator"
        }
        (Mirror(Migration::Outage), ClockSteps) => {
            "a source whose clock jumps removes tombstones early, which no mirror can detect"
        }
        (Plays(Recovery), Mirror(_)) => "`EpochJump` is the recovery of a source",
        (Plays(TiredOperator(_)), _) if other == Switches || FAULTS.contains(&other) => {
            "the operator's own faults take the whole run"
        }
        (Mirror(_) | Plays(TiredOperator(_)), _) if other == FillingDisk || ENDINGS.contains(&other) => {
            "these runs end with their own procedure"
        }
        (FillingDisk, ClassicGroup | ConsumerGroup | ShareGroups | Tiers) => {
            "the sizes of their replicas never settle"
        }
        _ => return None,
    })
}

impl Choice {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        DIMENSIONS.iter().flatten().filter_map(|(choice, _)| *choice)
    }

    /// Returns whether a world can have both.
    pub(crate) fn fits(self, other: Self) -> bool {
        self.conflict(other).is_none()
    }

    /// Returns the reason why no world has both.
    pub(crate) fn conflict(self, other: Self) -> Option<&'static str> {
        if self.dimension() == other.dimension() {
            return Some("a world has only one of these");
        }
        let mut pairs = self.with_needs().flat_map(|one| other.with_needs().map(move |other| (one, other)));
        pairs.find_map(|(one, other)| exclusion(one, other).or(exclusion(other, one)))
    }

    /// Returns this choice, and the one without which it has no effect.
    fn with_needs(self) -> impl Iterator<Item = Self> {
        [self].into_iter().chain(match self {
            Plays(StoreOutage | ConsensusOutage | DeposedWriter)
            | EndOfTiering
            | OtherOwner
            | RestoreFromBucket => Some(Tiers),
            Plays(Switch(_)) => Some(Switches),
            Plays(SlowReassignments) => Some(Reassignments),
            Plays(LostBroker | SlowBroker) | Balances | FillingDisk => Some(Balancer),
            Mirror(_) => Some(Transactions),
            _ => None,
        })
    }

    fn dimension(self) -> Option<usize> {
        let is_own = |choice: Self| std::mem::discriminant(&choice) == std::mem::discriminant(&self);
        DIMENSIONS.iter().position(|values| values.iter().any(|(choice, _)| choice.is_some_and(is_own)))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct World(BTreeSet<Choice>);

impl World {
    /// Returns a world with the `wanted` choices. The seed draws the others from the plainest values and those that it `may_have`.
    pub fn draw(seed: u64, wanted: &[Choice], may_have: impl Fn(Choice) -> bool) -> Self {
        let rng = Rng::seeded(seed ^ 0x3071D);
        let mut chosen = BTreeSet::from_iter(wanted.iter().flat_map(|choice| choice.with_needs()));
        for values in DIMENSIONS.iter() {
            let fits = |at, choice: Choice| {
                let is_idle = ENDINGS.contains(&choice) && !chosen.contains(&Tiers);
                (at == 0 || may_have(choice)) && !is_idle && chosen.iter().all(|other| choice.fits(*other))
            };
            let values = values
                .iter()
                .enumerate()
                .filter(|(at, (choice, _))| choice.is_none_or(|choice| fits(*at, choice)));
            let lots = Vec::from_iter(values.flat_map(|(_, (choice, weight))| (0..*weight).map(|_| *choice)));
            let drawn = lots.get(rng.below(lots.len() as u64) as usize).copied().flatten();
            chosen.extend(drawn.into_iter().flat_map(Choice::with_needs));
        }
        Self(chosen)
    }

    /// Reads choices that one world can have.
    ///
    /// # Errors
    /// A word is no choice, or two choices never meet.
    pub fn parse_choices(text: &str) -> Result<Vec<Choice>, String> {
        let choices = text.split_whitespace().map(str::parse).collect::<Result<Vec<Choice>, _>>()?;
        let pairs = choices.iter().flat_map(|one| choices.iter().map(move |other| (*one, *other)));
        let conflict = pairs
            .filter(|(one, other)| one < other)
            .find_map(|(one, other)| Some(format!("{one:?} excludes {other:?}: {}", one.conflict(other)?)));
        conflict.map_or(Ok(choices), Err)
    }

    /// Returns the plainest world with these choices.
    pub(crate) fn of(choices: impl IntoIterator<Item = Choice>) -> Self {
        Self::draw(0, &Vec::from_iter(choices), |_| false)
    }

    pub fn choices(&self) -> impl Iterator<Item = Choice> + '_ {
        self.0.iter().copied()
    }

    #[must_use]
    pub fn has(&self, choice: Choice) -> bool {
        self.0.contains(&choice)
    }

    /// Returns the number in a choice such as [`Brokers`].
    pub(crate) fn count(&self, choice: fn(i32) -> Choice) -> Option<i32> {
        (1..=9).find(|count| self.has(choice(*count)))
    }

    pub(crate) fn scenario(&self) -> Option<Scenario> {
        self.choices().find_map(|choice| if let Plays(scenario) = choice { Some(scenario) } else { None })
    }

    #[must_use]
    pub fn migration(&self) -> Option<Migration> {
        Migration::ALL.into_iter().find(|migration| self.has(Mirror(*migration)))
    }

    pub(crate) fn has_tired_operator(&self) -> bool {
        matches!(self.scenario(), Some(TiredOperator(_)))
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.choices().map(|choice| format!("{choice:?}"))).join(" "))
    }
}
