//! The language of the scripts in `partition`, and the invariants that hold after each of their steps.
//!
//! Metadata reaches the nodes and logs are synced at once, unless a script stops that. Fetches and the controller's
//! responses are steps.

use futures_util::FutureExt as _;

use super::{
    TOPIC, list, metadata,
    node::{Node, batch, empty_disk},
    numbers, reassign,
};
use crate::{
    controller::{alter_partition_code, election_code},
    ids::{BrokerEpoch, LeaderEpoch, NodeId},
    log::PageCache,
    metadata::{
        Command, CommandOutput, Image, check,
        command::*,
        image::Partition,
        testing::{TestMetadata, registration, script::duration, topic_id, uuid},
    },
    partition::{
        isr::{AlterPartition, AlterPartitionResult},
        replica::{Acks, AppendedBatch, OffsetSpec},
    },
    runtime::{Clock, simulated::Crash},
};

pub(super) struct Cluster {
    metadata: TestMetadata,
    clock: Clock,
    nodes: Vec<Node>,
    /// Requests on their way to the controller, with the index of the sender.
    requests: Vec<(usize, AlterPartition)>,
    /// Records whose producer waits, with the index of the leader.
    waiting: Vec<(usize, char, AppendedBatch, Acks)>,
    /// The records below the highest high watermark so far.
    committed: Vec<char>,
    lines: Vec<String>,
}

impl Cluster {
    pub(super) fn new() -> Self {
        let (clock, _) = Clock::simulated(1_000_000);
        let nodes =
            (1..=4).map(|id| Node::start(NodeId(id), empty_disk(&clock), PageCache::Kept, &clock)).collect();
        let (requests, waiting, committed, lines) = Default::default();
        Self { metadata: metadata(), clock, nodes, requests, waiting, committed, lines }
    }

    pub(super) async fn step(&mut self, words: &[&str]) -> Vec<String> {
        let before = self.metadata.image.clone();
        let (subjects, rest) =
            words.split_at(words.iter().take_while(|word| word.parse::<i32>().is_ok()).count());
        if subjects.is_empty() {
            self.run(words).await;
        }
        for id in numbers(subjects) {
            self.run_node(id, rest).await;
        }
        for node in self.nodes.iter_mut().filter(|node| node.is_running) {
            if node.receives_metadata && node.image.index != self.metadata.image.index {
                node.apply(&self.metadata.image);
            }
            node.sync().await;
        }
        self.show_metadata(&before);
        self.show_commits();
        self.send_requests();
        self.check_invariants();
        std::mem::take(&mut self.lines)
    }

    async fn run(&mut self, words: &[&str]) {
        let topic = topic_id(TOPIC).0.into();
        match words {
            ["the", "topic", "is", "created", "on", rest @ ..] => {
                let configs: Vec<_> = rest.iter().filter_map(|word| word.split_once('=')).collect();
                self.metadata.create(TOPIC, &[&numbers(rest)], &configs);
            }
            ["the", "topic", "sets", config] => {
                let (name, value) = config.split_once('=').unwrap();
                let operation = ConfigOperation::Set.into();
                let changes = vec![ConfigChange { name: name.into(), value: value.into(), operation }];
                self.metadata.accept(Command::SetConfigs(SetConfigs {
                    target: Some(ConfigTarget::Topic(topic)),
                    changes,
                }));
            }
            ["the", "partition", "is", "reassigned", "to", target @ ..] => {
                reassign(&mut self.metadata, Some(&numbers(target)))
            }
            ["the", "reassignment", "is", "cancelled"] => reassign(&mut self.metadata, None),
            ["a", "preferred", "election", "is", "requested"] => self.elect(Election::Preferred),
            ["an", "unclean", "election", "is", "requested"] => self.elect(Election::Unclean),
            ["the", "controller", "responds", late @ ..] => {
                for (at, request) in std::mem::take(&mut self.requests) {
                    let result = self.alter_partition(at, &request);
                    let result = if late == ["too", "late"] { AlterPartitionResult::Unknown } else { result };
                    self.nodes[at].replica.complete_alter_partition(&request, &result);
                }
            }
            [time, "pass" | "passes"] => {
                tokio::time::advance(duration(time)).await;
                self.nodes.iter().for_each(|node| node.replica.tick());
            }
            _ => panic!("unknown step"),
        }
    }

    async fn run_node(&mut self, id: i32, words: &[&str]) {
        let at = usize::try_from(id - 1).unwrap();
        let node = &mut self.nodes[at];
        match words {
            ["appends", record] => self.append(at, record, Acks::All),
            ["appends", record, "with", "acks=1"] => self.append(at, record, Acks::Leader),
            ["fetches" | "fetch", "once"] => _ = self.fetch(at).await,
            ["catches" | "catch", "up"] => while self.fetch(at).await {},
            [verb @ ("stops" | "resumes"), "syncing"] => node.syncs = *verb == "resumes",
            [verb @ ("stops" | "resumes"), "receiving", "metadata"] => {
                node.receives_metadata = *verb == "resumes"
            }
            ["is" | "are", "fenced"] => self.metadata.fence(id),
            ["is" | "are", "unfenced"] => self.metadata.unfence(id),
            ["begins", "to", "shut", "down"] => {
                let broker_epoch = node.image.broker_epoch(node.id).0;
                self.metadata
                    .accept(Command::BrokerShuttingDown(BrokerShuttingDown { node: id, broker_epoch }));
            }
            ["fails" | "fail"] => {
                self.end_process(at);
                self.metadata.fence(id);
            }
            ["restarts" | "restart", how @ ..] => self.restart(at, how),
            ["closes", "its", "replica"] => {
                self.lines.push(format!("{id}: {}", if node.replica.close() { "closed" } else { "refused" }));
            }
            ["reopens", "its", "replica"] => {
                node.replica.resume(&node.replica);
                node.apply(&node.image.clone());
            }
            ["shows", "its", "log"] | ["show", "their", "logs"] => {
                self.lines.push(format!("{id}: {}", list(&node.records())))
            }
            ["lists", "the", "latest", "offset"] => {
                self.lines.push(
                    match node.replica.list_offset(OffsetSpec::Latest, LeaderEpoch::NONE, true) {
                        Ok(found) => format!("{id}: offset {}", found.unwrap().offset),
                        Err(error) => format!("{id}: {}", error.error_code()),
                    },
                );
            }
            _ => panic!("unknown step"),
        }
    }

    fn append(&mut self, at: usize, record: &str, acks: Acks) {
        let record = record.parse().unwrap();
        match self.nodes[at].replica.append_as_leader(&batch(record), acks) {
            Ok(appended) => self.waiting.push((at, record, appended, acks)),
            Err(error) => self.lines.push(format!("{record}: {}", error.error_code())),
        }
    }

    /// Returns whether the log has changed.
    async fn fetch(&mut self, at: usize) -> bool {
        let node = &self.nodes[at];
        let result = node.fetch(&self.nodes, &mut self.lines);
        node.sync().await;
        result
            .inspect_err(|error| self.lines.push(format!("{}: {}", node.id, error.error_code())))
            .unwrap_or(false)
    }

    fn end_process(&mut self, at: usize) {
        self.nodes[at].is_running = false;
        self.requests.retain(|(sender, _)| *sender != at);
        self.waiting.retain(|(leader, ..)| *leader != at);
    }

    /// Starts, registers and unfences another process.
    fn restart(&mut self, at: usize, how: &[&str]) {
        self.end_process(at);
        let (id, mut disk) = (self.nodes[at].id, self.nodes[at].disk.clone());
        let process = i32::try_from(self.metadata.log.len()).unwrap();
        let directories =
            self.metadata.image.brokers[&id].directories.iter().map(|one| one.0.into()).collect();
        let mut command = RegisterBroker { directories, ..registration(id.0, process) };
        match how {
            [] => {}
            ["after", "a", "power", "cut"] => {
                disk.crash(Crash::PowerLoss);
                command.page_cache_lost = true;
            }
            ["with", "an", "empty", "disk"] => {
                disk = empty_disk(&self.clock);
                command.directories = vec![uuid(2, id.0, process).into()];
            }
            ["with", "a", "damaged", "log"] => self.nodes[at].damage_first_record(),
            _ => panic!("unknown step"),
        }
        let page_cache = if command.page_cache_lost { PageCache::Lost } else { PageCache::Kept };
        self.nodes[at] = Node::start(id, disk, page_cache, &self.clock);
        self.metadata.accept(Command::RegisterBroker(command));
        self.metadata.unfence(id.0);
    }

    fn elect(&mut self, election: Election) {
        let partitions = vec![PartitionKey { topic: Some(topic_id(TOPIC).0.into()), partition: 0 }];
        let command = ElectLeaders { election: election.into(), partitions, demoted: Vec::new() };
        let CommandOutput::Elected(results) = self.metadata.accept(Command::ElectLeaders(command)) else {
            panic!()
        };
        self.lines.extend(results[0].err().map(|error| format!("admin: {}", election_code(error))));
    }

    fn alter_partition(&mut self, at: usize, request: &AlterPartition) -> AlterPartitionResult {
        let member =
            |(node, epoch): &(NodeId, BrokerEpoch)| IsrMember { node: node.0, broker_epoch: epoch.0 };
        let changes = vec![IsrChange {
            topic: Some(topic_id(TOPIC).0.into()),
            leader_epoch: request.leader_epoch.0,
            partition_epoch: request.partition_epoch.0,
            isr: request.isr.iter().map(member).collect(),
            withdraws: request.withdraws,
            log: request.log.clone(),
            ..IsrChange::default()
        }];
        let Node { id, image, .. } = &self.nodes[at];
        let command = AlterPartitions { node: id.0, broker_epoch: image.broker_epoch(*id).0, changes };
        let CommandOutput::Altered(mut results) = self.metadata.accept(Command::AlterPartitions(command))
        else {
            panic!()
        };
        match results.remove(0).map_err(alter_partition_code) {
            Ok(Partition { leader_epoch, partition_epoch, isr, .. }) => {
                AlterPartitionResult::Accepted { leader_epoch, partition_epoch, isr }
            }
            Err(code) => {
                self.lines.push(format!("{id}: {code}"));
                AlterPartitionResult::Rejected(code)
            }
        }
    }

    fn show_metadata(&mut self, before: &Image) {
        let (old, new) =
            (before.topic(TOPIC).and_then(|topic| topic.partition(0)), self.metadata.partition(TOPIC));
        if old.is_some_and(|old| old.replicas != new.replicas) {
            self.lines.push(format!("replicas {}", list(&new.replicas)));
        }
        if old.map(describe) != Some(describe(new)) {
            assert!(
                old.is_none_or(|old| old.partition_epoch < new.partition_epoch),
                "the partition epoch grows"
            );
            self.lines.push(describe(new));
        }
        if before.unclean_elections < self.metadata.image.unclean_elections {
            let records = self.nodes.iter().find(|node| node.id == new.leader).unwrap().records();
            let kept = self.committed.iter().zip(&records).take_while(|(one, other)| one == other).count();
            self.lines.push(format!("unclean election, lost {}", list(&self.committed.split_off(kept))));
        }
    }

    /// Shows the high watermarks that leaders have advanced, and the responses to producers.
    fn show_commits(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| node.is_running) {
            let progress = node.replica.progress();
            let before = std::mem::replace(&mut node.high_watermark, progress.high_watermark);
            if progress.leads && before != node.high_watermark {
                assert!(before < node.high_watermark, "the high watermark of a leader never falls");
                self.lines.push(format!("{}: high watermark {}", node.id, node.high_watermark));
                let visible = node.records().into_iter().take(node.high_watermark.0.try_into().unwrap());
                self.committed.extend(visible.skip(self.committed.len()));
            }
        }
        self.waiting.retain(|(at, record, appended, acks)| {
            match self.nodes[*at].replica.acknowledged(appended, *acks).now_or_never() {
                None => return true,
                Some(Ok(())) => {
                    assert!(
                        *acks != Acks::All || self.committed.contains(record),
                        "{record} is not committed"
                    );
                    self.lines.push(format!("{record}: acknowledged"));
                }
                Some(Err(error)) => self.lines.push(format!("{record}: {}", error.error_code())),
            }
            false
        });
    }

    fn send_requests(&mut self) {
        for (at, node) in self.nodes.iter().enumerate().filter(|(_, node)| node.is_running) {
            let Some(request) = node.replica.take_alter_partition() else { continue };
            let mut isr: Vec<i32> = request.isr.iter().map(|(member, _)| member.0).collect();
            isr.sort_unstable();
            self.lines.push(match request.log {
                Some(_) if request.withdraws => format!("{} withdraws", node.id),
                Some(_) => format!("{} reports its log", node.id),
                None => format!("{} proposes ISR {}", node.id, list(&isr)),
            });
            self.requests.push((at, request));
        }
    }

    fn check_invariants(&self) {
        assert_eq!(check::violation(&self.metadata.image), None);
        let partition = self.metadata.partition(TOPIC);
        for node in self.nodes.iter().filter(|node| partition.is_complete(node.id)) {
            let progress = node.replica.progress();
            let is_complete = progress.is_out_of_service || node.records().starts_with(&self.committed);
            assert!(is_complete, "{} is in ISR or ELR, and lacks committed records", node.id);
            if let Some((_, maximal)) = node.replica.in_sync()
                && progress.leader_epoch == partition.leader_epoch
            {
                let is_covered = partition.isr.iter().all(|member| maximal.contains(member));
                assert!(is_covered, "the maximal ISR lacks a member of the controller's ISR");
            }
        }
    }
}

fn describe(partition: &Partition) -> String {
    let Partition { leader, leader_epoch, isr, elr, recovering, .. } = partition;
    let parts = [
        Some(if partition.has_leader() { format!("leader {leader}") } else { "no leader".to_owned() }),
        (!isr.is_empty()).then(|| format!("ISR {}", list(isr))),
        (!elr.is_empty()).then(|| format!("ELR {}", list(elr))),
        recovering.then(|| "recovering".to_owned()),
    ];
    format!("epoch {leader_epoch}: {}", parts.into_iter().flatten().collect::<Vec<_>>().join(", "))
}
