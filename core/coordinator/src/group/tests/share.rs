//! Share groups in the scenarios, with a model of the share coordinators. A state is shown as `start offset@state epoch`.

use super::*;
use crate::ShareStateChanges;

#[derive(Default)]
pub(super) struct ShareCoordinators {
    /// The state epoch and start offset of each share-partition.
    pub(super) stored: BTreeMap<PartitionId, (i32, i64)>,
    /// Changes with the end of the log that they wait for.
    queued: Vec<(usize, ShareStateChanges)>,
    /// The changes of former group coordinators.
    late: Vec<ShareStateChanges>,
    is_stalled: bool,
    /// The number of the first partition that fails in each topic.
    first_failing: Option<i32>,
}

impl ShareCoordinators {
    pub(super) fn fail_over(&mut self) {
        let sent = std::mem::take(&mut self.queued).into_iter().filter(|_| self.is_stalled);
        self.late.extend(sent.map(|(_, changes)| changes));
    }

    fn apply(&mut self, changes: &ShareStateChanges) -> BTreeMap<PartitionId, ErrorCode> {
        let deletions = changes
            .deletions
            .iter()
            .flat_map(|(topic, count)| (0..*count).map(|index| (PartitionId { topic: *topic, index }, None)));
        let initializations = changes.initializations.iter().map(|(id, offset)| (*id, Some(*offset)));
        let mut errors = BTreeMap::new();
        for (id, offset) in deletions.chain(initializations) {
            let epoch = self.stored.get(&id).map_or(0, |(epoch, _)| *epoch);
            if self.first_failing.is_some_and(|first| id.index >= first) {
                errors.insert(id, ErrorCode::COORDINATOR_NOT_AVAILABLE);
            } else if offset.is_none() {
                self.stored.remove(&id);
            } else if epoch > changes.state_epoch {
                errors.insert(id, ErrorCode::FENCED_STATE_EPOCH);
            } else if epoch < changes.state_epoch {
                self.stored.extend(offset.map(|offset| (id, (changes.state_epoch, offset))));
            }
        }
        errors
    }
}

impl Coordinator {
    /// Plays the driver: sends the changes whose records are committed, and returns the results.
    pub(super) fn send_state_changes(&mut self) {
        let due = self.shard.take_share_state_changes(&self.image);
        self.states.queued.extend(due.into_iter().map(|changes| (self.log.len(), changes)));
        assert!(self.states.queued.len() <= 1, "the changes of a group overtake each other");
        let is_ready = !self.states.is_stalled;
        if let Some((_, changes)) =
            self.states.queued.pop_if(|(end, _)| is_ready && *end <= self.high_watermark)
        {
            let errors = self.states.apply(&changes);
            self.decide(|shard, context| shard.share_states_changed(&changes, &errors, context));
        }
    }

    pub(super) fn run_share(&mut self, words: &[&str]) {
        match words {
            ["coordinators", "stall"] => self.states.is_stalled = true,
            ["coordinators", "fail", "from", "partition", index] => {
                self.states.first_failing = index.parse().ok()
            }
            ["coordinators", "respond"] => {
                (self.states.is_stalled, self.states.first_failing) = (false, None);
                self.send_state_changes();
            }
            ["coordinators", "get", "the", "late", "requests"] => {
                for changes in std::mem::take(&mut self.states.late) {
                    let errors = self.states.apply(&changes).into_values();
                    self.lines.extend(errors.map(|error| format!("late: {error}")));
                }
            }
            ["state", "of", partition, "has", "epoch", epoch] => {
                self.states.stored.insert(self.partition(partition), (epoch.parse().unwrap(), 0));
            }
            ["states", "are", "shown"] => {
                let states =
                    self.states.stored.iter().filter(|(id, _)| self.image.topics.contains_key(&id.topic));
                let states = states
                    .map(|(id, (epoch, offset))| format!("{}={offset}@{epoch}", self.names(&[*id].into())));
                let states: Vec<String> = states.collect();
                self.lines.push(format!("states: [{}]", states.join(" ")));
            }
            ["groups", "have", "at", "most", count, "members"] => {
                self.shard.share_config.members_max = count.parse().unwrap()
            }
            ["group", "is", "described"] => {
                self.send("admin", DescribeShareGroup::new(GROUP.into()).into_request())
            }
            ["partitions", "are", "listed"] => {
                self.send("admin", ListSharePartitions::new(GROUP.into()).into_request())
            }
            ["offsets", "are", verb @ ("set" | "imported"), "to" | "as", offsets @ ..] => {
                let offsets = offsets.iter().map(|text| text.split_once('=').unwrap());
                let offsets =
                    offsets.map(|(id, offset)| (self.partition(id), offset.parse().unwrap())).collect();
                let new = if *verb == "set" { AlterShareOffsets::new } else { AlterShareOffsets::import };
                self.send("admin", new(GROUP.into(), offsets).into_request());
            }
            ["offsets", "of", topics @ .., "are", "deleted"] => {
                let topics = topics.iter().map(|name| self.image.names[*name]).collect();
                self.send("admin", DeleteShareOffsets::new(GROUP.into(), topics).into_request());
            }
            [name, words @ ..] => self.run_share_member(name, words),
            [] => panic!("a command must follow"),
        }
    }

    fn run_share_member(&mut self, name: &str, words: &[&str]) {
        let client = self.clients.entry(name.to_owned()).or_default();
        client.member = Some(name.into());
        let mut heartbeat = ShareGroupHeartbeat::new(GROUP.into(), name.into(), client.generation);
        let names = |topics: &[&str]| Some(topics.iter().map(|topic| (*topic).into()).collect());
        match words {
            ["joins", "with", count, "topics"] => {
                let topics = (0..count.parse::<usize>().unwrap()).map(|number| format!("t{number}").into());
                (heartbeat.epoch, heartbeat.topics) = (0, Some(topics.collect()));
            }
            ["joins", "with", topics @ ..] => (heartbeat.epoch, heartbeat.topics) = (0, names(topics)),
            ["changes", "to", topics @ ..] => heartbeat.topics = names(topics),
            ["polls"] => {}
            ["polls", "in", "epoch", epoch] => heartbeat.epoch = epoch.parse().unwrap(),
            ["leaves"] => heartbeat.epoch = -1,
            other => panic!("unknown command: share {name} {other:?}"),
        }
        self.send(name, heartbeat.into_request());
    }

    pub(super) fn format_share(&mut self, name: &str, response: Response) -> String {
        match response {
            Response::ShareGroupHeartbeat(assignment) => self.accept(name, assignment),
            Response::DescribeShareGroup(group) => {
                let members = group.members.iter().map(|member| {
                    format!(
                        "{} in epoch {} with [{}]",
                        member.member,
                        member.epoch,
                        self.names(&member.assigned)
                    )
                });
                let members: Vec<String> = members.collect();
                format!("{} in epoch {}: [{}]", group.state, group.epoch, members.join(", "))
            }
            Response::ListSharePartitions(partitions) => {
                format!("[{}]", self.names(&partitions.into_iter().collect()))
            }
            Response::AlterShareOffsets(codes) | Response::DeleteShareOffsets(codes) => {
                codes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn failed_appends_do_not_multiply_the_updates_of_a_group() {
    let mut coordinator = Coordinator::new(GroupConfig::default());
    coordinator.set_partitions("orders", 1);
    coordinator.run(&["share", "A", "joins", "with", "orders"]);
    coordinator.accepts_appends = false;
    coordinator.set_partitions("orders", 2);
    coordinator.pass(Duration::from_secs(2));
    for _ in 0..50 {
        coordinator.run(&["share", "B", "joins", "with", "orders"]);
        coordinator.pass(Duration::from_millis(7));
    }
    coordinator.pass(Duration::from_secs(1));
    let (end, mut timeouts) = (coordinator.now.plus(Duration::from_secs(5)), 0);
    while let Some(deadline) = coordinator.shard.next_deadline().filter(|deadline| *deadline <= end) {
        coordinator.advance(deadline);
        coordinator.decide(GroupShard::expire);
        timeouts += 1;
    }
    assert!((5..=10).contains(&timeouts), "{timeouts}");
}
