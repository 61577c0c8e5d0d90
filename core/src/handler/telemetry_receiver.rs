//! Holds the subscriptions and the metrics that clients have pushed (KIP-714).

use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use quorate_protocol::{apis::ApiKey, bodies::PushTelemetryRequest, errors::ErrorCode};

use crate::{
    broker::{Broker, settings::TelemetrySettings},
    telemetry::{self, ClientAttributes, ClientSeries, ClientSubscription, Instances, Push, Subscriptions},
};

/// The telemetry state of a broker.
pub(super) struct Telemetry {
    pub(super) is_enabled: bool,
    pub(super) push_bytes_max: usize,
    subscriptions: ArcSwap<Subscriptions>,
    pub(super) instances: Mutex<Instances>,
}

impl Telemetry {
    pub(super) fn new(broker: &Broker) -> Self {
        let TelemetrySettings { is_enabled, push_bytes_max, memory_bytes } =
            broker.settings(TelemetrySettings::read);
        Self {
            is_enabled,
            push_bytes_max,
            subscriptions: ArcSwap::default(),
            instances: Mutex::new(Instances::new(memory_bytes)),
        }
    }

    /// True if ApiVersions omits the API, because telemetry is disabled.
    pub(super) fn hides(&self, key: ApiKey) -> bool {
        !self.is_enabled && matches!(key, ApiKey::GET_TELEMETRY_SUBSCRIPTIONS | ApiKey::PUSH_TELEMETRY)
    }

    pub(super) fn subscription(&self, broker: &Broker, client: &ClientAttributes<'_>) -> ClientSubscription {
        let (image, mut subscriptions) = (broker.image(), self.subscriptions.load_full());
        if !subscriptions.is_current(&image) {
            subscriptions = Arc::new(Subscriptions::of(&image));
            self.subscriptions.store(subscriptions.clone());
        }
        subscriptions.for_client(client)
    }

    pub(super) fn receive(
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
