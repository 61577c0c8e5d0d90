//! Describes the balancer for operators.

use quorate_consensus::{ids::NodeId, runtime::Moment};
use quorate_metadata::{
    Image,
    balancer::{self, AutomaticMove, BalancerStatus, Mode, MoveStatus, Settings},
    configs::{Values, keys},
    settings::is_cleanup_paused,
};
use quorate_planner::Move;

use super::{Balancer, seconds};

impl Balancer {
    #[must_use]
    pub fn status(&self, image: &Image, now: Moment, wall_ms: i64) -> BalancerStatus {
        let (mut status, settings) = (BalancerStatus::default(), Settings::of(image));
        status.is_mode_unset = balancer::is_mode_unset(image);
        let mode = Values::of(&image.cluster_configs).get(keys::QUORATE_BALANCER_MODE);
        status.mode = if status.is_mode_unset { "off".to_owned() } else { mode };
        status.held_until_ms = Some(settings.hold_until_ms).filter(|until| *until > wall_ms);
        status.demoted = balancer::demoted(image).collect();
        status.moves.extend(AutomaticMove::all(image).filter_map(|(id, mark)| {
            let (mut one, moving) = (MoveStatus::default(), image.reassignments.get(&id)?);
            (one.topic, one.index) = (image.topics.get(&id.topic)?.name.to_string(), id.index);
            (one.reason, one.bytes) = (mark.reason, mark.bytes * moving.adding().count() as u64);
            [one.from, one.to] =
                [&moving.original, &moving.target].map(|nodes| nodes.iter().map(|node| node.0).collect());
            Some(one)
        }));
        status.queued_moves = self.queue.len() as u64;
        status.queued_bytes = self.queue.iter().filter_map(Move::bytes).sum();
        status.blockers = self.blockers().collect();
        status.waits.extend(
            status.held_until_ms.map(|until_ms| {
                format!("the hold ends in {} min", until_ms.abs_diff(wall_ms).div_ceil(60_000))
            }),
        );
        if settings.mode != Mode::Off && is_cleanup_paused(image) {
            status.waits.push("no move starts until 'quorate consensus resume-cleanup'".to_owned());
        }
        let away = self.absences.away().into_iter().map(|(node, time)| (node, time, "is away, and"));
        let failed = self
            .reports
            .offline_disks(image, now)
            .map(|(node, time)| (node, time, "has an offline disk, which"));
        for (node, time, state) in away.chain(failed).filter(|_| self.situation.mode != Mode::Off) {
            let rest = seconds(settings.broker_timeout.saturating_sub(time));
            status
                .waits
                .extend((rest > 0).then(|| format!("broker {node} {state} counts as lost in {rest} s")));
        }
        status.waits.extend(self.demotions(image, now).filter(|(_, rest)| !rest.is_zero()).map(
            |(node, rest)| {
                format!(
                    "the replicas of broker {node} are replaced if it is still demoted in {} s",
                    seconds(rest)
                )
            },
        ));
        let lost_racks = balancer::lost_racks(image).next().map(|(topic, count)| {
            format!("moves have left topics in fewer racks, first '{}': it spreads again when {count} racks have space", topic.name)
        });
        let balances = self.situation.mode >= if lost_racks.is_some() { Mode::Repair } else { Mode::Balance };
        status.waits.extend(lost_racks);
        status.waits.extend(self.balance_wait(image, now).filter(|_| balances));
        status.waits.extend(self.reports.disk_moves(image).map(|(node, count)| {
            format!("broker {node} moves {count} replica(s) from a filling disk to its other disks")
        }));
        status.waits.extend(operator_throttle(image, &status.moves));
        status
    }
}

/// Describes a throttle that replaces that of the balancer. An interrupted command may have left it.
fn operator_throttle(image: &Image, moves: &[MoveStatus]) -> Option<String> {
    let name = keys::FOLLOWER_REPLICATION_THROTTLED_RATE.name;
    moves.iter().flat_map(|one| one.to.iter().filter(|node| !one.from.contains(node))).find_map(|node| {
        let own = image.broker_configs.get(&NodeId(*node)).and_then(|configs| configs.get(name));
        let rate = own.or(image.cluster_configs.get(name))?;
        Some(format!("the copies to broker {node} are throttled by {name}={rate}: delete that config if it is left over"))
    })
}
