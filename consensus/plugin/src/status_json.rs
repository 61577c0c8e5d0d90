//! The JSON form of a backend's status, as `status` returns it.

use std::{collections::BTreeMap, time::Duration};

use quorate_consensus::{BootstrapStatus, Epoch, LogId, LogIndex, NodeId, Peer, Status, StoreSpace};
use serde::{Deserialize, Serialize};

/// The largest JSON text that is read.
pub(crate) const STATUS_BYTES_MAX: usize = 1 << 20;

#[derive(Serialize, Deserialize)]
pub(crate) struct StatusJson {
    epoch: u64,
    committed: u64,
    first: u64,
    #[serde(default)]
    snapshot: u64,
    log_id: Option<String>,
    quorum_contact_age_ms: Option<u64>,
    voters: Option<BTreeMap<i32, String>>,
    #[serde(default)]
    learners: BTreeMap<i32, String>,
    change: Option<String>,
    #[serde(default)]
    peers: Vec<PeerJson>,
    bootstrap: Option<BootstrapJson>,
    max_entry_bytes: Option<usize>,
    store: Option<SpaceJson>,
    fatal: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct SpaceJson {
    used_bytes: u64,
    quota_bytes: u64,
    #[serde(default)]
    warning_percent: u8,
}

#[derive(Serialize, Deserialize)]
struct PeerJson {
    endpoint: String,
    node: Option<i32>,
    contact_age_ms: Option<u64>,
    matched: Option<u64>,
    problem: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct BootstrapJson {
    joined: Vec<i32>,
    missing: Vec<PeerJson>,
}

pub(crate) fn write(status: &Status) -> Vec<u8> {
    let report = StatusJson {
        log_id: status.log_id.map(|id| format!("{:032x}", u128::from_be_bytes(id.0))),
        epoch: status.epoch.0,
        committed: status.committed.0,
        first: status.first.0,
        snapshot: status.snapshot.0,
        quorum_contact_age_ms: status.quorum_contact_age.map(millis),
        voters: Some(status.voters.iter().map(|(node, endpoint)| (node.0, endpoint.clone())).collect()),
        learners: status.learners.iter().map(|(node, endpoint)| (node.0, endpoint.clone())).collect(),
        change: status.change.clone(),
        peers: status.peers.iter().map(reported).collect(),
        bootstrap: status.bootstrap.as_ref().map(|bootstrap| BootstrapJson {
            joined: bootstrap.joined.iter().map(|node| node.0).collect(),
            missing: bootstrap.missing.iter().map(reported).collect(),
        }),
        max_entry_bytes: Some(status.max_entry_bytes),
        store: status.store.map(|StoreSpace { used_bytes, quota_bytes, warning_percent }| SpaceJson {
            used_bytes,
            quota_bytes,
            warning_percent,
        }),
        fatal: status.fatal.clone(),
    };
    // A struct of strings and numbers can always be serialised.
    serde_json::to_vec(&report).unwrap_or_default()
}

/// Reads a status. Missing keys have the values of `defaults`.
///
/// # Errors
/// A message, if the text violates the header.
pub(crate) fn read(text: &[u8], defaults: Status) -> Result<Status, String> {
    let report: StatusJson = serde_json::from_slice(text).map_err(|error| error.to_string())?;
    let voters = |voters: BTreeMap<i32, String>| {
        voters.into_iter().map(|(node, endpoint)| (NodeId(node), endpoint)).collect()
    };
    Ok(Status {
        backend: defaults.backend,
        log_id: report.log_id.as_deref().map(log_id).transpose()?,
        epoch: Epoch(report.epoch),
        committed: LogIndex(report.committed),
        first: LogIndex(report.first),
        snapshot: LogIndex(report.snapshot),
        quorum_contact_age: report.quorum_contact_age_ms.map(Duration::from_millis),
        voters: report.voters.map_or(defaults.voters, voters),
        learners: report.learners.into_iter().map(|(node, endpoint)| (NodeId(node), endpoint)).collect(),
        change: report.change,
        peers: report.peers.into_iter().map(peer).collect(),
        bootstrap: report.bootstrap.map(|bootstrap| BootstrapStatus {
            joined: bootstrap.joined.into_iter().map(NodeId).collect(),
            missing: bootstrap.missing.into_iter().map(peer).collect(),
        }),
        max_entry_bytes: report.max_entry_bytes.unwrap_or(defaults.max_entry_bytes),
        store: report.store.map(|SpaceJson { used_bytes, quota_bytes, warning_percent }| StoreSpace {
            used_bytes,
            quota_bytes,
            warning_percent,
        }),
        fatal: report.fatal,
        is_observer: false,
        has_volatile_entries: false,
    })
}

fn millis(age: Duration) -> u64 {
    u64::try_from(age.as_millis()).unwrap_or(u64::MAX)
}

fn log_id(text: &str) -> Result<LogId, String> {
    let digits = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let number = u128::from_str_radix(text, 16).ok().filter(|_| digits);
    number.map(|number| LogId(number.to_be_bytes())).ok_or_else(|| "log_id is not 32 hex digits".to_owned())
}

fn reported(peer: &Peer) -> PeerJson {
    PeerJson {
        node: peer.node.map(|node| node.0),
        endpoint: peer.endpoint.clone(),
        contact_age_ms: peer.contact_age.map(millis),
        matched: peer.matched.map(|index| index.0),
        problem: peer.problem.clone(),
    }
}

fn peer(peer: PeerJson) -> Peer {
    Peer {
        node: peer.node.map(NodeId),
        endpoint: peer.endpoint,
        contact_age: peer.contact_age_ms.map(Duration::from_millis),
        matched: peer.matched.map(LogIndex),
        problem: peer.problem,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_read_as_it_was_written() {
        let peer = Peer {
            node: Some(NodeId(2)),
            endpoint: "h:1".to_owned(),
            contact_age: Some(Duration::from_millis(7)),
            matched: Some(LogIndex(4)),
            problem: Some("silent".to_owned()),
        };
        let status = Status {
            backend: "plugin:x",
            log_id: Some(LogId([0x0a; 16])),
            epoch: Epoch(3),
            committed: LogIndex(9),
            first: LogIndex(2),
            snapshot: LogIndex(4),
            quorum_contact_age: Some(Duration::from_millis(12)),
            voters: BTreeMap::from([(NodeId(0), "a:1".to_owned()), (NodeId(2), "h:1".to_owned())]),
            learners: BTreeMap::from([(NodeId(5), "c:1".to_owned())]),
            change: Some("adding voter 5".to_owned()),
            bootstrap: Some(BootstrapStatus { joined: vec![NodeId(0)], missing: vec![peer.clone()] }),
            peers: vec![peer],
            max_entry_bytes: 1 << 20,
            store: Some(StoreSpace { used_bytes: 8, quota_bytes: 9, warning_percent: 75 }),
            fatal: Some("why".to_owned()),
            is_observer: false,
            has_volatile_entries: false,
        };
        let missing = Status { backend: "plugin:x", ..Status::default() };
        assert_eq!(read(&write(&status), missing).unwrap(), status);
    }

    #[test]
    fn missing_optional_keys_have_the_configured_values() {
        let configured = Status {
            backend: "plugin:x",
            voters: BTreeMap::from([(NodeId(1), "a:1".to_owned())]),
            max_entry_bytes: 7,
            ..Status::default()
        };
        let status = read(br#"{"epoch":1,"committed":2,"first":3,"later":4}"#, configured.clone()).unwrap();
        let read = Status { epoch: Epoch(1), committed: LogIndex(2), first: LogIndex(3), ..configured };
        assert_eq!(status, read);
    }

    #[test]
    fn malformed_json_is_rejected() {
        for text in
            ["", "{}", "[]", r#"{"log_id":"+1","epoch":1,"committed":1,"first":1,"max_entry_bytes":1}"#]
        {
            assert!(read(text.as_bytes(), Status::default()).is_err(), "{text}");
        }
    }
}
