use std::{fs, net::Ipv4Addr, os::unix::fs::PermissionsExt as _, path::PathBuf};

use quorate_core::protocol::apis::ApiKey;
use serde_json::Value;
use tempfile::TempDir;

use super::*;

const PEER: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

fn open() -> (AuditLog, PathBuf, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("audit.log");
    let audit = AuditLog::new(NodeId(1), vec!["OUT".to_owned()]);
    audit.open(&path).unwrap();
    (audit, path, dir)
}

fn events(audit: &AuditLog, path: &Path) -> Vec<Value> {
    audit.flush();
    fs::read_to_string(path).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn failed_login(user: &str) -> Event<'_> {
    Event::FailedLogin { listener: "OUT", mechanism: "PLAIN", user: Some(user), reason: "wrong password" }
}

fn deletion<'a>(principal: &'a Principal, resource: &'a str) -> Access<'a> {
    let (api, operation, resource_type) = (ApiKey::DELETE_TOPICS, "Delete", "Topic");
    Access { principal, api, operation, resource_type, resource, rule: None, image_index: 7 }
}

#[test]
fn repeated_refusals_are_counted_and_written_once_and_changes_each_time() {
    let (audit, path, _dir) = open();
    let alice = Principal::user("alice");
    for _ in 0..2 {
        audit.record(PEER, failed_login("bob"));
        audit.record(PEER, Event::Denial(deletion(&alice, "orders")));
        audit.record(PEER, Event::Grant(deletion(&alice, "own")));
    }
    let events = events(&audit, &path);
    let kinds: Vec<_> =
        events.iter().map(|event| format!("{} {}", event["type_uid"], event["status_id"])).collect();
    assert_eq!(kinds, ["300201 2", "600304 2", "600304 1", "600304 1"]);
    assert_eq!(events[1]["actor"]["user"]["name"], "alice");
    assert_eq!(events[1]["resources"][0]["name"], "orders");
    let counts = audit.counts();
    assert_eq!((counts.logins["OUT"].failed, counts.denials, counts.omitted), (2, 2, 0));
    assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn events_that_differ_in_one_field_are_no_repetitions() {
    let (audit, path, _dir) = open();
    let (alice, mut token) = (Principal::user("alice"), Principal::user("alice"));
    token.by_token = true;
    let denial = deletion(&alice, "orders");
    let distinct = [
        Event::Denial(denial),
        Event::Denial(Access { api: ApiKey::DELETE_RECORDS, ..denial }),
        Event::Denial(Access { rule: Some("a new ACL"), ..denial }),
        Event::Denial(Access { principal: &token, ..denial }),
        Event::Login { listener: "OUT", mechanism: "SCRAM-SHA-256", principal: &alice },
        Event::Login { listener: "OUT", mechanism: "SCRAM-SHA-256", principal: &token },
        failed_login("bob"),
        Event::FailedLogin {
            listener: "OUT",
            mechanism: "BASIC",
            user: Some("bob"),
            reason: "wrong password",
        },
    ];
    distinct.into_iter().for_each(|event| audit.record(PEER, event));
    audit.record(PEER, Event::Denial(Access { image_index: 8, ..denial }));
    assert_eq!(events(&audit, &path).len(), distinct.len());
}

#[test]
fn a_name_stays_text_of_a_limited_length() {
    let (audit, path, _dir) = open();
    let forged = "x\"}\n{\"status\":\"Success";
    audit.record(PEER, failed_login(forged));
    audit.record(PEER, failed_login(&"€".repeat(20_000)));
    let names: Vec<_> = events(&audit, &path).iter().map(|event| event["user"]["name"].clone()).collect();
    assert_eq!(names, [forged.to_owned(), "€".repeat(341) + "…"]);
    let advice = explain(&deletion(&Principal::user("$(id)"), "a b"));
    assert!(advice.contains("$(id)'") && advice.contains("a b'"), "{advice}");
}

#[test]
fn a_renamed_file_is_created_again_and_a_torn_line_is_ended() {
    let (audit, path, dir) = open();
    fs::rename(&path, dir.path().join("audit.log.1")).unwrap();
    audit.record(PEER, failed_login("a"));
    assert_eq!(events(&audit, &path).len(), 1);
    fs::write(&path, "1").unwrap();
    audit.record(PEER, failed_login("b"));
    assert_eq!(events(&audit, &path).len(), 2);
}

#[test]
fn events_that_cannot_be_written_are_counted() {
    let (audit, path, dir) = open();
    drop(dir);
    audit.record(PEER, failed_login("a"));
    audit.flush();
    assert_eq!(audit.counts().omitted, 1);
    assert!(audit.open(&path).is_err());
}

#[test]
fn a_large_file_takes_no_refusals_until_it_is_rotated() {
    let (audit, path, _dir) = open();
    fs::File::create(&path).unwrap().set_len(file::REFUSALS_FILE_BYTES_MAX).unwrap();
    let principal = &Principal::user("alice");
    audit.record(PEER, failed_login("a"));
    audit.record(PEER, Event::Denial(deletion(principal, "orders")));
    audit.record(PEER, Event::Grant(deletion(principal, "own")));
    audit.record(PEER, Event::Login { listener: "OUT", mechanism: "PLAIN", principal });
    audit.flush();
    assert_eq!(audit.counts().omitted, 2);
    fs::remove_file(&path).unwrap();
    audit.record(PEER, failed_login("b"));
    assert_eq!(events(&audit, &path).len(), 1);
}
