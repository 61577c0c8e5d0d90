//! Checks what a heartbeat must satisfy in any group, and copies it, so that its frame can be freed.

use std::{sync::Arc, time::Duration};

use quorate_protocol::bodies::{
    StrBytes, StreamsGroupHeartbeatRequest, streams_group_heartbeat_request as wire, text,
};

use super::{
    error::StreamsError,
    topology::{self, key_values, shared},
};
use crate::group::{
    ids::{GroupId, InstanceId, MemberId},
    topology::{
        KeyValues, Topology,
        limits::{CLIENT_TAGS_BYTES_MAX, CLIENT_TAGS_MAX, INPUT_PARTITIONS_MAX, SUBTOPOLOGY_ID_BYTES_MAX},
        tasks::{Role, Task, TaskOffsets, Tasks},
    },
};

/// A member of a streams group joins, reports its state or leaves. Fields with `None` have not changed since its last request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsGroupHeartbeat {
    pub group: GroupId,
    pub(in crate::group) member: MemberId,
    pub(in crate::group) instance: Option<InstanceId>,
    /// The member epoch: 0 to join, -1 to leave, -2 if a static member leaves for a short time.
    pub(in crate::group) epoch: i32,
    pub(in crate::group) version: i16,
    pub(in crate::group) client_id: Arc<str>,
    pub(in crate::group) client_host: Arc<str>,
    pub(in crate::group) rack: Option<Arc<str>>,
    pub(in crate::group) rebalance_timeout: Option<Duration>,
    /// Every join has it, and no other request.
    pub(in crate::group) topology: Option<Arc<Topology>>,
    /// The tasks that the client has not revoked.
    pub(in crate::group) owned: Option<Tasks>,
    pub(in crate::group) process: Option<Arc<str>>,
    pub(in crate::group) endpoint: Option<Endpoint>,
    /// The version of the group's endpoints that the client has.
    pub(in crate::group) endpoint_epoch: i32,
    pub(in crate::group) client_tags: Option<KeyValues>,
    pub(in crate::group) task_offsets: Option<Arc<TaskOffsets>>,
    pub(in crate::group) task_end_offsets: Option<Arc<TaskOffsets>>,
    /// The member requests the shutdown of all members.
    pub(in crate::group) shuts_down: bool,
}

/// The address at which a process serves interactive queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group) struct Endpoint {
    pub host: Arc<str>,
    pub port: u16,
}

impl Endpoint {
    pub(in crate::group) fn to_message(&self) -> wire::Endpoint {
        wire::Endpoint::default().with_host(text(&*self.host)).with_port(self.port)
    }
}

impl StreamsGroupHeartbeat {
    /// # Errors
    /// If the request is invalid or exceeds a limit.
    pub fn new(
        requested: &StreamsGroupHeartbeatRequest,
        version: i16,
        client_id: &str,
        client_host: Arc<str>,
    ) -> Result<Self, StreamsError> {
        validate(requested).and_then(|()| check_limits(requested)).map_err(StreamsError::invalid_request)?;
        let timeout_ms = Some(requested.rebalance_timeout_ms).filter(|timeout| *timeout != -1);
        let endpoint = requested.user_endpoint.as_ref();
        Ok(Self {
            group: shared(&requested.group_id),
            member: shared(&requested.member_id),
            instance: requested.instance_id.as_ref().map(shared),
            epoch: requested.member_epoch,
            version,
            client_id: client_id.into(),
            client_host,
            rack: requested.rack_id.as_ref().map(shared),
            rebalance_timeout: timeout_ms
                .map(|timeout| Duration::from_millis(timeout.try_into().unwrap_or(0))),
            topology: requested.topology.as_ref().map(topology::read).transpose()?.map(Arc::new),
            owned: requested.active_tasks.is_some().then(|| owned(requested)),
            process: requested.process_id.as_ref().map(shared),
            endpoint: endpoint.map(|endpoint| Endpoint { host: shared(&endpoint.host), port: endpoint.port }),
            endpoint_epoch: requested.endpoint_information_epoch,
            client_tags: requested.client_tags.as_deref().map(key_values),
            task_offsets: requested.task_offsets.as_deref().map(task_offsets).transpose()?,
            task_end_offsets: requested.task_end_offsets.as_deref().map(task_offsets).transpose()?,
            shuts_down: requested.shutdown_application,
        })
    }
}

/// The lists in the order of [`Role::ALL`].
fn task_lists(requested: &StreamsGroupHeartbeatRequest) -> [Option<&[wire::TaskIds]>; 3] {
    [&requested.active_tasks, &requested.standby_tasks, &requested.warmup_tasks].map(Option::as_deref)
}

fn validate(requested: &StreamsGroupHeartbeatRequest) -> Result<(), String> {
    let mut subtopologies = requested.topology.iter().flat_map(|topology| &topology.subtopologies);
    if subtopologies.any(|subtopology| !subtopology.source_topic_regex.is_empty()) {
        return Err("Regular expressions for source topics are not supported yet.".to_owned());
    }
    let ids = [
        ("MemberId", Some(&requested.member_id)),
        ("GroupId", Some(&requested.group_id)),
        ("InstanceId", requested.instance_id.as_ref()),
        ("RackId", requested.rack_id.as_ref()),
    ];
    // Java trims control characters too.
    let is_blank = |id: &StrBytes| id.chars().all(|character| character <= ' ');
    if let Some((field, _)) = ids.iter().find(|(_, id)| id.is_some_and(is_blank)) {
        return Err(format!("{field} can't be empty."));
    }
    let lists = task_lists(requested);
    let mut named_lists = ["ActiveTasks", "StandbyTasks", "WarmupTasks"].into_iter().zip(lists);
    let not_empty = named_lists.find(|(_, list)| list.is_none_or(|list| !list.is_empty()));
    let message = match (requested.member_epoch, not_empty) {
        (0, _) if requested.rebalance_timeout_ms == -1 => {
            "RebalanceTimeoutMs must be provided in first request."
        }
        (0, Some((field, _))) => return Err(format!("{field} must be empty when (re-)joining.")),
        (0, None) if requested.topology.is_none() => "Topology must be non-null when (re-)joining.",
        (0, None) => return Ok(()),
        (-2, _) if requested.instance_id.is_none() => "InstanceId can't be null.",
        (epoch @ ..-2, _) => {
            return Err(format!("MemberEpoch is {epoch}, but must be greater than or equal to -2."));
        }
        _ if lists.iter().any(Option::is_some) && lists.iter().any(Option::is_none) => {
            "If one task-type is non-null, all must be non-null."
        }
        _ if requested.topology.is_some() => "Topology can only be provided when (re-)joining.",
        _ => return Ok(()),
    };
    Err(message.to_owned())
}

fn check_limits(requested: &StreamsGroupHeartbeatRequest) -> Result<(), String> {
    let tags = requested.client_tags.as_deref().unwrap_or_default();
    if tags.len() > CLIENT_TAGS_MAX
        || tags.iter().map(|tag| tag.key.len() + tag.value.len()).sum::<usize>() > CLIENT_TAGS_BYTES_MAX
    {
        return Err(format!(
            "ClientTags can't have more than {CLIENT_TAGS_MAX} tags or {CLIENT_TAGS_BYTES_MAX} bytes."
        ));
    }
    let lists = task_lists(requested).map(Option::unwrap_or_default);
    let offsets = [&requested.task_offsets, &requested.task_end_offsets];
    let offsets = offsets.map(|list| list.as_deref().unwrap_or_default());
    let tasks = lists.map(|list| list.iter().map(|ids| ids.partitions.len().max(1)).sum());
    if tasks.into_iter().chain(offsets.map(<[_]>::len)).any(|count: usize| count > INPUT_PARTITIONS_MAX) {
        return Err(format!("A list can't have more than {INPUT_PARTITIONS_MAX} tasks."));
    }
    let ids = lists.into_iter().flatten().map(|ids| &ids.subtopology_id);
    let mut ids = ids.chain(offsets.into_iter().flatten().map(|offset| &offset.subtopology_id));
    if ids.any(|id| id.len() > SUBTOPOLOGY_ID_BYTES_MAX) {
        return Err(format!("SubtopologyId can't be longer than {SUBTOPOLOGY_ID_BYTES_MAX} bytes."));
    }
    Ok(())
}

fn owned(requested: &StreamsGroupHeartbeatRequest) -> Tasks {
    let lists = Role::ALL.into_iter().zip(task_lists(requested));
    let entries = lists.flat_map(|(role, list)| list.into_iter().flatten().map(move |ids| (role, ids)));
    let tasks = entries.flat_map(|(role, ids)| {
        let subtopology = shared(&ids.subtopology_id);
        ids.partitions.iter().map(move |&partition| Task {
            role,
            subtopology: subtopology.clone(),
            partition,
        })
    });
    tasks.collect()
}

fn task_offsets(requested: &[wire::TaskOffset]) -> Result<Arc<TaskOffsets>, StreamsError> {
    let mut offsets = TaskOffsets::new();
    for entry in requested {
        let (id, partition) = (entry.subtopology_id.as_str(), entry.partition);
        if offsets.insert((id.into(), partition), entry.offset).is_some() {
            return Err(StreamsError::invalid_request(format!(
                "Task offsets contain a duplicate entry for subtopology {id} and partition {partition}."
            )));
        }
    }
    Ok(Arc::new(offsets))
}
