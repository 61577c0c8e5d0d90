//! Metrics of requests, and of the memory and the sessions that they use.

use std::{collections::BTreeMap, fmt};

use prometheus_client::encoding::DescriptorEncoder;
use quorate_core::{handler::HandlerMetrics, metrics::ApiSnapshot, protocol::apis::ApiKey};

use super::{
    Sample,
    encoding::{counter, counters, gauge, gauges},
    latency,
};

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, sample: &Sample) -> fmt::Result {
    encode_counts(encoder, &sample.handlers.apis)?;
    let help =
        "Time from a received request until its response is ready, in the last minute, in milliseconds";
    let quantiles = latency::quantiles("request", &sample.latencies.requests);
    gauges(encoder, "kafka_network_requestmetrics_totaltimems", help, quantiles)?;
    let help = "Time in which Produce and Fetch are handled before they wait, in milliseconds";
    let quantiles = latency::quantiles("request", &sample.latencies.local);
    gauges(encoder, "kafka_network_requestmetrics_localtimems", help, quantiles)?;
    let help =
        "Wait of Produce for syncs and replicas, and of Fetch for new records or the disk, in milliseconds";
    let quantiles = latency::quantiles("request", &sample.latencies.remote);
    gauges(encoder, "kafka_network_requestmetrics_remotetimems", help, quantiles)?;
    let help = "Time to write a response of Produce or Fetch to its socket, in milliseconds";
    let quantiles = latency::quantiles("request", &sample.latencies.sends);
    gauges(encoder, "kafka_network_requestmetrics_responsesendtimems", help, quantiles)?;
    encode_queues(encoder, &sample.handlers)?;
    let name = "kafka_server_fetchsessioncache_incrementalfetchsessionevictions";
    counter(
        encoder,
        name,
        "Fetch sessions that were closed to make room for others",
        sample.session_evictions,
    )?;
    let throttled = sample.throttled.iter().map(|(quota, seconds)| ([("quota", *quota)], *seconds));
    counters(
        encoder,
        "quorate_quota_throttle_seconds",
        "Throttle times that quotas have imposed on connections",
        throttled,
    )?;
    let budgets =
        || sample.handlers.memory.iter().copied().chain([("client_telemetry", sample.telemetry.memory)]);
    let used = budgets().map(|(name, usage)| ([("budget", name)], usage.used));
    gauges(encoder, "quorate_memory_used_bytes", "Used part of a memory budget", used)?;
    let limits = budgets().map(|(name, usage)| ([("budget", name)], usage.limit));
    gauges(encoder, "quorate_memory_limit_bytes", "Size of a memory budget", limits)
}

fn encode_counts(encoder: &mut DescriptorEncoder<'_>, apis: &[ApiSnapshot]) -> fmt::Result {
    let (mut requests, mut errors) = (Vec::new(), BTreeMap::<_, u64>::new());
    for api in apis {
        for (version, count) in &api.by_version {
            requests.push(([("request", request_name(api)), ("version", version.to_string())], *count));
        }
        // As in Kafka, consumers and followers share the errors of `Fetch`.
        for (code, count) in &api.by_error {
            *errors.entry([("request", api_name(api.key)), ("error", code.to_string())]).or_default() +=
                count;
        }
    }
    counters(encoder, "kafka_network_requestmetrics_requests", "Received requests", requests)?;
    let help = "Error codes other than NONE in responses: one for each partition, group or other resource";
    counters(encoder, "kafka_network_requestmetrics_errors", help, errors)
}

fn encode_queues(encoder: &mut DescriptorEncoder<'_>, handlers: &HandlerMetrics) -> fmt::Result {
    let in_progress = handlers.apis.iter().map(|api| ([("request", request_name(api))], api.in_progress));
    gauges(encoder, "quorate_requests_in_progress", "Requests whose response is not ready", in_progress)?;
    let waiting = [ApiKey::PRODUCE, ApiKey::FETCH].map(|key| {
        let counts = handlers.apis.iter().filter(|api| api.key == key).map(|api| api.in_progress);
        ([("delayedOperation", api_name(key))], counts.sum::<usize>())
    });
    let help = "Produce requests that wait for replicas or a sync, and Fetch requests that wait for records";
    gauges(encoder, "kafka_server_delayedoperationpurgatory_purgatorysize", help, waiting)?;
    for (name, help, value) in [
        ("sessions", "Cached fetch sessions", handlers.fetch_sessions),
        ("partitionscached", "Partitions in cached fetch sessions", handlers.fetch_session_partitions),
    ] {
        gauge(encoder, &format!("kafka_server_fetchsessioncache_numincrementalfetch{name}"), help, value)?;
    }
    Ok(())
}

/// The value of the label `request`.
pub(super) fn request_name(api: &ApiSnapshot) -> String {
    match api.key {
        ApiKey::FETCH if api.is_follower_fetch => "FetchFollower".to_owned(),
        ApiKey::FETCH => "FetchConsumer".to_owned(),
        key => api_name(key),
    }
}

/// Kafka's name of an API: `ListOffsets` for `LIST_OFFSETS`.
fn api_name(key: ApiKey) -> String {
    let constant = key.to_string();
    let words = constant.split('_').filter_map(|word| word.split_at_checked(1));
    words.map(|(initial, rest)| initial.to_owned() + &rest.to_ascii_lowercase()).collect()
}
