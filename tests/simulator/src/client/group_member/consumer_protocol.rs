//! The membership in the consumer protocol (KIP-848). It continues after a failover of the coordinator.

use quorate_core::protocol::{
    bodies::{
        ConsumerGroupHeartbeatRequest, StrBytes, consumer_group_heartbeat_request::TopicPartitions, text,
        topic_name,
    },
    client::Client,
    errors::ErrorCode,
};

use super::{GROUP, GroupMember, REQUEST_TIMEOUT, SESSION_TIMEOUT_MS};
use crate::{client::LEAVE_EPOCH, topics::ORDERS};

/// The mean number of heartbeats until a member leaves or crashes.
const HEARTBEATS_PER_MEMBER: u64 = 20;

impl GroupMember {
    pub(in crate::client) async fn run_consumer_protocol(mut self) {
        loop {
            if let Some(coordinator) = self.client.group_coordinator(GROUP).await {
                while self.heartbeat_and_commit(&coordinator).await.is_some() {
                    self.client.pause().await;
                }
            }
            self.client.pause().await;
        }
    }

    async fn heartbeat_and_commit(&mut self, coordinator: &Client) -> Option<()> {
        if self.member.is_empty() {
            self.member = text(self.client.rng.uuid().to_string());
            (self.generation, self.positions) = (0, Vec::new());
        }
        let sent = self.client.clock.now();
        let assigned = self.heartbeat(coordinator).await?;
        let is_committed = self.record_ownership(&assigned, sent).await.is_some()
            && self.commit_assigned(coordinator, &assigned).await.is_some();
        // A commit without a response may arrive after the next one, so the member sends none.
        if !is_committed || self.client.rng.below(HEARTBEATS_PER_MEMBER) == 0 {
            if self.client.rng.below(2) == 0 {
                self.generation = LEAVE_EPOCH;
                let _ = self.heartbeat(coordinator).await;
            }
            self.member = StrBytes::default();
        }
        Some(())
    }

    async fn commit_assigned(&mut self, coordinator: &Client, assigned: &[i32]) -> Option<()> {
        self.positions.retain(|(partition, _)| assigned.contains(partition));
        for &partition in assigned {
            if self.positions.iter().all(|(owned, _)| *owned != partition) {
                let offset = self.fetch(coordinator, partition).await?;
                self.positions.push((partition, offset));
            }
        }
        for at in 0..self.positions.len() {
            self.commit(coordinator, at).await?;
        }
        Some(())
    }

    /// Sends all fields, so that the response has the assigned partitions.
    async fn heartbeat(&mut self, coordinator: &Client) -> Option<Vec<i32>> {
        let topic = self.client.metadata(&ORDERS).await?.topic;
        let owned = self.positions.iter().map(|(partition, _)| *partition).collect();
        let owned = TopicPartitions::default().with_topic_id(topic.0).with_partitions(owned);
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(self.member.clone())
            .with_member_epoch(self.generation)
            .with_rebalance_timeout_ms(2 * SESSION_TIMEOUT_MS)
            .with_subscribed_topic_names(Some(vec![topic_name(ORDERS.name)]))
            .with_topic_partitions(Some(if self.positions.is_empty() { Vec::new() } else { vec![owned] }));
        let response = coordinator.call(&request, REQUEST_TIMEOUT).await.ok()?;
        self.accept(ErrorCode(response.error_code))?;
        self.generation = response.member_epoch;
        Some(response.assignment?.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect())
    }
}
