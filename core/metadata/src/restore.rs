//! Creates the first image of a new generation of the metadata log, after the old log was lost. It is made from the
//! newest image that a node has kept. Numbers that the lost entries may have used are skipped: leader epochs are in the
//! logs of partitions, broker epochs are log indexes, and producers hold blocks of producer ids.
//!
//! The metadata does not continue from the backup of the log: that may be older than the records, and have an ISR whose
//! members lack acknowledged ones.

use std::sync::Arc;

use imbl::OrdMap;
use quorate_consensus::{
    Chain, LogId,
    ids::{Epoch, LeaderEpoch, LogIndex, PartitionEpoch, TopicId},
};
use thiserror::Error;

use super::{
    image::{BootstrapMetadata, Image, Partition, Topic},
    snapshot,
};

/// Gap of log indexes: more entries than any log can have lost.
const LOG_INDEX_GAP: u64 = 1 << 32;
/// Gap of epochs of the metadata log, of partitions and of their leaders. The range of a leader epoch is enough for
/// 2,000 generations.
const EPOCH_GAP: i32 = 1 << 20;
/// Gap of producer ids: more than a block of a thousand for every entry that may have been lost.
const PRODUCER_ID_GAP: i64 = 1 << 40;

/// The image cannot begin a new generation.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum RestoreError {
    #[error("no metadata to restore: this node has kept no image of a bootstrapped cluster")]
    NotBootstrapped,
    #[error("the metadata is already of generation {0}: a restored log must have a higher one")]
    Generation(u64),
    #[error("the range of a number is exhausted")]
    Exhausted,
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
    let bootstrap = image.bootstrap.ok_or(RestoreError::NotBootstrapped)?;
    if generation <= bootstrap.generation {
        return Err(RestoreError::Generation(bootstrap.generation));
    }
    let skipped = u64::from(EPOCH_GAP.unsigned_abs());
    let index = image.index.max(beyond.0).0.checked_add(LOG_INDEX_GAP).ok_or(RestoreError::Exhausted)?;
    let epoch = image.epoch.max(beyond.1).0.checked_add(skipped).ok_or(RestoreError::Exhausted)?;
    let next_producer_id =
        image.next_producer_id.checked_add(PRODUCER_ID_GAP).ok_or(RestoreError::Exhausted)?;
    let log_id = LogId::of(bootstrap.cluster, generation);
    // The chain depends on the image, so that two nodes which restore different images have different histories.
    let chain = Chain::start(log_id).link(Epoch(epoch), &snapshot::hash(image));
    Ok(Image {
        log_id,
        index: LogIndex(index),
        epoch: Epoch(epoch),
        chain,
        bootstrap: Some(BootstrapMetadata { generation, ..bootstrap }),
        controller: None,
        isolated_controller: None,
        topics: topics(image)?,
        next_producer_id,
        ..Image::clone(image)
    })
}

fn topics(image: &Image) -> Result<OrdMap<TopicId, Arc<Topic>>, RestoreError> {
    let skip = |topic: &Arc<Topic>| {
        let partitions = topic.partitions.iter().map(skip_epochs).collect::<Result<_, _>>()?;
        Ok(Arc::new(Topic { partitions, ..Topic::clone(topic) }))
    };
    image.topics.iter().map(|(id, topic)| Ok((*id, skip(topic)?))).collect()
}

/// Keeps leader and ISR, and skips epochs that the lost entries may have used.
fn skip_epochs(partition: &Partition) -> Result<Partition, RestoreError> {
    let skip = |epoch: i32| epoch.checked_add(EPOCH_GAP).ok_or(RestoreError::Exhausted);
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
