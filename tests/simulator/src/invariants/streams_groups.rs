//! Invariant 68: an active task has one owner, no process holds a task twice, and the group converges.

use std::collections::{BTreeMap, BTreeSet};

use super::{Violation, ensure};
use crate::{
    client::streams::{Holding, MEMBERS, all_tasks},
    cluster::SimulatedCluster,
    topics::OFFSETS,
};

/// The tasks that each member certainly holds, by its number.
#[derive(Default)]
pub(super) struct Observed(BTreeMap<u64, Holding>);

pub(super) fn check(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let holdings = std::mem::take(&mut cluster.history.lock().holdings);
    let image = cluster.expected.newest();
    for mut holding in holdings {
        let members = &mut cluster.checker.streams.0;
        let before = members.remove(&holding.member).unwrap_or_default();
        // A deposed coordinator renews no session, and its assignments may be outdated.
        if !holding.coordinator.is_some_and(|(id, served)| served.is_current(&image, id)) {
            holding.active.retain(|task| before.active.contains(task));
            holding.standby.retain(|task| before.standby.contains(task));
            (holding.until, holding.is_settled) = (before.until, holding.is_settled && before.is_settled);
        }
        ensure!(68, holding.active.is_disjoint(&holding.standby), "{holding:?} has a task in two roles");
        let is_known = |other: &&Holding| !cluster.expected.may_have_lost(&OFFSETS, other.at);
        for other in
            members.values().filter(|other| holding.at < other.until.min(holding.until)).filter(is_known)
        {
            ensure!(
                68,
                holding.active.is_disjoint(&other.active),
                "{holding:?} and {other:?} own the same task"
            );
            let is_disjoint =
                other.process() != holding.process() || holding.tasks().is_disjoint(&other.tasks());
            ensure!(68, is_disjoint, "{holding:?} and {other:?} hold a task twice in one process");
        }
        let gained = holding.active.difference(&before.active).count();
        cluster.counts.assigned_tasks += gained as u64;
        members.insert(holding.member, holding);
    }
    Ok(())
}

/// Describes a group in which a member is missing, or a task has not one owner and one standby.
pub(super) fn not_converged(cluster: &SimulatedCluster) -> Option<Violation> {
    if cluster.shared.share_groups.is_empty() {
        return None;
    }
    let (members, now) = (&cluster.checker.streams.0, cluster.shared.clock.now());
    let settled: Vec<_> = members.values().filter(|one| one.is_settled && now < one.until).collect();
    let is_complete =
        |tasks: Vec<_>| tasks.len() == all_tasks().len() && BTreeSet::from_iter(tasks) == all_tasks();
    let has_converged = settled.len() as u64 == MEMBERS
        && is_complete(settled.iter().flat_map(|one| one.active.clone()).collect())
        && is_complete(settled.iter().flat_map(|one| one.standby.clone()).collect());
    (!has_converged).then(|| Violation::new(68, format!("the streams group has the members {members:?}")))
}
