//! The task that fetches from one broker of a source. It holds two responses at most: one is appended while the next arrives.
//!
//! A second connection verifies new partitions. It then takes the place of the first, unless that responds soon, because a
//! broker serves no request behind a long poll.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use quorate_protocol::{
    client::Client,
    errors::ErrorCode,
    fetch::FetchRequest,
    fetch_response::{FetchResponse, FetchedPartition},
};

use super::{
    append::{self, Failure, Received, Results},
    fetcher::{LinkHandle, LinkUpdate, Located, MirrorFetcher},
    partition::{Contact, LedPartition},
    session::{Member, Session},
    uncommitted::Uncommitted,
    verifier::{self, Verified},
};
use crate::{
    broker::mirror_source::SourceError,
    ids::{NodeId, TopicId},
    metadata::{configs::keys, mirror::events::MirrorEvent},
    partition::mirror::{
        batches::{self, Fetched},
        location,
    },
    runtime::Moment,
};

const POLL_WAIT: Duration = Duration::from_millis(500);
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for which new partitions wait for the response to a long poll.
const JOIN_WAIT: Duration = Duration::from_millis(20);
/// The shortest time between polls without records.
const EMPTY_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// After a pause of this length, a session with names first checks the ids of its topics.
const UNCHECKED_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The task ends after this time without a partition.
const IDLE_TIME: Duration = Duration::from_secs(10);
/// Limits the time from the first verification of a group of partitions to their first fetch.
const VERIFIED_TOGETHER_MAX: usize = 2000;

/// A partition has one response in flight, so this size allows 500 MB/s at a round trip of 30 ms. It fits a buffer of 16 MiB.
const RESPONSE_BYTES_MAX: usize = 15 << 20;
const RESPONSE_BYTES_MIN: usize = 256 << 10;
/// The links of a mirror share this size.
const RESPONSES_BYTES_MAX: usize = 48 << 20;
/// On a slow network, and with a throttle, a response does not grow beyond the bytes of this time.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(1);
/// The uncommitted bytes, in responses of the largest size.
const UNCOMMITTED_RESPONSES_MAX: usize = 4;

type Pending<T> = Option<BoxFuture<'static, T>>;

struct Link {
    fetcher: Arc<MirrorFetcher>,
    broker: NodeId,
    handle: Arc<LinkHandle>,
    unverified: Vec<Located>,
    verifying: Pending<Verified>,
    /// The connection of the last verification.
    spare: Option<Client>,
    /// Verified partitions, which the next request adds, and the time at which they stop waiting for a long poll.
    joining: Vec<Member>,
    join_at: Moment,
    client: Option<Client>,
    session: Session,
    fetching: Pending<Result<FetchResponse, SourceError>>,
    requested_at: Moment,
    /// A response that waits for the append of the one before.
    response: Option<FetchResponse>,
    appending: Pending<Option<Results>>,
    uncommitted: Uncommitted,
    not_before: Moment,
    response_bytes: usize,
    /// The last response was about full, so the next request is no long poll.
    has_backlog: bool,
}

pub(super) async fn run(fetcher: Arc<MirrorFetcher>, broker: NodeId, handle: Arc<LinkHandle>) {
    let mut link = Link {
        uncommitted: Uncommitted::new(fetcher.node.value(keys::REPLICA_LAG_TIME_MAX_MS)),
        fetcher,
        broker,
        handle,
        unverified: Vec::new(),
        verifying: None,
        spare: None,
        joining: Vec::new(),
        join_at: Moment::default(),
        client: None,
        session: Session::default(),
        fetching: None,
        requested_at: Moment::default(),
        response: None,
        appending: None,
        not_before: Moment::default(),
        response_bytes: 4 * RESPONSE_BYTES_MIN,
        has_backlog: false,
    };
    link.run().await;
    link.fetcher.links.lock().remove(&broker);
}

impl Link {
    async fn run(&mut self) {
        let clock = self.fetcher.node.runtime.clock.clone();
        loop {
            let now = clock.now();
            self.begin_append();
            for partition in self.uncommitted.update(now) {
                self.fail(partition, Failure::Retry(verifier::UNCOMMITTED.to_owned()));
            }
            if self.session.is_empty() && self.fetching.is_some() {
                self.disconnect();
            }
            self.replace_poll(now);
            self.begin_verification();
            let has_partitions = !self.session.is_empty() || !self.joining.is_empty();
            let is_ready = has_partitions && self.fetching.is_none() && self.response.is_none();
            let is_full =
                is_ready && self.uncommitted.is_full(UNCOMMITTED_RESPONSES_MAX * self.bytes_max(), now);
            if is_ready && !is_full && now >= self.not_before {
                self.begin_fetch(now);
            }
            let is_idle = !has_partitions && self.verifying.is_none() && self.appending.is_none();
            let timers = [self.not_before, self.join_at].into_iter().filter(|at| *at > now).min();
            let wake_at = if is_idle { Some(now.plus(IDLE_TIME)) } else { timers };
            tokio::select! { biased;
                updates = self.handle.updates.take() => self.update(updates),
                verified = finish(&mut self.verifying) => self.join(verified),
                results = finish(&mut self.appending) => self.complete_append(results.unwrap_or_default()),
                response = finish(&mut self.fetching) => self.receive(response),
                () = self.uncommitted.changed(&clock), if is_full => {}
                () = clock.sleep_until(wake_at.unwrap_or_default()), if wake_at.is_some() => if is_idle { return },
            }
        }
    }

    fn update(&mut self, updates: Vec<LinkUpdate>) {
        for update in updates {
            match update {
                LinkUpdate::Add(located) => self.unverified.push(located),
                LinkUpdate::Release(partition) => {
                    self.fail(partition, Failure::Retry("the source has another leader".to_owned()));
                }
            }
        }
    }

    fn begin_verification(&mut self) {
        // The spare connection is kept for the partitions that wait for a long poll.
        let is_spare_needed = !self.joining.is_empty() && self.fetcher.now() < self.join_at;
        if self.verifying.is_none() && !self.unverified.is_empty() && !is_spare_needed {
            let located = self.unverified.drain(..self.unverified.len().min(VERIFIED_TOGETHER_MAX)).collect();
            let spare = self.spare.take().filter(|client| !client.is_closed());
            self.verifying =
                Some(Box::pin(verifier::verify(self.fetcher.clone(), self.broker, spare, located)));
        }
    }

    fn join(&mut self, Verified { client, members }: Verified) {
        self.spare = client;
        if members.is_empty() {
            return;
        }
        if self.session.is_empty() && self.joining.is_empty() {
            self.session.close();
            (self.client, self.fetching, self.response) = (self.spare.take(), None, None);
        }
        self.joining.extend(members);
        self.join_at = self.fetcher.now().plus(JOIN_WAIT);
    }

    /// Continues the session on the spare connection. The broker has responded just before the poll, so it is the same process.
    fn replace_poll(&mut self, now: Moment) {
        let is_polling =
            self.fetching.is_some() && !self.has_backlog && now.since(self.requested_at) < POLL_WAIT;
        if is_polling && !self.joining.is_empty() && now >= self.join_at && self.spare.is_some() {
            (self.client, self.fetching) = (self.spare.take(), None);
            self.session.reset();
        }
    }

    fn begin_fetch(&mut self, now: Moment) {
        let Some(client) = self.client.clone() else { return };
        // New partitions count as verified from their first response on.
        let wait = if self.joining.is_empty() { POLL_WAIT } else { Duration::ZERO };
        let is_paused = !self.session.is_empty()
            && now.since(self.handle.contact.lock().responded_at) > UNCHECKED_PAUSE_MAX;
        if !self.joining.is_empty() {
            self.spare = None;
        }
        for member in self.joining.drain(..).filter(|member| !member.partition.is_ended()) {
            self.session.add(member, &client);
        }
        let request = FetchRequest {
            max_wait_ms: wait.as_millis() as i32,
            min_bytes: 1,
            max_bytes: self.request_bytes() as i32,
            ..self.session.request()
        };
        let ids = self
            .session
            .is_by_name()
            .then(|| if is_paused { self.session.topic_ids() } else { BTreeMap::new() });
        self.fetching = Some(Box::pin(fetch(self.fetcher.clone(), client, request, ids)));
        self.requested_at = now;
    }

    fn bytes_max(&self) -> usize {
        (RESPONSES_BYTES_MAX / self.fetcher.links.lock().len().max(1))
            .clamp(RESPONSE_BYTES_MIN, RESPONSE_BYTES_MAX)
    }

    fn request_bytes(&self) -> usize {
        let share = |rate: u64| (rate / 4 / self.fetcher.links.lock().len().max(1) as u64).max(1) as usize;
        self.response_bytes.min(self.bytes_max()).min(self.throttle().map_or(usize::MAX, share))
    }

    fn throttle(&self) -> Option<u64> {
        self.fetcher.mirror().map(|mirror| mirror.spec.throttle).filter(|rate| *rate > 0)
    }

    fn receive(&mut self, response: Result<FetchResponse, SourceError>) {
        let response = match response {
            Ok(response) => response,
            Err(error) => return self.fail_all(&error),
        };
        match response.error {
            ErrorCode::NONE => self.session.responded(response.session_id),
            // The source has evicted the session.
            _ if self.session.is_open() => return self.session.reset(),
            error => return self.fail_all(&SourceError::Code(error)),
        }
        let (now, bytes) =
            (self.fetcher.now(), response.partitions.iter().map(|fetched| fetched.records.len()).sum());
        self.has_backlog = bytes >= self.request_bytes() / 2;
        if self.has_backlog {
            let growth = RESPONSE_TIME_MAX.div_duration_f64(now.since(self.requested_at)).min(4.0);
            self.response_bytes =
                ((bytes as f64 * growth) as usize).clamp(RESPONSE_BYTES_MIN, RESPONSE_BYTES_MAX);
        }
        self.not_before = now.plus(verifier::throttle_time(response.throttle_ms));
        if bytes == 0 {
            self.not_before = self.not_before.max(self.requested_at.plus(EMPTY_POLL_INTERVAL));
        } else if let Some(rate) = self.throttle() {
            let mut limiter = self.fetcher.throttle.lock();
            limiter.set_bytes_per_second(rate as f64);
            limiter.refill(now).record(bytes);
            self.not_before = self.not_before.max(limiter.repaid_at());
        }
        // A throttled response omits the partitions whatever their state.
        self.response =
            Some(response).filter(|response| response.throttle_ms <= 0 || !response.partitions.is_empty());
    }

    fn begin_append(&mut self) {
        let Some(response) = self.response.take_if(|_| self.appending.is_none()) else { return };
        let busy = response.partitions.iter().filter(|fetched| !fetched.records.is_empty()).count();
        let (share, mut is_first) = (self.bytes_max() / busy.max(1), true);
        let (mut received, mut failures) = (Vec::new(), Vec::new());
        for fetched in &response.partitions {
            if let Some(partition) = self.session.member(fetched).map(|member| member.partition.clone()) {
                match self.read(fetched, is_first, share) {
                    Ok(read) => received.extend(read),
                    Err(failure) => failures.push((partition, failure)),
                }
            }
            is_first &= fetched.records.is_empty();
        }
        // Before the contact, which does not count for these.
        self.complete_append(Results { failures, ..Results::default() });
        *self.handle.contact.lock() =
            Contact { requested_at: self.requested_at, responded_at: self.fetcher.now() };
        if !received.is_empty() {
            let (fetcher, tasks) = (self.fetcher.clone(), self.fetcher.tasks.clone());
            let work = move || append::append_all(&fetcher, received);
            self.appending = Some(Box::pin(async move { tasks.run_blocking(work).await }));
        }
    }

    /// Records the state of the source, and moves the partition behind the batches that are to be appended.
    fn read(
        &mut self,
        fetched: &FetchedPartition,
        is_first: bool,
        share: usize,
    ) -> Result<Option<Received>, Failure> {
        let Some(member) = self.session.member(fetched) else { return Ok(None) };
        let (partition, offset) = (member.partition.clone(), member.offset);
        if !fetched.error.is_none() {
            return Err(Failure::Retry(location::describe(fetched.error)));
        }
        if fetched.diverging.is_some() {
            return Err(Failure::Retry("the source reports a diverging leader epoch".to_owned()));
        }
        let mut records = fetched.records.to_bytes().unwrap_or_default();
        let (leader_epoch, high_watermark) = (member.leader.epoch, fetched.high_watermark);
        let scanned = batches::scan(&records, Fetched { offset, leader_epoch, high_watermark, is_first });
        let scanned = scanned.map_err(|halt| Failure::Invalid(offset, halt))?;
        let mut status = partition.status.lock();
        // A topic that existed here may have the only records from before the source's first one, if that began with `--from`.
        // It keeps them until the source deletes records.
        let keeps_start = partition.leadership.followed_ms.is_some()
            && fetched.log_start <= *status.first_source_start.get_or_insert(fetched.log_start);
        // A log start offset beyond the fetch offset comes with an error.
        let source_start = if keeps_start { member.log_start } else { fetched.log_start.min(offset) };
        let has_work = scanned.is_some() || source_start > member.log_start;
        member.log_start = member.log_start.max(source_start);

        let source_end =
            scanned.map_or(high_watermark, |scanned| high_watermark.max(scanned.last.next_offset()));
        let gained = status
            .settle()
            .source_end
            .replace(source_end)
            .map_or(0, |before| source_end.0.wrapping_sub(before.0));
        status.session.get_or_insert_with(|| self.handle.contact.clone());
        status.is_first_start = Some(false);
        if !has_work {
            status.succeed();
        }
        drop(status);
        let mut counts = self.fetcher.counts.lock();
        counts.lag_decrease = counts.lag_decrease.wrapping_sub(gained);
        scanned.iter().for_each(|scanned| self.session.advance(&partition, scanned, share));
        records.truncate(scanned.map_or(0, |scanned| scanned.bytes));
        let requested_at = self.requested_at;
        Ok(has_work.then_some(Received { partition, offset, records, scanned, source_start, requested_at }))
    }

    fn complete_append(&mut self, Results { appends, failures }: Results) {
        let now = self.fetcher.now();
        appends.into_iter().for_each(|append| self.uncommitted.push(append, now));
        let mut keeps_connection = true;
        for (partition, failure) in failures {
            keeps_connection &= self.fail(partition, failure);
        }
        if !keeps_connection {
            self.fail_all(&SourceError::Connection(
                "a connection is replaced after an invalid batch".to_owned(),
            ));
        }
    }

    /// Takes a partition from the session. Returns false if the connection has to be replaced.
    fn fail(&mut self, partition: Arc<LedPartition>, failure: Failure) -> bool {
        match failure {
            _ if !self.session.remove(&partition) => {}
            Failure::Retry(error) => self.fetcher.retry(partition, error),
            Failure::Invalid(offset, halt) => return self.fetcher.reject(partition, offset, halt),
            Failure::Halt(halt) => self.fetcher.report(partition, MirrorEvent::Halted(halt)),
        }
        true
    }

    fn fail_all(&mut self, error: &SourceError) {
        let mut partitions = self.session.close();
        if matches!(error, SourceError::Oversized { .. }) {
            partitions.iter().for_each(|partition| partition.status.lock().may_be_oversized = true);
        }
        partitions.extend(self.joining.drain(..).map(|member| member.partition));
        (self.client, self.spare, self.fetching, self.response) = (None, None, None, None);
        self.fetcher.retry_all(partitions, error);
    }

    /// Abandons the request of a session without partitions. Its broker may never respond.
    fn disconnect(&mut self) {
        self.session.close();
        (self.client, self.fetching) = (None, None);
        if !self.joining.is_empty() {
            self.client = self.spare.take();
        }
        if self.client.is_none() {
            let joining = self.joining.drain(..);
            joining.for_each(|member| self.fetcher.retry(member.partition, "the connection was closed"));
        }
    }
}

/// `topic_ids` is set for a session with names: the ids that its topics must still have.
async fn fetch(
    fetcher: Arc<MirrorFetcher>,
    client: Client,
    request: FetchRequest,
    topic_ids: Option<BTreeMap<String, TopicId>>,
) -> Result<FetchResponse, SourceError> {
    let source = &fetcher.source;
    let Some(ids) = topic_ids else {
        return source.check(&client, client.fetch(&request, FETCH_TIMEOUT).await);
    };
    if !ids.is_empty() {
        let names: Vec<String> = ids.keys().cloned().collect();
        let topics = source.metadata_from(client.clone(), Some(&names)).await?.topics;
        if ids.iter().any(|(name, id)| topics.get(name).and_then(|topic| topic.id) != Some(*id)) {
            return Err(SourceError::Code(ErrorCode::INCONSISTENT_TOPIC_ID));
        }
    }
    source.check(&client, client.fetch_by_name(&request, FETCH_TIMEOUT).await)
}

/// Waits for the future, if there is one, and removes it. Cancel safe.
async fn finish<T>(pending: &mut Pending<T>) -> T {
    let Some(future) = pending else { return std::future::pending().await };
    let output = future.await;
    *pending = None;
    output
}
