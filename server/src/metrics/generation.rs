//! Metrics of the generation of the metadata log, and of a switch of its backend.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;
use quorate_core::metadata::{Image, switch::SwitchStep};

use super::encoding::{gauge, gauges};

const STEPS: [SwitchStep; 4] =
    [SwitchStep::Preparing, SwitchStep::Prepared, SwitchStep::Barrier, SwitchStep::Adopted];

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, image: &Image) -> fmt::Result {
    let help = "Generation of the metadata log that this node has applied; a switch or a recovery raises it";
    gauge(
        encoder,
        "quorate_consensus_generation",
        help,
        image.bootstrap.map_or(0, |bootstrap| bootstrap.generation),
    )?;
    let current = image.switch.as_ref().map(|switch| switch.step);
    let steps = STEPS.map(|step| ([("step", step.name())], i64::from(current == Some(step))));
    let help = "1 for the step of an unfinished switch of the consensus backend";
    gauges(encoder, "quorate_consensus_switch_step", help, steps)
}
