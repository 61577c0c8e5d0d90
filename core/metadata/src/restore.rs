//! Creates the first image of a new generation of the metadata log. If the old log was lost, it is made from the
//! newest image that was kept. Numbers that the lost entries may have used are skipped: leader epochs are in the
//! logs of partitions, broker epochs are log indexes, and producers hold blocks of producer ids.
//!
//! An image may be older than the records, and have an ISR whose members lack acknowledged ones. So [`first_image`] elects all
//! leaders again after a loss. [`restored_image`] keeps them: its image is the newest one of all nodes.

use std::sync::Arc;

use imbl::OrdMap;
use quorate_consensus::{
    Chain, LogId,
    ids::{Epoch, LeaderEpoch, LogIndex, PartitionEpoch, TopicId},
};
use thiserror::Error;

use super::{
    after_loss,
    generation::{self, Generation, LOG_EPOCH_GAP, LOG_INDEX_GAP, Origin, PRODUCER_ID_GAP},
    image::{BootstrapMetadata, Image, Partition, Topic},
    snapshot,
    switch::{Switch, SwitchStep},
};

/// Gap of epochs of partitions and of their leaders. The range of a leader epoch is enough for 2,000 losses.
pub(super) const EPOCH_GAP: i32 = 1 << 20;

/// The image cannot begin a new generation.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum RestoreError {
    #[error("no metadata to restore: this node has kept no image of a bootstrapped cluster")]
    NotBootstrapped,
    #[error("the metadata is already of generation {0}: a restored log must have a higher one")]
    Generation(u64),
    #[error("the range of a number is exhausted")]
    Exhausted,
    #[error("the metadata image is not the one that generation {0} continues")]
    NotOrigin(u64),
}

/// Returns the image that the log of a decided generation [adopts](super::adoption), positioned at its base.
///
/// # Errors
/// [`RestoreError`].
pub fn first_image(origin: &Image, generation: &Generation) -> Result<Image, RestoreError> {
    let losses = generation.losses.saturating_sub(generation::losses(origin));
    let continued = continued(origin, generation.number, losses)?;
    if generation.origin != Some(Origin::of(origin)) {
        return Err(RestoreError::NotOrigin(generation.number));
    }
    let continued = match generation.loss.as_ref().filter(|_| generation.follows_loss()) {
        Some(loss) => after_loss::reset(&continued, loss),
        None => continued,
    };
    // A loss ends a switch at any step.
    let switch = origin.switch.as_deref().filter(|_| !generation.follows_loss());
    let log_id = generation.log_id.unwrap_or_default();
    Ok(Image {
        log_id,
        index: LogIndex(generation.base.index),
        epoch: Epoch(generation.base.epoch),
        chain: Chain::start(log_id),
        generation: Some(Arc::new(generation.clone())),
        switch: switch.map(|switch| Arc::new(Switch { step: SwitchStep::Adopted, ..switch.clone() })),
        ..continued
    })
}

/// Returns the first image of `generation`, made from `image`. `beyond` is the highest position of the lost log that is
/// known: another node may have applied more entries than this image.
///
/// # Errors
/// [`RestoreError`].
pub fn restored_image(
    image: &Arc<Image>,
    generation: u64,
    beyond: (LogIndex, Epoch),
) -> Result<Image, RestoreError> {
    let cluster = image.bootstrap.ok_or(RestoreError::NotBootstrapped)?.cluster;
    let continued = continued(image, generation, 1)?;
    let index = image.index.max(beyond.0).0.checked_add(LOG_INDEX_GAP).ok_or(RestoreError::Exhausted)?;
    let epoch = image.epoch.max(beyond.1).0.checked_add(LOG_EPOCH_GAP).ok_or(RestoreError::Exhausted)?;
    let log_id = LogId::of(cluster, generation);
    // The chain depends on the image, so that two nodes which restore different images have different histories.
    let chain = Chain::start(log_id).link(Epoch(epoch), &snapshot::hash(image));
    Ok(Image { log_id, index: LogIndex(index), epoch: Epoch(epoch), chain, ..continued })
}

/// Returns whether metadata was lost between two leader epochs of a partition. The lost entries may have used a part of the gap.
#[must_use]
pub fn is_loss_between(earlier: LeaderEpoch, later: LeaderEpoch) -> bool {
    later.0.saturating_sub(earlier.0) > EPOCH_GAP / 2
}

/// Returns the state of `image` for a later generation, with one gap in epochs and producer ids for each of `losses`.
fn continued(image: &Image, generation: u64, losses: u64) -> Result<Image, RestoreError> {
    let bootstrap = image.bootstrap.ok_or(RestoreError::NotBootstrapped)?;
    if generation <= bootstrap.generation {
        return Err(RestoreError::Generation(bootstrap.generation));
    }
    let losses = i32::try_from(losses).map_err(|_| RestoreError::Exhausted)?;
    let epoch_gap = EPOCH_GAP.checked_mul(losses).ok_or(RestoreError::Exhausted)?;
    let next_producer_id = image.next_producer_id.checked_add(PRODUCER_ID_GAP * i64::from(losses));
    Ok(Image {
        bootstrap: Some(BootstrapMetadata { generation, ..bootstrap }),
        generation: None,
        switch: None,
        controller: None,
        isolated_controller: None,
        topics: if losses == 0 { image.topics.clone() } else { topics(image, epoch_gap)? },
        next_producer_id: next_producer_id.ok_or(RestoreError::Exhausted)?,
        ..image.clone()
    })
}

fn topics(image: &Image, gap: i32) -> Result<OrdMap<TopicId, Arc<Topic>>, RestoreError> {
    let skip = |topic: &Arc<Topic>| {
        let partitions =
            topic.partitions.iter().map(|one| skip_epochs(one, gap)).collect::<Result<_, _>>()?;
        Ok(Arc::new(Topic { partitions, ..Topic::clone(topic) }))
    };
    image.topics.iter().map(|(id, topic)| Ok((*id, skip(topic)?))).collect()
}

/// Keeps leader and ISR, and skips epochs that the lost entries may have used.
fn skip_epochs(partition: &Partition, gap: i32) -> Result<Partition, RestoreError> {
    let skip = |epoch: i32| epoch.checked_add(gap).ok_or(RestoreError::Exhausted);
    Ok(Partition {
        leader_epoch: LeaderEpoch(skip(partition.leader_epoch.0)?),
        partition_epoch: PartitionEpoch(skip(partition.partition_epoch.0)?),
        ..partition.clone()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Command, apply,
        snapshot::{Chunks, Reader},
        testing::TestMetadata,
    };

    fn image() -> Arc<Image> {
        let mut metadata = TestMetadata::with_brokers(3, &[]);
        metadata.create("orders", &[&[1, 2, 3], &[2, 3, 1]], &[]);
        metadata.image
    }

    fn read_back(image: &Arc<Image>) -> Image {
        let mut reader = Reader::new();
        Chunks::of(image.clone()).for_each(|chunk| reader.push(&chunk).unwrap());
        reader.finish().unwrap()
    }

    #[test]
    fn numbers_of_lost_entries_are_skipped_and_the_state_is_kept() {
        let image = image();
        let restored = restored_image(&image, 2, (LogIndex(0), Epoch(0))).unwrap();
        let bootstrap = image.bootstrap.unwrap();
        assert_eq!(restored.log_id, LogId::of(bootstrap.cluster, 2));
        assert_eq!(restored.bootstrap, Some(BootstrapMetadata { generation: 2, ..bootstrap }));
        assert_eq!(
            (restored.brokers.clone(), restored.names.clone()),
            (image.brokers.clone(), image.names.clone())
        );
        assert!(
            restored.index.0 > image.index.0 + 1_000_000_000 && restored.epoch.0 > image.epoch.0 + 1_000_000
        );
        assert!(restored.next_producer_id > image.next_producer_id + 1_000_000_000);
        for (id, topic) in &image.topics {
            for (before, after) in topic.partitions.iter().zip(&restored.topics[id].partitions) {
                assert_eq!(after.leader_epoch.0, before.leader_epoch.0 + (1 << 20));
                assert!(after.partition_epoch > before.partition_epoch);
                assert_eq!(
                    (after.leader, &after.isr, &after.replicas),
                    (before.leader, &before.isr, &before.replicas)
                );
            }
        }
        assert_eq!(read_back(&Arc::new(restored.clone())), restored);
        let further = restored_image(&image, 2, (LogIndex(900), Epoch(70))).unwrap();
        assert_eq!((further.index.0 - (1 << 32), further.epoch.0 - (1 << 20)), (900, 70));
    }

    #[test]
    fn entries_follow_a_restored_image() {
        let image = image();
        let restored = restored_image(&image, 2, (LogIndex(0), Epoch(0))).unwrap();
        let opened = apply(&restored, restored.index.next(), Epoch(restored.epoch.0 + 1), b"").unwrap().0;
        let nothing = Command::NoOp(crate::command::NoOp::default()).to_entry();
        assert!(apply(&opened, opened.index.next(), opened.epoch, &nothing).is_ok());
        let other = Arc::new(Image { unclean_elections: 1, ..Image::clone(&image) });
        let other = restored_image(&other, 2, (LogIndex(0), Epoch(0))).unwrap();
        assert_ne!(other.chain, restored.chain, "different images have different histories");
    }

    #[test]
    fn an_empty_image_and_an_old_generation_are_rejected() {
        let image = image();
        let nowhere = (LogIndex(0), Epoch(0));
        assert_eq!(restored_image(&Arc::default(), 2, nowhere), Err(RestoreError::NotBootstrapped));
        assert_eq!(restored_image(&image, 1, nowhere), Err(RestoreError::Generation(1)));
        let end = (LogIndex(u64::MAX), Epoch(0));
        assert_eq!(restored_image(&image, 2, end), Err(RestoreError::Exhausted));
    }
}
