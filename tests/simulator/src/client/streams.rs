//! The members of a streams group, two in a process. Both subtopologies have a store, and so all tasks have standbys.

use std::collections::BTreeSet;

use quorate_consensus::{ids::PartitionId, runtime::Moment};
use quorate_core::protocol::{
    bodies::{
        StrBytes, StreamsGroupHeartbeatRequest,
        streams_group_heartbeat_request::{Subtopology, TaskIds, TopicInfo, Topology},
        text,
    },
    errors::ErrorCode,
};

use super::{ClusterClient, LEAVE_EPOCH, SharedHistory, WHOLE_RUN};
use crate::{
    node::Shared,
    share_groups::SESSION_TIMEOUT,
    topics::{OFFSETS, ORDERS},
    witness::{Served, Witness},
};

pub(crate) const MEMBERS: u64 = 5;
const GROUP: &str = "application";
const SUBTOPOLOGIES: [&str; 2] = ["0", "1"];
/// The mean number of heartbeats until a member leaves or crashes.
const HEARTBEATS_PER_MEMBER: u64 = 50;

/// Subtopology and partition.
type Tasks = BTreeSet<(String, i32)>;

/// The tasks that a member holds from some time on.
#[derive(Clone, Debug, Default)]
pub(crate) struct Holding {
    pub(crate) member: u64,
    pub(crate) active: Tasks,
    pub(crate) standby: Tasks,
    pub(crate) at: Moment,
    /// The earliest end of the session.
    pub(crate) until: Moment,
    /// The member has no task to revoke, and has missed no response.
    pub(crate) is_settled: bool,
    /// The sender of the response; `None` if the member gives tasks up.
    pub(crate) coordinator: Option<(PartitionId, Served)>,
}

impl Holding {
    pub(crate) fn process(&self) -> u64 {
        self.member / 2
    }

    pub(crate) fn tasks(&self) -> Tasks {
        self.active.union(&self.standby).cloned().collect()
    }
}

pub(crate) fn all_tasks() -> Tasks {
    SUBTOPOLOGIES
        .iter()
        .flat_map(|id| (0..ORDERS.partitions).map(|index| ((*id).to_owned(), index)))
        .collect()
}

pub(crate) fn start(shared: &Shared, history: &SharedHistory) {
    for member in 0..MEMBERS {
        let client = ClusterClient::new(shared, &format!("streams{member}"), 400 + member);
        let (history, witness) = (history.clone(), shared.witness.clone());
        let (held, (id, assigned)) = (Holding { member, ..Holding::default() }, Default::default());
        shared.tasks.spawn(
            Member { client, history, witness, id, epoch: 0, held, assigned, has_missed: false }.run(),
        );
    }
}

struct Member {
    client: ClusterClient,
    history: SharedHistory,
    witness: Witness,
    id: StrBytes,
    epoch: i32,
    held: Holding,
    /// The active and the standby tasks in the last assignment.
    assigned: (Tasks, Tasks),
    /// A lost response may have had an assignment, which the coordinator does not repeat.
    has_missed: bool,
}

impl Member {
    async fn run(mut self) {
        loop {
            (self.id, self.epoch, self.has_missed) = (text(self.client.rng.uuid().to_string()), 0, false);
            loop {
                self.client.pause().await;
                self.client.pause().await;
                self.heartbeat().await;
                // A member may report tasks for a while after their revocation.
                if self.client.rng.below(3) > 0 {
                    self.revoke();
                }
                let may_end = self.has_missed || !self.history.lock().finishing;
                if may_end
                    && self.client.rng.below(if self.has_missed { 10 } else { HEARTBEATS_PER_MEMBER }) == 0
                {
                    break;
                }
            }
            self.assigned = Default::default();
            self.revoke();
            if self.client.rng.below(2) == 0 {
                self.epoch = LEAVE_EPOCH;
                self.heartbeat().await;
            }
        }
    }

    async fn heartbeat(&mut self) -> Option<()> {
        let coordinator = self.client.group_coordinator(GROUP).await?;
        let offsets = PartitionId { topic: self.client.metadata(&OFFSETS).await?.topic, index: 0 };
        let request = StreamsGroupHeartbeatRequest::default()
            .with_group_id(text(GROUP))
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_rebalance_timeout_ms(WHOLE_RUN.as_millis() as i32)
            .with_topology((self.epoch == 0).then(topology))
            .with_process_id(Some(text(format!("process{}", self.held.process()))))
            .with_active_tasks(Some(task_ids(&self.held.active)))
            .with_standby_tasks(Some(task_ids(&self.held.standby)))
            .with_warmup_tasks(Some(Vec::new()));
        let (sent, epoch) = (self.client.clock.now(), self.witness.epoch(coordinator.endpoint(), offsets));
        let response = coordinator.call(&request, WHOLE_RUN).await.ok();
        match response.as_ref().map(|response| ErrorCode(response.error_code)) {
            Some(ErrorCode::NONE) if self.epoch != LEAVE_EPOCH => {}
            Some(
                ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH | ErrorCode::GROUP_ID_NOT_FOUND,
            ) => {
                (self.epoch, self.assigned, self.has_missed) = (0, Default::default(), false);
                self.revoke();
                return None;
            }
            _ => {
                self.has_missed = self.epoch > 0;
                return None;
            }
        }
        let response = response?;
        if let (Some(active), Some(standby)) = (response.active_tasks, response.standby_tasks) {
            self.assigned = (tasks(&active), tasks(&standby));
        }
        // A task changes its role in one step.
        let (active, standby) = &self.assigned;
        self.held.active = &(&self.held.active - standby) | active;
        self.held.standby = &(&self.held.standby - active) | standby;
        (self.epoch, self.held.until) = (response.member_epoch, sent.plus(SESSION_TIMEOUT));
        self.record(Some((offsets, self.witness.served(coordinator.endpoint(), offsets, epoch))));
        Some(())
    }

    fn revoke(&mut self) {
        (self.held.active, self.held.standby) = self.assigned.clone();
        self.record(None);
    }

    fn record(&self, coordinator: Option<(PartitionId, Served)>) {
        let has_revoked = self.held.active == self.assigned.0 && self.held.standby == self.assigned.1;
        let (at, is_settled) = (self.client.clock.now(), has_revoked && !self.has_missed);
        self.history.lock().holdings.push(Holding { at, is_settled, coordinator, ..self.held.clone() });
    }
}

fn topology() -> Topology {
    let topic = |name: &str| TopicInfo::default().with_name(text(format!("{GROUP}-{name}")));
    let [first, second] = SUBTOPOLOGIES.map(|id| {
        let changelog = topic(&format!("store{id}-changelog"));
        Subtopology::default().with_subtopology_id(text(id)).with_state_changelog_topics(vec![changelog])
    });
    let repartition = topic("words-repartition");
    Topology::default().with_subtopologies(vec![
        first
            .with_source_topics(vec![text(ORDERS.name)])
            .with_repartition_sink_topics(vec![repartition.name.clone()]),
        second.with_repartition_source_topics(vec![repartition]),
    ])
}

fn task_ids(tasks: &Tasks) -> Vec<TaskIds> {
    let of = |id: &str| {
        let partitions = tasks.iter().filter(|(of, _)| of == id).map(|(_, index)| *index);
        TaskIds::default().with_subtopology_id(text(id)).with_partitions(partitions.collect())
    };
    SUBTOPOLOGIES.into_iter().map(of).filter(|ids| !ids.partitions.is_empty()).collect()
}

fn tasks(ids: &[TaskIds]) -> Tasks {
    ids.iter()
        .flat_map(|ids| ids.partitions.iter().map(|index| (ids.subtopology_id.to_string(), *index)))
        .collect()
}
