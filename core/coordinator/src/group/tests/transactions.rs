//! Offsets in transactions: the words of the scripts, and random histories.

use proptest::prelude::*;
use quorate_protocol::transaction::TransactionResult;

use super::*;

impl Coordinator {
    /// Runs the words after `transaction`. Its number is the producer id.
    pub(super) fn run_transaction(&mut self, number: &str, words: &[&str]) {
        let producer = ProducerId(number.parse().unwrap());
        let (name, generation, commits) = match words {
            [end @ ("commits" | "aborts")] => {
                self.append(Entry::Marker(producer, TransactionResult::from_committed(*end == "commits")));
                self.replicate();
                return self.pass(Duration::ZERO);
            }
            ["sends", commits @ ..] => ("producer", None, commits),
            ["of", name, "sends", commits @ ..] => (*name, None, commits),
            ["of", name, "in", "generation" | "epoch", generation, "sends", commits @ ..] => {
                (*name, Some(generation.parse().unwrap()), commits)
            }
            other => panic!("unknown words: {other:?}"),
        };
        self.clients.entry(name.to_owned()).or_default();
        let mut request = self.commit_request(name, commits);
        request.generation = generation.unwrap_or(request.generation);
        let id = self.new_request(name);
        self.decide_in(Some(producer), |shard, context| {
            shard.handle_transactional(id, request.into_request(), context)
        });
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn compaction_does_not_change_the_result_of_interleaved_transactions(
        steps in prop::collection::vec((0..8, 0..3, 0..2), 1..40),
    ) {
        let mut coordinator = Coordinator::new(GroupConfig::default());
        for (offset, (action, producer, partition)) in steps.into_iter().enumerate() {
            let line = match action {
                0 => format!("admin commits orders-{partition}={offset}"),
                1 => "offsets of orders are deleted".to_owned(),
                2 => format!("transaction {producer} aborts"),
                3 | 4 => format!("transaction {producer} commits"),
                _ => format!("transaction {producer} sends orders-{partition}={offset}"),
            };
            coordinator.run(&line.split(' ').collect::<Vec<_>>());
            coordinator.check_replay();
        }
    }
}
