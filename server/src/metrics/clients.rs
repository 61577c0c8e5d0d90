//! `/metrics/clients`: the metrics that clients have pushed (KIP-714).

use std::{collections::BTreeMap, fmt, sync::Arc};

use prometheus_client::{collector::Collector, encoding::DescriptorEncoder};
use quorate_core::telemetry::{ClientSeries, TelemetryStatus};

use super::encoding::{counter, counters, gauge, gauges};

#[derive(Debug)]
pub(super) struct ClientsPage(pub(super) Vec<Arc<ClientSeries>>);

impl Collector for ClientsPage {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        const HELP: &str = "Pushed by clients";
        let mut families: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for pushed in &self.0 {
            for ((name, labels), value) in &pushed.values {
                families
                    .entry(name)
                    .or_default()
                    .push(((pushed.client.as_slice(), labels.as_slice()), *value));
            }
        }
        families.into_iter().try_for_each(|(name, series)| match name.strip_suffix("_total") {
            Some(name) => counters(&mut encoder, name, HELP, series),
            None => gauges(&mut encoder, name, HELP, series),
        })
    }
}

/// Encodes the broker's own metrics about telemetry, for `/metrics`.
pub(super) fn encode_status(encoder: &mut DescriptorEncoder<'_>, status: TelemetryStatus) -> fmt::Result {
    let help = "Client instances that have recently sent telemetry requests";
    gauge(encoder, "kafka_server_client_metrics_instance_count", help, status.instances)?;
    let help = "Pushed series that exceeded a limit or had an unsupported type";
    counter(encoder, "quorate_telemetry_dropped_series", help, status.dropped_series)
}
