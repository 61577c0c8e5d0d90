//! GetTelemetrySubscriptions and PushTelemetry (KIP-714). As on a Kafka broker without a plug-in, both are served while
//! telemetry is disabled, but ApiVersions omits them and nothing is exported.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
        PushTelemetryResponse, text,
    },
    compression::Codec,
};
use uuid::Uuid;

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, Request, Response},
};
use crate::telemetry::{ClientAttributes, ClientSeries, TelemetryStatus};

pub(super) const SUBSCRIBE_API: Declaration<Handler> = Declaration {
    key: ApiKey::GET_TELEMETRY_SUBSCRIPTIONS,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Open,
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Immediate(subscribe),
};

pub(super) const PUSH_API: Declaration<Handler> = Declaration {
    key: ApiKey::PUSH_TELEMETRY,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Open,
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Immediate(push),
};

/// In Kafka's order of preference.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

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

fn subscribe(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: &Request,
) -> Result<Response, CloseReason> {
    let Handlers { broker, telemetry, .. } = handlers;
    let requested = request.decode::<GetTelemetrySubscriptionsRequest>()?.client_instance_id;
    let instance = if requested.is_nil() { broker.runtime.rng.uuid() } else { requested };
    let subscription = telemetry.subscription(broker, &attributes(instance, context, &request.client_id()));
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

fn push(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: &Request,
) -> Result<Response, CloseReason> {
    let pushed: PushTelemetryRequest = request.decode()?;
    let client_id = request.client_id();
    let client = attributes(pushed.client_instance_id, context, &client_id);
    let error = handlers.telemetry.receive(&handlers.broker, &client, &pushed).err().unwrap_or_default();
    Ok(request.respond(&PushTelemetryResponse::default().with_error_code(error.0)))
}

fn attributes<'a>(
    instance: Uuid,
    context: &'a ConnectionContext,
    client_id: &'a str,
) -> ClientAttributes<'a> {
    let software = context.software.get().map(|(name, version)| (name.as_str(), version.as_str()));
    let (software_name, software_version) = software.unwrap_or(("unknown", "unknown"));
    ClientAttributes { instance, client_id, software_name, software_version, source: context.peer }
}
