//! Metrics of the balancer. Only the active controller has other values than 0, so that a sum over all nodes is correct.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;
use quorate_core::metadata::balancer::{BalancerStatus, Blocker};

use super::{
    encoding::{gauge, gauges},
    size, wide,
};

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, status: Option<&BalancerStatus>) -> fmt::Result {
    let none = BalancerStatus::default();
    let BalancerStatus { mode, held_until_ms, demoted, moves, queued_moves, queued_bytes, blockers, .. } =
        status.unwrap_or(&none);
    let modes = ["off", "repair", "balance"].map(|name| ([("mode", name)], i64::from(mode == name)));
    gauges(encoder, "quorate_balancer_mode", "1 for the value of quorate.balancer.mode", modes)?;
    gauge(encoder, "quorate_balancer_held", "1 during a hold", i64::from(held_until_ms.is_some()))?;
    gauge(
        encoder,
        "quorate_balancer_demoted_brokers",
        "Brokers that are demoted for a slow disk",
        size(demoted.len()),
    )?;
    let by_state =
        |running, queued| [([("state", "running")], running), ([("state", "queued")], wide(queued))];
    gauges(
        encoder,
        "quorate_balancer_moves",
        "Automatic moves between brokers",
        by_state(size(moves.len()), *queued_moves),
    )?;
    let bytes = by_state(wide(moves.iter().map(|one| one.bytes).sum()), *queued_bytes);
    gauges(encoder, "quorate_balancer_move_bytes", "Size of the copies of automatic moves", bytes)?;
    let count = |cause: &str| size(blockers.iter().filter(|blocker| blocker.cause == cause).count());
    let causes = Blocker::CAUSES.iter().map(|cause| ([("cause", *cause)], count(cause)));
    gauges(encoder, "quorate_balancer_blockers", "Repairs that need the operator", causes)
}
