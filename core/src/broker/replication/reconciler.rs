//! Applies changes of the metadata image to the replicas of this node: creates, updates and removes them.
//!
//! Leadership waits for no disk. A new replica is dormant, and other threads load and remove logs. Each change and
//! each result is an event for the [state](super::replica_state) of a replica.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    Replication,
    isr_joins::{IsrJoins, JOIN_TIMEOUT, has_to_join},
    load_queue::{Load, Priority},
    loader::{IN_OFFLINE_DIRECTORY, Loader},
    moves::{Switch, mover},
    offline_partitions::{self, OfflinePartitions},
    replacements::{self, Replacements},
    replica_state::{Action, Event, Loaded, Placement, ReplicaState, StateTable},
};
use crate::{
    broker::{
        node::NodeContext,
        storage::{
            layout::{
                checkpoints::PartitionName,
                partition_dirs::{Disposal, PartitionDirs},
            },
            maintenance::log_removal::{Removal, RemovalQueues, remove_logs},
        },
    },
    ids::{BrokerEpoch, LogIndex, NodeId, PartitionId, TopicId},
    log::wal::WalEntries,
    metadata::{
        Image, balancer,
        diff::{self, TopicChange},
        image::{Partition, Topic},
        mirror::MirrorState,
    },
    partition::{
        replica::{PartitionMirror, Replica},
        settings::Settings,
        tier_settings::BucketUse,
    },
};

/// Applies each image until the node stops. `stored` are the names that are in use on the disks.
pub(crate) async fn run(replication: Arc<Replication>, stored: Vec<PartitionName>) {
    let node = &replication.node;
    let removals = Arc::new(RemovalQueues::default());
    node.spawn_disk_thread("log-removal", remove_logs(replication.storage.clone(), removals.clone()));
    if replication.storage.dirs.directories.len() > 1 {
        node.spawn_disk_thread("log-mover", mover::run(replication.clone()));
    }
    let loader = Loader::start(&replication);
    let mut reconciler = Reconciler {
        node: node.clone(),
        replication: replication.clone(),
        loader: loader.clone(),
        removals: removals.clone(),
        applied: Arc::default(),
        settings: BTreeMap::new(),
        configs_index: LogIndex(0),
        not_durable: BTreeSet::new(),
        states: StateTable::new(stored),
        joins: IsrJoins::default(),
        replacements: Replacements::default(),
        lost: BTreeSet::new(),
        offline: OfflinePartitions::load(&replication),
    };
    let mut applied = node.applied();
    loop {
        applied.borrow_and_update();
        reconciler.apply(&node.image_arc());
        reconciler.begin_joins();
        for partition in reconciler.replacements.take_due(node.runtime.clock.now()) {
            reconciler.apply_again(partition);
        }
        tokio::select! { biased;
            () = node.runtime.tasks.stopping() => return,
            loads = loader.completed.take() => {
                loads.into_iter().for_each(|(load, loaded)| reconciler.complete_load(&load, loaded));
            }
            removed = removals.completed.take() => {
                removed.into_iter().for_each(|(name, result)| reconciler.complete_removal(&name, result));
            }
            () = replication.storage.went_offline.notified(),
                if reconciler.applied.bootstrap.is_some() && !reconciler.states.has_jobs() => {
                if let Err(error) = offline_partitions::store(&replication, &reconciler.applied) {
                    tracing::warn!("the partitions of the offline log directories are not recorded: {error}");
                }
            }
            switch = replication.partitions.moves.switches.next() => reconciler.switch(switch),
            partition = replication.partitions.repairs.ready.next() => reconciler.apply_again(partition),
            evictions = replication.partitions.evictions.take() => {
                evictions.into_iter().flatten().for_each(|partition| reconciler.evict(partition));
            }
            () = node.durable_metadata.wait_for(reconciler.configs_index),
                if !reconciler.not_durable.is_empty() => reconciler.apply_durable_configs(),
            () = node.runtime.clock.sleep(JOIN_TIMEOUT), if reconciler.joins.has_waiting() => {}
            () = node.runtime.clock.sleep(replacements::POLL_INTERVAL), if reconciler.replacements.has_postponed() => {}
            changed = applied.changed() => if changed.is_err() { return },
        }
    }
}

struct Reconciler {
    node: Arc<NodeContext>,
    replication: Arc<Replication>,
    loader: Arc<Loader>,
    removals: Arc<RemovalQueues>,
    /// The image that was applied last.
    applied: Arc<Image>,
    /// The settings that the replicas of each topic share.
    settings: BTreeMap<TopicId, Arc<Settings>>,
    /// The last image that has changed configs. The first one counts, because they may have changed while this node was down.
    configs_index: LogIndex,
    /// Topics whose settings were made before that image was durable.
    not_durable: BTreeSet<TopicId>,
    states: StateTable<Arc<Replica>>,
    joins: IsrJoins,
    replacements: Replacements,
    /// The sole replicas of tiered topics whose directories are lost, until empty ones replace them.
    lost: BTreeSet<PartitionName>,
    offline: OfflinePartitions,
}

impl Reconciler {
    /// Ignores images without the registration of this process: an older image may have this node as a leader because
    /// of an earlier process.
    fn apply(&mut self, image: &Arc<Image>) {
        let own = image.brokers.get(&self.node.id());
        let is_registered = own.is_some_and(|own| own.incarnation == self.node.incarnation);
        if !is_registered {
            return;
        }
        let is_first = self.applied.bootstrap.is_none();
        if is_first && let Err(error) = self.replication.storage.remove_previous_properties() {
            return self.node.fail(&error.to_string());
        }
        let before = std::mem::replace(&mut self.applied, image.clone());
        if !Arc::ptr_eq(&before, image) {
            self.replication.expect_fetch_sessions(image);
            self.replication.partitions.dormant.lock().set_image(image);
            self.apply_changes(&before, image);
            self.offline = OfflinePartitions::NONE;
            self.publish(&before, image);
        }
        if is_first {
            // These were deleted or reassigned while this node was down: the image contains the registration of this
            // process, and so every partition that is placed here.
            for name in self.states.stored() {
                self.handle(&name, Event::Orphaned(Disposal::LeftOver, None));
            }
        }
        if !self.states.has_jobs() && self.replication.complete_loads(image) {
            tracing::info!("all logs are loaded");
        }
    }

    /// Wakes the tasks that wait for the replicas to have the settings of an image.
    fn publish(&self, before: &Image, image: &Image) {
        let partitions = &self.replication.partitions;
        partitions.reconciled.send_replace(image.index);
        let changes = diff::topics(before, image).filter_map(|change| match change {
            TopicChange::Created(topic) | TopicChange::Changed { after: topic, .. } => topic.synced_since,
            TopicChange::Deleted(_) => None,
        });
        if let Some(change) = changes.max() {
            partitions.last_durability_change.send_modify(|last| *last = change.max(*last));
        }
    }

    fn apply_changes(&mut self, before: &Image, image: &Image) {
        // Configs before ISRs: min.insync.replicas decides whether a replica that leaves an ISR stays eligible. With
        // an older, lower minimum, the leader would advance the high watermark past an eligible replica.
        let node = self.node.id();
        if before.bootstrap.is_none()
            || before.cluster_configs != image.cluster_configs
            || before.broker_configs.get(&node) != image.broker_configs.get(&node)
        {
            self.configs_index = image.index;
            image.topics.values().for_each(|topic| self.reconfigure(topic));
        }
        // Deletions first: a topic that was created again uses the directory names of the deleted one.
        for change in topic_changes(before, image) {
            if let TopicChange::Deleted(topic) = change {
                for (id, _) in partitions(topic) {
                    self.handle(&(topic.name.clone(), id.index), Event::Unplaced(id));
                }
                self.replication.partitions.dormant.lock().remove_topic(topic.id);
                self.settings.remove(&topic.id);
            }
        }
        // Retention and the topic's own compaction begin with a promotion, and so wait for it as for a config.
        let changes_role = |id| {
            let is_copy = |image: &Image| image.mirrors.state(id).is_some_and(MirrorState::is_copy);
            is_copy(before) != is_copy(image)
        };
        let is_retiered = |id| before.tiered.epoch(id) != image.tiered.epoch(id);
        for change in topic_changes(before, image) {
            match change {
                TopicChange::Deleted(_) => {}
                TopicChange::Created(topic) => {
                    partitions(topic).for_each(|(id, partition)| self.update(image, topic, id, partition));
                }
                TopicChange::Changed { before, after } => {
                    if before.configs != after.configs || changes_role(after.id) || is_retiered(after.id) {
                        self.configs_index = image.index;
                        self.reconfigure(after);
                    }
                    for (index, earlier, wanted) in diff::partitions(before, after) {
                        self.node.events.count_isr_change(node, earlier, wanted);
                        self.update(
                            image,
                            after,
                            PartitionId { topic: after.id, index: index as i32 },
                            wanted,
                        );
                    }
                }
            }
        }
        let has_demotions = balancer::demoted(image).next().is_some();
        if balancer::demoted(before).ne(balancer::demoted(image))
            || (has_demotions && self.configs_index == image.index)
        {
            self.replication.partitions.all().iter().for_each(|replica| self.apply_again(replica.partition));
        }
        if diff::brokers(before, image).next().is_some() {
            for replica in self.replication.partitions.all() {
                replica.brokers_changed(active(image));
            }
        }
    }

    fn update(&mut self, image: &Image, topic: &Topic, id: PartitionId, partition: &Partition) {
        let node = self.node.id();
        let event = match partition.has_replica(node) {
            true => Event::Placed(Placement { image, node, topic, id, partition }),
            false => Event::Unplaced(id),
        };
        self.handle(&(topic.name.clone(), id.index), event);
    }

    fn switch(&mut self, switch: Switch) {
        match switch {
            Switch::Close(replica, respond) => {
                let (id, is_closed) = (replica.partition, replica.close());
                if is_closed {
                    self.handle(&(replica.topic.clone(), id.index), Event::Closed(replica));
                    self.replication.partitions.remove(id);
                }
                // The receiver is gone if the node stops.
                let _ = respond.send(is_closed);
            }
            Switch::Reopen { closed, is_moved } => {
                let load = Load::new(closed.partition, closed.topic.clone(), closed.settings());
                match is_moved {
                    true => self.replication.partitions.loads.push(Priority::Requested, load),
                    false => self.complete_load(&load, Loaded::Replica(closed)),
                }
            }
        }
    }

    fn complete_load(&mut self, load: &Load, loaded: Loaded<Arc<Replica>>) {
        let (image, name) = (self.applied.clone(), (load.topic.clone(), load.partition.index));
        let was_closed = matches!(self.states.get(&name), Some(ReplicaState::Closed(_)));
        let placed = Placement::of(&image, self.node.id(), &name);
        self.handle(&name, Event::Loaded(placed.filter(|placed| placed.id == load.partition), loaded));
        // The last sync of a node that stops may have missed the replica.
        if was_closed && !self.node.runtime.tasks.is_stopping() {
            self.replication.partitions.moves.complete(load.partition);
        }
    }

    fn complete_removal(&mut self, name: &PartitionName, result: Result<(), String>) {
        let image = self.applied.clone();
        self.handle(name, Event::Removed(Placement::of(&image, self.node.id(), name), result));
    }

    /// Changes the state of a name, and performs the action of that transition.
    fn handle(&mut self, name: &PartitionName, event: Event<'_, Arc<Replica>>) {
        let (id, topic) = match &event {
            Event::Placed(placed)
            | Event::Replaceable(placed)
            | Event::Interrupted(placed)
            | Event::Loaded(Some(placed), _)
            | Event::Removed(Some(placed), _) => (Some(placed.id), Some(placed.topic)),
            Event::Unplaced(id) => (Some(*id), None),
            Event::Closed(replica) => (Some(replica.partition), None),
            Event::Orphaned(..) | Event::Loaded(None, _) | Event::Removed(None, _) => (None, None),
        };
        let state = self.states.get(name).unwrap_or_else(|| match id {
            // In this order, because another thread may activate the replica.
            Some(id) if self.replication.partitions.is_dormant(id) => ReplicaState::Dormant,
            Some(id) if self.replication.partitions.get(id).is_some() => ReplicaState::Running,
            _ => ReplicaState::Absent,
        });
        // This requests durable configs, also for a replica that begins dormant or waits for a job.
        if let Some(topic) = topic.filter(|_| !state.is_added()) {
            self.settings(topic);
        }
        let has_stray = |placed: Placement<'_>| {
            placed.may_adopt_stray() && self.replication.storage.dirs.has_stray(placed.id)
        };
        let (state, action) = match (state, event) {
            (ReplicaState::Absent, Event::Placed(placed)) if self.offline.contains(placed.id) => {
                (ReplicaState::Denied, Action::AddOutOfService(placed, IN_OFFLINE_DIRECTORY.to_owned()))
            }
            (ReplicaState::Absent, Event::Placed(placed))
            | (ReplicaState::Removing, Event::Removed(Some(placed), Ok(())))
                if has_stray(placed) =>
            {
                ReplicaState::Stored.next(Event::Placed(placed))
            }
            // An offline disk may have an earlier replica, which was removed while this node was down.
            (ReplicaState::Absent, Event::Placed(placed))
                if placed.is_being_added() && self.replication.storage.dirs.has_offline() =>
            {
                ReplicaState::Absent.next(Event::Orphaned(Disposal::Stray, None))
            }
            (state, event) => state.next(event),
        };
        self.states.set(name, state);
        self.perform(name, action);
    }

    fn perform(&mut self, name: &PartitionName, action: Action<'_, Arc<Replica>>) {
        let (topic, index) = name;
        match action {
            Action::None => {}
            Action::Load(placed, priority) => {
                let load = self.load_of(placed);
                self.replication.partitions.loads.push(priority, load);
            }
            Action::AddDormant(placed) => self.add_dormant(placed),
            Action::AddEmpty(placed) => {
                let load = self.load_of(placed);
                if let Some(replica) = self.loader.create(&load) {
                    self.record_loss(name, &replica);
                    self.add(&replica, placed);
                }
            }
            Action::AddLoaded { placed, replica, closed } => {
                if let Some(closed) = closed {
                    replica.resume(&closed);
                }
                replica.reconfigure(self.settings(placed.topic), placed.partition.partition_epoch);
                self.add(&replica, placed);
            }
            Action::AddOutOfService(placed, reason) => {
                tracing::error!(
                    "{topic}-{index} is out of service on this node: {reason}; all other partitions are served"
                );
                let load = self.load_of(placed);
                if let Some(replica) = self.loader.create_out_of_service(&load, reason) {
                    replica.set_log_absent(matches!(self.states.get(name), Some(ReplicaState::Denied)));
                    self.add(&replica, placed);
                }
            }
            Action::UpdateDormant(placed) => self.update_dormant(placed),
            Action::UpdateRunning(placed) => self.update_running(placed),
            Action::Cancel(id) => self.cancel(id),
            Action::Stop(id) => self.stop(name, id, Disposal::Delete),
            Action::Replace(placed) => {
                let leader = placed.partition.leader;
                tracing::warn!(
                    "{topic}-{index}: damaged replica replaced by an empty one, which follows node {leader}"
                );
                self.stop(name, placed.id, Disposal::Stray);
            }
            Action::Reopen(placed) => {
                self.cancel(placed.id);
                let load = self.load_of(placed);
                self.loader.reopen(load);
            }
            Action::Remove(disposal, wal_entries) => {
                self.request_removal(name.clone(), disposal, wal_entries)
            }
            Action::RemoveLost(path) => {
                let (path, image) = (path.display(), &self.applied);
                let is_tiered =
                    image.topic(topic).is_some_and(|topic| image.tiered.epoch(topic.id).is_some());
                let start = if is_tiered { "after the uploaded records" } else { "empty at offset 0" };
                tracing::warn!("records lost: {path} is missing, and this sole replica starts {start}");
                self.lost.extend(is_tiered.then(|| name.clone()));
                self.request_removal(name.clone(), Disposal::Delete, None);
            }
            Action::Keep(reason) => {
                tracing::warn!("{topic}-{index} is not placed on this node, and is not deleted: {reason}");
            }
        }
    }

    /// An empty directory makes the successor of a lost replica wait for the manifest, also after a restart.
    fn record_loss(&mut self, name: &PartitionName, replica: &Replica) {
        if self.lost.remove(name)
            && let Err(error) = replica.with_log(|log, _| log.create_dir())
        {
            let (topic, index) = name;
            tracing::error!(
                "{topic}-{index} starts at offset 0, because its directory cannot be created: {error}"
            );
        }
    }

    fn add_dormant(&mut self, placed: Placement<'_>) {
        let Placement { topic, id, .. } = placed;
        let Some(directory) = self.loader.place(&topic.name, id) else { return };
        let is_announced = {
            let mut dormant = self.replication.partitions.dormant.lock();
            dormant.insert(id, topic.partitions.len(), directory);
            dormant.announced.remove(&id)
        };
        if is_announced {
            self.replication.activate_announced(id);
        }
        self.update_dormant(placed);
    }

    fn update_dormant(&mut self, Placement { node, id, partition, .. }: Placement<'_>) {
        self.joins.remove(id);
        if has_to_join(partition, node) {
            self.joins.push(id, partition.leader);
        }
    }

    fn update_running(&mut self, placed: Placement<'_>) {
        let Placement { node, id, partition, .. } = placed;
        if let Some(replica) = self.replication.partitions.get(id) {
            self.apply_state(&replica, placed);
        }
        // Other followers stay, because they may be about to fetch their first records.
        if !has_to_join(partition, node) && (self.joins.remove(id) || partition.leader == node) {
            self.evict(id);
        }
    }

    /// Activates the next replicas that have to join their ISR, unless this broker is fenced or shutting down.
    fn begin_joins(&mut self) {
        if self.applied.is_active(self.node.id()) {
            for partition in self.joins.take_due(
                self.node.runtime.clock.now(),
                self.replication.controller.lifecycle.last_heartbeat(),
            ) {
                drop(self.replication.replica(partition));
            }
        }
    }

    /// Makes a replica dormant if it is unwritten and unused.
    fn evict(&self, partition: PartitionId) {
        let (partitions, directories) =
            (&self.replication.partitions, &self.replication.storage.dirs.directories);
        if let Some(replica) = partitions.get(partition).filter(|replica| replica.is_unwritten())
            && let Some(topic) = self.applied.topics.get(&partition.topic)
            && let Some(placed) = Placement::in_topic(&self.applied, self.node.id(), topic, partition.index)
            && placed.may_be_dormant()
            && !has_to_join(placed.partition, placed.node)
            && let Some(directory) = directories.iter().find(|one| replica.is_synced_by(&one.sync_queue))
        {
            let evict = || partitions.evict(replica, placed.partition, topic.partitions.len(), directory);
            self.replication.partitions.moves.unless_moving(partition, evict);
        }
    }

    fn add(&mut self, replica: &Arc<Replica>, placed: Placement<'_>) {
        replica.tiering().configure(self.bucket_use(placed.topic));
        self.replication.partitions.insert(replica.clone());
        self.apply_state(replica, placed);
    }

    fn apply_state(&mut self, replica: &Arc<Replica>, placed: Placement<'_>) {
        replica.apply_with_mirror(
            placed.partition,
            PartitionMirror::of(placed.image, placed.id),
            &balancer::demoted_followers(placed.image, placed.topic, placed.id.index),
            active(placed.image),
        );
        if replica.must_reopen() {
            return self.handle(&(replica.topic.clone(), placed.id.index), Event::Interrupted(placed));
        }
        if replica.is_replaceable() {
            self.replace(replica, placed);
        } else if replica.has_repair_work() {
            self.replication.partitions.repairs.requested.push(replica.clone());
        }
    }

    fn replace(&mut self, replica: &Replica, placed: Placement<'_>) {
        let (topic, index) = (&replica.topic, placed.id.index);
        if replica.with_log(|log, _| log.is_unreadable())
            && let Err(pause) = self.replacements.admit(placed.id, self.node.runtime.clock.now())
        {
            tracing::error!(
                "{topic}-{index}: the disk cannot read the log after several replacements; check the disk. The replica stays \
                 out of service for {} s",
                pause.as_secs()
            );
            return replica.postpone_replacement();
        }
        self.handle(&(topic.clone(), index), Event::Replaceable(placed));
    }

    fn apply_again(&mut self, id: PartitionId) {
        let image = self.applied.clone();
        if let Some(replica) = self.replication.partitions.get(id)
            && let Some(topic) = image.topics.get(&id.topic)
            && let Some(placed) = Placement::in_topic(&image, self.node.id(), topic, id.index)
        {
            self.apply_state(&replica, placed);
        }
    }

    fn cancel(&mut self, id: PartitionId) {
        self.joins.remove(id);
        self.replication.partitions.moves.cancel(id);
    }

    fn stop(&mut self, name: &PartitionName, id: PartitionId, disposal: Disposal) {
        self.cancel(id);
        if let Some(directory) = self.replication.partitions.dormant.lock().remove(id) {
            return PartitionDirs::unplace_from(&directory);
        }
        let Some(replica) = self.replication.partitions.remove(id) else { return };
        replica.mark_removed();
        replica.with_log(|log, _| match log.has_dir() {
            true => self.handle(name, Event::Orphaned(disposal, Some(log.wal_entries()))),
            false => self.replication.storage.dirs.unplace(log.dir()),
        });
    }

    fn request_removal(&mut self, name: PartitionName, disposal: Disposal, wal_entries: Option<WalEntries>) {
        self.removals.requested.push(Removal { name, disposal, wal_entries });
    }

    fn reconfigure(&mut self, topic: &Topic) {
        self.settings.remove(&topic.id);
        let bucket_use = self.bucket_use(topic);
        for (partition, wanted) in partitions(topic) {
            if bucket_use.is_any() && self.replication.partitions.is_dormant(partition) {
                drop(self.replication.replica(partition));
            }
            if let Some(replica) = self.replication.partitions.get(partition) {
                replica.reconfigure(self.settings(topic), wanted.partition_epoch);
                replica.tiering().configure(bucket_use);
            }
        }
    }

    fn bucket_use(&self, topic: &Topic) -> BucketUse {
        BucketUse::of(&self.applied, topic, self.node.id(), &self.node.config.file)
    }

    fn apply_durable_configs(&mut self) {
        let (image, topics) = (self.applied.clone(), std::mem::take(&mut self.not_durable));
        topics.iter().filter_map(|id| image.topics.get(id)).for_each(|topic| self.reconfigure(topic));
    }

    fn load_of(&mut self, Placement { topic, id, .. }: Placement<'_>) -> Load {
        Load::new(id, topic.name.clone(), self.settings(topic))
    }

    fn settings(&mut self, topic: &Topic) -> Arc<Settings> {
        let of_topic = || {
            let settings = Settings::of(&self.applied, topic, self.node.id(), &self.node.config.file);
            let is_durable = self.node.durable_metadata.request(self.configs_index);
            self.not_durable.extend((!is_durable).then_some(topic.id));
            Arc::new(Settings { is_durable: is_durable && settings.is_durable, ..settings })
        };
        self.settings.entry(topic.id).or_insert_with(of_topic).clone()
    }
}

/// A deleted topic may be restored with its id under another name, which its directories must have.
fn topic_changes<'a>(before: &'a Image, image: &'a Image) -> impl Iterator<Item = TopicChange<'a>> {
    let split = |change: TopicChange<'a>| match change {
        TopicChange::Changed { before, after } if before.name != after.name => {
            [Some(TopicChange::Deleted(before)), Some(TopicChange::Created(after))]
        }
        change => [Some(change), None],
    };
    diff::topics(before, image).flat_map(split).flatten()
}

fn partitions(topic: &Topic) -> impl Iterator<Item = (PartitionId, &Partition)> {
    (0..).map(|index| PartitionId { topic: topic.id, index }).zip(&topic.partitions)
}

/// The broker epoch of a broker that may be in an ISR.
pub(super) fn active(image: &Image) -> impl Fn(NodeId) -> Option<BrokerEpoch> {
    |node| image.brokers.get(&node).filter(|broker| broker.is_active()).map(|broker| broker.epoch)
}
