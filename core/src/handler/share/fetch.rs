//! ShareFetch (KIP-932, KIP-1206, KIP-1222): acknowledges records, and acquires further ones from the partitions of a session.
//!
//! A member that is alone in its partitions acquires while its acknowledgements are written. One of several acquires after the
//! write, so that the others can use its share of the lock limit meanwhile.

use std::sync::{Arc, atomic::Ordering};

use futures_util::future::OptionFuture;
use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{ShareFetchRequest, ShareFetchResponse},
    errors::ErrorCode,
    header::InternalFields,
    throttle_time::millis,
    topics::TopicRef,
};

use super::{
    acknowledgements::{Acknowledgements, Acknowledger},
    member,
    response::FetchResponse,
};
use crate::{
    broker::share::{
        SharePartitions,
        config::ShareConfig,
        fetch::{FetchLimits, ShareFetch},
        sessions::{FINAL_EPOCH, INITIAL_EPOCH, SESSION_PARTITIONS_MAX, SessionKey, SessionRequest},
    },
    handler::{
        handlers::{FETCH_BYTES_MAX, Handler, Handlers},
        partitions::{CurrentLeaders, find_replica, find_topic},
        request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
    },
    ids::{PartitionId, TopicId},
    partition::share::{AcquireMode, Demand},
    security::{authorizer::Operation, quota::Quota},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::SHARE_FETCH,
    versions: 1..=2,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Read on the group and on the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: ShareFetchRequest = request.decode()?;
    let fetching = Fetching::begin(handlers, context, &request, &requested);
    let request = request.without_body();
    Ok(match fetching {
        Ok(fetching) => PendingResponse::cancellable(async move { fetching.respond(&request).await }),
        // The client repeats the request at once.
        Err(error @ ErrorCode::SHARE_SESSION_LIMIT_REACHED) => {
            let (clock, deadline) =
                (handlers.broker.runtime.clock.clone(), handlers.deadline(requested.max_wait_ms));
            PendingResponse::cancellable(async move {
                clock.sleep_until(deadline).await;
                failed(&request, error)
            })
        }
        Err(error) => PendingResponse::Ready(failed(&request, error)),
    })
}

fn failed(request: &Request, error: ErrorCode) -> Response {
    request.respond(&ShareFetchResponse::default().with_error_code(error.0))
}

/// A request in progress.
struct Fetching {
    handlers: Arc<Handlers>,
    context: Arc<ConnectionContext>,
    config: ShareConfig,
    acknowledgements: Acknowledgements,
    /// `None` if the request only acknowledges.
    fetch: Option<ShareFetch>,
    /// `consumer_byte_rate`.
    quota: Option<Quota>,
}

impl Fetching {
    fn begin(
        handlers: &Arc<Handlers>,
        context: &Arc<ConnectionContext>,
        request: &Request,
        requested: &ShareFetchRequest,
    ) -> Result<Self, ErrorCode> {
        let ids = (requested.group_id.as_ref(), requested.member_id.as_ref());
        let (cache, key) = member::check(handlers, context, request, ids, &requested.topics)?;
        let (broker, caller, may_renew) = (&handlers.broker, &request.caller, requested.is_renew_ack);
        let quota = context.client_quotas(broker, &request.frame).and_then(|quotas| quotas.fetch.clone());
        let limits = limits(handlers, requested, quota.as_ref())?;
        let mut partitions = requested.topics.iter().flat_map(|topic| &topic.partitions);
        let has_acknowledgements = partitions.any(|partition| !partition.acknowledgement_batches.is_empty());
        if has_acknowledgements && requested.share_session_epoch == INITIAL_EPOCH {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let session = session(cache, context, key, requested)?;
        let (key, image) = (session.key(), &broker.image());
        let config = ShareConfig::of(broker, &key.group);
        let acknowledger = Acknowledger { cache, image, caller, key, config: &config, may_renew };
        let acknowledgements = if has_acknowledgements {
            acknowledger.begin(&requested.topics)
        } else {
            Acknowledgements::default()
        };
        let is_final = requested.share_session_epoch == FINAL_EPOCH;
        if is_final {
            cache.release(key);
        }
        let replica_of = |id: PartitionId| {
            find_replica(
                broker,
                find_topic(image, caller, Operation::Read, &TopicRef::Id(id.topic))?,
                id.index,
            )
        };
        let fetches = !is_final && !may_renew && !context.is_closed.load(Ordering::Relaxed);
        let fetch = fetches.then(|| ShareFetch::new(cache, session, config, limits, replica_of));
        Ok(Self {
            handlers: handlers.clone(),
            context: context.clone(),
            config,
            acknowledgements,
            fetch,
            quota,
        })
    }

    async fn respond(self, request: &Request) -> Response {
        let Self { handlers, context, config, acknowledgements, mut fetch, quota } = self;
        let is_contended = acknowledgements.is_contended();
        let early = OptionFuture::from(fetch.as_mut().filter(|_| !is_contended).map(ShareFetch::acquire));
        let (acknowledged, _) = futures_util::future::join(acknowledgements.complete(), early).await;
        if let Some(fetch) = &mut fetch {
            if is_contended {
                fetch.acquire().await;
            }
            fetch.wait().await;
            if !fetch.is_current() {
                return failed(request, ErrorCode::INVALID_SHARE_SESSION_EPOCH);
            }
        }
        let (bytes, now) = (fetch.as_ref().map_or(0, ShareFetch::bytes), handlers.broker.runtime.clock.now());
        // Records that exceed the quota are available again, to other members too.
        let (throttle, fetch) = match quota.map(|quota| quota.try_record(bytes as f64, now)).transpose() {
            Ok(throttle) => (throttle.unwrap_or_default(), fetch),
            Err(throttle) => (throttle, None),
        };
        let (fetched, image) =
            (fetch.map(ShareFetch::into_partitions).unwrap_or_default(), handlers.broker.image());
        let mut response =
            FetchResponse::new(fetched, acknowledged, CurrentLeaders::new(&image, &context.listener));
        response.body.throttle_time_ms = millis(throttle);
        response.body.acquisition_lock_timeout_ms = millis(config.rules.lock_duration);
        request.timer.count_errors(&response.body);
        let mut frame = request.begin_response(&InternalFields::default());
        response.body.encode_with_records(response.records, &mut frame, request.version);
        Response::Frame(frame)
    }
}

fn limits(
    handlers: &Handlers,
    requested: &ShareFetchRequest,
    quota: Option<&Quota>,
) -> Result<FetchLimits, ErrorCode> {
    let ShareFetchRequest { max_wait_ms, min_bytes, max_bytes, max_records, batch_size, .. } = *requested;
    // The renewed locks could expire while the request waits.
    if requested.is_renew_ack && [max_wait_ms, min_bytes, max_bytes, max_records] != [0; 4] {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let mode = match requested.share_acquire_mode {
        0 => AcquireMode::BatchOptimized,
        1 => AcquireMode::RecordLimit,
        _ => return Err(ErrorCode::INVALID_REQUEST),
    };
    let permitted = quota.map_or(FETCH_BYTES_MAX, |quota| (quota.burst() as usize).clamp(1, FETCH_BYTES_MAX));
    let bytes_max = usize::try_from(max_bytes).unwrap_or(0).min(handlers.limits.fetch_bytes).min(permitted);
    Ok(FetchLimits {
        demand: Demand { mode, records_max: max_records.into(), batch_size: batch_size.into() },
        bytes_min: usize::try_from(min_bytes).unwrap_or(0).min(bytes_max),
        bytes_max,
        deadline: handlers.deadline(max_wait_ms),
    })
}

/// Opens, continues or closes the session, and updates its partitions.
fn session(
    cache: &SharePartitions,
    context: &ConnectionContext,
    key: SessionKey,
    requested: &ShareFetchRequest,
) -> Result<SessionRequest, ErrorCode> {
    let is_initial = requested.share_session_epoch == INITIAL_EPOCH;
    let forgotten = requested.forgotten_topics_data.iter().filter(|_| !is_initial);
    if forgotten.clone().map(|topic| topic.partitions.len()).sum::<usize>() > 2 * SESSION_PARTITIONS_MAX {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let session = if is_initial {
        context.has_share_session.store(true, Ordering::Relaxed);
        cache.sessions.open(key, context.number)?
    } else {
        cache.sessions.resume(&key, requested.share_session_epoch)?
    };
    let id = |topic, index| PartitionId { topic: TopicId(topic), index };
    let added = requested.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |partition| id(topic.topic_id, partition.partition_index))
    });
    let forgotten =
        forgotten.flat_map(|topic| topic.partitions.iter().map(move |index| id(topic.topic_id, *index)));
    cache.sessions.update(&session, added, forgotten).inspect_err(|_| cache.release(session.key()))?;
    Ok(session)
}
