//! Builds images with mirrors. The mirror is named [`MIRROR`].

use quorate_consensus::ids::{PartitionId, TopicId};

use super::{TestMetadata, creation, topic_id, uuid};
use crate::{
    CommandOutput, Rejection,
    mirror::{
        MirrorSpec, MirrorState,
        action::{SetState, TopicEnds},
        command::{MirrorChange, Original},
        events::{MirrorEvent, PartitionEvent, PartitionEvents},
    },
};

pub const MIRROR: &str = "source";
pub const SOURCE_CLUSTER: &str = "source-cluster";

/// Returns a topic of the source with these leader epochs.
pub fn original(leader_epochs: &[i32]) -> Original {
    Original::new(Some(uuid(5, 0, 0).into()), leader_epochs.to_vec())
}

impl TestMetadata {
    pub fn alter_mirror(&mut self, change: MirrorChange) -> Result<CommandOutput, Rejection> {
        self.run(change.command(MIRROR, SOURCE_CLUSTER, 0))
    }

    pub fn finalize_mirror_version(&mut self) {
        let (name, level) = crate::version::MIRROR_VERSION;
        std::sync::Arc::make_mut(&mut self.image).features.insert(name.into(), level);
    }

    /// Creates a mirroring topic whose source has the leader epoch 0, and the mirror if it does not exist.
    pub fn create_copy(&mut self, name: &str, assignments: &[&[i32]], configs: &[(&str, &str)]) -> TopicId {
        if !self.image.mirrors.mirrors.contains_key(MIRROR) {
            self.alter_mirror(MirrorChange::put(MirrorSpec::new(MIRROR), 1)).unwrap();
        }
        let topic = creation(name, assignments, configs);
        self.alter_mirror(MirrorChange::create(topic, original(&[]), None)).unwrap();
        topic_id(name)
    }

    /// Changes the state of a topic. A promotion records `end` for each partition.
    pub fn set_mirror_state(
        &mut self,
        name: &str,
        state: MirrorState,
        end: i64,
    ) -> Result<CommandOutput, Rejection> {
        let topic = self.topic(name);
        let ends = topic.partitions.iter().map(|partition| (partition.leader_epoch.0, end));
        let ends = TopicEnds::new(topic.id.0.into(), ends);
        self.alter_mirror(MirrorChange::SetState(SetState::new(state, vec![ends])))
    }

    /// Reports an event of partition 0 in its current leader epoch.
    pub fn report_mirror(&mut self, name: &str, event: MirrorEvent) {
        let id = PartitionId { topic: self.topic(name).id, index: 0 };
        let event = PartitionEvent::new(id, self.partition(name).leader_epoch, event);
        self.alter_mirror(MirrorChange::Events(PartitionEvents::new(vec![event]))).unwrap();
    }
}
