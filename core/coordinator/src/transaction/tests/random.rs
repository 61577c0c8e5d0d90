//! Two producers compete for one transactional id, with delayed duplicates, timeouts and failovers. Each transaction adds two
//! partitions of a topic of its own, so the markers show its fate.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering::Relaxed,
    time::Duration,
};

use quorate_consensus::runtime::Rng;
use quorate_protocol::errors::ErrorCode;

use super::{
    driver::{Driver, Event},
    script::{request, show_producer},
};
use crate::{
    PendingMarkers, RequestId,
    transaction::{
        metadata::EPOCH_MAX,
        request::{Producer, Response},
    },
};

const PARTITIONS: i32 = 2;

#[derive(Default)]
struct Client {
    version: u64,
    connection: u64,
    /// `None` before InitProducerId.
    producer: Option<Producer>,
    transaction: u64,
    added: i32,
    in_flight: Option<RequestId>,
}

fn is_to_commit(transaction: u64) -> bool {
    !transaction.is_multiple_of(4)
}

impl Client {
    fn next_request(&self) -> String {
        let step = match self.producer.map(show_producer) {
            None => "init".to_owned(),
            Some(producer) if self.added < PARTITIONS => {
                format!("add {producer} {}-{}", self.transaction, self.added)
            }
            Some(producer) if is_to_commit(self.transaction) => format!("commit {producer}"),
            Some(producer) => format!("abort {producer}"),
        };
        format!("{step} version={} connection={}", self.version, self.connection)
    }
}

#[derive(Default)]
struct History {
    driver: Driver,
    clients: [Client; 2],
    /// Numbers connections and transactions.
    counter: u64,
    /// The requests on abandoned connections.
    delayed: Vec<String>,
    added: BTreeSet<(u64, i32)>,
    ended: BTreeSet<u64>,
    /// For each transaction, whether its markers commit, and their partitions.
    markers: BTreeMap<u64, (bool, Vec<i32>)>,
}

impl History {
    fn step(&mut self, rng: &Rng) {
        let (driver, client) = (&mut self.driver, &mut self.clients[usize::from(rng.below(20) == 0)]);
        self.counter += 1;
        match rng.below(100) {
            0..45 if client.in_flight.is_none() => {
                client.in_flight = Some(driver.send(request(&client.next_request())))
            }
            45..52 if client.in_flight.is_none() => {
                self.delayed.push(client.next_request());
                client.connection = self.counter;
            }
            52..57 if !self.delayed.is_empty() => {
                let index = usize::try_from(rng.below(self.delayed.len() as u64)).unwrap();
                driver.send(request(&self.delayed.swap_remove(index)));
            }
            57..75 => driver.acknowledge_markers(),
            75..83 => driver.is_replicating = rng.below(3) > 0,
            83..88 => driver.accepts_appends = rng.below(5) > 0,
            88..92 => driver.node.lacks_producer_ids.store(rng.below(3) == 0, Relaxed),
            92..97 => driver.pass(Duration::from_millis(1 << rng.below(18))),
            97..99 => {
                driver.node.next_connection.store(self.counter, Relaxed);
                driver.resign();
                driver.fail_over(rng.below(2) == 0);
            }
            _ => {}
        }
        self.observe();
    }

    fn observe(&mut self) {
        self.driver.replicate();
        for event in std::mem::take(&mut self.driver.events) {
            match event {
                Event::Appended(_) => {}
                Event::Markers(markers) => self.check_markers(markers),
                Event::Response(id, response) => self.receive(id, &response),
            }
        }
    }

    fn check_markers(&mut self, markers: PendingMarkers) {
        assert!(markers.partitions.len() <= 1, "two transactions are merged: {markers:?}");
        let is_commit = markers.marker.result.is_commit();
        for (topic, indexes) in markers.partitions {
            let transaction = topic.parse().unwrap();
            assert!(
                !is_commit || is_to_commit(transaction) && indexes == [0, 1],
                "{topic} is committed by another's request"
            );
            let outcome = (is_commit, indexes);
            assert_eq!(
                *self.markers.entry(transaction).or_insert(outcome.clone()),
                outcome,
                "{topic} ends twice"
            );
        }
    }

    fn receive(&mut self, id: RequestId, response: &Result<Response, ErrorCode>) {
        let Some(client) = self.clients.iter_mut().find(|client| client.in_flight == Some(id)) else {
            return;
        };
        client.in_flight = None;
        match *response {
            Ok(Response::AddPartitions(())) => {
                self.added.insert((client.transaction, client.added));
                client.added += 1;
            }
            Ok(Response::InitProducerId(producer) | Response::EndTransaction(producer)) => {
                assert!(producer.epoch <= EPOCH_MAX);
                self.ended.extend(client.producer.map(|_| client.transaction));
                self.counter += 1;
                (client.producer, client.transaction, client.added) = (Some(producer), self.counter, 0);
            }
            Err(ErrorCode::PRODUCER_FENCED | ErrorCode::INVALID_PRODUCER_ID_MAPPING) => {
                client.producer = None
            }
            Err(error) if error.is_retriable() => {}
            _ => panic!("{response:?} to {}", client.next_request()),
        }
    }

    /// Ends all faults. Then every transaction must end without its producer.
    fn finish(&mut self) {
        (self.driver.is_replicating, self.driver.accepts_appends) = (true, true);
        for _ in 0..3 {
            self.driver.acknowledge_markers();
            self.driver.pass(Duration::from_secs(61));
            self.observe();
        }
        assert_eq!(self.driver.waiting, []);
        for (transaction, index) in &self.added {
            assert!(
                self.markers.get(transaction).is_some_and(|(_, indexes)| indexes.contains(index)),
                "{transaction} hangs"
            );
        }
        for transaction in &self.ended {
            assert_eq!(
                self.markers[transaction].0,
                is_to_commit(*transaction),
                "the response to {transaction} is wrong"
            );
        }
        self.driver.check_replay();
    }
}

#[test]
fn each_transaction_ends_once_and_as_acknowledged() {
    let mut ended = 0;
    for seed in 0..300 {
        println!("seed {seed}");
        let (rng, mut history) = (Rng::seeded(seed), History::default());
        history.driver.store("t", EPOCH_MAX - i16::try_from(rng.below(8)).unwrap());
        history.clients.iter_mut().for_each(|client| client.version = 2 * rng.below(2));
        (0..400).for_each(|_| history.step(&rng));
        history.finish();
        ended += history.ended.len();
    }
    assert!(ended > 1000, "only {ended} transactions have ended");
}
