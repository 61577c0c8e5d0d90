//! The description of a run, its text, and its reduction after a failure.

use std::{fmt, str::FromStr};

use crate::{BUGS, Bug, Choice, Migration, Report, Scenario, World, invariants, run, world::FAULTS};

/// Options of a run. Its text has the seed, the world and the events: `17 Brokers(3) Crashes #2 #5`. A seed alone draws its world.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Seed of all random choices.
    pub seed: u64,
    pub world: World,
    /// The numbers of the faults and actions that occur; `None` for all. Each has random choices of its own.
    pub events: Option<Vec<u64>>,
    /// Duration of the phase with faults, in milliseconds of simulated time.
    pub faulty_ms: u64,
    /// Bug to activate, which the run must find.
    pub planted: Option<Bug>,
    /// Asserts one invariant only.
    pub only: Option<u32>,
    /// Prints the log lines of all nodes, and the faults between them.
    pub prints_log: bool,
}

impl Options {
    /// A run in the world that the seed draws around the `wanted` choices.
    #[must_use]
    pub fn draw(seed: u64, wanted: &[Choice]) -> Self {
        let world = World::draw(seed, wanted, |_| true);
        Self { seed, world, events: None, faulty_ms: 10_000, planted: None, only: None, prints_log: false }
    }

    /// As [`Options::draw`], but the seed adds only faults and the cheap clients to three combined nodes.
    #[must_use]
    pub fn focused(seed: u64, wanted: &[Choice]) -> Self {
        use Choice::{ClassicGroup, ConsumerGroup, Reassignments, TopicChurn};
        let may_have = |choice| {
            FAULTS.contains(&choice)
                || matches!(choice, ClassicGroup | ConsumerGroup | Reassignments | TopicChurn)
        };
        Self { world: World::draw(seed, wanted, may_have), ..Self::draw(seed, &[]) }
    }

    /// A run with a planted bug, and with the features and the scenario that reveal it.
    #[must_use]
    pub fn with(seed: u64, bug: Bug) -> Self {
        let violated = BUGS.iter().filter(|(of, _)| *of == bug);
        let mut wanted =
            Vec::from_iter(violated.flat_map(|(_, invariant)| invariants::needs(*invariant)).copied());
        wanted.extend(Scenario::revealing(bug).map(Choice::Plays));
        let is_of_operator = matches!(Scenario::revealing(bug), Some(Scenario::TiredOperator(_)));
        wanted.extend((is_of_operator && seed % 2 == 1).then_some(Choice::Store));
        wanted.extend((bug == Bug::MovesPinned).then_some(Choice::Reassignments));
        wanted.extend((bug == Bug::RacksUndoRelief).then_some(Choice::Racks(3)));
        wanted.extend(
            matches!(bug, Bug::RacksUndoRelief | Bug::RestartedLooksEmpty).then_some(Choice::Balances),
        );
        wanted.extend(
            matches!(bug, Bug::RecreatesOfflineLogs | Bug::AbortsFailureHandler).then_some(Choice::Disks(2)),
        );
        wanted.extend(Migration::revealing(bug).map(Choice::Mirror));
        Self { planted: Some(bug), ..Self::focused(seed, &wanted) }
    }
}

/// Omits events and choices from a failed run for as long as it violates the same invariant.
#[must_use]
pub fn reduce(mut failed: Report) -> Report {
    let Some(invariant) = failed.violation.as_ref().map(|violation| violation.invariant) else {
        return failed;
    };
    let attempt = |failed: &mut Report, world, events| {
        let options = Options { world, events: Some(events), ..failed.options.clone() };
        let report = (options != failed.options).then(|| run(options));
        if let Some(report) =
            report.filter(|one| one.violation.as_ref().is_some_and(|found| found.invariant == invariant))
        {
            *failed = report;
        }
    };
    loop {
        let before = failed.options.clone();
        let sizes = std::iter::successors(Some(failed.events.len().max(1)), |size| {
            (*size > 1).then(|| size.div_ceil(2))
        });
        for size in sizes {
            for omitted in failed.events.clone().chunks(size).rev() {
                let events = failed.events.iter().copied().filter(|event| !omitted.contains(event)).collect();
                attempt(&mut failed, before.world.clone(), events);
            }
        }
        for omitted in Vec::from_iter(before.world.choices()).into_iter().rev() {
            let (world, events) =
                (failed.options.world.choices().filter(|choice| *choice != omitted), failed.events.clone());
            let world = World::of(world);
            attempt(&mut failed, world, events);
        }
        if failed.options == before {
            return failed;
        }
    }
}

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.seed, self.world)?;
        match self.events.as_deref() {
            Some([]) => f.write_str(" #"),
            events => events.into_iter().flatten().try_for_each(|event| write!(f, " #{event}")),
        }
    }
}

impl FromStr for Options {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = |word: &str| word.parse::<u64>().map_err(|_| format!("'{word}' is no number"));
        let (world, events) =
            text.split_once('#').map_or((text, None), |(world, events)| (world, Some(events)));
        let world = world.trim();
        let (seed, choices) = world.split_once(char::is_whitespace).unwrap_or((world, ""));
        let drawn = Self::draw(number(seed)?, &[]);
        let world =
            if choices.is_empty() { drawn.world.clone() } else { World::of(World::parse_choices(choices)?) };
        let events = events
            .map(|events| events.replace('#', "").split_whitespace().map(number).collect())
            .transpose()?;
        Ok(Self { world, events, ..drawn })
    }
}

impl FromStr for Choice {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        Self::all()
            .find(|choice| format!("{choice:?}") == word)
            .ok_or_else(|| format!("'{word}' is not one of {:?}", Vec::from_iter(Self::all())))
    }
}
