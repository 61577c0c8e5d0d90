//! Keeps the fetchers and their partitions equal to the image.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use super::{
    describe,
    fetcher::MirrorFetcher,
    lookup,
    partition::{Leadership, LedPartition},
    reporter,
};
use crate::{
    broker::replication::Replication,
    ids::{BrokerEpoch, PartitionId, TopicId},
    metadata::{
        Image,
        diff::{self, TopicChange},
        image::Topic,
        mirror::{Halt, HaltReason, MirrorState, MirroredTopic},
    },
    runtime::TaskScope,
};

/// By the name of the mirror.
pub(super) type Fetchers = Mutex<BTreeMap<Arc<str>, Arc<MirrorFetcher>>>;

/// Applies each image until the node stops. The fetchers run on the thread of this task.
pub(super) async fn run(replication: Arc<Replication>, fetchers: Arc<Fetchers>) {
    let node = &replication.node;
    let (tasks, mut applied, mut before) =
        (node.runtime.tasks.child().here(), node.applied(), Arc::default());
    loop {
        // An image without the registration of this process has the leaderships of an earlier one.
        if node.broker_epoch() != BrokerEpoch::NONE {
            let image = node.image_arc();
            for deleted in update_mirrors(&replication, &fetchers, &image, &tasks) {
                deleted.tasks.stop().await;
            }
            update_partitions(&fetchers, &before, &image);
            before = image;
        }
        tokio::select! { biased;
            () = tasks.stopping() => break,
            changed = applied.changed() => if changed.is_err() { break },
        }
    }
    let running = std::mem::take(&mut *fetchers.lock());
    for fetcher in running.into_values() {
        fetcher.tasks.stop().await;
    }
}

/// Starts the fetchers of new mirrors, and returns those of deleted ones.
fn update_mirrors(
    replication: &Arc<Replication>,
    fetchers: &Fetchers,
    image: &Image,
    tasks: &TaskScope,
) -> Vec<Arc<MirrorFetcher>> {
    let (mut fetchers, mut deleted) = (fetchers.lock(), Vec::new());
    fetchers.retain(|name, fetcher| {
        let mirror = image.mirrors.mirrors.get(name);
        let exists = mirror.is_some_and(|mirror| mirror.source_cluster == fetcher.source_cluster);
        deleted.extend((!exists).then(|| fetcher.clone()));
        exists
    });
    for (name, mirror) in &image.mirrors.mirrors {
        if fetchers.contains_key(name) {
            continue;
        }
        let fetcher = MirrorFetcher::new(replication, mirror, tasks.child());
        fetcher.spawn(lookup::run(fetcher.clone()));
        fetcher.spawn(reporter::run(fetcher.clone()));
        fetcher.spawn(describe::sample_rates(fetcher.clone()));
        image.mirrors.topics_of(name).for_each(|(id, _)| update_topic(&fetcher, image, id));
        fetchers.insert(name.clone(), fetcher);
    }
    deleted
}

fn update_partitions(fetchers: &Fetchers, before: &Image, image: &Image) {
    let fetcher_of =
        |image: &Image, id| fetchers.lock().get(image.mirrors.topics.get(&id)?.mirror.as_str()).cloned();
    for id in diff::mirrored_topics(before, image) {
        let both = [fetcher_of(before, id), fetcher_of(image, id)];
        both.into_iter().flatten().for_each(|fetcher| update_topic(&fetcher, image, id));
    }
    for change in diff::topics(before, image) {
        if let TopicChange::Changed { before, after } = change
            && let Some((fetcher, mirrored)) =
                fetcher_of(image, after.id).zip(image.mirrors.topics.get(&after.id))
        {
            for (index, ..) in diff::partitions(before, after) {
                update_partition(&fetcher, after, mirrored, index as i32);
            }
        }
    }
}

fn update_topic(fetcher: &MirrorFetcher, image: &Image, id: TopicId) {
    let mirrored = image.mirrors.topics.get(&id).filter(|mirrored| *mirrored.mirror == *fetcher.name);
    if let Some((topic, mirrored)) = image.topics.get(&id).zip(mirrored) {
        for index in 0..topic.partitions.len() {
            update_partition(fetcher, topic, mirrored, index as i32);
        }
        return;
    }
    let all = PartitionId { topic: id, index: 0 }..=PartitionId { topic: id, index: i32::MAX };
    let ids: Vec<_> = fetcher.partitions.lock().range(all).map(|(id, _)| *id).collect();
    ids.into_iter().for_each(|id| end(fetcher, id));
}

fn update_partition(fetcher: &MirrorFetcher, topic: &Topic, mirrored: &MirroredTopic, index: i32) {
    let id = PartitionId { topic: topic.id, index };
    let Some(state) = topic.partition(index).filter(|state| state.leader == fetcher.node.id()) else {
        return end(fetcher, id);
    };
    let halt =
        mirrored.partitions.get(&index).and_then(|partition| partition.halt.as_ref()).map(Halt::reason);
    let may_lack_tombstones = halt == Some(HaltReason::MissedTombstones);
    let is_halted = halt.is_some() && !may_lack_tombstones;
    let leadership = Leadership {
        epoch: state.leader_epoch,
        source_id: mirrored.source_id.map(|id| TopicId(id.into())),
        created_ms: (!mirrored.had_records).then_some(mirrored.since_ms),
        followed_ms: mirrored.had_records.then_some(mirrored.since_ms),
        fetches: mirrored.state() == MirrorState::Mirroring && !is_halted && !state.recovering,
        may_lack_tombstones,
    };
    let previous = fetcher.partitions.lock().get(&id).cloned();
    if previous.as_ref().is_some_and(|previous| previous.leadership == leadership) {
        return;
    }
    let now_ms = fetcher.node.runtime.clock.wall_ms();
    let partition = LedPartition::new((id, topic.name.clone()), leadership, now_ms, previous.as_deref());
    end(fetcher, id);
    fetcher.partitions.lock().insert(id, partition.clone());
    if leadership.fetches {
        fetcher.lookups.push((fetcher.now(), partition));
    }
}

fn end(fetcher: &MirrorFetcher, id: PartitionId) {
    let Some(partition) = fetcher.partitions.lock().remove(&id) else { return };
    partition.end();
    fetcher.release(&partition);
}
