//! The setup of a run: creates the topic, waits for its leaders and connects to them.

use std::{
    ops::Range,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use quorate_consensus::ids::{ProducerId, TopicId};
use quorate_protocol::{
    bodies::{
        AlterShareGroupOffsetsRequest, BrokerId, CreatePartitionsRequest, CreateTopicsRequest,
        FindCoordinatorRequest, InitProducerIdRequest, ListOffsetsRequest, MetadataRequest,
        alter_share_group_offsets_request::{
            AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
        },
        create_partitions_request::CreatePartitionsTopic,
        create_topics_request::{CreatableTopic, CreatableTopicConfig},
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        metadata_request::MetadataRequestTopic,
        text, topic_name,
    },
    errors::ErrorCode,
};
use rustls::ClientConfig;

use crate::{
    connection::{Connection, check},
    options::Common,
    tls,
};

const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Kafka refuses a request that needs more than 10,000 metadata records. The topic and each config take one too.
const NEW_PARTITIONS_MAX: usize = 9000;

/// The special timestamps of ListOffsets.
pub(crate) const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

pub(crate) struct Cluster<'a> {
    options: &'a Common,
    tls: Option<Arc<ClientConfig>>,
    deadline: Instant,
    has_created_topic: bool,
    leaders: Vec<Leader>,
}

struct Leader {
    address: String,
    topic: TopicId,
    partitions: Vec<Partition>,
}

#[derive(Clone)]
pub(crate) struct Partition {
    pub(crate) index: i32,
    /// The records that existed before the run.
    pub(crate) offsets: Range<i64>,
}

/// A connection to a leader, and the partitions that it is used for, in ascending order.
pub(crate) struct Route {
    pub(crate) connection: Connection,
    pub(crate) topic: TopicId,
    pub(crate) partitions: Vec<Partition>,
}

impl<'a> Cluster<'a> {
    pub(crate) fn discover(options: &'a Common) -> Result<Self> {
        let tls = options.tls_ca.as_deref().map(tls::trusting).transpose().context("cannot read --tls-ca")?;
        let deadline = Instant::now() + options.setup_timeout;
        let mut cluster = Self { options, tls, deadline, has_created_topic: false, leaders: Vec::new() };
        let mut bootstrap = cluster.open(&options.address)?;
        if let Some(replicas) = options.replicas {
            cluster.has_created_topic = cluster
                .retry(|| cluster.create_topic(&mut bootstrap, replicas))
                .context("cannot create the topic")?;
        }
        let mut count = NEW_PARTITIONS_MAX;
        while cluster.has_created_topic && count < options.partitions {
            count = options.partitions.min(count + NEW_PARTITIONS_MAX);
            cluster.retry(|| cluster.grow_topic(&mut bootstrap, count)).context("cannot add partitions")?;
        }
        cluster.leaders =
            cluster.retry(|| cluster.find_leaders(&mut bootstrap)).context("the topic is not available")?;
        Ok(cluster)
    }

    /// Opens `count` connections, and at least one to each leader. They share a partition only if they outnumber those of
    /// their leader.
    pub(crate) fn connect(&self, count: usize) -> Result<Vec<Route>> {
        let (mut routes, leaders) = (Vec::new(), self.leaders.len());
        let count = count.max(leaders);
        for (number, leader) in self.leaders.iter().cycle().take(count).enumerate() {
            let siblings = (count - number % leaders).div_ceil(leaders);
            let first = number / leaders % leader.partitions.len();
            let partitions = leader.partitions.iter().skip(first).step_by(siblings).cloned().collect();
            let mut connection = self.open(&leader.address)?;
            // A response proves that the broker has accepted the connection, so its backlog cannot overflow.
            connection.call(&MetadataRequest::default().with_topics(Some(Vec::new())), 12)?;
            routes.push(Route { connection, topic: leader.topic, partitions });
        }
        Ok(routes)
    }

    /// Returns the id and epoch of a new idempotent producer.
    pub(crate) fn init_producer(&self, connection: &mut Connection) -> Result<(ProducerId, i16)> {
        self.retry(|| {
            let response =
                connection.call(&InitProducerIdRequest::default().with_transactional_id(None), 4)?;
            check(ErrorCode(response.error_code)).context("InitProducerId failed")?;
            Ok((ProducerId(response.producer_id.0), response.producer_epoch))
        })
    }

    /// Creates a share group that starts at the first record of each partition.
    pub(crate) fn start_share_group(&self, group: &str) -> Result<()> {
        let start = |partition: &Partition| {
            AlterShareGroupOffsetsRequestPartition::default()
                .with_partition_index(partition.index)
                .with_start_offset(partition.offsets.start)
        };
        let topic = AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(topic_name(&self.options.topic))
            .with_partitions(self.leaders.iter().flat_map(|leader| &leader.partitions).map(start).collect());
        let request = AlterShareGroupOffsetsRequest::default()
            .with_group_id(text(group).into())
            .with_topics(vec![topic]);
        let mut bootstrap = self.open(&self.options.address)?;
        self.retry(|| {
            let found = bootstrap.call(&FindCoordinatorRequest::default().with_key(text(group)), 3)?;
            check(ErrorCode(found.error_code))?;
            let response = self.open(&format!("{}:{}", found.host, found.port))?.call(&request, 0)?;
            check(ErrorCode(response.error_code))?;
            let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            partitions.try_for_each(|partition| check(ErrorCode(partition.error_code)))
        })
    }

    fn open(&self, address: &str) -> Result<Connection> {
        let left =
            self.deadline.checked_duration_since(Instant::now()).context("--setup-timeout has passed")?;
        Connection::open(address, self.tls.clone(), left)
            .with_context(|| format!("cannot connect to {address:?}"))
    }

    fn retry<T>(&self, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
        loop {
            let result = attempt();
            let code = result.as_ref().err().and_then(|error| error.downcast_ref().copied());
            if !code.is_some_and(ErrorCode::is_retriable) || Instant::now() + RETRY_BACKOFF >= self.deadline {
                return result;
            }
            thread::sleep(RETRY_BACKOFF);
        }
    }

    /// Returns false if the topic exists.
    fn create_topic(&self, bootstrap: &mut Connection, replicas: i16) -> Result<bool> {
        let mut topic = CreatableTopic::default()
            .with_name(topic_name(&self.options.topic))
            .with_num_partitions(self.options.partitions.min(NEW_PARTITIONS_MAX).try_into()?)
            .with_replication_factor(replicas);
        for config in &self.options.config {
            let (key, value) = config.split_once('=').context("--config needs KEY=VALUE")?;
            topic
                .configs
                .push(CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value))));
        }
        let response = bootstrap.call(&CreateTopicsRequest::default().with_topics(vec![topic]), 7)?;
        let topic = response.topics.first().context("the response has no topic")?;
        match ErrorCode(topic.error_code) {
            ErrorCode::TOPIC_ALREADY_EXISTS => Ok(false),
            code => check(code)
                .map(|()| true)
                .with_context(|| format!("{:?}", topic.error_message.as_deref().unwrap_or_default())),
        }
    }

    fn grow_topic(&self, bootstrap: &mut Connection, count: usize) -> Result<()> {
        let topic = CreatePartitionsTopic::default()
            .with_name(topic_name(&self.options.topic))
            .with_count(count.try_into()?)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(self.options.setup_timeout.as_millis().try_into()?);
        let result = bootstrap.call(&request, 3)?.results.pop().context("the response has no topic")?;
        check(ErrorCode(result.error_code))
    }

    fn find_leaders(&self, bootstrap: &mut Connection) -> Result<Vec<Leader>> {
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(&self.options.topic)));
        let request =
            MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
        let metadata = bootstrap.call(&request, 12)?;
        let topic = metadata.topics.first().context("the response has no topic")?;
        check(ErrorCode(topic.error_code))?;
        let existing = topic.partitions.len();
        // Added partitions reach the metadata of a broker later.
        ensure!(
            self.has_created_topic || existing >= self.options.partitions,
            "it has only {existing} partitions"
        );
        let mut leader_ids = vec![BrokerId(-1); self.options.partitions];
        for partition in &topic.partitions {
            if let Some(id) = leader_ids.get_mut(usize::try_from(partition.partition_index)?) {
                check(ErrorCode(partition.error_code))?;
                *id = partition.leader_id;
            }
        }
        if !leader_ids.iter().all(|id| metadata.brokers.iter().any(|broker| broker.node_id == *id)) {
            check(ErrorCode::LEADER_NOT_AVAILABLE)?;
        }
        let mut leaders = Vec::new();
        for broker in metadata.brokers.iter().filter(|broker| leader_ids.contains(&broker.node_id)) {
            let led = (0..).zip(&leader_ids).filter(|(_, id)| **id == broker.node_id);
            let mut partitions: Vec<_> = led.map(|(index, _)| Partition { index, offsets: 0..0 }).collect();
            let address = format!("{}:{}", broker.host, broker.port);
            self.list_offsets(&address, &mut partitions)?;
            leaders.push(Leader { address, topic: TopicId(topic.topic_id), partitions });
        }
        Ok(leaders)
    }

    fn list_offsets(&self, leader: &str, partitions: &mut [Partition]) -> Result<()> {
        let mut connection = self.open(leader)?;
        for timestamp in [EARLIEST, LATEST] {
            let query = ListOffsetsPartition::default().with_timestamp(timestamp);
            let queries =
                partitions.iter().map(|partition| query.clone().with_partition_index(partition.index));
            let topic = ListOffsetsTopic::default()
                .with_name(topic_name(&self.options.topic))
                .with_partitions(queries.collect());
            let request =
                ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
            let topic = connection.call(&request, 7)?.topics.pop().context("the response has no topic")?;
            ensure!(topic.partitions.len() == partitions.len(), "ListOffsets omitted a partition");
            for listed in &topic.partitions {
                check(ErrorCode(listed.error_code))?;
                let offsets =
                    &mut find(partitions, listed.partition_index, |partition| partition.index)?.offsets;
                *(if timestamp == EARLIEST { &mut offsets.start } else { &mut offsets.end }) = listed.offset;
            }
        }
        Ok(())
    }
}

/// Finds a partition of a response among the requested ones, which are in ascending order.
pub(crate) fn find<T>(partitions: &mut [T], index: i32, index_of: fn(&T) -> i32) -> Result<&mut T> {
    let position = partitions.binary_search_by_key(&index, index_of).ok();
    position
        .and_then(|position| partitions.get_mut(position))
        .context("a response has a partition that was not requested")
}
