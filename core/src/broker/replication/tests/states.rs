//! The language of the scripts in `states`. They play the disks and the jobs of node 1, and show the new state and the action
//! of each event.

use super::{TOPIC, metadata, numbers, reassign};
use crate::{
    broker::{
        replication::replica_state::{Action, Event, Loaded, Placement, ReplicaState},
        storage::layout::partition_dirs::Disposal,
    },
    ids::{NodeId, PartitionId, TopicId},
    metadata::{
        Command,
        command::{CreateTopic, DeleteTopic},
        testing::{TestMetadata, creation, topic_id, uuid},
    },
};

pub(super) struct LocalReplica {
    metadata: TestMetadata,
    topic: String,
    /// The partition of the topic that was created last.
    id: PartitionId,
    /// The partition whose log was loaded or closed last.
    loading: Option<PartitionId>,
    /// The reason of the last stop.
    disposal: Disposal,
    state: ReplicaState<()>,
}

impl LocalReplica {
    pub(super) fn new() -> Self {
        Self {
            metadata: metadata(),
            topic: TOPIC.to_owned(),
            id: PartitionId { topic: topic_id(TOPIC), index: 0 },
            loading: None,
            disposal: Disposal::LeftOver,
            state: ReplicaState::Absent,
        }
    }

    pub(super) fn step(&mut self, words: &[&str]) -> Vec<String> {
        if words == ["the", "node", "starts", "with", "files"] {
            self.state = ReplicaState::Stored;
            return Vec::new();
        }
        let is_changed = self.change_metadata(words);
        let image = self.metadata.image.clone();
        let placed = Placement::of(&image, NodeId(1), &(self.topic.as_str().into(), 0));
        let loaded = |result| Event::Loaded(placed.filter(|placed| Some(placed.id) == self.loading), result);
        let out_of_service = |is_denied| Loaded::OutOfService { reason: String::new(), is_denied };
        let event = match words.join(" ").as_str() {
            _ if is_changed => placed.map_or(Event::Unplaced(self.id), Event::Placed),
            "the log is loaded" => loaded(Loaded::Replica(())),
            "the log is missing" => loaded(Loaded::Missing("/data".into())),
            "the log has another topic id" => loaded(Loaded::Obsolete),
            "the log cannot be opened" => loaded(out_of_service(false)),
            "the log is denied" => loaded(out_of_service(true)),
            "the log is replaceable" => Event::Replaceable(placed.unwrap()),
            "a change is interrupted" => Event::Interrupted(placed.unwrap()),
            "files remain" => Event::Orphaned(self.disposal, None),
            "the removal succeeds" => Event::Removed(placed, Ok(())),
            "the removal fails" => Event::Removed(placed, Err(String::new())),
            "the replica is closed" => {
                self.loading = Some(self.id);
                Event::Closed(())
            }
            _ => panic!("unknown step"),
        };
        let (state, action) = self.state.clone().next(event);
        let line = format!("{state:?}: {}", self.perform(action)).replace("(())", "");
        self.state = state;
        vec![line]
    }

    /// Returns false for a step that is no change of the metadata.
    fn change_metadata(&mut self, words: &[&str]) -> bool {
        match words {
            [name, "is", "created", "on", nodes @ ..] => {
                self.topic = (*name).to_owned();
                let command = creation(name, &[&numbers(nodes)], &[]);
                self.metadata.accept(Command::CreateTopic(CreateTopic {
                    topic: Some(self.id.topic.0.into()),
                    ..command
                }));
            }
            [name, "is", "created", "again", "on", nodes @ ..] => {
                self.id.topic = TopicId(uuid(3, 0, self.metadata.log.len().try_into().unwrap()));
                self.change_metadata(&[&[*name, "is", "created", "on"], nodes].concat());
            }
            [_, "is", "deleted"] => {
                self.metadata
                    .accept(Command::DeleteTopic(DeleteTopic { topic: Some(self.id.topic.0.into()) }));
            }
            [_, "is", "reassigned", "to", target @ ..] => {
                reassign(&mut self.metadata, Some(&numbers(target)))
            }
            [node, "is", "fenced"] => self.metadata.fence(node.parse().unwrap()),
            _ => return false,
        }
        true
    }

    fn perform(&mut self, action: Action<'_, ()>) -> String {
        let text = match action {
            Action::None => "no action",
            Action::Load(placed, priority) => {
                self.loading = Some(placed.id);
                return format!("load with priority {priority:?}");
            }
            Action::AddDormant(_) => "choose a log directory",
            Action::AddEmpty(_) => "add an empty replica",
            Action::AddLoaded { closed: None, .. } => "add the replica",
            Action::AddLoaded { closed: Some(()), .. } => "resume the replica",
            Action::AddOutOfService(..) => "add a replica that is out of service",
            Action::UpdateDormant(_) => "check whether it has to join the ISR",
            Action::UpdateRunning(_) => "apply the partition's state",
            Action::Cancel(_) => "cancel waiting work",
            Action::Stop(_) => {
                self.disposal = Disposal::Delete;
                "stop the replica"
            }
            Action::Replace(_) => {
                self.disposal = Disposal::Stray;
                "stop the replica to replace it"
            }
            Action::Reopen(_) => "stop the replica and load it again",
            Action::Remove(Disposal::Delete, _) => "delete the files",
            Action::Remove(Disposal::LeftOver, _) => "remove the files if they have a topic id",
            Action::Remove(Disposal::Stray, _) => "rename the files",
            Action::RemoveLost(_) => "report lost records",
            Action::Keep(_) => "report that the files stay",
        };
        text.to_owned()
    }
}
