//! Random histories of a share group. A member only has partitions with a state, and a confirmed reset is stored. In the end,
//! every partition has a member, and a deletion leaves nothing.

use proptest::prelude::*;

use super::*;

const NAMES: [&str; 4] = ["A", "B", "C", "D"];

/// `$` stands for a member.
const STEPS: [&str; 19] = [
    "share $ joins with orders",
    "share $ joins with orders parcels",
    "share $ polls",
    "share $ polls",
    "share $ leaves",
    "all leave",
    "a partition is added",
    "an offset is set",
    "share offsets of orders are deleted",
    "the group is deleted",
    "the coordinator fails",
    "share coordinators stall",
    "share coordinators fail from partition 1",
    "share coordinators respond",
    "share coordinators respond",
    "replication stops",
    "replication continues",
    "appends fail",
    "appends succeed",
];

struct Random {
    coordinator: Coordinator,
    partitions: usize,
    offset: i64,
}

impl Random {
    fn run(&mut self, step: &str) {
        match step {
            "all leave" => NAMES.iter().for_each(|name| self.run(&format!("share {name} leaves"))),
            "a partition is added" => {
                self.partitions += 1;
                self.coordinator.set_partitions("orders", self.partitions);
            }
            "an offset is set" => {
                self.offset += 1;
                let is_alone = self.coordinator.requests.is_empty();
                self.run(&format!("share offsets are set to orders-0={}", self.offset));
                if is_alone && self.coordinator.lines == ["admin: NONE"] {
                    let stored = self.coordinator.states.stored[&self.coordinator.partition("orders-0")];
                    assert_eq!(stored.1, self.offset);
                }
            }
            _ => {
                self.coordinator.lines.clear();
                self.coordinator.run(&step.split(' ').collect::<Vec<_>>());
            }
        }
        let members = self.coordinator.shard.groups.share(GROUP).map(|group| group.describe().members);
        for partition in members.iter().flatten().flat_map(|member| &member.assigned) {
            assert!(self.coordinator.states.stored.contains_key(partition), "{partition} has no state");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn states_follow_the_group(steps in prop::collection::vec((0..STEPS.len(), 0..NAMES.len(), 0..700_u64), 1..60)) {
        let mut random = Random { coordinator: Coordinator::new(GroupConfig::default()), partitions: 2, offset: 0 };
        random.coordinator.set_partitions("orders", 2);
        random.coordinator.set_partitions("parcels", 1);
        for (step, member, pause_ms) in steps {
            random.run(&STEPS[step].replace('$', NAMES[member]));
            random.coordinator.pass(Duration::from_millis(pause_ms));
        }
        random.coordinator.check_replay();
        for step in ["appends succeed", "replication continues", "share coordinators respond", "3s pass"] {
            random.run(step);
        }
        prop_assert!(random.coordinator.requests.is_empty(), "a request has no response");
        for step in ["joins with orders", "polls"] {
            NAMES.iter().for_each(|name| random.run(&format!("share {name} {step}")));
            random.run("2s pass");
        }
        let owned: Vec<_> = NAMES.iter().map(|name| &random.coordinator.clients[*name].owned).collect();
        prop_assert!(owned.iter().all(|partitions| !partitions.is_empty()));
        prop_assert_eq!(owned.into_iter().flatten().collect::<BTreeSet<_>>().len(), random.partitions);
        random.run("all leave");
        random.run("the group is deleted");
        random.coordinator.check_replay();
        prop_assert!(random.coordinator.states.stored.is_empty());
        prop_assert!(random.coordinator.shard.groups.logged.is_empty());
    }
}
