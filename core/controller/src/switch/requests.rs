//! Plans the operator's requests. Each can be repeated: one that has had its effect becomes a `NoOp`, whose commit proves
//! that the image was current.

use std::collections::BTreeSet;

use quorate_consensus::ids::NodeId;
use quorate_metadata::{
    Command, Image, Rejection,
    apply::validate,
    command::NoOp,
    generation::{self, is_backend_name},
    switch::{CancelSwitch, FinalizeSwitch, PrepareSwitch, Switch, SwitchError, SwitchMode, SwitchStep},
    version::{self, MetadataVersion},
};
use quorate_protocol::errors::ErrorCode;
use uuid::Uuid;

use super::voters::SourceVoters;
use crate::RequestError;

/// The number of the generation that a request applies to, and its command.
type Plan = Result<(u64, Command), RequestError>;

const NO_CHANGE: Command = Command::NoOp(NoOp {});

/// A request to switch, with the state of the active controller.
#[derive(Clone, Debug)]
pub struct SwitchPlanner<'a> {
    /// Name of the target.
    pub backend: &'a str,
    /// The result of resolving that name in the controller's configuration.
    pub kind: Result<String, String>,
    pub mode: SwitchMode,
    /// Voters that the target leaves out.
    pub without: &'a [NodeId],
    pub timeout_ms: i32,
    /// Id of the attempt, if the request begins one.
    pub id: Uuid,
    /// Name of the current backend.
    pub source_backend: String,
    pub voters: SourceVoters,
}

impl SwitchPlanner<'_> {
    /// Checks the parts of a request that must be valid before its name is resolved.
    ///
    /// # Errors
    /// The metadata version is too low, or `backend` is not a name.
    pub fn check(image: &Image, backend: &str) -> Result<(), Rejection> {
        version::require(image, MetadataVersion::Generations)?;
        if is_backend_name(backend) { Ok(()) } else { Err(SwitchError::InvalidName.into()) }
    }

    /// Begins a switch, continues a prepared one, or attaches to the same one.
    ///
    /// # Errors
    /// The request is rejected; the message has the remedy.
    pub fn plan(&self, image: &Image) -> Plan {
        let timeout_ms = u32::try_from(self.timeout_ms).ok().filter(|timeout| *timeout > 0);
        let requested = PrepareSwitch {
            backend: self.backend.to_owned(),
            mode: self.mode.into(),
            timeout_ms: timeout_ms.ok_or_else(|| invalid("the timeout of a switch must be more than 0"))?,
            ..PrepareSwitch::default()
        };
        let (number, command) = match image.switch.as_deref().filter(|switch| !switch.step.is_over()) {
            Some(switch) => (switch.target.number, self.join(switch, requested).map_err(Rejection::from)?),
            None => (generation::next_number(image), self.begin(image, requested).map_err(invalid)?),
        };
        validated(image, number, command)
    }

    fn begin(&self, image: &Image, requested: PrepareSwitch) -> Result<Command, String> {
        if self.backend == self.source_backend {
            return Err(format!(
                "the cluster already runs on {}: name another backend, or define one with other options as \
                 'consensus.backend.NAME' on each controller",
                self.backend
            ));
        }
        Ok(Command::PrepareSwitch(PrepareSwitch {
            number: generation::next_number(image),
            id: self.id.into(),
            kind: self.kind.clone().map_err(|error| format!("node {}: {error}", self.voters.active))?,
            voters: self.voters.of_target(image, self.without)?,
            source_backend: self.source_backend.clone(),
            ..requested
        }))
    }

    fn join(&self, switch: &Switch, requested: PrepareSwitch) -> Result<Command, SwitchError> {
        let target = &switch.target;
        let is_same = target.backend == self.backend
            && !self.without.iter().any(|node| target.voters.contains_key(node));
        match (switch.mode, self.mode) {
            (current, mode) if is_same && current == mode => Ok(NO_CHANGE),
            (SwitchMode::PrepareOnly, SwitchMode::Normal) if is_same => {
                Ok(Command::PrepareSwitch(PrepareSwitch {
                    number: target.number,
                    id: target.id.into(),
                    ..requested
                }))
            }
            _ => Err(switch.conflict()),
        }
    }
}

/// Plans the cancellation of the latest switch.
///
/// # Errors
/// There is none, or it has passed its barrier.
pub fn plan_cancellation(image: &Image) -> Plan {
    let switch = image.switch.as_ref().ok_or(Rejection::Switch(SwitchError::NotInProgress))?;
    let (number, reason) = (switch.target.number, "requested by an operator".to_owned());
    match switch.step {
        SwitchStep::Cancelled => Ok((number, NO_CHANGE)),
        _ => validated(image, number, Command::CancelSwitch(CancelSwitch { number, reason })),
    }
}

/// Plans the finalization. Each voter and each registered broker must have `entered` the target, or be in `abandon`.
///
/// # Errors
/// The switch has not passed its barrier; REQUEST_TIMED_OUT while a node is missing.
pub fn plan_finalization(image: &Image, entered: &BTreeSet<NodeId>, abandon: &[NodeId]) -> Plan {
    let Some(Switch { target, .. }) = image.switch.as_deref().filter(|switch| !switch.step.is_over()) else {
        return Ok((image.bootstrap.ok_or(Rejection::NotBootstrapped)?.generation, NO_CHANGE));
    };
    let nodes: BTreeSet<NodeId> = image.brokers.keys().chain(target.voters.keys()).copied().collect();
    let abandoned = nodes.difference(entered).map(|node| node.0).collect();
    let number = target.number;
    let plan = validated(image, number, Command::FinalizeSwitch(FinalizeSwitch { number, abandoned }))?;
    let missing: Vec<String> =
        nodes.difference(entered).filter(|node| !abandon.contains(node)).map(ToString::to_string).collect();
    if missing.is_empty() {
        return Ok(plan);
    }
    let message = format!(
        "waiting for node {} to follow the log on {}: start each such node, or add '--abandon {}'",
        missing.join(", node "),
        target.backend,
        missing.join(" --abandon ")
    );
    Err(RequestError::new(ErrorCode::REQUEST_TIMED_OUT, message))
}

fn validated(image: &Image, number: u64, command: Command) -> Plan {
    validate(image, &command)?;
    Ok((number, command))
}

fn invalid(message: impl Into<String>) -> RequestError {
    RequestError::new(ErrorCode::INVALID_REQUEST, message)
}
