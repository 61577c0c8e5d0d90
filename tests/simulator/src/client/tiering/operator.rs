//! An admin client that deletes records of [`TRIMMED`] and switches its tiering, or deletes and restores [`RESTORED`].

use std::time::Duration;

use quorate_consensus::ids::{Offset, PartitionId, TopicId};
use quorate_core::{
    metadata::configs::resource_type::TOPIC,
    protocol::{
        bodies::{
            DeleteRecordsRequest,
            delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
            topic_name,
        },
        errors::ErrorCode,
        restore_topic::RestoreTopicRequest,
    },
};

use crate::{
    client::{ClusterClient, REQUEST_TIMEOUT, SharedHistory, admin::Admin},
    topics::{RESTORED, TRIMMED, Topic},
};

type Configs = &'static [(&'static str, &'static str)];

const SWITCHED_OFF: Configs = &[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
const READ_ONLY: Configs =
    &[("remote.log.copy.disable", "true"), ("local.retention.ms", "-2"), ("local.retention.bytes", "-2")];
const SWITCHED_ON: Configs = &[
    ("remote.storage.enable", "true"),
    ("remote.log.copy.disable", "false"),
    ("local.retention.bytes", "0"),
];

pub(super) struct Operator {
    topic: Topic,
    admin: Admin,
    history: SharedHistory,
}

impl Operator {
    pub(super) fn new(topic: Topic, client: ClusterClient, history: SharedHistory) -> Self {
        history.lock().tiering.running.insert(format!("the operator of {}", topic.name));
        Self { topic, admin: Admin::new(Vec::new(), client, history.clone()), history }
    }

    pub(super) async fn run(mut self) {
        self.provide(None).await;
        loop {
            self.sleep(if self.topic == RESTORED { 6000 } else { 2500 }).await;
            if self.history.lock().finishing {
                break;
            }
            match self.admin.client.rng.below(4) {
                _ if self.topic == RESTORED => self.delete_and_restore().await,
                0 => self.interrupt(SWITCHED_OFF).await,
                1 => self.interrupt(READ_ONLY).await,
                _ => self.delete_records().await.unwrap_or(()),
            }
        }
        self.history.lock().tiering.running.remove(&format!("the operator of {}", self.topic.name));
        // A delayed request may still delete the topic.
        while self.topic == RESTORED {
            self.sleep(2000).await;
            self.provide(None).await;
        }
    }

    async fn interrupt(&mut self, configs: Configs) {
        self.admin.alter_configs((TOPIC, TRIMMED.name), configs).await;
        self.sleep(2000).await;
        while self.admin.alter_configs((TOPIC, TRIMMED.name), SWITCHED_ON).await.is_none() {
            self.admin.pause().await;
        }
    }

    async fn delete_records(&mut self) -> Option<()> {
        let client = &mut self.admin.client;
        client.invalidate(&TRIMMED);
        let metadata = client.metadata(&TRIMMED).await?;
        let leader = client.connection(&metadata.leaders.get(&0)?.0).await?;
        let id = PartitionId { topic: metadata.topic, index: 0 };
        let offset = {
            let mut history = self.history.lock();
            let end = *history.visible.get(&id)?;
            let offset = Offset(end - client.rng.below(1 + end.unsigned_abs()).cast_signed());
            let highest = history.tiering.deleted_below.entry(id).or_default();
            *highest = offset.max(*highest);
            offset
        };
        let partition = DeleteRecordsPartition::default().with_offset(offset.0);
        let topic = DeleteRecordsTopic::default()
            .with_name(topic_name(TRIMMED.name))
            .with_partitions(vec![partition]);
        let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(500);
        leader.call(&request, REQUEST_TIMEOUT).await.ok().map(drop)
    }

    /// Some restores race with the removal of the objects.
    async fn delete_and_restore(&mut self) {
        let deleted = self.admin.client.fetch_metadata(&RESTORED).await.map(|metadata| metadata.topic);
        self.admin.delete(RESTORED.name).await;
        let pause_ms_max = 30 << self.admin.client.rng.below(8);
        self.sleep(pause_ms_max).await;
        self.provide(deleted).await;
    }

    /// Restores the topic while that is possible, or else creates it, until all brokers that respond have it.
    async fn provide(&mut self, mut deleted: Option<TopicId>) {
        let mut confirmations = 0;
        while confirmations < 5 {
            self.admin.pause().await;
            if self.admin.client.fetch_metadata(&self.topic).await.is_some() {
                confirmations += 1;
                continue;
            }
            confirmations = 0;
            match deleted {
                Some(id) if self.restore(id).await == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                    deleted = None
                }
                Some(_) => {}
                None => self.admin.client.create_topic(&self.topic).await,
            }
        }
    }

    async fn restore(&mut self, id: TopicId) -> Option<ErrorCode> {
        let mut request = RestoreTopicRequest::default();
        request.topic = id.to_string();
        let broker = self.admin.client.any_broker().await?;
        let response = broker.call(&request, REQUEST_TIMEOUT).await;
        Some(response.inspect_err(|_| self.admin.client.disconnect(broker.endpoint())).ok()?.error)
    }

    async fn sleep(&self, ms_max: u64) {
        let client = &self.admin.client;
        client.clock.sleep(Duration::from_millis(client.rng.below(ms_max))).await;
    }
}
