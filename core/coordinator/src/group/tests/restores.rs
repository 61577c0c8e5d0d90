//! The language of the scenarios about restores from a bucket. The partitions of `orders` return in leader epoch 10.

use quorate_metadata::tiered::{DeletedTopic, PendingRestore, RetiredPrefix};

use super::*;

const ORDERS: TopicId = TopicId(Uuid::from_bytes([1; 16]));
const RESTORE: Uuid = Uuid::from_bytes([9; 16]);

impl Coordinator {
    pub(super) fn run_bucket(&mut self, words: &[&str]) {
        let before = self.image.clone();
        match words {
            ["keeps", "the", "topic"] => {
                let mut retired = RetiredPrefix::default();
                retired.deleted = Some(DeletedTopic::default());
                Arc::make_mut(&mut self.image.tiered).retired.insert((ORDERS, 1), retired.into());
            }
            ["removes", "the", "topic"] => Arc::make_mut(&mut self.image.tiered).retired.clear(),
            ["restores", "the", "topic", "up", "to", ends @ ..] => self.restore_topic(ends),
            ["ends", "the", "restore"] => Arc::make_mut(&mut self.image.tiered).restores.clear(),
            ["records", "the", "import"] => {
                return self.send("backup", ConfirmRestores::new([RESTORE].into()).into_request());
            }
            ["gets", "the", "offsets"] => {
                return self.send("backup", ExportOffsets::new(None).into_request());
            }
            ["sends", kind, offsets @ .., "in", "epoch", epoch] => {
                return self.send_backup(kind, offsets, LeaderEpoch(epoch.parse().unwrap()));
            }
            other => panic!("{other:?}"),
        }
        self.decide(|shard, context| shard.image_changed(&before, context));
    }

    fn restore_topic(&mut self, ends: &[&str]) {
        self.elect_another_leader();
        let partition = Partition { leader_epoch: LeaderEpoch(10), ..Partition::default() };
        let (name, partitions) = (Arc::<str>::from("orders"), std::iter::repeat_n(partition, 2).collect());
        self.image.names.insert(name.clone(), ORDERS);
        let topic = Topic { id: ORDERS, name, partitions, configs: Arc::default(), synced_since: None };
        self.image.topics.insert(ORDERS, topic.into());
        let ends = ends.iter().map(|end| Offset(end.parse().unwrap())).collect();
        let tiered = Arc::make_mut(&mut self.image.tiered);
        tiered.retired.clear();
        tiered.restores.insert(ORDERS, PendingRestore::new(RESTORE, ends));
    }

    /// Parses `partition=offset`.
    fn send_backup(&mut self, kind: &str, offsets: &[&str], epoch: LeaderEpoch) {
        let offsets = offsets.iter().map(|text| text.split_once('=').unwrap()).map(|(index, offset)| {
            (PartitionId { topic: ORDERS, index: index.parse().unwrap() }, offset.parse().unwrap())
        });
        let request = if kind == "shares" {
            AlterShareOffsets::restore(GROUP.into(), offsets.collect(), epoch).into_request()
        } else {
            let offsets = offsets.map(|(id, offset)| SourceOffset::new(GROUP.into(), id, offset, 3, "m"));
            RestoreOffsets::new(epoch, offsets.collect()).into_request()
        };
        self.send("backup", request);
    }
}

pub(super) fn format_export(page: &ExportedOffsets) -> String {
    let list = |offsets: &[SourceOffset]| {
        let format = |one: &SourceOffset| {
            format!("{}={}@{}'{}'", one.partition.index, one.offset, one.leader_epoch, one.metadata)
        };
        offsets.iter().map(format).collect::<Vec<_>>().join(" ")
    };
    format!(
        "[{}], deleted [{}], {} shares",
        list(&page.offsets),
        list(&page.of_deleted_topics),
        page.shares.len()
    )
}

#[test]
fn the_pages_of_an_export_have_each_offset_once() {
    let mut coordinator = Coordinator::new(GroupConfig::default());
    coordinator.run(&["bucket", "restores", "the", "topic", "up", "to", "9"]);
    let partition = PartitionId { topic: ORDERS, index: 0 };
    let offsets: Vec<_> =
        (0..5001).map(|group| SourceOffset::new(format!("{group:04}").into(), partition, 1, 3, "")).collect();
    coordinator.send("backup", RestoreOffsets::new(LeaderEpoch(1), offsets.clone()).into_request());
    let first = coordinator.shard.export_offsets(None, &coordinator.image);
    let second = coordinator.shard.export_offsets(first.next.as_ref(), &coordinator.image);
    assert_eq!((second.offsets.len(), second.next), (1, None));
    assert_eq!([first.offsets, second.offsets].concat(), offsets);
}

#[test]
fn a_share_group_gets_a_restored_topic_at_its_imported_offsets_when_the_restore_ends() {
    let mut coordinator = Coordinator::new(GroupConfig::default());
    let mut run = |line: &str| {
        coordinator.run(&Vec::from_iter(line.split(' ')));
        coordinator.check_replay();
        let start_offsets = coordinator.states.stored.values().map(|(_, offset)| *offset);
        (std::mem::take(&mut coordinator.lines).join("\n"), Vec::from_iter(start_offsets))
    };
    // The second partition has no end, so it is empty.
    run("bucket restores the topic up to 50");
    assert!(run("share A joins with orders").1.is_empty());
    assert_eq!(run("bucket sends shares 0=40 1=90 in epoch 0").0, "backup: NOT_COORDINATOR");
    assert_eq!(run("bucket sends shares 0=40 1=90 in epoch 1").1, [40, 0]);
    assert_eq!(run("share offsets are set to orders-0=5").0, "admin: COORDINATOR_LOAD_IN_PROGRESS");
    run("bucket records the import");
    assert_eq!(run("bucket sends shares 0=30 in epoch 1").1, [40, 0]);
    assert!(!run("share A polls").0.contains("orders"));
    run("bucket ends the restore");
    run("2s pass");
    let (assigned, start_offsets) = run("share A polls");
    assert!(assigned.contains("[orders-0 orders-1]") && start_offsets == [40, 0], "{assigned}");
    assert!(run("bucket gets the offsets").0.ends_with("2 shares"));
}
