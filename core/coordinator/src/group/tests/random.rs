//! Random histories of consumers. At any time, a partition has at most one owner among the clients, whatever responses are
//! lost and however long revocations take. In the end, the partitions are balanced.

use proptest::prelude::*;

use super::*;

const NAMES: [&str; 4] = ["A", "B", "C", "D"];

#[derive(Clone, Copy, Debug)]
enum Action {
    Join,
    Poll,
    LoseResponse,
    /// From now on, the client does not revoke partitions before it has finished its listeners.
    SlowDown,
    FinishListeners,
    Leave,
    /// The process ends without a last request.
    Crash,
    AddPartition,
    FailOver,
}

fn actions() -> impl Strategy<Value = Vec<(usize, Action, u64)>> {
    let action = prop_oneof![
        3 => Just(Action::Join),
        8 => Just(Action::Poll),
        2 => Just(Action::LoseResponse),
        2 => Just(Action::SlowDown),
        4 => Just(Action::FinishListeners),
        1 => Just(Action::Leave),
        1 => Just(Action::Crash),
        1 => Just(Action::AddPartition),
        1 => Just(Action::FailOver),
    ];
    prop::collection::vec((0..NAMES.len(), action, 0..500_u64), 1..80)
}

struct Random {
    coordinator: Coordinator,
    partitions: usize,
}

impl Random {
    fn run(&mut self, name: &str, action: Action) {
        let is_member = self.coordinator.clients.get(name).is_some_and(|client| client.member.is_some());
        match action {
            Action::Join if !is_member => self.command(name, &["subscribes", "to", "orders"]),
            Action::AddPartition => {
                self.partitions += 1;
                self.coordinator.set_partitions("orders", self.partitions);
            }
            Action::FailOver => self.coordinator.fail_over(),
            _ if !is_member => {}
            Action::Join => {}
            Action::Poll => self.command(name, &["polls"]),
            Action::LoseResponse => self.command(name, &["polls", "but", "gets", "no", "response"]),
            Action::SlowDown => self.client(name).is_slow = true,
            Action::FinishListeners => {
                let client = self.client(name);
                client.is_slow = false;
                if let Some(next) = client.next.take() {
                    client.owned = next;
                }
            }
            Action::Leave => {
                self.command(name, &["closes"]);
                *self.client(name) = Client::default();
            }
            Action::Crash => *self.client(name) = Client::default(),
        }
        self.check_owners();
    }

    fn client(&mut self, name: &str) -> &mut Client {
        self.coordinator.clients.get_mut(name).unwrap()
    }

    /// Runs a command. A client that was removed gives up its partitions, and has to join again.
    fn command(&mut self, name: &str, words: &[&str]) {
        self.coordinator.run_client(name, words);
        let lines = std::mem::take(&mut self.coordinator.lines);
        let is_removed =
            |line: &String| line.ends_with("FENCED_MEMBER_EPOCH") || line.ends_with("UNKNOWN_MEMBER_ID");
        if lines.iter().any(is_removed) {
            *self.client(name) = Client::default();
        }
    }

    fn check_owners(&self) {
        let mut owners: BTreeMap<PartitionId, &str> = BTreeMap::new();
        for (name, client) in &self.coordinator.clients {
            for partition in &client.owned {
                let other = owners.insert(*partition, name);
                assert_eq!(other, None, "{partition} belongs to {name}, too");
            }
        }
    }

    /// Lets all clients work normally until the sessions of crashed ones have ended.
    fn settle(&mut self) {
        for _ in 0..50 {
            self.coordinator.pass(Duration::from_secs(1));
            for name in NAMES {
                self.run(name, Action::FinishListeners);
                self.run(name, Action::Join);
                self.run(name, Action::Poll);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_partition_has_one_owner_and_the_owners_are_balanced(actions in actions()) {
        let mut random = Random { coordinator: Coordinator::new(GroupConfig::default()), partitions: 5 };
        random.coordinator.set_partitions("orders", 5);
        for (client, action, pause_ms) in actions {
            random.run(NAMES[client], action);
            random.coordinator.pass(Duration::from_millis(pause_ms));
        }
        random.coordinator.check_replay();
        random.settle();
        random.coordinator.check_replay();
        let loads: Vec<usize> = NAMES.iter().map(|name| random.coordinator.clients[*name].owned.len()).collect();
        prop_assert_eq!(loads.iter().sum::<usize>(), random.partitions);
        prop_assert!(loads.iter().max().unwrap() - loads.iter().min().unwrap() <= 1, "{:?}", loads);
    }
}
