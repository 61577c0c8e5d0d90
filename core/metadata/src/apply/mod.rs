//! The only place that changes an image: one function of the image and the next entry of the log, the same on every
//! node. A command that does not fit the image is *rejected*, which is an outcome like any other and changes nothing;
//! an entry that this build cannot read is an *error*, and the node must stop rather than diverge from the others.
//!
//! What a command does is frozen once it is released: every node replays it, whatever version it runs. A changed rule
//! is a new command, or belongs to a new level of the [metadata version](super::version).

mod brokers;
mod cluster;
mod draft;
mod mirror_draft;
mod mirrors;
mod outcome;
mod partitions;
mod reassignments;
mod security;
mod switch;
mod tiered;
mod tiered_draft;
mod topics;

pub use outcome::{AlterPartitionError, ApplyError, ApplyResult, CommandOutput, ElectionError, Rejection};
use quorate_consensus::ids::{Epoch, LogIndex, NodeId};

use super::{command::Command, image::Image, version};

/// Applies the next entry, and returns the new image. `data` is empty for entries of the consensus backend.
/// `index` and `epoch` include the [base](Image::base).
///
/// # Errors
/// The node must stop, because its image would differ from that of other nodes.
pub fn apply(
    image: &Image,
    index: LogIndex,
    epoch: Epoch,
    data: &[u8],
) -> Result<(Image, ApplyResult), ApplyError> {
    if index != image.index.next() {
        return Err(ApplyError::Hole { last: image.index, found: index });
    }
    let Some(backend_epoch) = image.base().backend_epoch(epoch).filter(|_| epoch >= image.epoch) else {
        return Err(ApplyError::EpochFell { index, last: image.epoch, found: epoch });
    };
    let mut next = Image { index, epoch, chain: image.chain.link(backend_epoch, data), ..image.clone() };
    if data.is_empty() {
        return Ok((next, ApplyResult::Empty));
    }
    let command = Command::from_entry(data)?;
    let mut draft = next.clone();
    let outcome = match run(&mut draft, command) {
        Ok(accepted) => {
            next = draft;
            ApplyResult::Applied(accepted)
        }
        Err(rejection) => ApplyResult::Rejected(rejection),
    };
    if let Some(found) = version::unsupported_level(&next) {
        return Err(ApplyError::UnsupportedVersion { found });
    }
    // Debug builds check the whole image after each entry, so that a simulation finds the entry that violates an
    // invariant.
    const CHECKED_TOPICS_MAX: usize = 16;
    let is_unchecked = next.topics.len() > CHECKED_TOPICS_MAX;
    debug_assert!(
        is_unchecked || super::check::violation(&next).is_none(),
        "{:?}",
        super::check::violation(&next)
    );
    Ok((next, outcome))
}

/// Returns the result that a command would have as the next entry.
///
/// # Errors
/// [`Rejection`].
pub fn validate(image: &Image, command: &Command) -> Result<CommandOutput, Rejection> {
    run(&mut image.clone(), command.clone())
}

/// Changes the draft, which is discarded if the command is rejected.
fn run(draft: &mut Image, command: Command) -> Result<CommandOutput, Rejection> {
    if draft.barrier().is_some() {
        return Err(Rejection::LogEnded);
    }
    if let Command::ControllerUp(command) = command {
        return cluster::controller_up(draft, command);
    }
    // An old leader cannot append entries in a later epoch, and the leader of an epoch starts with `ControllerUp`. The
    // sender of this command is therefore the controller in the image, and it had applied its own `ControllerUp`.
    if draft.controller.as_ref().is_none_or(|controller| controller.epoch != draft.epoch) {
        return Err(Rejection::NoController(draft.epoch));
    }
    if let Command::BootstrapCluster(command) = command {
        return cluster::bootstrap(draft, command);
    }
    if draft.bootstrap.is_none() {
        return Err(Rejection::NotBootstrapped);
    }
    match command {
        Command::NoOp(_) | Command::ControllerUp(_) | Command::BootstrapCluster(_) => Ok(CommandOutput::Done),
        Command::RegisterBroker(command) => brokers::register(draft, command),
        Command::UnregisterBroker(command) => brokers::unregister(draft, NodeId(command.node)),
        Command::FenceBroker(command) => brokers::fence(draft, command),
        Command::UnfenceBroker(command) => brokers::unfence(draft, command),
        Command::BrokerShuttingDown(command) => brokers::shutting_down(draft, command),
        Command::CreateTopic(command) => topics::create(draft, command),
        Command::DeleteTopic(command) => topics::delete(draft, command),
        Command::AlterPartitions(command) => partitions::alter(draft, &command),
        Command::ElectLeaders(command) => partitions::elect(draft, &command),
        Command::SetConfigs(command) => cluster::set_configs(draft, command),
        Command::ControllerIsolated(command) => cluster::controller_isolated(draft, &command),
        Command::AllocateProducerIds(command) => cluster::allocate_producer_ids(draft, command),
        Command::UpdateFeatures(command) => cluster::update_features(draft, command),
        Command::CreatePartitions(command) => topics::create_partitions(draft, &command),
        Command::AdoptPartitions(command) => topics::adopt(draft, &command),
        Command::ReassignPartitions(command) => reassignments::alter(draft, &command),
        Command::AlterMirror(command) => mirrors::alter(draft, command),
        Command::AlterTiered(command) => tiered::alter(draft, command),
        Command::CreateAcls(command) => {
            mirrors::release_acls(draft, &command);
            security::create_acls(security::of(draft)?, command)
        }
        Command::DeleteAcls(command) => {
            mirrors::release_deleted_acls(draft, &command);
            security::delete_acls(security::of(draft)?, command)
        }
        Command::AlterUsers(command) => security::alter_users(security::of(draft)?, command),
        Command::CreateFirstUsers(command) => security::create_first_users(security::of(draft)?, command),
        Command::CreateToken(command) => security::create_token(security::of(draft)?, command),
        Command::AlterToken(command) => security::alter_token(security::of(draft)?, &command),
        Command::RemoveExpiredTokens(command) => {
            Ok(security::remove_expired_tokens(security::of(draft)?, command))
        }
        Command::AlterQuotas(command) => security::alter_quotas(security::of(draft)?, &command),
        Command::PrepareSwitch(command) => switch::prepare(draft, command),
        Command::SwitchPrepared(command) => switch::prepared(draft, command),
        Command::Barrier(command) => switch::barrier(draft, command),
        Command::CancelSwitch(command) => switch::cancel(draft, command),
        Command::FinalizeSwitch(command) => switch::finalize(draft, command),
        Command::Adoption(_) => Err(Rejection::AlreadyBootstrapped),
    }
}
