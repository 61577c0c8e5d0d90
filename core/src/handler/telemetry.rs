//! GetTelemetrySubscriptions and PushTelemetry (KIP-714). As on a Kafka broker without a plug-in, both are served while
//! telemetry is disabled, but ApiVersions omits them and nothing is exported.

use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use uuid::Uuid;

use super::{
    Handlers,
    request::{CloseReason, ConnectionContext, Request, Response},
};
use crate::{
    broker::Broker,
    protocol::{
        apis::ApiKey,
        bodies::{
            GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
            PushTelemetryResponse, text,
        },
        compression::Codec,
        errors::ErrorCode,
    },
    telemetry::{
        self, ClientAttributes, ClientSeries, ClientSubscription, Instances, Push, Subscriptions,
        TelemetryStatus,
    },
};

/// In Kafka's order of preference.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

/// The telemetry state of a broker.
pub(super) struct Telemetry {
    is_enabled: bool,
    push_bytes_max: usize,
    subscriptions: ArcSwap<Subscriptions>,
    instances: Mutex<Instances>,
}

impl Telemetry {
    pub(super) fn new(broker: &Broker) -> Self {
        // The table of configs has a default for each.
        let bytes = |name| broker.numeric_setting(name).unwrap_or_default();
        let enable = broker.setting("quorate.telemetry.enable");
        Self {
            is_enabled: enable.is_some_and(|text| text.eq_ignore_ascii_case("true")),
            push_bytes_max: bytes("telemetry.max.bytes"),
            subscriptions: ArcSwap::default(),
            instances: Mutex::new(Instances::new(bytes("quorate.telemetry.memory.bytes"))),
        }
    }

    /// True if ApiVersions omits the API, because telemetry is disabled.
    pub(super) fn hides(&self, key: ApiKey) -> bool {
        !self.is_enabled && is_telemetry(key)
    }

    fn subscription(&self, broker: &Broker, client: &ClientAttributes<'_>) -> ClientSubscription {
        let (image, mut subscriptions) = (broker.image(), self.subscriptions.load_full());
        if !subscriptions.is_current(&image) {
            subscriptions = Arc::new(Subscriptions::of(&image));
            self.subscriptions.store(subscriptions.clone());
        }
        subscriptions.for_client(client)
    }

    fn receive(
        &self,
        broker: &Broker,
        client: &ClientAttributes<'_>,
        pushed: &PushTelemetryRequest,
    ) -> Result<(), ErrorCode> {
        let subscription = self.subscription(broker, client);
        let push = Push {
            instance: client.instance,
            subscription_id: pushed.subscription_id,
            is_terminating: pushed.terminating,
            compression_type: pushed.compression_type,
        };
        let codec = self.instances.lock().admit(push, &subscription, broker.runtime.clock.now())?;
        let decoded = if pushed.metrics.len() > self.push_bytes_max {
            Err(ErrorCode::TELEMETRY_TOO_LARGE)
        } else if pushed.metrics.is_empty() || !self.is_enabled {
            Ok(ClientSeries::default())
        } else {
            telemetry::decode(codec, &pushed.metrics, self.push_bytes_max, client, &subscription)
        };
        let error = decoded.as_ref().err().copied();
        // The gauges of the previous push are stale after an error too.
        self.instances.lock().store(client.instance, decoded.unwrap_or_default());
        error.map_or(Ok(()), Err)
    }
}

impl Handlers {
    /// The last push of each client instance; `None` if telemetry is disabled.
    #[must_use]
    pub fn client_series(&self) -> Option<Vec<Arc<ClientSeries>>> {
        let now = self.broker.runtime.clock.now();
        self.telemetry.is_enabled.then(|| self.telemetry.instances.lock().series(now))
    }

    /// The metrics of the cache of client instances.
    #[must_use]
    pub fn telemetry_status(&self) -> TelemetryStatus {
        self.telemetry.instances.lock().status(self.broker.runtime.clock.now())
    }
}

pub(super) fn is_telemetry(key: ApiKey) -> bool {
    matches!(key, ApiKey::GET_TELEMETRY_SUBSCRIPTIONS | ApiKey::PUSH_TELEMETRY)
}

pub(super) fn subscribe(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: &Request,
) -> Result<Response, CloseReason> {
    let Handlers { broker, telemetry, .. } = handlers;
    let requested = request.decode::<GetTelemetrySubscriptionsRequest>()?.client_instance_id;
    let instance = if requested.is_nil() { broker.runtime.rng.uuid() } else { requested };
    let subscription = telemetry.subscription(broker, &attributes(instance, context, request));
    let admitted = telemetry.instances.lock().subscribe(instance, &subscription, broker.runtime.clock.now());
    let response = match admitted {
        Err(error) => GetTelemetrySubscriptionsResponse::default().with_error_code(error.0),
        Ok(()) => GetTelemetrySubscriptionsResponse::default()
            .with_client_instance_id(instance)
            .with_subscription_id(subscription.id)
            .with_accepted_compression_types(CODECS.map(|codec| codec.id() as i8).to_vec())
            .with_push_interval_ms(i32::try_from(subscription.interval.as_millis()).unwrap_or(i32::MAX))
            .with_telemetry_max_bytes(i32::try_from(telemetry.push_bytes_max).unwrap_or(i32::MAX))
            // Kafka requests deltas. A cumulative sum is a counter of Prometheus, and survives a lost push.
            .with_delta_temporality(false)
            .with_requested_metrics(subscription.prefixes.into_iter().map(text).collect()),
    };
    Ok(request.respond(&response))
}

pub(super) fn push(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: &Request,
) -> Result<Response, CloseReason> {
    let pushed: PushTelemetryRequest = request.decode()?;
    let client = attributes(pushed.client_instance_id, context, request);
    let error = handlers.telemetry.receive(&handlers.broker, &client, &pushed).err().unwrap_or_default();
    Ok(request.respond(&PushTelemetryResponse::default().with_error_code(error.0)))
}

fn attributes<'a>(
    instance: Uuid,
    context: &'a ConnectionContext,
    request: &'a Request,
) -> ClientAttributes<'a> {
    let software = context.software.get().map(|(name, version)| (name.as_str(), version.as_str()));
    let (software_name, software_version) = software.unwrap_or(("unknown", "unknown"));
    let client_id = request.client_id.as_deref().unwrap_or_default();
    ClientAttributes { instance, client_id, software_name, software_version, source: context.peer }
}
