//! The checks that write: a temporary topic with a partition on each broker that is not cordoned, and a temporary group.

use std::{collections::BTreeMap, slice, time::Duration};

use bytes::Bytes;
use quorate_metadata::configs::keys;
use quorate_protocol::{
    batch::Batch,
    bodies::{
        BrokerId, CreateTopicsRequest, DeleteGroupsRequest, DeleteTopicsRequest, GroupId,
        create_topics_request::CreatableReplicaAssignment, delete_topics_request::DeleteTopicState, text,
        topic_name,
    },
    builder::{BatchBuilder, NewRecord},
    compression::Compression,
    errors::ErrorCode,
    records::Records,
};

use super::{
    brokers::{Broker, MIN_ISR, REPLICATION_FACTOR},
    health::ClockSkews,
    report::{Checked, Passed, Problem},
};
use crate::{
    Error,
    cluster::{AttemptError, CONTROLLER_TIMEOUT_MS, ClusterClient, TopicDescription},
    commands::access::DOCTOR_PREFIX,
    groups::{call_coordinator, commit_offsets, committed_offsets, coordinator, member::Member},
    offsets::Isolation,
    reassign::requests,
    records::{Fetch, append::Produce},
    terminal::plural::plural,
    topics::new_topic,
};

const VALUE: &[u8] = b"written by quorate doctor";
const FETCH_BYTES: i32 = 4096;
/// Below the timeout of the request, so that the leader reports followers that do not replicate.
const PRODUCE: Produce = Produce { replication_timeout: Duration::from_millis(5000), ..Produce::DEFAULT };

pub(super) struct Probe {
    cluster: ClusterClient,
    /// The name of the topic and of the group.
    name: String,
    /// Set once the group may exist.
    member: Option<Member>,
    /// CreateTopics has had no definite result, so the topic may appear later.
    is_creation_pending: bool,
}

impl Probe {
    pub(super) fn new(cluster: ClusterClient) -> Self {
        let name = format!("{DOCTOR_PREFIX}{:016x}", cluster.runtime.rng.next_u64());
        Self { cluster, name, member: None, is_creation_pending: false }
    }

    /// Deletes the topic before it exists, as only the active controller's `delete.topic.enable` counts.
    pub(super) async fn is_deletion_disabled(&mut self) -> Result<bool, Error> {
        let request = delete_request(&self.name);
        let disabled = self.cluster.with_retries(async |cluster| {
            let result = cluster.send_to_controller(&request).await?.responses.pop();
            match result.map_or(ErrorCode::NONE, |result| ErrorCode(result.error_code)) {
                ErrorCode::TOPIC_DELETION_DISABLED => Ok(true),
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Ok(false),
                code => AttemptError::check(code, "the test topic", None).map(|()| false),
            }
        });
        disabled.await
    }

    pub(super) async fn create(&mut self, brokers: &[Broker]) -> Checked<TopicDescription> {
        let registered = self.cluster.with_retries(requests::brokers).await?;
        let (cordoned, brokers): (Vec<_>, Vec<_>) =
            brokers.iter().partition(|broker| registered.get(&broker.id).is_some_and(|one| one.is_cordoned));
        let (noun, verb) =
            if cordoned.is_empty() { ("running broker", "start") } else { ("uncordoned broker", "uncordon") };
        let largest =
            |key| brokers.iter().filter_map(|broker| broker.config::<usize>(key)).max().unwrap_or(1);
        let default_replicas = self.default_replicas().await?;
        // A broker's own value applies to automatic creation.
        let replicas = default_replicas.map(|default| default.max(largest(REPLICATION_FACTOR)));
        let replicas = replicas.filter(|replicas| *replicas <= brokers.len());
        let min_isr = largest(MIN_ISR);
        let running = plural(brokers.len(), noun);
        if replicas.is_none() && brokers.len() < min_isr {
            let finding = format!("the cluster has {running}, and {MIN_ISR} is {min_isr}");
            return Err(Problem::new(finding, format!("{verb} the other brokers")));
        }
        // At least two replicas, to test the connections between the brokers.
        let count = replicas.unwrap_or(brokers.len()).max(2).min(brokers.len());
        let request = create_request(&self.name, &brokers, count);
        let created = self.cluster.with_retries(async |cluster| {
            self.is_creation_pending = true;
            let response = cluster.send_to_controller(&request).await?;
            self.is_creation_pending =
                response.topics.iter().any(|result| ErrorCode(result.error_code).is_retriable());
            response.topics.iter().try_for_each(|result| match ErrorCode(result.error_code) {
                ErrorCode::TOPIC_ALREADY_EXISTS => Ok(()),
                code => AttemptError::check(code, "CreateTopics", result.error_message.as_deref()),
            })?;
            describe(cluster, &self.name).await
        });
        let topic = created.await?;
        let warning = format!("the cluster has {running}, fewer than {REPLICATION_FACTOR}");
        let passed = Passed::ok(format!("created {}", self.name));
        Ok(passed.with_warnings(replicas.is_none().then_some(warning)).with(topic))
    }

    /// Returns the active controller's `default.replication.factor`; `None` if there are too few brokers for it.
    async fn default_replicas(&mut self) -> Result<Option<usize>, Error> {
        let request = CreateTopicsRequest::default()
            .with_topics(vec![new_topic(&self.name, Some(1), None, &[])])
            .with_validate_only(true)
            .with_timeout_ms(CONTROLLER_TIMEOUT_MS);
        let validated = self.cluster.with_retries(async |cluster| {
            let result = cluster.send_to_controller(&request).await?.topics.pop().unwrap_or_default();
            match ErrorCode(result.error_code) {
                ErrorCode::INVALID_REPLICATION_FACTOR => Ok(None),
                ErrorCode::NONE => Ok(Some(usize::try_from(result.replication_factor).unwrap_or(1))),
                code => Err(AttemptError::new(code, "CreateTopics", result.error_message.as_deref())),
            }
        });
        validated.await
    }

    pub(super) async fn produce(&mut self, topic: &TopicDescription) -> Checked<ClockSkews> {
        const REMEDY: &str = "check that the brokers reach each other at the advertised address of \
            inter.broker.listener.name, and read the logs of the leader and its followers";
        let timestamp = self.cluster.runtime.clock.wall_ms();
        let record = NewRecord { timestamp, value: Some(VALUE.to_vec()), ..NewRecord::default() };
        let batch = BatchBuilder::new(Compression::default()).record(&record).build();
        let batch = Bytes::from(batch.map_err(Problem::unexpected)?);
        let mut skews = ClockSkews::new();
        for index in topic.partitions.iter().map(|partition| partition.index) {
            let produced =
                self.cluster.with_retries(async |cluster| produce(cluster, topic, index, &batch).await);
            skews.extend([produced.await.map_err(|error| Problem::new(error, REMEDY))?]);
        }
        Ok(Passed::ok(format!("to {} with acks=all", plural(skews.len(), "broker"))).with(skews))
    }

    pub(super) async fn fetch(&mut self, topic: &TopicDescription) -> Checked {
        for index in topic.partitions.iter().map(|partition| partition.index) {
            self.cluster.with_retries(async |cluster| fetch(cluster, &topic.name, index).await).await?;
        }
        Ok(Passed::ok(format!("{} as written", plural(topic.partitions.len(), "record"))))
    }

    pub(super) async fn join_and_commit(&mut self, topic: &TopicDescription) -> Checked {
        const REMEDY: &str = "start the missing brokers; in a new cluster, offsets.topic.replication.factor must not \
            exceed the number of brokers that are not cordoned";
        let Self { cluster, name, member, .. } = self;
        let found = cluster.with_retries(async |cluster| coordinator(cluster, name).await);
        let node = found.await.map_err(|error| Problem::new(error, REMEDY))?.node;
        let member = member.insert(Member::new(name, name));
        member.join(cluster).await?;
        let offsets = BTreeMap::from([((name.clone(), 0), 1)]);
        let committed = cluster.with_retries(async |cluster| {
            let code =
                commit_offsets(cluster, (name, &member.membership), slice::from_ref(topic), &offsets).await?;
            AttemptError::check(code, "OffsetCommit", None)?;
            committed_offsets(cluster, name).await
        });
        if committed.await? != offsets {
            return Err(Problem::unexpected(format!("broker {node} does not return a committed offset")));
        }
        Ok(Passed::ok(format!("joined and committed at broker {node}")))
    }

    /// Deletes the group and the topic, as far as they exist.
    pub(super) async fn delete(mut self) -> Checked {
        let (group, topic) = (self.delete_group().await, self.delete_topic().await);
        let name = &self.name;
        let remedy = format!("run 'quorate topic delete {name}' and 'quorate group delete {name}' later");
        topic.and(group).map_err(|error| Problem::new(error, remedy))?;
        if self.is_creation_pending {
            return Ok(Passed::warning(format!(
                "the topic may still be created: run 'quorate topic delete {name}' later"
            )));
        }
        Ok(Passed::ok(format!("no topic or group {name} remains")))
    }

    async fn delete_group(&mut self) -> Result<(), Error> {
        let Some(member) = &self.member else { return Ok(()) };
        member.leave(&mut self.cluster).await?;
        let request =
            DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(self.name.clone()))]);
        let deleted = self.cluster.with_retries(async |cluster| {
            let response = call_coordinator(cluster, &self.name, &request).await?;
            response.results.iter().try_for_each(|result| match ErrorCode(result.error_code) {
                ErrorCode::GROUP_ID_NOT_FOUND => Ok(()),
                code => AttemptError::check(code, "the test group", None),
            })
        });
        deleted.await
    }

    async fn delete_topic(&mut self) -> Result<(), Error> {
        let request = delete_request(&self.name);
        let deleted = self.cluster.with_retries(async |cluster| {
            let response = cluster.send_to_controller(&request).await?;
            response.responses.iter().try_for_each(|result| match ErrorCode(result.error_code) {
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Ok(()),
                code => AttemptError::check(code, "the test topic", result.error_message.as_deref()),
            })
        });
        deleted.await
    }
}

/// Deletes by name, because the response with the topic's id may be lost.
fn delete_request(name: &str) -> DeleteTopicsRequest {
    let topic = DeleteTopicState::default().with_name(Some(topic_name(name)));
    DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(CONTROLLER_TIMEOUT_MS)
}

/// Each broker leads one partition, and returns its own time for a record.
fn create_request(name: &str, brokers: &[&Broker], replicas: usize) -> CreateTopicsRequest {
    let assignments = (0..brokers.len()).zip(0..).map(|(first, index)| {
        let nodes = brokers.iter().cycle().skip(first).take(replicas).map(|broker| BrokerId(broker.id));
        CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(nodes.collect())
    });
    let configs = [
        (keys::topic::MESSAGE_TIMESTAMP_TYPE.name, "LogAppendTime"),
        (keys::topic::CLEANUP_POLICY.name, "delete"),
        (keys::topic::COMPRESSION_TYPE.name, "producer"),
    ];
    let topic = new_topic(name, None, None, &configs).with_assignments(assignments.collect());
    CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(CONTROLLER_TIMEOUT_MS)
}

/// An unknown topic is a retriable error here: the topic is new.
async fn describe(cluster: &mut ClusterClient, name: &String) -> Result<TopicDescription, AttemptError> {
    let topic = cluster.existing_topics([name]).await?.pop();
    topic.ok_or_else(|| AttemptError::Retriable("the test topic does not appear in the metadata".to_owned()))
}

/// Returns the leader, and the skew of its clock that the duration of the request does not explain.
async fn produce(
    cluster: &mut ClusterClient,
    topic: &TopicDescription,
    index: i32,
    batch: &Bytes,
) -> Result<(i32, i64), AttemptError> {
    let leader = describe(cluster, &topic.name).await?.partition(index).map(|one| one.reachable_leader());
    let leader = leader.unwrap_or(Err(ErrorCode::LEADER_NOT_AVAILABLE));
    let node = leader.map_err(|error| AttemptError::new(error, "the test topic", None))?;
    let client = cluster.broker(node).await?;
    let subject = format!("the partition on broker {node}");
    let sent = cluster.runtime.clock.wall_ms();
    let response = PRODUCE.send(&client, vec![(topic, index, batch.clone())]).await;
    let received = cluster.runtime.clock.wall_ms().max(sent);
    let produced = cluster.check_result(&client, response)?.pop().flatten();
    let produced =
        produced.ok_or_else(|| AttemptError::Fatal(format!("{subject}: missing in the response")))?;
    AttemptError::check(produced.error, &subject, produced.message.as_deref())?;
    let appended = produced.append_time_ms;
    Ok((node, appended.saturating_sub(appended.clamp(sent, received))))
}

async fn fetch(cluster: &mut ClusterClient, name: &String, index: i32) -> Result<(), AttemptError> {
    let topic = describe(cluster, name).await?;
    let (node, wanted) = (topic.leader(index)?, [((topic.name.clone(), index), 0)]);
    let chunks = Fetch::new(Isolation::ReadUncommitted, FETCH_BYTES).run(cluster, &[topic], &wanted).await?;
    if chunks.iter().flatten().any(|chunk| first_value(&chunk.fetched.bytes) == Some(VALUE)) {
        return Ok(());
    }
    Err(AttemptError::Retriable(format!(
        "the partition on broker {node} does not return the acknowledged record"
    )))
}

fn first_value(bytes: &[u8]) -> Option<&[u8]> {
    let (batch, _) = Batch::split_first(bytes).ok()?;
    batch.check_crc().ok()?;
    Records::of(batch.payload(), batch.header().count).next()?.ok()?.value
}
