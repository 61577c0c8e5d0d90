//! Applies changes of the metadata image to the replicas of this node: creates, updates and removes them.
//!
//! Leadership waits for no disk. A new replica is dormant, and other threads load and remove logs. Directories are
//! named after topics, so those jobs run one at a time for each name; a replica that needs the name waits for them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
};

use super::{
    isr_joins::{IsrJoins, JOIN_TIMEOUT, has_to_join},
    load_queue::{Load, Priority},
    loader::{Loaded, Loader},
    moves::{Switch, mover},
};
use crate::{
    broker::{
        Broker,
        storage::{
            checkpoints::PartitionName,
            log_removal::{Removal, RemovalQueues, remove_logs},
            partition_dirs::{Disposal, PartitionDirs},
        },
    },
    ids::{BrokerEpoch, LogIndex, NodeId, PartitionId, TopicId},
    log::wal::WalEntries,
    metadata::{
        Image,
        diff::{self, TopicChange},
        image::{Partition, Topic},
        internal_topics::is_internal,
        version::{self, MetadataVersion},
    },
    partition::{replica::Replica, settings::Settings},
};

/// Applies each image until the node stops. `stored` are the names that are in use on the disks.
pub(crate) async fn run(broker: Arc<Broker>, dirs: Arc<PartitionDirs>, stored: Vec<PartitionName>) {
    let removals = Arc::new(RemovalQueues::default());
    broker.spawn_disk_thread("log-removal", remove_logs(broker.clone(), dirs.clone(), removals.clone()));
    if dirs.directories.len() > 1 {
        broker.spawn_disk_thread("log-mover", mover::run(broker.clone(), dirs.clone()));
    }
    let loader = Loader::start(&broker, dirs);
    let mut reconciler = Reconciler {
        broker: broker.clone(),
        loader: loader.clone(),
        removals: removals.clone(),
        applied: Arc::default(),
        settings: BTreeMap::new(),
        configs_index: LogIndex(0),
        not_durable: BTreeSet::new(),
        stored: stored.into_iter().collect(),
        in_progress: BTreeSet::new(),
        denied: BTreeSet::new(),
        closed: BTreeMap::new(),
        joins: IsrJoins::default(),
    };
    let mut applied = broker.applied();
    loop {
        applied.borrow_and_update();
        reconciler.apply(&broker.image_arc());
        reconciler.begin_joins();
        tokio::select! { biased;
            () = broker.runtime.tasks.stopping() => return,
            loads = loader.completed.take() => {
                loads.into_iter().for_each(|(load, loaded)| reconciler.complete_load(&load, loaded));
            }
            removed = removals.completed.take() => {
                removed.into_iter().for_each(|(name, result)| reconciler.complete_removal(name, result));
            }
            switch = broker.moves.switches.next() => reconciler.switch(switch),
            evictions = broker.partitions.evictions.take() => {
                evictions.into_iter().flatten().for_each(|partition| reconciler.evict(partition));
            }
            () = broker.partitions.durable_metadata.wait_for(reconciler.configs_index),
                if !reconciler.not_durable.is_empty() => reconciler.apply_durable_configs(),
            () = broker.runtime.clock.sleep(JOIN_TIMEOUT), if reconciler.joins.has_waiting() => {}
            changed = applied.changed() => if changed.is_err() { return },
        }
    }
}

struct Reconciler {
    broker: Arc<Broker>,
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
    /// Names that are in use on the disks, without a replica or a job.
    stored: BTreeSet<PartitionName>,
    /// Names whose log is being loaded or removed, or is closed for a move.
    in_progress: BTreeSet<PartitionName>,
    /// Partitions whose files the process has no permission to use or rename.
    denied: BTreeSet<PartitionId>,
    /// Replicas that are closed for a move to another log directory.
    closed: BTreeMap<PartitionId, Arc<Replica>>,
    joins: IsrJoins,
}

impl Reconciler {
    /// Ignores images without the registration of this process: an older image may have this node as a leader because
    /// of an earlier process.
    fn apply(&mut self, image: &Arc<Image>) {
        let own = image.brokers.get(&self.broker.node());
        let is_registered = own.is_some_and(|own| own.incarnation == self.broker.incarnation);
        if !is_registered {
            return;
        }
        let is_first = self.applied.bootstrap.is_none();
        if is_first && let Err(error) = self.loader.dirs.remove_previous_properties() {
            return self.broker.fail(&error.to_string());
        }
        let before = std::mem::replace(&mut self.applied, image.clone());
        if !Arc::ptr_eq(&before, image) {
            self.broker.expect_fetch_sessions(image);
            self.broker.partitions.dormant.lock().set_image(image, &self.loader.dirs);
            self.apply_changes(&before, image);
            self.publish(&before, image);
        }
        if is_first {
            // These were deleted or reassigned while this node was down: the image contains the registration of this
            // process, and so every partition that is placed here.
            for name in std::mem::take(&mut self.stored) {
                self.request_removal(name, Disposal::LeftOver, None);
            }
        }
        if self.in_progress.is_empty() && !self.broker.partitions.are_logs_loaded.swap(true, Ordering::AcqRel)
        {
            tracing::info!("all logs are loaded");
        }
    }

    /// Wakes the tasks that wait for the replicas to have the settings of an image.
    fn publish(&self, before: &Image, image: &Image) {
        let partitions = &self.broker.partitions;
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
        let node = self.broker.node();
        if before.bootstrap.is_none()
            || before.cluster_configs != image.cluster_configs
            || before.broker_configs.get(&node) != image.broker_configs.get(&node)
        {
            self.configs_index = image.index;
            image.topics.values().for_each(|topic| self.reconfigure(topic));
        }
        // Deletions first: a topic that was created again uses the directory names of the deleted one.
        for change in diff::topics(before, image) {
            if let TopicChange::Deleted(topic) = change {
                partitions(topic).for_each(|(partition, _)| self.remove(partition, Disposal::Delete));
                self.broker.partitions.dormant.lock().remove_topic(topic.id);
                self.settings.remove(&topic.id);
            }
        }
        for change in diff::topics(before, image) {
            match change {
                TopicChange::Deleted(_) => {}
                TopicChange::Created(topic) => {
                    partitions(topic).for_each(|(partition, wanted)| self.update(topic, partition, wanted));
                }
                TopicChange::Changed { before, after } => {
                    if before.configs != after.configs {
                        self.configs_index = image.index;
                        self.reconfigure(after);
                    }
                    for (index, _, wanted) in diff::partitions(before, after) {
                        self.update(after, PartitionId { topic: after.id, index: index as i32 }, wanted);
                    }
                }
            }
        }
        if diff::brokers(before, image).next().is_some() {
            for replica in self.broker.partitions.all() {
                replica.brokers_changed(active(image));
            }
        }
    }

    /// Creates, loads, updates or removes the replica of one partition.
    fn update(&mut self, topic: &Topic, partition: PartitionId, wanted: &Partition) {
        let node = self.broker.node();
        if !wanted.has_replica(node) {
            return self.remove(partition, Disposal::Delete);
        }
        // In this order, because another thread may activate the replica.
        if self.broker.partitions.is_dormant(partition) {
            return self.update_dormant(partition, wanted);
        }
        if let Some(replica) = self.broker.partitions.get(partition) {
            self.apply_state(&replica, wanted);
            drop(replica);
            // Other followers stay, because they may be about to fetch their first records.
            if !has_to_join(wanted, node) && (self.joins.remove(partition) || wanted.leader == node) {
                self.evict(partition);
            }
            return;
        }
        let (name, load) = ((topic.name.clone(), partition.index), self.load_of(topic, partition));
        if self.stored.remove(&name) {
            let priority = match wanted.has_leader() && wanted.leader != node {
                true => Priority::Follower,
                // Requests for coordinators do not look up replicas.
                false if is_internal(&topic.name) => Priority::Requested,
                false => Priority::Leader,
            };
            self.in_progress.insert(name);
            self.broker.partitions.loads.push(priority, load);
        } else if !self.in_progress.contains(&name) {
            if self.may_be_dormant(topic) {
                self.add_dormant(topic, partition, wanted);
            } else if let Some(replica) = self.loader.create(&load) {
                self.add(&replica, wanted);
            }
        }
    }

    /// Leaders of older releases announce nothing, and coordinators hold the replicas of their topics.
    fn may_be_dormant(&self, topic: &Topic) -> bool {
        version::of(&self.applied) >= MetadataVersion::DormantReplicas && !is_internal(&topic.name)
    }

    fn add_dormant(&mut self, topic: &Topic, partition: PartitionId, wanted: &Partition) {
        let Some(directory) = self.loader.place(&topic.name, partition.index) else { return };
        let is_announced = {
            let mut dormant = self.broker.partitions.dormant.lock();
            dormant.insert(partition, topic.partitions.len(), directory);
            dormant.announced.remove(&partition)
        };
        if is_announced {
            self.broker.activate_announced(partition);
        }
        self.update_dormant(partition, wanted);
    }

    fn update_dormant(&mut self, partition: PartitionId, wanted: &Partition) {
        self.joins.remove(partition);
        if has_to_join(wanted, self.broker.node()) {
            self.joins.push(partition, wanted.leader);
        }
    }

    /// Activates the next replicas that have to join their ISR, unless this broker is fenced or shutting down.
    fn begin_joins(&mut self) {
        if self.applied.is_active(self.broker.node()) {
            for partition in
                self.joins.take_due(self.broker.runtime.clock.now(), self.broker.last_heartbeat())
            {
                drop(self.broker.replica(partition));
            }
        }
    }

    /// Makes a replica dormant if it is unwritten and unused.
    fn evict(&self, partition: PartitionId) {
        let (partitions, directories) = (&self.broker.partitions, &self.loader.dirs.directories);
        if let Some(replica) = partitions.get(partition).filter(|replica| replica.is_unwritten())
            && let Some(topic) = self.applied.topics.get(&partition.topic)
            && let Some(applied) = topic.partition(partition.index)
            && self.may_be_dormant(topic)
            && !has_to_join(applied, self.broker.node())
            && let Some(directory) = directories.iter().find(|one| replica.is_synced_by(&one.sync_queue))
        {
            let evict = || partitions.evict(replica, applied, topic.partitions.len(), directory);
            self.broker.moves.unless_moving(partition, evict);
        }
    }

    fn add(&mut self, replica: &Arc<Replica>, wanted: &Partition) {
        self.broker.partitions.insert(replica.clone());
        self.apply_state(replica, wanted);
    }

    /// Also replaces a damaged replica that is not in the ISR and not eligible by an empty one.
    fn apply_state(&mut self, replica: &Arc<Replica>, wanted: &Partition) {
        replica.apply_partition_state(wanted, active(&self.applied));
        if replica.is_replaceable() && !self.denied.contains(&replica.partition) {
            let (topic, index, leader) = (&replica.topic, replica.partition.index, wanted.leader);
            tracing::warn!(
                "{topic}-{index}: damaged replica replaced by an empty one, which follows node {leader}"
            );
            self.remove(replica.partition, Disposal::Stray);
        }
    }

    /// A closed replica is treated like a log that is being loaded: changes of the metadata apply afterwards.
    fn switch(&mut self, switch: Switch) {
        match switch {
            Switch::Close(replica, respond) => {
                let is_closed = replica.close();
                if is_closed {
                    self.broker.partitions.remove(replica.partition);
                    self.in_progress.insert((replica.topic.clone(), replica.partition.index));
                    self.closed.insert(replica.partition, replica);
                }
                // The receiver is gone if the node stops.
                let _ = respond.send(is_closed);
            }
            Switch::Reopen { closed, is_moved } => {
                let load = Load {
                    partition: closed.partition,
                    topic: closed.topic.clone(),
                    settings: closed.settings(),
                };
                match is_moved {
                    true => self.broker.partitions.loads.push(Priority::Requested, load),
                    false => self.complete_load(&load, Loaded::Replica(closed)),
                }
            }
        }
    }

    fn complete_load(&mut self, load: &Load, loaded: Loaded) {
        let closed = self.closed.remove(&load.partition);
        self.add_loaded(load, loaded, closed.as_ref());
        // The last sync of a node that stops may have missed the replica.
        if closed.is_some() && !self.broker.runtime.tasks.is_stopping() {
            self.broker.moves.complete(load.partition);
        }
    }

    fn add_loaded(&mut self, load: &Load, loaded: Loaded, closed: Option<&Arc<Replica>>) {
        let (image, node) = (self.applied.clone(), self.broker.node());
        let name = (load.topic.clone(), load.partition.index);
        self.in_progress.remove(&name);
        let placed = placed(&image, &name, node).filter(|(_, partition, _)| *partition == load.partition);
        let Some((topic, partition, wanted)) = placed else {
            return self.request_removal(name, Disposal::Delete, None);
        };
        let load = self.load_of(topic, partition);
        match loaded {
            Loaded::Replica(replica) => {
                if let Some(closed) = closed {
                    replica.resume(closed);
                }
                replica.reconfigure(load.settings, wanted.partition_epoch);
                self.add(&replica, wanted);
            }
            Loaded::OutOfService { reason, is_denied } => {
                self.add_out_of_service(&load, wanted, reason, is_denied)
            }
            Loaded::Missing(path) if wanted.replicas.len() == 1 => {
                let path = path.display();
                tracing::warn!(
                    "records lost: {path} is missing, and this sole replica starts empty at offset 0"
                );
                self.request_removal(name, Disposal::Delete, None);
            }
            // As a leader with an empty log, the replica would truncate records that only others have now.
            Loaded::Missing(path) if !wanted.can_refetch(node) => {
                let reason = format!(
                    "{} is missing, although the checkpoints of its log directory list it. The replica is restored from another one \
                     that has all records; if there is none, stop this node, put the directory back and start again",
                    path.display()
                );
                self.add_out_of_service(&load, wanted, reason, false);
            }
            Loaded::Missing(_) | Loaded::Obsolete => self.request_removal(name, Disposal::Delete, None),
        }
    }

    fn complete_removal(&mut self, name: PartitionName, result: Result<(), String>) {
        let image = self.applied.clone();
        self.in_progress.remove(&name);
        match (result, placed(&image, &name, self.broker.node())) {
            (Ok(()), None) => {}
            (Ok(()), Some((topic, partition, wanted))) => self.update(topic, partition, wanted),
            (Err(reason), None) => {
                tracing::warn!(
                    "{}-{} is not placed on this node, and is not deleted: {reason}",
                    name.0,
                    name.1
                );
                self.stored.insert(name);
            }
            (Err(reason), Some((topic, partition, wanted))) => {
                let reason = format!("{reason}; move the directory away, and start this node again");
                let load = self.load_of(topic, partition);
                self.add_out_of_service(&load, wanted, reason, true);
            }
        }
    }

    fn add_out_of_service(&mut self, load: &Load, wanted: &Partition, reason: String, is_denied: bool) {
        let (topic, index) = (&load.topic, load.partition.index);
        tracing::error!(
            "{topic}-{index} is out of service on this node: {reason}; all other partitions are served"
        );
        if is_denied {
            self.denied.insert(load.partition);
        }
        if let Some(replica) = self.loader.create_out_of_service(load, reason) {
            self.add(&replica, wanted);
        }
    }

    /// Stops serving a replica, and requests the removal of its directory.
    fn remove(&mut self, partition: PartitionId, disposal: Disposal) {
        self.joins.remove(partition);
        self.broker.moves.cancel(partition);
        if let Some(directory) = self.broker.partitions.dormant.lock().remove(partition) {
            return PartitionDirs::unplace_from(&directory);
        }
        let Some(replica) = self.broker.partitions.remove(partition) else { return };
        self.denied.remove(&partition);
        replica.mark_removed();
        replica.with_log(|log, _| match log.has_dir() {
            true => self.request_removal(
                (replica.topic.clone(), partition.index),
                disposal,
                Some(log.wal_entries()),
            ),
            false => self.loader.dirs.unplace(log.dir()),
        });
    }

    fn request_removal(&mut self, name: PartitionName, disposal: Disposal, wal_entries: Option<WalEntries>) {
        self.in_progress.insert(name.clone());
        self.removals.requested.push(Removal { name, disposal, wal_entries });
    }

    fn reconfigure(&mut self, topic: &Topic) {
        self.settings.remove(&topic.id);
        for (partition, wanted) in partitions(topic) {
            if let Some(replica) = self.broker.partitions.get(partition) {
                replica.reconfigure(self.settings(topic), wanted.partition_epoch);
            }
        }
    }

    fn apply_durable_configs(&mut self) {
        let (image, topics) = (self.applied.clone(), std::mem::take(&mut self.not_durable));
        topics.iter().filter_map(|id| image.topics.get(id)).for_each(|topic| self.reconfigure(topic));
    }

    fn load_of(&mut self, topic: &Topic, partition: PartitionId) -> Load {
        Load { partition, topic: topic.name.clone(), settings: self.settings(topic) }
    }

    fn settings(&mut self, topic: &Topic) -> Arc<Settings> {
        let of_topic = || {
            let settings = Settings::of(&self.applied, topic, self.broker.node(), &self.broker.config.file);
            let is_durable = self.broker.partitions.durable_metadata.request(self.configs_index);
            self.not_durable.extend((!is_durable).then_some(topic.id));
            Arc::new(Settings { is_durable, ..settings })
        };
        self.settings.entry(topic.id).or_insert_with(of_topic).clone()
    }
}

fn partitions(topic: &Topic) -> impl Iterator<Item = (PartitionId, &Partition)> {
    (0..).map(|index| PartitionId { topic: topic.id, index }).zip(&topic.partitions)
}

/// The partition of a name, if it has a replica on `node`.
fn placed<'a>(
    image: &'a Image,
    (topic, index): &PartitionName,
    node: NodeId,
) -> Option<(&'a Topic, PartitionId, &'a Partition)> {
    let topic = image.topic(topic)?;
    let wanted = topic.partition(*index).filter(|wanted| wanted.has_replica(node))?;
    Some((topic, PartitionId { topic: topic.id, index: *index }, wanted))
}

/// The broker epoch of a broker that may be in an ISR.
pub(super) fn active(image: &Image) -> impl Fn(NodeId) -> Option<BrokerEpoch> {
    |node| image.brokers.get(&node).filter(|broker| broker.is_active()).map(|broker| broker.epoch)
}
