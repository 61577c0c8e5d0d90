//! Metrics of the generation of the metadata log, of a switch of its backend, and of the states that follow a loss.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;
use quorate_core::metadata::{Image, settings, switch::SwitchStep};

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
    let help = "1 while retention and compaction are paused, as after a loss of metadata";
    gauge(encoder, "quorate_log_cleanup_paused", help, u64::from(settings::is_cleanup_paused(image)))?;
    let help = "Partitions that acknowledge records below min.insync.replicas since a recovery";
    gauge(
        encoder,
        "quorate_partitions_lowered_min_isr",
        help,
        settings::with_lowered_min_isr(image).count() as u64,
    )?;
    let current = image.switch.as_ref().map(|switch| switch.step);
    let steps = STEPS.map(|step| ([("step", step.name())], i64::from(current == Some(step))));
    let help = "1 for the step of an unfinished switch of the consensus backend";
    gauges(encoder, "quorate_consensus_switch_step", help, steps)
}
