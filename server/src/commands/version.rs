//! `quorate version`: the versions of this build, of its protocols and of its files.

use quorate_core::metadata::version::MetadataVersion;
use serde_json::json;

/// The version of the log directories' format: `meta.properties` and the files that Kafka does not have.
const ON_DISK_FORMAT: u32 = 1;
/// The version of the requests between nodes that Kafka does not have: API keys from 32000, tagged fields from 10000.
const PEER_PROTOCOL: u32 = 1;
/// The Kafka release whose protocol is supported.
const KAFKA_PROTOCOL: &str = "4.4";

/// One line, or JSON.
pub(crate) fn text(as_json: bool) -> String {
    let version = env!("CARGO_PKG_VERSION");
    // A node writes the version that its cluster has finalized. A new cluster starts with the highest one.
    let (min, max) = (MetadataVersion::Initial.level(), MetadataVersion::LATEST.level());
    if !as_json {
        return format!(
            "quorate {version} (Kafka {KAFKA_PROTOCOL} protocol, on-disk format {ON_DISK_FORMAT}, peer protocol \
             {PEER_PROTOCOL}, reads and writes metadata versions {min} to {max}, backends {})",
            crate::backend::names().join(" ")
        );
    }
    json!({
        "version": version,
        "kafka_protocol": KAFKA_PROTOCOL,
        "on_disk_format": ON_DISK_FORMAT,
        "peer_protocol": PEER_PROTOCOL,
        "metadata_versions": {"min": min, "max": max},
        "backends": crate::backend::names(),
    })
    .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_have_the_range_of_metadata_versions() {
        let latest = MetadataVersion::LATEST.level();
        assert!(text(false).contains(&format!(" metadata versions 0 to {latest},")), "{}", text(false));
        let about: serde_json::Value = serde_json::from_str(&text(true)).unwrap();
        assert_eq!(about["metadata_versions"], json!({"min": 0, "max": latest}));
    }
}
