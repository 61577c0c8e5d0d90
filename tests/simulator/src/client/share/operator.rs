//! The operator of a share group. It resets and deletes offsets while the members have left, and describes them in the end.

use std::time::Duration;

use quorate_consensus::ids::{PartitionId, TopicId};
use quorate_core::protocol::{
    bodies::{
        AlterShareGroupOffsetsRequest, CreatePartitionsRequest, DeleteGroupsRequest,
        DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
        alter_share_group_offsets_request::{
            AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
        },
        create_partitions_request::CreatePartitionsTopic,
        delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic,
        describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
        text, topic_name,
    },
    errors::ErrorCode,
};

use super::ShareEvent;
use crate::{
    client::{ClusterClient, REQUEST_TIMEOUT, SharedHistory, WHOLE_RUN},
    share_groups::ShareGroup,
    topics::{JOBS, JOBS_PARTITIONS_MAX, ORDERS, Topic},
};

pub(super) struct Operator {
    pub(super) group: ShareGroup,
    pub(super) client: ClusterClient,
    pub(super) history: SharedHistory,
}

impl Operator {
    pub(super) async fn run(mut self) {
        loop {
            self.client.clock.sleep(Duration::from_millis(500 + self.client.rng.below(2500))).await;
            if self.history.lock().finishing {
                break;
            }
            if self.group.is_operated {
                self.change().await;
            }
        }
        loop {
            self.client.pause().await;
            self.describe().await;
        }
    }

    async fn change(&mut self) -> Option<()> {
        let topic = if self.client.rng.below(2) == 0 { ORDERS } else { JOBS };
        let id = self.client.metadata(&topic).await?.topic;
        let id = PartitionId { topic: id, index: self.client.any_partition(&topic) };
        self.history.lock().shares.paused = Some(self.group.name);
        while self.history.lock().shares.active.get(self.group.name).is_some_and(|count| *count > 0) {
            self.client.pause().await;
        }
        let end = self.history.lock().visible.get(&id).copied().unwrap_or(0);
        let (choice, offset) =
            (self.client.rng.below(4), self.client.rng.below(end.unsigned_abs() + 1).cast_signed());
        // A failed attempt may have had an effect, which only a successful one replaces.
        let event = loop {
            let event = match choice {
                0 => self.delete_group().await,
                1 => self.delete_offsets(&topic, id.topic).await,
                _ => self.reset(&topic, id, offset).await,
            };
            match event {
                Some(event) => break event,
                None => self.client.pause().await,
            }
        };
        self.history.lock().shares.events.push((self.group.name, event));
        // The check of a deletion reads the logs, to which members would add new states.
        while self.history.lock().shares.events.iter().any(|(group, _)| *group == self.group.name) {
            self.client.clock.sleep(Duration::from_millis(5)).await;
        }
        self.history.lock().shares.paused = None;
        Some(())
    }

    async fn reset(&mut self, topic: &Topic, id: PartitionId, offset: i64) -> Option<ShareEvent> {
        let partition = AlterShareGroupOffsetsRequestPartition::default()
            .with_partition_index(id.index)
            .with_start_offset(offset);
        let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(topic.name));
        let request = AlterShareGroupOffsetsRequest::default()
            .with_group_id(text(self.group.name).into())
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let response =
            self.client.group_coordinator(self.group.name).await?.call(&request, WHOLE_RUN).await.ok()?;
        let code = response.responses.first()?.partitions.first()?.error_code;
        (response.error_code == 0 && code == 0).then_some(ShareEvent::Reset(id, offset))
    }

    async fn delete_offsets(&mut self, topic: &Topic, id: TopicId) -> Option<ShareEvent> {
        let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(topic.name));
        let request = DeleteShareGroupOffsetsRequest::default()
            .with_group_id(text(self.group.name).into())
            .with_topics(vec![topic]);
        let response =
            self.client.group_coordinator(self.group.name).await?.call(&request, WHOLE_RUN).await.ok()?;
        let code =
            response.responses.first().filter(|_| response.error_code == 0).map(|topic| topic.error_code);
        is_deleted(code.unwrap_or(response.error_code)).then_some(ShareEvent::Deleted(Some(id)))
    }

    async fn delete_group(&mut self) -> Option<ShareEvent> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![text(self.group.name).into()]);
        let response =
            self.client.group_coordinator(self.group.name).await?.call(&request, WHOLE_RUN).await.ok()?;
        is_deleted(response.results.first()?.error_code).then_some(ShareEvent::Deleted(None))
    }

    async fn describe(&mut self) -> Option<()> {
        let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(text(self.group.name));
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
        let coordinator = self.client.group_coordinator(self.group.name).await?;
        let sent = self.client.clock.now();
        let response = coordinator.call(&request, REQUEST_TIMEOUT).await.ok()?;
        let described = &mut self.history.lock().shares.described;
        for topic in &response.groups.first()?.topics {
            for partition in topic.partitions.iter().filter(|partition| partition.error_code == 0) {
                let id = PartitionId { topic: TopicId(topic.topic_id), index: partition.partition_index };
                described.insert((self.group.name, id), (partition.start_offset, partition.lag, sent));
            }
        }
        Some(())
    }
}

/// A repeated deletion finds nothing.
fn is_deleted(code: i16) -> bool {
    [ErrorCode::NONE, ErrorCode::GROUP_ID_NOT_FOUND, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]
        .contains(&ErrorCode(code))
}

pub(super) async fn add_partitions(mut client: ClusterClient, history: SharedHistory) {
    for count in JOBS.partitions + 1..=JOBS_PARTITIONS_MAX {
        client.clock.sleep(Duration::from_millis(client.rng.below(4000))).await;
        let topic = CreatePartitionsTopic::default().with_name(topic_name(JOBS.name)).with_assignments(None);
        let request = CreatePartitionsRequest::default().with_topics(vec![topic.with_count(count)]);
        if let Some(broker) = client.any_broker().await.filter(|_| !history.lock().finishing) {
            // The metadata shows whether the partitions exist.
            let _ = broker.call(&request.with_timeout_ms(1000), REQUEST_TIMEOUT).await;
        }
    }
}
