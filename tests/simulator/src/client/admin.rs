//! An admin client that changes configs and deletes topics while others produce and consume.

use std::time::Duration;

use quorate_core::protocol::bodies::{
    DeleteTopicsRequest, IncrementalAlterConfigsRequest,
    delete_topics_request::DeleteTopicState,
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    text, topic_name,
};

use super::{ClusterClient, SharedHistory};
use crate::topics::{AGAIN, BRIEF, LOOSE, ORDERS, Topic, is_internal};

/// Kafka's resource type of a topic.
const TOPIC: i8 = 2;

const UNCLEAN: &str = "unclean.leader.election.enable";

pub(super) struct Admin {
    topics: Vec<Topic>,
    pub(super) client: ClusterClient,
    history: SharedHistory,
}

impl Admin {
    pub(super) fn new(topics: Vec<Topic>, client: ClusterClient, history: SharedHistory) -> Self {
        Self { topics, client, history }
    }

    pub(super) fn into_client(self) -> ClusterClient {
        self.client
    }

    pub(super) async fn run(mut self) {
        while !self.history.lock().finishing {
            let pause = 300 + self.client.rng.below(3000);
            self.client.clock.sleep(Duration::from_millis(pause)).await;
            self.act().await;
        }
        self.repair().await;
    }

    /// Enables unclean elections where no complete replica is left, and cancels the reassignments that prevent them.
    pub(super) async fn repair(mut self) {
        loop {
            self.client.clock.sleep(Duration::from_millis(200)).await;
            let blocking = self.history.lock().blocking_reassignments.clone();
            for (topic, index) in blocking {
                super::reassigner::cancel(&mut self.client, &topic, index).await;
            }
            let unclean_topics = self.history.lock().unclean_topics.clone();
            for name in unclean_topics {
                self.configure(&name, UNCLEAN, "true").await;
            }
        }
    }

    async fn act(&mut self) {
        let rng = self.client.rng.clone();
        let one_of = |values: &[&'static str]| {
            let at = usize::try_from(rng.below(values.len() as u64)).unwrap_or(0);
            values.get(at).copied().unwrap_or_default()
        };
        let at = usize::try_from(rng.below(self.topics.len() as u64)).unwrap_or(0);
        let topic = self.topics.get(at).copied().unwrap_or(ORDERS);
        if topic == ORDERS {
            self.configure(ORDERS.name, "min.insync.replicas", one_of(&["1", "2", "2", "3"])).await;
        } else if topic == LOOSE {
            self.configure(LOOSE.name, UNCLEAN, one_of(&["true", "false"])).await;
        } else if topic == BRIEF && rng.below(2) == 0 {
            self.configure(BRIEF.name, "retention.ms", one_of(&["500", "2500", "-1"])).await;
        } else if topic == BRIEF {
            self.configure(BRIEF.name, "retention.bytes", one_of(&["-1", "1000", "5000"])).await;
        } else if topic == AGAIN {
            self.delete(AGAIN.name).await;
        } else if is_internal(topic.name) {
            // The log cleaner skips the active segment.
            self.configure(topic.name, "segment.ms", "300").await;
        }
    }

    pub(super) async fn configure(&mut self, topic: &str, name: &str, value: &str) {
        // The metadata shows whether the change was applied.
        self.alter_configs((TOPIC, topic), &[(name, value)]).await;
    }

    /// Sets configs of the resource with this type and name. Returns `None` unless that is acknowledged.
    pub(super) async fn alter_configs(
        &mut self,
        (kind, name): (i8, &str),
        configs: &[(&str, &str)],
    ) -> Option<()> {
        let client = self.client.any_broker().await?;
        let config = |(name, value): &(&str, &str)| {
            AlterableConfig::default().with_name(text(*name)).with_value(Some(text(*value)))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configs(configs.iter().map(config).collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let response = client.call(&request, super::REQUEST_TIMEOUT).await.ok()?;
        (response.responses.first()?.error_code == 0).then_some(())
    }

    pub(super) async fn pause(&self) {
        self.client.pause().await;
    }

    pub(super) async fn delete(&mut self, topic: &str) {
        let Some(client) = self.client.any_broker().await else { return };
        let named = DeleteTopicState::default().with_name(Some(topic_name(topic)));
        let request = DeleteTopicsRequest::default().with_topics(vec![named]).with_timeout_ms(1000);
        let _ = client.call(&request, super::REQUEST_TIMEOUT).await;
    }
}
