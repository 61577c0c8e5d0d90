//! Members of a group, observed by the records that they receive.

use std::collections::BTreeSet;

use quorate_tests::cluster::{quorate, wait_for, wait_within};

use super::{Case, Process, TIMEOUT};

const PARTITIONS: usize = 4;

/// A round is one record in each partition.
struct Rounds<'a> {
    case: &'a Case<'a>,
    number: usize,
}

impl Rounds<'_> {
    /// Produces a round, waits until it is consumed, and returns the number of its records that each member has received.
    fn next<const N: usize>(&mut self, mut members: [&mut Process; N]) -> [usize; N] {
        self.number += 1;
        let values: BTreeSet<_> = (0..PARTITIONS).map(|index| format!("{}-{index}", self.number)).collect();
        let (topic, bootstrap) = (&self.case.topic, self.case.cluster.bootstrap());
        for (partition, value) in values.iter().enumerate() {
            let partition = partition.to_string();
            let output = quorate(&["produce", topic, "--partition", &partition, "-b", &bootstrap], value);
            assert!(output.ok, "{output:?}");
        }
        wait_for(&format!("the records {values:?}"), TIMEOUT, || {
            let received = members.each_mut().map(|member| BTreeSet::from_iter(member.lines()));
            let is_complete = values.iter().all(|value| received.iter().any(|lines| lines.contains(value)));
            is_complete.then(|| received.map(|lines| lines.intersection(&values).count()))
        })
    }
}

/// Waits until the group is stable, and checks its type: a client may fall back to the classic protocol silently.
fn wait_until_stable(case: &Case, members: usize, protocol: &str) {
    let bootstrap = case.cluster.bootstrap();
    let mut described = String::new();
    let stable = wait_within(TIMEOUT, || {
        described = quorate(&["group", "describe", &case.topic, "-b", &bootstrap], "").stdout;
        (described.contains("state Stable") && described.contains(&format!("{members} member"))).then_some(())
    });
    assert!(stable.is_some(), "{described}");
    // Only the coordinator has this assignor.
    assert_eq!(described.contains("assignor uniform"), protocol == "consumer", "{described}");
}

/// Two members share the partitions, one takes over from the other, and a third one continues at the committed offsets.
pub(super) fn share_and_resume(case: &Case, protocols: [&str; 3]) {
    case.cluster.create_topic(&case.topic, PARTITIONS.try_into().unwrap(), 3);
    let join = |protocol| case.start("subscribe", &[&case.topic, &case.topic, protocol]);
    let mut rounds = Rounds { case, number: 0 };
    let mut first = join(protocols[0]);
    rounds.next([&mut first]);

    let mut second = join(protocols[1]);
    wait_until_stable(case, 2, protocols[1]);
    let halves = [PARTITIONS / 2; 2];
    wait_for("an even assignment", TIMEOUT, || {
        (rounds.next([&mut first, &mut second]) == halves).then_some(())
    });

    second.finish();
    rounds.next([&mut first]);
    first.finish();

    let mut third = join(protocols[2]);
    rounds.next([&mut third]);
    let received = third.finish();
    assert_eq!(received.len(), PARTITIONS, "committed records were delivered again: {received:?}");
}
