//! Metrics of authentication and authorization.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;

use super::encoding::{counter, counters};
use crate::audit::AuditCounts;

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, audit: &AuditCounts) -> fmt::Result {
    let listeners = || audit.logins.iter().map(|(name, counts)| ([("listener", name.as_str())], counts));
    counters(
        encoder,
        "kafka_server_socket_server_metrics_successful_authentication",
        "Logins with SASL or a certificate",
        listeners().map(|(label, counts)| (label, counts.successful)),
    )?;
    counters(
        encoder,
        "kafka_server_socket_server_metrics_successful_reauthentication",
        "Renewals of SASL sessions",
        listeners().map(|(label, counts)| (label, counts.reauthenticated)),
    )?;
    counters(
        encoder,
        "kafka_server_socket_server_metrics_failed_authentication",
        "Failed logins and TLS handshakes",
        listeners().map(|(label, counts)| (label, counts.failed)),
    )?;
    counter(encoder, "quorate_authorization_denials", "Operations that ACLs have denied", audit.denials)?;
    let help = "Events that the audit log lacks, because of a flood or a failed write";
    counter(encoder, "quorate_audit_omitted_events", help, audit.omitted)
}
