//! Commands that move a [switch](crate::switch) from step to step.

use std::sync::Arc;

use quorate_consensus::{LogId, ids::NodeId};
use uuid::Uuid;

use super::outcome::{CommandOutput, Rejection};
use crate::{
    generation::{Generation, is_backend_name},
    image::Image,
    switch::{
        Barrier, CancelSwitch, FinalizeSwitch, PrepareSwitch, Switch, SwitchError, SwitchMode,
        SwitchPrepared, SwitchStep,
    },
    version::{self, MetadataVersion},
};

pub(super) fn prepare(draft: &mut Image, command: PrepareSwitch) -> Result<CommandOutput, Rejection> {
    version::require(draft, MetadataVersion::Generations)?;
    let PrepareSwitch { number, id, backend, kind, voters, source_backend, mode, timeout_ms } = command;
    if !is_backend_name(&backend) {
        return Err(SwitchError::InvalidName.into());
    }
    let (Ok(id), Ok(mode)) = (Uuid::from_slice(&id), SwitchMode::try_from(mode)) else {
        return Err(Rejection::Malformed("a switch has an id and a mode"));
    };
    let switch = match draft.switch.as_deref().filter(|switch| !switch.step.is_over()) {
        Some(switch)
            if switch.step.is_preparing() && (switch.target.number, switch.target.id) == (number, id) =>
        {
            switch.clone()
        }
        Some(switch) => return Err(switch.conflict().into()),
        None if voters.is_empty() => return Err(Rejection::Malformed("a new switch has voters")),
        None => {
            // A late command must not revive an attempt after its cancellation.
            let next = Generation::after(draft).filter(|next| next.number == number);
            let voters = voters.into_iter().map(|(node, address)| (NodeId(node), address)).collect();
            let target = Generation { id, backend, kind, voters, ..next.ok_or(SwitchError::NotInProgress)? };
            let source_number = draft.bootstrap.ok_or(Rejection::NotBootstrapped)?.generation;
            Switch { target, source_number, source_backend, ..Switch::default() }
        }
    };
    Ok(store(draft, Switch { step: SwitchStep::Preparing, mode, timeout_ms, ..switch }))
}

pub(super) fn prepared(draft: &mut Image, command: SwitchPrepared) -> Result<CommandOutput, Rejection> {
    let switch = preparing(draft, command.number)?;
    let step = match switch.mode {
        SwitchMode::DryRun => SwitchStep::Rehearsed,
        SwitchMode::PrepareOnly => SwitchStep::Prepared,
        SwitchMode::Normal => return Err(switch.conflict().into()),
    };
    Ok(store(draft, Switch { step, ..switch }))
}

pub(super) fn barrier(draft: &mut Image, command: Barrier) -> Result<CommandOutput, Rejection> {
    let switch = preparing(draft, command.number)?;
    let (Ok(log_id), SwitchMode::Normal) = (command.log_id.try_into(), switch.mode) else {
        return Err(Rejection::Malformed("a barrier has a log id, and a switch in the normal mode"));
    };
    let target = Generation { log_id: Some(LogId(log_id)), ..switch.target };
    let target = target.decide(draft).ok_or(Rejection::Exhausted)?;
    Ok(store(draft, Switch { step: SwitchStep::Barrier, target, ..switch }))
}

pub(super) fn cancel(draft: &mut Image, command: CancelSwitch) -> Result<CommandOutput, Rejection> {
    let switch = preparing(draft, command.number)?;
    Ok(store(draft, Switch { step: SwitchStep::Cancelled, reason: command.reason, ..switch }))
}

pub(super) fn finalize(draft: &mut Image, command: FinalizeSwitch) -> Result<CommandOutput, Rejection> {
    let switch = in_progress(draft, command.number)?;
    if switch.step != SwitchStep::Adopted {
        return Err(SwitchError::BeforeBarrier(switch.target.backend).into());
    }
    let abandoned = command.abandoned.into_iter().map(NodeId).collect();
    Ok(store(draft, Switch { step: SwitchStep::Finalized, abandoned, ..switch }))
}

fn in_progress(draft: &Image, number: u64) -> Result<Switch, SwitchError> {
    let switch =
        draft.switch.as_deref().filter(|switch| switch.target.number == number && !switch.step.is_over());
    switch.cloned().ok_or(SwitchError::NotInProgress)
}

fn preparing(draft: &Image, number: u64) -> Result<Switch, SwitchError> {
    let switch = in_progress(draft, number)?;
    if switch.step.is_preparing() { Ok(switch) } else { Err(SwitchError::PastBarrier(switch.target.backend)) }
}

fn store(draft: &mut Image, switch: Switch) -> CommandOutput {
    draft.switch = Some(Arc::new(switch));
    CommandOutput::Done
}
