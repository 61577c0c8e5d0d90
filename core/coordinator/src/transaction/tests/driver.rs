//! Plays the coordinator's driver: appends and applies records, and holds back responses and markers until they are committed.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use quorate_consensus::{
    ids::{Offset, ProducerId},
    runtime::{Moment, Rng},
};
use quorate_metadata::Image;
use quorate_protocol::errors::ErrorCode;

use crate::{
    Context, Output, PendingMarkers, Record, RequestId, Shard as _,
    transaction::{
        Resignation, TransactionConfig, TransactionShard,
        metadata::TransactionMetadata,
        metrics::Counters,
        record,
        request::{Producer, Request, Response},
    },
};

pub(super) enum Event {
    Appended(Vec<Record>),
    Response(RequestId, Result<Response, ErrorCode>),
    Markers(PendingMarkers),
}

/// The parts of a node that outlive a shard.
#[derive(Default)]
pub(super) struct Node {
    pub(super) counters: Arc<Counters>,
    pub(super) lacks_producer_ids: AtomicBool,
    pub(super) next_connection: Arc<AtomicU64>,
    resignation: OnceLock<Arc<Resignation>>,
    last_producer_id: AtomicI64,
}

impl Node {
    fn producer_id(&self) -> Option<ProducerId> {
        (!self.lacks_producer_ids.load(Relaxed))
            .then(|| ProducerId(self.last_producer_id.fetch_add(1, Relaxed) + 1))
    }

    fn shard(self: &Arc<Self>, config: &TransactionConfig) -> TransactionShard {
        let next = self.next_connection.clone();
        let resignation =
            self.resignation.get_or_init(|| Arc::new(Resignation::new(move || next.load(Relaxed))));
        let node = self.clone();
        TransactionShard::new(
            config.clone(),
            Box::new(move || node.producer_id()),
            resignation.clone(),
            self.counters.clone(),
        )
    }
}

pub(super) struct Driver {
    pub(super) node: Arc<Node>,
    /// Takes effect at the next failover.
    pub(super) config: TransactionConfig,
    pub(super) is_replicating: bool,
    pub(super) accepts_appends: bool,
    pub(super) wall_ms: i64,
    pub(super) events: Vec<Event>,
    /// The markers that are sent and not acknowledged.
    pub(super) markers: Vec<PendingMarkers>,
    /// The requests without a response.
    pub(super) waiting: Vec<RequestId>,
    shard: TransactionShard,
    log: Vec<Record>,
    high_watermark: usize,
    /// Events with the end of the log that they wait for.
    uncommitted: Vec<(usize, Event)>,
    pub(super) image: Image,
    now: Moment,
    requests: u64,
}

impl Default for Driver {
    fn default() -> Self {
        let (node, config) = (Arc::<Node>::default(), TransactionConfig::default());
        let mut driver = Self {
            shard: node.shard(&config),
            node,
            config,
            is_replicating: true,
            accepts_appends: true,
            wall_ms: 1_000_000,
            events: Vec::new(),
            markers: Vec::new(),
            waiting: Vec::new(),
            log: Vec::new(),
            high_watermark: 0,
            uncommitted: Vec::new(),
            image: Image::default(),
            now: Moment::default(),
            requests: 0,
        };
        driver.decide(TransactionShard::become_leader);
        driver
    }
}

impl Driver {
    /// Stores an id in the state Empty, with a timeout of 60 s.
    pub(super) fn store(&mut self, id: &str, epoch: i16) -> Producer {
        let producer = Producer { id: self.node.producer_id().unwrap(), epoch };
        let records =
            vec![record::encode(id, Some(&TransactionMetadata::empty(producer, 60_000, self.wall_ms)))];
        self.decide(|_, _| Output { records, ..Output::default() });
        producer
    }

    pub(super) fn send(&mut self, request: Request) -> RequestId {
        self.requests += 1;
        let id = RequestId(self.requests);
        self.waiting.push(id);
        self.decide(|shard, context| shard.handle(id, request, context));
        id
    }

    pub(super) fn cancel(&mut self, id: RequestId) {
        self.waiting.retain(|waiting| *waiting != id);
        self.decide(|shard, context| shard.cancel(id, context));
    }

    pub(super) fn acknowledge_markers(&mut self) {
        for markers in std::mem::take(&mut self.markers) {
            self.decide(|shard, context| shard.markers_written(&markers, context));
        }
    }

    pub(super) fn pass(&mut self, duration: Duration) {
        let end = self.now.plus(duration);
        for _ in 0..10_000 {
            let deadline = self.shard.next_deadline().unwrap();
            let next = deadline.clamp(self.now, end);
            self.wall_ms += i64::try_from(next.since(self.now).as_millis()).unwrap();
            self.now = next;
            if deadline > end {
                return;
            }
            self.decide(TransactionShard::expire);
        }
        panic!("a timeout repeats without end");
    }

    /// A node with a compacted log becomes the coordinator.
    pub(super) fn fail_over(&mut self, has_uncommitted_records: bool) {
        self.events
            .extend(self.waiting.drain(..).map(|id| Event::Response(id, Err(ErrorCode::NOT_COORDINATOR))));
        self.uncommitted.clear();
        self.markers.clear();
        if !has_uncommitted_records {
            self.log.truncate(self.high_watermark);
        }
        self.shard = self.replay_compacted();
        self.decide(TransactionShard::become_leader);
    }

    /// Ends the leader epoch of the node that [`Self::fail_over`] or [`Self::elect`] makes the coordinator again.
    pub(super) fn resign(&mut self) {
        self.shard.resign();
    }

    /// Applies a copy of the last record, as if another coordinator had written it.
    pub(super) fn follow(&mut self) {
        let record = self.log.last().unwrap().clone();
        self.shard.apply(Offset(self.log.len().try_into().unwrap()), &record).unwrap();
        self.log.push(record);
    }

    pub(super) fn elect(&mut self) {
        self.decide(TransactionShard::become_leader);
    }

    pub(super) fn check_replay(&self) {
        assert_eq!(self.replay_compacted().table, self.shard.table);
    }

    /// Advances the high watermark, unless replication has stopped, and releases the events below it.
    pub(super) fn replicate(&mut self) {
        if self.is_replicating {
            self.high_watermark = self.log.len();
        }
        for (_, event) in self.uncommitted.extract_if(.., |(end, _)| *end <= self.high_watermark) {
            match &event {
                Event::Markers(markers) => self.markers.push(markers.clone()),
                Event::Response(id, _) => {
                    assert_eq!(self.waiting.extract_if(.., |waiting| waiting == id).count(), 1)
                }
                Event::Appended(_) => {}
            }
            self.events.push(event);
        }
    }

    fn replay_compacted(&self) -> TransactionShard {
        let mut shard = self.node.shard(&self.config);
        let newest: BTreeMap<_, _> =
            (0..).zip(&self.log).map(|(offset, record)| (&record.key, (offset, record))).collect();
        for (offset, record) in newest.into_values() {
            shard.apply(Offset(offset), record).unwrap();
        }
        shard
    }

    fn decide(&mut self, decision: impl FnOnce(&mut TransactionShard, &Context<'_>) -> Output<Response>) {
        let context =
            Context { now: self.now, wall_ms: self.wall_ms, image: &self.image, rng: &Rng::seeded(1) };
        let Output { records, depends_on, mut responses, mut reads, .. } =
            decision(&mut self.shard, &context);
        if !records.is_empty() && !self.accepts_appends {
            responses.extend(self.shard.append_failed(&records, &context).responses);
            reads.extend(responses.drain(..).map(|(id, _)| (id, Err(ErrorCode::COORDINATOR_NOT_AVAILABLE))));
        } else if !records.is_empty() {
            assert_eq!(depends_on, None);
            for record in &records {
                self.shard.apply(Offset(self.log.len().try_into().unwrap()), record).unwrap();
                self.log.push(record.clone());
            }
            self.events.push(Event::Appended(records));
        }
        let end = depends_on.map_or(self.log.len(), |end| end.0.try_into().unwrap());
        for (end, responses) in [(0, reads), (end, responses)] {
            self.uncommitted
                .extend(responses.into_iter().map(|(id, response)| (end, Event::Response(id, response))));
        }
        self.uncommitted.extend(
            self.shard.take_markers().into_iter().map(|markers| (self.log.len(), Event::Markers(markers))),
        );
        self.replicate();
    }
}
