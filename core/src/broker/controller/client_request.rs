//! Clients' requests on the active controller: each part of a request is applied once, regardless of the number of attempts
//! and of the controllers that served them.

use futures_util::future::join_all;
use quorate_consensus::ProposeError;
use quorate_protocol::{apis::ApiKey, errors::ErrorCode};
use tokio::sync::OnceCell;
use uuid::Uuid;

use super::{
    request::{RequestContext, not_controller, unexpected_result},
    requester::Requester,
};
use crate::{
    broker::metadata_log::request_ids::RequestTag,
    controller::{RequestError, TopicPlanner},
    ids::LogIndex,
    metadata::{ApplyResult, Command, CommandOutput, Image, apply::validate, entry_size},
    planner::Placer,
    runtime::Moment,
    security::{audit::Event, authorizer::Caller},
};

/// Attempts to plan a change; each after the first follows a conflicting change of the metadata.
const PLANS_MAX: usize = 10;

/// Limits the parts of a request that are planned and proposed at once: the fencing of a broker waits behind them.
pub(super) const PARTS_PER_STEP: usize = 256;

/// Errors that a deposed controller would return for a resource that its successor has created or deleted.
const EXISTENCE_ERRORS: [ErrorCode; 5] = [
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::UNKNOWN_TOPIC_ID,
    ErrorCode::TOPIC_ALREADY_EXISTS,
    ErrorCode::RESOURCE_NOT_FOUND,
    ErrorCode::DELEGATION_TOKEN_NOT_FOUND,
];

/// A client's request that a broker forwarded.
pub(crate) struct ClientRequest<'a> {
    pub(super) context: &'a RequestContext<'a>,
    pub(super) api: ApiKey,
    pub(super) requester: Requester,
    pub(super) caller: Caller,
    pub(super) tag: RequestTag,
    pub(super) deadline: Moment,
    /// The result of [`ClientRequest::is_active_controller`], for all parts.
    pub(super) is_confirmed: OnceCell<bool>,
}

/// A planned change: details for the response, and the command.
pub(super) type Plan<T> = Result<(T, Command), RequestError>;

/// Runs the parts of a request in steps, between which the other tasks of the thread run. Returns the results in order.
pub(super) async fn run_parts<F: Future>(mut parts: impl Iterator<Item = F>) -> Vec<F::Output> {
    let mut results = Vec::new();
    loop {
        let step = join_all(parts.by_ref().take(PARTS_PER_STEP)).await;
        let is_last = step.len() < PARTS_PER_STEP;
        results.extend(step);
        if is_last {
            return results;
        }
        tokio::task::yield_now().await;
    }
}

impl ClientRequest<'_> {
    /// Whether the broker has sent the request before, so that its changes may already be applied.
    pub(super) fn is_retry(&self) -> bool {
        self.tag.repeated_since.is_some()
    }

    /// Records a committed change of an ACL, a user, a delegation token, a quota or the consensus backend.
    pub(super) fn audit_change(&self, description: &str) {
        let event = Event::Change { principal: &self.requester.principal, api: self.api, description };
        self.context.server.node.security.audit(self.requester.address, event);
    }

    /// The id of one part of the request, equal in all attempts.
    pub(super) fn part_id(&self, part: usize) -> Uuid {
        Uuid::from_u128(self.tag.id.as_u128().wrapping_add(part as u128))
    }

    /// Divides items into parts that fit into an entry each, and numbers the parts.
    pub(super) fn split<'i, T>(
        &self,
        items: &'i [T],
        item_bytes: impl Fn(&T) -> usize,
    ) -> impl Iterator<Item = (usize, &'i [T])> {
        let entry_bytes = self.context.server.log.entry_bytes_max();
        let parts = entry_size::parts(items, entry_bytes, item_bytes);
        // Another backend or an earlier release may serve a retry, and divides differently. Its parts have other numbers.
        let first = if parts.len() > 1 { entry_bytes << 16 } else { 0 };
        (first..).zip(parts)
    }

    /// The state that topics are planned on.
    pub(super) fn topics<'b>(&'b self, image: &'b Image) -> TopicPlanner<'b> {
        let server = self.context.server;
        TopicPlanner {
            image,
            node: server.node.id(),
            file: &server.node.config.file,
            rng: &server.node.runtime.rng,
        }
    }

    /// The brokers for new partitions, with their present loads.
    pub(super) fn placer(&self) -> Placer {
        self.context.server.placer(&self.context.controller)
    }

    /// Applies one part of the request. `plan` is based on the image of the context. If the command conflicts with an entry
    /// that was committed meanwhile, `replan` plans again on the current image. Returns the entry, and the plan unless an
    /// earlier attempt has applied this part.
    pub(super) async fn apply<T>(
        &self,
        part: usize,
        plan: Plan<T>,
        replan: impl Fn(&Image) -> Plan<T>,
    ) -> Result<(LogIndex, Option<T>), RequestError> {
        self.apply_for_output(part, plan, replan).await.map(|(index, _, plan)| (index, plan))
    }

    /// As [`ClientRequest::apply`], with the output of the command.
    pub(super) async fn apply_for_output<T>(
        &self,
        part: usize,
        mut plan: Plan<T>,
        replan: impl Fn(&Image) -> Plan<T>,
    ) -> Result<(LogIndex, CommandOutput, Option<T>), RequestError> {
        let id = self.part_id(part);
        if let Some((index, output)) = self.applied_before(id)? {
            return Ok((index, output, None));
        }
        let mut plans = 1;
        loop {
            let (planned, command) = match plan {
                Err(error)
                    if EXISTENCE_ERRORS.contains(&error.code) && !self.is_active_controller().await =>
                {
                    return Err(not_controller());
                }
                plan => plan?,
            };
            match self.propose(id, &command).await? {
                (index, ApplyResult::Applied(output)) => return Ok((index, output, Some(planned))),
                (index, ApplyResult::Rejected(rejection)) => {
                    tracing::debug!(%index, %rejection, command = command.name(), "command rejected: planning again");
                    if plans == PLANS_MAX {
                        return Err(rejection.into());
                    }
                }
                (_, ApplyResult::Empty) => return Err(unexpected_result()),
            }
            plans += 1;
            plan = replan(&self.context.server.node.image_arc());
        }
    }

    /// As [`ClientRequest::apply_for_output`], for a command that is not planned again. An error in its place is returned
    /// unless an earlier attempt has applied this part.
    pub(super) async fn apply_command(
        &self,
        part: usize,
        command: Result<Command, RequestError>,
    ) -> Result<(LogIndex, CommandOutput), RequestError> {
        let plan = |image: &Image| -> Plan<()> {
            let command = command.clone()?;
            validate(image, &command)?;
            Ok(((), command))
        };
        let (index, output, _) =
            self.apply_for_output(part, plan(&self.context.server.node.image_arc()), plan).await?;
        Ok((index, output))
    }

    /// Runs a long search on a pooled thread, so that heartbeats do not wait for it. Searches run one at a time.
    pub(super) async fn on_other_thread<T: Send + 'static>(
        &self,
        search: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        let server = self.context.server;
        let _turn = server.search_lock.lock().await;
        server.node.runtime.tasks.run_blocking(search).await.ok_or_else(not_controller)
    }

    /// Confirms with a quorum that no other controller has committed entries (ReadIndex, Raft thesis 6.4).
    pub(super) async fn is_active_controller(&self) -> bool {
        let RequestContext { server, controller, .. } = self.context;
        let epoch = async {
            let index = server.log.consensus.read_barrier().await.ok()?;
            let image = server.node.image_at(index, self.deadline).await.ok()?;
            // After a barrier this node may still lead its log, while another controller is active in the next one.
            image.barrier().is_none().then_some(image.epoch)
        };
        *self.is_confirmed.get_or_init(|| async { epoch.await == Some(controller.epoch) }).await
    }

    /// The entry by which an earlier attempt has applied this part, and its output.
    fn applied_before(&self, id: Uuid) -> Result<Option<(LogIndex, CommandOutput)>, RequestError> {
        let Some(since) = self.tag.repeated_since else { return Ok(None) };
        let request_ids = &self.context.server.log.request_ids;
        match request_ids.result(id) {
            Some((index, ApplyResult::Applied(output))) => Ok(Some((index, output))),
            None if !request_ids.has_all_after(since) => Err(RequestError::new(
                ErrorCode::REQUEST_TIMED_OUT,
                "The controller changed before the request was completed, and the new one started after that: the change \
                 may or may not have been applied. Describe the resource to find out.",
            )),
            _ => Ok(None),
        }
    }

    async fn propose(&self, id: Uuid, command: &Command) -> Result<(LogIndex, ApplyResult), RequestError> {
        let RequestContext { server, controller, .. } = self.context;
        let (entry, after) = (command.to_entry_of(id), server.node.image().index);
        loop {
            match server.log.propose(controller.epoch, entry.clone()).await {
                Ok(applied) => return Ok(applied),
                Err(ProposeError::Busy) if server.node.runtime.clock.now() < self.deadline => {}
                Err(ProposeError::Unknown) => return self.find_in_log(id, after).await,
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Waits for the result of a proposal whose result is unknown: its entry follows `after` in the log, or a later
    /// controller epoch begins without it.
    async fn find_in_log(&self, id: Uuid, after: LogIndex) -> Result<(LogIndex, ApplyResult), RequestError> {
        let RequestContext { server, controller, .. } = self.context;
        let mut applied = server.node.applied();
        let found = || server.log.request_ids.result(id).filter(|(index, _)| *index > after);
        let decided = applied.wait_for(|applied| {
            found().is_some() || applied.controller.is_some_and(|(epoch, _)| epoch > controller.epoch)
        });
        let left = self.deadline.since(server.node.runtime.clock.now());
        match server.node.runtime.clock.timeout(left, decided).await {
            Ok(Ok(_)) => found().ok_or_else(not_controller),
            Ok(Err(_)) | Err(_) => Err(RequestError::new(
                ErrorCode::REQUEST_TIMED_OUT,
                "No quorum committed the change in time: it may still be applied.",
            )),
        }
    }
}
