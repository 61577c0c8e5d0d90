//! The language of the scenarios about mirrors. The partitions of `orders` begin in leader epoch 10.

use quorate_metadata::mirror::{Halt, HaltReason, Mirror, MirrorState, MirroredTopic, Promotion, Truncation};

use super::*;

impl Coordinator {
    pub(super) fn run_mirror(&mut self, words: &[&str]) {
        self.image.index = self.image.index.next();
        let (id, now_ms) = (self.image.names["orders"], self.wall_ms);
        let mut mirrored =
            self.image.mirrors.topics.get(&id).map(|topic| (**topic).clone()).unwrap_or_default();
        match words {
            ["imports", words @ ..] => return self.import(words),
            ["shows", "the", "offsets"] => return self.show_stored(),
            ["begins"] => {
                mirrored = MirroredTopic::default();
                (mirrored.mirror, mirrored.since_index) = ("source".to_owned(), self.image.index.0);
            }
            ["selects", "the", "group"] => {
                let mut mirror = Mirror::default();
                mirror.spec.groups = vec![GROUP.to_owned()];
                Arc::make_mut(&mut self.image.mirrors).mirrors.insert("source".into(), mirror.into());
            }
            ["stops"] => mirrored.set_state(MirrorState::Stopped),
            ["fails", "over"] => mirrored.set_state(MirrorState::FailingOver),
            ["is", "promoted", "at", end] => {
                let mut promotion = Promotion::default();
                (promotion.end, mirrored.promoted_ms) = (end.parse().unwrap(), now_ms);
                mirrored.partitions.entry(0).or_default().promotion = Some(promotion);
                mirrored.set_state(MirrorState::Promoted);
            }
            ["diverges", "at", end] => {
                let halt = Halt::new(HaltReason::Diverged, "", end.parse().ok());
                mirrored.partitions.entry(0).or_default().halt = Some(halt);
            }
            ["truncates", "at", end] => {
                let (mut truncation, partition) =
                    (Truncation::default(), mirrored.partitions.entry(0).or_default());
                (truncation.end, truncation.index) = (end.parse().unwrap(), self.image.index.0);
                (partition.halt, partition.truncation) = (None, Some(truncation));
            }
            other => panic!("{other:?}"),
        }
        let before = self.image.clone();
        let partition = Partition { leader_epoch: LeaderEpoch(10), ..Partition::default() };
        let topic = Arc::make_mut(self.image.topics.get_mut(&id).unwrap());
        topic.partitions = std::iter::repeat_n(partition, 2).collect();
        Arc::make_mut(&mut self.image.mirrors).topics.insert(id, Arc::new(mirrored));
        self.decide(|shard, context| shard.image_changed(&before, context));
    }

    /// Parses `partition=offset@epoch`, and `end=offset@epoch` for the high watermark of all partitions.
    fn import(&mut self, words: &[&str]) {
        let (topic, mut offsets, mut ends) = (self.image.names["orders"], Vec::new(), BTreeMap::new());
        for word in words {
            let [index, offset, epoch] = word.split(['=', '@']).collect::<Vec<_>>()[..] else {
                panic!("{word}")
            };
            let (offset, epoch) = (offset.parse().unwrap(), epoch.parse().unwrap());
            let partition = |index| PartitionId { topic, index };
            match index.parse() {
                Ok(index) => {
                    offsets.push(SourceOffset::new(GROUP.into(), partition(index), offset, epoch, "m"))
                }
                Err(_) => {
                    ends.extend((0..2).map(|index| (partition(index), (LeaderEpoch(epoch), Offset(offset)))))
                }
            }
        }
        let before = self.log.len();
        self.send("mirror", ImportOffsets::new(offsets, Arc::new(ends)).into_request());
        self.lines.push(format!("log: {} more", self.log.len() - before));
    }

    fn show_stored(&mut self) {
        for (index, value) in self.shard.offsets.group(GROUP).unwrap()["orders"].iter() {
            let OffsetAndMetadata { offset, leader_epoch, metadata, .. } = value.offset;
            let origin = if value.is_import { "import" } else { "commit" };
            self.lines.push(format!("{origin}: {index}={offset}@{leader_epoch} '{metadata}'"));
        }
    }
}
