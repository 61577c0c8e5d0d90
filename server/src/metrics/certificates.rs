//! Metrics of the key and trust stores.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;

use super::encoding::gauges;
use crate::network::certificates::CertificateStatus;

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, listeners: &[CertificateStatus]) -> fmt::Result {
    let expiries = listeners.iter().flat_map(|CertificateStatus { listener, expiry, .. }| {
        let stores = [("key", expiry.key_store_ms), ("trust", expiry.trust_store_ms)].into_iter();
        stores
            .filter_map(|(store, ms)| Some(([("listener", listener.as_str()), ("store", store)], ms? / 1000)))
    });
    let help = "The time at which the first certificate of the store expires";
    gauges(encoder, "quorate_certificate_expiry_timestamp_seconds", help, expiries)?;
    let failed = listeners
        .iter()
        .map(|status| ([("listener", status.listener.as_str())], i64::from(status.error.is_some())));
    gauges(
        encoder,
        "quorate_certificate_reload_failed",
        "1 while changed certificates cannot be loaded",
        failed,
    )
}
