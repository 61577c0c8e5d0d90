//! The members of a share group (KIP-932). Each accepts all its records with its next fetch, and parses none of them.
//!
//! They send no heartbeats: a leader checks neither membership nor assignment.

use std::{
    collections::BTreeMap,
    mem,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::UNIX_EPOCH,
};

use anyhow::{Context as _, Result, ensure};
use bytes::{Bytes, BytesMut};
use quorate_protocol::{
    apis::ApiKey,
    bodies::{
        self, ShareFetchRequest,
        share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic},
        share_fetch_response::AcquiredRecords,
        text,
    },
    errors::ErrorCode,
};

use crate::{
    bulk::{self, Workload},
    cluster::{Cluster, Route},
    connection::check,
    options::Share,
    report::{Report, Volume},
};

const VERSION: i16 = 2;
const ACCEPT: i8 = 1;
/// Short, because the time of a run includes the last, empty responses.
const WAIT_MS_MAX: i32 = 50;
/// The default of Kafka's consumer.
const RESPONSE_BYTES_MAX: i32 = 50 << 20;

pub(crate) fn run(options: &Share) -> Result<Report> {
    let group = format!("quorate-load-{}", UNIX_EPOCH.elapsed()?.as_nanos());
    let cluster = Cluster::discover(&options.common)?;
    cluster.start_share_group(&group).context("cannot start the share group")?;
    let routes = cluster.connect(options.common.connections)?;
    let partitions = routes.iter().flat_map(|route| &route.partitions);
    let counts: BTreeMap<_, _> = partitions
        .map(|partition| (partition.index, partition.offsets.end - partition.offsets.start))
        .collect();
    let undelivered = Arc::new(AtomicUsize::new(counts.values().sum::<i64>().try_into()?));
    let (max_records, members) = (options.max_records.try_into()?, AtomicUsize::new(0));
    bulk::run("share", &options.common, routes, options.threads, &|route| {
        let request = ShareFetchRequest::default()
            .with_group_id(Some(text(group.as_str())))
            .with_member_id(Some(text(members.fetch_add(1, Relaxed).to_string())))
            .with_max_wait_ms(WAIT_MS_MAX)
            .with_min_bytes(1)
            .with_max_bytes(RESPONSE_BYTES_MAX)
            .with_max_records(max_records)
            .with_batch_size(max_records);
        let partitions = route
            .partitions
            .iter()
            .map(|partition| FetchPartition::default().with_partition_index(partition.index));
        let (partitions, undelivered) = (partitions.collect(), undelivered.clone());
        Ok(Box::new(Member { request, partitions, acquired: Volume::default(), undelivered }))
    })
}

struct Member {
    request: ShareFetchRequest,
    /// Those of the next request: all at first, and then the ones with acknowledgements.
    partitions: Vec<FetchPartition>,
    /// The records of the last response. They count when the broker has confirmed their acknowledgement.
    acquired: Volume,
    /// Of the whole group.
    undelivered: Arc<AtomicUsize>,
}

impl Workload for Member {
    fn queue(&mut self, route: &mut Route, _: &AtomicUsize) {
        if route.connection.in_flight() > 0
            || (self.acquired.records == 0 && self.undelivered.load(Relaxed) == 0)
        {
            return;
        }
        let topic = FetchTopic::default()
            .with_topic_id(route.topic.0)
            .with_partitions(mem::take(&mut self.partitions));
        self.request.topics = Vec::from_iter((!topic.partitions.is_empty()).then_some(topic));
        let mut body = BytesMut::with_capacity(256);
        bodies::encode(&mut body, &self.request, ApiKey::SHARE_FETCH, VERSION).expect("a supported version");
        route.connection.queue(ApiKey::SHARE_FETCH, VERSION, &[body.freeze()]);
        self.request.share_session_epoch += 1;
    }

    fn complete(&mut self, response: &Bytes, _: &AtomicUsize) -> Result<Volume> {
        let response = bodies::decode_response::<ShareFetchRequest>(response.clone(), VERSION)?;
        check(ErrorCode(response.error_code)).context("ShareFetch failed")?;
        let acknowledged = Volume { requests: 1, ..mem::take(&mut self.acquired) };
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let index = partition.partition_index;
            check(ErrorCode(partition.error_code))
                .and(check(ErrorCode(partition.acknowledge_error_code)))
                .with_context(|| format!("ShareFetch failed for partition {index}"))?;
            for range in &partition.acquired_records {
                ensure!(
                    range.delivery_count == 1,
                    "partition {index} delivered offset {} again",
                    range.first_offset
                );
                self.acquired.records += usize::try_from(range.last_offset - range.first_offset + 1)?;
            }
            if !partition.acquired_records.is_empty() {
                self.acquired.bytes += partition.records.len();
                let accepted = partition.acquired_records.iter().map(accept).collect();
                self.partitions.push(
                    FetchPartition::default()
                        .with_partition_index(index)
                        .with_acknowledgement_batches(accepted),
                );
            }
        }
        self.undelivered.update(Relaxed, Relaxed, |left| left.saturating_sub(self.acquired.records));
        Ok(acknowledged)
    }
}

fn accept(range: &AcquiredRecords) -> AcknowledgementBatch {
    AcknowledgementBatch::default()
        .with_first_offset(range.first_offset)
        .with_last_offset(range.last_offset)
        .with_acknowledge_types(vec![ACCEPT])
}
