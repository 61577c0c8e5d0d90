//! A coordinator with its log, and clients that behave as the threads of Kafka Streams. After each decision, the compacted log
//! must give the state of the running shard.

mod assignor;
mod random;
mod records;
mod requests;
mod scenarios;
mod topologies;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_consensus::{
    ids::{Offset, TopicId},
    runtime::{Moment, Rng},
};
use quorate_metadata::{
    Image,
    configs::{Configs, Values},
    image::{Partition, Topic},
};
use quorate_protocol::{
    bodies::{
        StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
        streams_group_describe_response::DescribedGroup, streams_group_heartbeat_request as wire, text,
    },
    errors::ErrorCode,
};

use super::StreamsGroup;
use crate::{
    Call, Context, Output, Record, RequestId, Shard as _,
    group::{
        GroupShard,
        request::{
            Response,
            streams::{DescribeStreamsGroup, StreamsGroupHeartbeat, StreamsHeartbeatResult},
        },
        topology::tasks::{Role, Task, Tasks, task_ids},
    },
};

const GROUP: &str = "app";

/// Subtopologies separated by `;`. Each has its id, and lists of source topics (`in`), repartition topics that it reads
/// (`from`, with a fixed count after `/`) and writes (`to`), changelogs (`log`) and copartitioned topics (`join`).
fn topology(description: &str) -> wire::Topology {
    let internal = |item: &str| {
        let (name, partitions) = item.split_once('/').unwrap_or((item, "0"));
        wire::TopicInfo::default().with_name(text(name)).with_partitions(partitions.parse().unwrap())
    };
    let subtopologies = description.split(';').map(|part| {
        let mut words = part.split_whitespace();
        let mut found = wire::Subtopology::default().with_subtopology_id(text(words.next().unwrap()));
        for (key, items) in words.map(|word| word.split_once('=').unwrap()) {
            let items = items.split(',');
            match key {
                "in" => found.source_topics.extend(items.map(text)),
                "from" => found.repartition_source_topics.extend(items.map(internal)),
                "to" => found.repartition_sink_topics.extend(items.map(text)),
                "log" => found.state_changelog_topics.extend(items.map(internal)),
                _ => found.copartition_groups.push(copartition_group(&found, &items.collect::<Vec<_>>())),
            }
        }
        found
    });
    wire::Topology::default().with_subtopologies(subtopologies.collect())
}

fn copartition_group(subtopology: &wire::Subtopology, topics: &[&str]) -> wire::CopartitionGroup {
    let indexes = |names: Vec<&str>| {
        (0..).zip(names).filter(|(_, name)| topics.contains(name)).map(|(index, _)| index).collect()
    };
    let repartitions = subtopology.repartition_source_topics.iter().map(|topic| topic.name.as_str());
    wire::CopartitionGroup::default()
        .with_source_topics(indexes(subtopology.source_topics.iter().map(|name| name.as_str()).collect()))
        .with_repartition_source_topics(indexes(repartitions.collect()))
}

fn join_request(member: &str, topology: wire::Topology) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest::default()
        .with_group_id(text(GROUP))
        .with_member_id(text(member))
        .with_endpoint_information_epoch(-1)
        .with_rebalance_timeout_ms(20_000)
        .with_topology(Some(topology))
        .with_active_tasks(Some(Vec::new()))
        .with_standby_tasks(Some(Vec::new()))
        .with_warmup_tasks(Some(Vec::new()))
}

/// `0_1` is an active task, and `(0_1)` a standby.
fn show(tasks: &Tasks) -> String {
    let shown = tasks.iter().map(|Task { role, subtopology, partition }| match role {
        Role::Active => format!("{subtopology}_{partition}"),
        _ => format!("({subtopology}_{partition})"),
    });
    shown.collect::<Vec<_>>().join(" ")
}

#[derive(Clone, Default)]
struct Client {
    process: String,
    instance: Option<String>,
    epoch: i32,
    owned: Tasks,
    /// The coordinator has the current `owned`.
    has_reported: bool,
    /// The client revokes tasks only when `is_slow` is unset.
    is_slow: bool,
    next: Option<Tasks>,
    /// Fields of the next request.
    offsets: Option<Vec<wire::TaskOffset>>,
    shuts_down: bool,
    endpoint_epoch: i32,
    /// The active partitions by host.
    endpoints: BTreeMap<String, Vec<String>>,
    last: StreamsGroupHeartbeatResponse,
    due: Moment,
}

impl Client {
    fn request(&mut self, member: &str, topology: &wire::Topology) -> StreamsGroupHeartbeatRequest {
        if let Some(next) = self.next.take_if(|_| !self.is_slow) {
            (self.owned, self.has_reported) = (next, false);
        }
        let mut request = StreamsGroupHeartbeatRequest::default().with_group_id(text(GROUP));
        if self.epoch == 0 {
            request = join_request(member, topology.clone()).with_process_id(Some(text(&self.process)));
            request.user_endpoint =
                Some(wire::Endpoint::default().with_host(text(&self.process)).with_port(80));
        } else if !self.has_reported {
            [request.active_tasks, request.standby_tasks, request.warmup_tasks] =
                task_ids(self.owned.iter()).map(Some);
        }
        request
            .with_member_id(text(member))
            .with_member_epoch(self.epoch)
            .with_instance_id(self.instance.as_deref().map(text))
            .with_endpoint_information_epoch(self.endpoint_epoch)
            .with_task_offsets(self.offsets.take())
            .with_shutdown_application(self.shuts_down)
    }

    fn receive(&mut self, response: StreamsGroupHeartbeatResponse, now: Moment) {
        self.last = response.clone();
        self.has_reported = response.error_code == 0;
        self.due =
            now.plus(Duration::from_millis(response.heartbeat_interval_ms.max(100).try_into().unwrap()));
        match ErrorCode(response.error_code) {
            ErrorCode::NONE => {}
            ErrorCode::FENCED_MEMBER_EPOCH | ErrorCode::UNKNOWN_MEMBER_ID => {
                (self.epoch, self.owned, self.next) = (0, Tasks::new(), None);
                return;
            }
            _ => return,
        }
        (self.epoch, self.endpoint_epoch) = (response.member_epoch, response.endpoint_information_epoch);
        if let Some(entries) = &response.partitions_by_user_endpoint {
            self.endpoints.clear();
            for entry in entries {
                let partitions = entry.active_partitions.iter().flat_map(|topic| {
                    topic.partitions.iter().map(|partition| format!("{}-{partition}", topic.topic.as_str()))
                });
                self.endpoints.entry(entry.user_endpoint.host.to_string()).or_default().extend(partitions);
            }
        }
        let (Some(active), Some(standby)) = (response.active_tasks, response.standby_tasks) else { return };
        let lists = active
            .iter()
            .map(|ids| (Role::Active, ids))
            .chain(standby.iter().map(|ids| (Role::Standby, ids)));
        let tasks = lists.flat_map(|(role, ids)| {
            let subtopology = || ids.subtopology_id.as_str().into();
            ids.partitions.iter().map(move |&partition| Task { role, subtopology: subtopology(), partition })
        });
        let tasks: Tasks = tasks.collect();
        let has =
            |task: &Task| self.owned.contains(task) || self.owned.contains(&task.with_role(Role::Active));
        if self.is_slow && tasks.iter().all(has) {
            self.next = Some(tasks);
        } else {
            self.next = None;
            if tasks != self.owned {
                (self.owned, self.has_reported, self.due) = (tasks, false, now);
            }
        }
    }

    fn statuses(&self) -> Vec<i8> {
        self.last.status.iter().flatten().map(|status| status.status_code).collect()
    }

    fn detail(&self) -> &str {
        &self.last.status.as_ref().unwrap().last().unwrap().status_detail
    }
}

struct Coordinator {
    shard: GroupShard,
    broker_configs: Configs,
    /// The last record of each key, with its offset.
    log: BTreeMap<bytes::Bytes, (i64, Record)>,
    log_end: i64,
    accepts_appends: bool,
    image: Image,
    rng: Rng,
    now: Moment,
    topology: wire::Topology,
    clients: BTreeMap<String, Client>,
    /// The internal topics of the last response, with their partitions.
    missing: Vec<(String, i32)>,
}

impl Coordinator {
    /// The keys of `configs` follow `group.streams.`.
    fn new(description: &str, topics: &[(&str, i32)], configs: &[(&str, &str)]) -> Self {
        let configs =
            configs.iter().map(|(key, value)| (format!("group.streams.{key}"), (*value).to_owned()));
        let broker_configs: Configs = configs.collect();
        let mut coordinator = Self {
            shard: GroupShard::read(Values::of(&broker_configs)),
            broker_configs,
            log: BTreeMap::new(),
            log_end: 0,
            accepts_appends: true,
            image: Image::default(),
            rng: Rng::seeded(1),
            now: Moment::default().plus(Duration::from_secs(1000)),
            topology: topology(description),
            clients: BTreeMap::new(),
            missing: Vec::new(),
        };
        coordinator.decide(GroupShard::become_leader);
        topics.iter().for_each(|(name, partitions)| coordinator.set_topic(name, *partitions));
        coordinator
    }

    /// Creates a topic, changes its partitions, or deletes it with 0 partitions.
    fn set_topic(&mut self, name: &str, partitions: i32) {
        let (before, name): (_, Arc<str>) = (self.image.clone(), name.into());
        let id = self.image.names.remove(&name).unwrap_or_else(|| TopicId(self.rng.uuid()));
        self.image.topics.remove(&id);
        if partitions > 0 {
            self.image.names.insert(name.clone(), id);
            let partitions = (0..partitions).map(|_| Partition::default()).collect();
            let topic = Topic { id, name, partitions, configs: Arc::default(), synced_since: None };
            self.image.topics.insert(id, Arc::new(topic));
        }
        self.image.index = self.image.index.next();
        self.decide(|shard, context| shard.image_changed(&before, context));
    }

    fn create_missing_topics(&mut self) {
        for (name, partitions) in std::mem::take(&mut self.missing) {
            self.set_topic(&name, partitions);
        }
    }

    /// Replaces the configs of the group. The keys follow `streams.`.
    fn configure(&mut self, configs: &[(&str, &str)]) {
        let configs = configs.iter().map(|(key, value)| (format!("streams.{key}"), (*value).to_owned()));
        self.image.group_configs.insert(GROUP.into(), Arc::new(configs.collect()));
    }

    fn decide(
        &mut self,
        decision: impl FnOnce(&mut GroupShard, &Context<'_>) -> Output<Response>,
    ) -> Option<Result<Response, ErrorCode>> {
        let wall_ms = self.now.since(Moment::default()).as_millis().try_into().unwrap();
        let context = Context { now: self.now, wall_ms, image: &self.image, rng: &self.rng };
        let output = decision(&mut self.shard, &context);
        if !output.records.is_empty() && !self.accepts_appends {
            self.shard.append_failed(&output.records, &context);
            return Some(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
        }
        let has_records = !output.records.is_empty();
        for record in output.records {
            self.shard.apply(Offset(self.log_end), &record).unwrap();
            self.log.insert(record.key.clone(), (self.log_end, record));
            self.log_end += 1;
        }
        self.shard.commit(Offset(self.log_end));
        if has_records {
            assert_eq!(self.replayed().groups.logged, self.shard.groups.logged);
        }
        output.responses.into_iter().chain(output.reads).map(|(_, response)| response).next()
    }

    fn replayed(&self) -> GroupShard {
        let mut shard = GroupShard::read(Values::of(&self.broker_configs));
        let records: BTreeMap<_, _> = self.log.values().cloned().collect();
        for (offset, record) in records {
            shard.apply(Offset(offset), &record).unwrap();
        }
        shard.commit(Offset(self.log_end));
        shard
    }

    /// Another node becomes the coordinator, with the compacted log.
    fn fail_over(&mut self) {
        self.shard = self.replayed();
        self.clients.values_mut().for_each(|client| client.has_reported = false);
        self.decide(GroupShard::become_leader);
    }

    fn call<C: Call<GroupShard>>(&mut self, request: C) -> Result<C::Response, ErrorCode> {
        let response =
            self.decide(|shard, context| shard.handle(RequestId(0), request.into_request(), context));
        response.unwrap().map(|response| C::response(response).unwrap())
    }

    fn send(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        version: i16,
    ) -> StreamsGroupHeartbeatResponse {
        let heartbeat = StreamsGroupHeartbeat::new(request, version, "client", "/host".into());
        let result = heartbeat.and_then(|heartbeat| Ok(self.call(heartbeat)?));
        let result = result.unwrap_or_else(StreamsHeartbeatResult::from);
        self.missing =
            result.missing_topics().map(|topic| (topic.name.to_string(), topic.num_partitions)).collect();
        result.into_response()
    }

    fn describe(&mut self) -> DescribedGroup {
        self.call(DescribeStreamsGroup::new(GROUP.into())).unwrap().into_response()
    }

    fn group(&self) -> &StreamsGroup {
        self.shard.groups.streams(GROUP).unwrap()
    }

    /// Adds a client without a request. The first letter of its name is its process.
    fn add(&mut self, name: &str) -> &mut Client {
        let client = Client { process: name[..1].to_owned(), endpoint_epoch: -1, ..Client::default() };
        self.clients.entry(name.to_owned()).or_insert(client)
    }

    fn client(&mut self, name: &str) -> &mut Client {
        self.clients.get_mut(name).unwrap()
    }

    /// Sends the next request of a client, which does not get the response.
    fn request(&mut self, name: &str) -> StreamsGroupHeartbeatResponse {
        self.add(name);
        let client = self.clients.get_mut(name).unwrap();
        let request = client.request(name, &self.topology);
        client.has_reported = false;
        self.send(&request, 1)
    }

    fn heartbeat(&mut self, name: &str) -> &Client {
        let (response, now) = (self.request(name), self.now);
        self.client(name).receive(response, now);
        self.assert_exclusive();
        &self.clients[name]
    }

    fn leave(&mut self, name: &str, epoch: i32) -> ErrorCode {
        let client = self.client(name);
        (client.epoch, client.has_reported) = (epoch, true);
        let response = self.request(name);
        self.clients.remove(name);
        ErrorCode(response.error_code)
    }

    /// Lets time pass without heartbeats.
    fn wait(&mut self, milliseconds: u64) {
        let end = self.now.plus(Duration::from_millis(milliseconds));
        while let Some(deadline) = self.shard.next_deadline().filter(|deadline| *deadline <= end) {
            self.now = self.now.max(deadline);
            self.decide(GroupShard::expire);
        }
        self.now = end;
    }

    /// Lets time pass, in which each client sends its heartbeats when they are due.
    fn run(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds / 50 {
            self.wait(50);
            let due = self.clients.iter().filter(|(_, client)| client.due <= self.now);
            for name in due.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
                self.heartbeat(&name);
            }
        }
    }

    /// The tasks that the clients run.
    fn owned(&self) -> Vec<String> {
        self.clients.iter().map(|(name, client)| format!("{name}: {}", show(&client.owned))).collect()
    }

    /// An active task has one owner, and a process has a task once. A client that was removed has yet to notice that.
    fn assert_exclusive(&self) {
        let Some(group) = self.shard.groups.streams(GROUP) else { return };
        let members = self.clients.iter().filter(|(name, _)| group.member(&name.as_str().into()).is_some());
        let mut owners = BTreeMap::new();
        for (name, client) in members {
            for task in &client.owned {
                let places = [Some(client.process.as_str()), (task.role == Role::Active).then_some("")];
                for place in places.into_iter().flatten() {
                    let other = owners.insert((place, &task.subtopology, task.partition), name);
                    assert_eq!(other, None, "{name} has {task:?} too: {:?}", self.owned());
                }
            }
        }
    }
}
