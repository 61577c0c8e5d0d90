//! The language of the scripts. `1/5` is producer 1 at epoch 5, and `a-0` a partition. A request is about the transactional id
//! `t` and has transaction version 2, unless it has options such as `id=u version=0`. Each `log:` line is one batch.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use quorate_consensus::ids::ProducerId;
use quorate_metadata::testing::script::duration;
use quorate_protocol::transaction::{TransactionResult, TransactionVersion};

use super::driver::{Driver, Event};
use crate::{
    Call, Record, RequestId,
    transaction::{record, request::*},
};

#[derive(Default)]
pub(super) struct Script {
    driver: Driver,
    /// The first word of each request.
    names: BTreeMap<RequestId, String>,
}

impl Script {
    pub(super) fn step(&mut self, words: &[&str]) -> Vec<String> {
        let driver = &mut self.driver;
        match *words {
            ["given", "epoch", epoch] => _ = driver.store("t", epoch.parse().unwrap()),
            [time, "pass"] => driver.pass(duration(time)),
            ["wall", "clock", "jumps", seconds, "s"] => {
                driver.wall_ms += 1000 * seconds.parse::<i64>().unwrap()
            }
            ["cleanup", verb @ ("pauses" | "resumes")] => {
                let paused = ("quorate.log.cleanup.paused".to_owned(), (verb == "pauses").to_string());
                driver.image.cluster_configs = Arc::new([paused].into());
            }
            ["markers", "are", "written"] => driver.acknowledge_markers(),
            ["replication", verb @ ("stops" | "resumes")] => driver.is_replicating = verb == "resumes",
            ["appends", verb @ ("fail" | "succeed")] => driver.accepts_appends = verb == "succeed",
            ["controller", verb @ ("fails" | "returns")] => {
                driver.node.lacks_producer_ids.store(verb == "fails", Relaxed)
            }
            ["coordinator", "moves"] => driver.fail_over(false),
            ["coordinator", "moves", "with", "all", "records"] => driver.fail_over(true),
            ["coordinator", "resigns"] => driver.resign(),
            ["another", "coordinator", "writes"] => driver.follow(),
            ["coordinator", "is", "elected"] => driver.elect(),
            ["next", "connection", "is", number] => {
                driver.node.next_connection.store(number.parse().unwrap(), Relaxed)
            }
            ["first", "client", "disconnects"] => driver.cancel(driver.waiting[0]),
            ["limit", "is", bytes, "bytes"] => {
                driver.config.id_bytes_max = bytes.parse().unwrap();
                driver.fail_over(true);
            }
            _ => _ = self.names.insert(driver.send(request(&words.join(" "))), words[0].to_owned()),
        }
        driver.replicate();
        driver.check_replay();
        std::mem::take(&mut driver.events).into_iter().map(|event| self.show(event)).collect()
    }

    fn show(&self, event: Event) -> String {
        match event {
            Event::Appended(records) => {
                format!("log: {}", Vec::from_iter(records.iter().map(show_record)).join(", "))
            }
            Event::Markers(markers) => {
                let (marker, partitions) = (markers.marker, show_partitions(&markers.partitions));
                format!(
                    "markers: {:?} {:?} {}/{}{partitions}",
                    marker.result, marker.version, marker.producer, marker.producer_epoch
                )
            }
            Event::Response(id, Ok(response)) => {
                format!("{}: {}", self.names[&id], self.show_response(response))
            }
            Event::Response(id, Err(error)) => format!("{}: {error}", self.names[&id]),
        }
    }

    fn show_response(&self, response: Response) -> String {
        match response {
            Response::InitProducerId(producer) | Response::EndTransaction(producer) => {
                show_producer(producer)
            }
            Response::AddPartitions(()) => "ok".to_owned(),
            Response::VerifyPartitions(added) => format!("{added:?}"),
            Response::DescribeTransaction(DescribedTransaction {
                producer,
                state,
                timeout_ms,
                start_time_ms,
                partitions,
            }) => {
                format!(
                    "{} {}{}, timeout {timeout_ms}, start {start_time_ms}",
                    state.name(),
                    show_producer(producer),
                    show_partitions(&partitions)
                )
            }
            Response::ListTransactions(listed) => {
                format!("{:?}", Vec::from_iter(listed.iter().map(|one| &one.transactional_id)))
            }
            Response::ReadMetrics(shard) => {
                let node = &self.driver.node.counters;
                format!(
                    "{} ids, {:?} rejected, {} open for {:?}, {:?} committed, {:?} aborted, {:?} timed out",
                    shard.transactional_ids,
                    node.rejected_ids,
                    shard.open,
                    shard.oldest_age,
                    node.committed,
                    node.aborted,
                    node.timed_out
                )
            }
        }
    }
}

pub(super) fn request(line: &str) -> Request {
    let options: BTreeMap<_, _> = line.split(' ').filter_map(|word| word.split_once('=')).collect();
    let words: Vec<_> = line.split(' ').filter(|word| !word.contains('=')).collect();
    let transactional_id = options.get("id").copied().unwrap_or("t").into();
    let version =
        TransactionVersion::from_level(options.get("version").map_or(2, |level| level.parse().unwrap()));
    let connection = options.get("connection").map(|number| number.parse().unwrap());
    let pair = words.get(1).and_then(|word| word.split_once('/'));
    let producer = pair
        .map(|(id, epoch)| Producer { id: ProducerId(id.parse().unwrap()), epoch: epoch.parse().unwrap() });
    let partitions = words.iter().skip(2).map(|word| word.split_once('-').unwrap());
    let partitions = partitions.map(|(topic, index)| (topic.into(), index.parse().unwrap())).collect();
    match (words[0], producer) {
        ("init", expected) => {
            let timeout_ms = options.get("timeout").map_or(60_000, |time| time.parse().unwrap());
            InitProducerId { transactional_id, timeout_ms, expected }.into_request()
        }
        ("add", Some(producer)) => {
            AddPartitions { transactional_id, producer, partitions, version, connection }.into_request()
        }
        ("verify", Some(producer)) => {
            VerifyPartitions { transactional_id, producer, partitions }.into_request()
        }
        (verb @ ("commit" | "abort"), Some(producer)) => {
            let result = TransactionResult::from_committed(verb == "commit");
            EndTransaction { transactional_id, producer, result, version, connection }.into_request()
        }
        ("describe", None) => DescribeTransaction { transactional_id }.into_request(),
        ("list", None) => Request::ListTransactions(ListTransactions {
            states: options.get("state").map(|name| Vec::from_iter(TransactionState::find(name))),
            producer_ids: Arc::new(
                options.get("producer").iter().map(|id| ProducerId(id.parse().unwrap())).collect(),
            ),
            older_than_ms: options.get("older").map(|time| time.parse().unwrap()),
        }),
        ("metrics", None) => ReadMetrics.into_request(),
        _ => panic!("unknown step {line}"),
    }
}

pub(super) fn show_producer(producer: Producer) -> String {
    format!("{}/{}", producer.id, producer.epoch)
}

fn show_record(record: &Record) -> String {
    let (id, metadata) = record::decode(record).unwrap();
    let Some(metadata) = metadata else { return format!("tombstone of {id}") };
    format!(
        "{} {}{}",
        metadata.state.name(),
        show_producer(metadata.producer),
        show_partitions(&metadata.partitions_by_topic())
    )
}

fn show_partitions(topics: &[(Arc<str>, Vec<i32>)]) -> String {
    topics
        .iter()
        .flat_map(|(topic, indexes)| indexes.iter().map(move |index| format!(" {topic}-{index}")))
        .collect()
}
