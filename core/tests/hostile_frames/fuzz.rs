//! Truncates and mutates the seeds of every version of every API. `FUZZ_MUTATIONS` sets the number for each seed.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_consensus::{
    ids::{LogIndex, Offset, TopicId},
    runtime::Rng,
};
use quorate_core::{
    handler::APIS,
    protocol::{
        apis::{Api, ApiKey},
        batch, header,
        produce::ProduceRequest,
        schema, schemas,
    },
};

use super::{
    ALLOCATIONS,
    corpus::{self, Seed},
    faults, groups,
    node::{FIXED_BYTES, Node, request},
    records, share_groups,
};

const MUTATIONS: usize = 100;
/// A request that takes longer is a long poll, waits for a rebalance, or has acks=0.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(200);
/// The memory of a well-formed request, which may create thousands of partitions.
const WELL_FORMED_BYTES_MAX: usize = 64 << 20;

/// Limits of integers, varints and lengths.
const BOUNDARIES: [&[u8]; 12] = [
    &[0],
    &[1],
    &[0xff],
    &[0xff; 2],
    &[0; 4],
    &[0xff; 4],
    &[0xff; 8],
    &i32::MAX.to_be_bytes(),
    &i32::MIN.to_be_bytes(),
    &i64::MAX.to_be_bytes(),
    &i64::MIN.to_be_bytes(),
    &[0xff, 0xff, 0xff, 0xff, 0x0f],
];

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Response,
    Waiting,
    Closed,
}

/// A node with records and a group coordinator. Each API has its own, because a mutation may be a valid deletion.
struct Target {
    node: Node,
    api: &'static Api,
    topic: TopicId,
}

pub(crate) async fn every_api(start: impl AsyncFn() -> Node) {
    for api in APIS {
        let target = Target::prepare(start().await, api).await;
        let mut malformed = Vec::new();
        for version in api.min..=api.max {
            malformed.extend(target.fuzz(version).await.into_iter().map(|body| (version, body)));
        }
        target.node.serves().await;
        target.node.tasks.kill();

        let target = Target::prepare(start().await, api).await;
        let before = target.settled_state().await;
        for (version, body) in malformed {
            assert_eq!(
                target.send(version, &body).await,
                Outcome::Closed,
                "{} v{version} {body:02x?}",
                api.key
            );
        }
        assert_eq!(target.settled_state().await, before, "a malformed {} has changed the state", api.key);
        target.node.tasks.kill();
    }
}

impl Target {
    async fn prepare(node: Node, api: &'static Api) -> Self {
        let topic = records::create_topic(&node, "topic", 4).await;
        records::produce(&node, topic, &[0], 10).await;
        groups::connect(&node, "group").await;
        share_groups::prepare(&node, api.key, topic).await;
        Self { node, api, topic }
    }

    /// Returns the bodies that are malformed.
    async fn fuzz(&self, version: i16) -> Vec<Vec<u8>> {
        let key = self.api.key;
        #[expect(clippy::disallowed_methods, reason = "selects a longer run")]
        let mutations = std::env::var("FUZZ_MUTATIONS").map_or(MUTATIONS, |number| number.parse().unwrap());
        let rng = Rng::seeded(version.unsigned_abs().into());
        let (mut malformed, mut has_valid_seed) = (Vec::new(), false);
        for Seed { body, is_exact } in corpus::seeds(&self.node, self.api, version, self.topic) {
            let is_valid = self.send(version, &body).await != Outcome::Closed;
            has_valid_seed |= is_valid;
            if is_valid && self.api.advertised {
                // Kafka ignores trailing bytes, and librdkafka relies on it.
                let longer = [&body[..], b"x"].concat();
                assert_ne!(self.send(version, &longer).await, Outcome::Closed, "{key} v{version}");
            }
            if is_exact {
                malformed.extend((0..body.len()).map(|cut| body[..cut].to_vec()));
            }
            for _ in 0..mutations {
                let mut mutated = mutate(&body, &rng);
                let is_produce = key == ApiKey::PRODUCE && repair_checksums(&mut mutated, version);
                // With acks=0, a well-formed Produce closes the connection after the error of one partition.
                if self.send(version, &mutated).await == Outcome::Closed && !is_produce {
                    malformed.push(mutated);
                }
            }
        }
        assert!(has_valid_seed, "{key} v{version} has no valid seed: add a scenario and run `make corpus`");
        malformed
    }

    /// Sends a request, and checks the memory that it uses and the form of its response.
    async fn send(&self, version: i16, body: &[u8]) -> Outcome {
        let (api, clock) = (self.api, &self.node.started.broker().runtime.clock);
        let case = || format!("{} v{version} {body:02x?}", api.key);
        let mut peer = self.node.connect_for(api).await;
        let before = ALLOCATIONS.current_usage();
        ALLOCATIONS.reset_peak_usage();
        peer.send(&request(&self.node, api, version, body)).await;
        let received = clock.timeout(RESPONSE_TIMEOUT, peer.receive()).await;
        let cost = ALLOCATIONS.peak_usage().saturating_sub(before);
        let allowed = if matches!(received, Ok(None)) { FIXED_BYTES } else { WELL_FORMED_BYTES_MAX };
        assert!(cost <= allowed, "{} used {cost} bytes of memory", case());
        assert_eq!(faults::first(), None, "{}", case());

        let Ok(received) = received else { return Outcome::Waiting };
        let Some(frame) = received else { return Outcome::Closed };
        let (_, _, response) =
            header::read_response(frame, api.has_flexible_response_header(version)).unwrap();
        if let Some(schema) = schemas::response(api.key) {
            assert_eq!(
                schema::check(schema, &response, version, api.is_flexible(version)),
                Ok(()),
                "{}",
                case()
            );
        }
        Outcome::Response
    }

    /// The end of the metadata log, and start and end of each log with records, which includes that of the groups.
    async fn settled_state(&self) -> (LogIndex, Vec<(Offset, Offset)>) {
        let broker = self.node.started.broker();
        broker.runtime.clock.sleep(Duration::from_secs(5)).await;
        let replicas = broker.partitions.all();
        let logs = replicas.iter().map(|replica| replica.progress()).filter(|log| log.log_end > Offset(0));
        (broker.image().index, logs.map(|log| (log.log_start, log.log_end)).collect())
    }
}

fn mutate(seed: &[u8], rng: &Rng) -> Vec<u8> {
    let below = |limit: usize| usize::try_from(rng.below(limit as u64)).unwrap();
    let mut body = seed.to_vec();
    for _ in 0..=below(2) {
        let at = below(body.len() + 1);
        let boundary = BOUNDARIES[below(BOUNDARIES.len())];
        let (removed, inserted) = match below(8) {
            0 => (1 + below(8), Vec::new()),
            1 => (0, body[below(at + 1)..at].to_vec()),
            2 => (1, vec![u8::try_from(below(256)).unwrap()]),
            3 => (1, body.get(at).map(|byte| byte ^ (1 << below(8))).into_iter().collect()),
            _ => (boundary.len(), boundary.to_vec()),
        };
        body.splice(at..body.len().min(at + removed), inserted);
    }
    body
}

/// Lets mutated batches reach the decompressors and the parser of records. Returns false if the request is malformed.
fn repair_checksums(body: &mut Vec<u8>, version: i16) -> bool {
    const CHECKSUM: std::ops::Range<usize> = 17..21;
    let Ok(mut request) = ProduceRequest::decode(&Bytes::copy_from_slice(body), version) else {
        return false;
    };
    let batches = request.partitions.iter_mut().filter_map(|partition| partition.records.as_mut());
    for records in batches.filter(|records| records.len() >= CHECKSUM.end) {
        let mut repaired = records.to_vec();
        repaired[CHECKSUM].copy_from_slice(&batch::checksum(records).to_be_bytes());
        *records = repaired.into();
    }
    let mut encoded = BytesMut::new();
    request.encode(&mut encoded, version);
    *body = encoded.into();
    true
}
