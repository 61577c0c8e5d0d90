use quorate_consensus::runtime::Rng;
use quorate_metadata::{
    Command,
    security::{AlterUsers, CredentialChange},
    snapshot,
    testing::TestMetadata,
};
use quorate_security::sasl::scram;

use super::*;

/// Lines that the tools of Kafka 4.4 and 2.8 have printed.
const EXPORT: &str = include_str!("export_test.txt");

fn record(offset: u64, user: &str, iterations: Option<u32>) -> String {
    let (kind, key) =
        (if iterations.is_some() { SET_RECORD } else { REMOVE_RECORD }, BASE64_STANDARD.encode([7; 32]));
    let data = serde_json::json!({
        "name": user, "mechanism": 1, "salt": key, "storedKey": key, "serverKey": key, "iterations": iterations
    });
    format!(
        "| offset: {offset} headerKeys: [] payload: {}\n",
        serde_json::json!({ "type": kind, "data": data })
    )
}

fn iterations(text: &str) -> Vec<String> {
    read(text.as_bytes())
        .unwrap()
        .iter()
        .map(|(user, _, keys)| format!("{user}={}", keys.iterations))
        .collect()
}

#[test]
fn the_keys_of_kafkas_tools_are_those_of_the_last_passwords() {
    let users = read(EXPORT.as_bytes()).unwrap();
    assert_eq!(users.names().collect::<Vec<_>>(), ["kraft", "kraft ü\"'@a,b=c*%", "zk", "zk ü\"'@a,b=c*%"]);
    for user in ["kraft", "zk"] {
        for (mechanism, password) in ScramMechanism::VALUES.into_iter().zip(["old-256", "old-512"]) {
            let keys = users.get(user, mechanism).unwrap();
            let salted = scram::salted_password(mechanism, password, &keys.salt, keys.iterations);
            assert_eq!(**keys, scram::credential(mechanism, &salted, &keys.salt, keys.iterations));
        }
    }
}

#[test]
fn every_encoding_and_a_backup_give_the_same_users() {
    // The last character has the bytes of a line feed in UTF-16.
    let text = format!("\u{feff}{}", EXPORT.replace("kraft", "k\u{10a}\u{a00}").replace('\n', "\r\n"));
    let users = read(text.as_bytes()).unwrap();
    let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    let changes =
        users.iter().map(|(user, kind, keys)| CredentialChange::new(user, kind, Some((**keys).clone())));
    let mut metadata = TestMetadata::with_brokers(1, &[]);
    metadata.accept(Command::AlterUsers(AlterUsers::new(changes.collect(), &Rng::seeded(1))));
    let backup = backup::encode(&snapshot::encode(quorate_metadata::Image::clone(&metadata.image).into()), 0);
    assert!(read(&backup[..100]).unwrap_err().contains("truncated"));
    for file in [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), text.replace('\n', "").into(), backup] {
        assert_eq!(read(&*file).as_ref(), Ok(&users));
    }
}

#[test]
fn the_order_of_snapshots_and_segments_does_not_matter() {
    let snapshot =
        |end: u64, records: String| format!("Dumping a\nSnapshot end offset: {end}, epoch: 1\n{records}");
    let old = snapshot(10, record(1, "gone", Some(4096)) + &record(2, "a", Some(4096)));
    let new = snapshot(
        20,
        record(90, "a", Some(4097)) + &record(91, "b", Some(4097)) + &record(92, "c", Some(4097)),
    );
    let records = record(19, "c", Some(4096)) + &record(20, "a", Some(4098)) + &record(21, "b", None);
    let log = format!("Dumping b\nLog starting offset: 19\n{records}");
    for files in [[&old, &new, &log], [&log, &new, &old], [&new, &log, &old]] {
        assert_eq!(iterations(&files.map(String::as_str).concat()), ["a=4098", "c=4097"]);
    }
    // Without headings the later line wins.
    assert_eq!(iterations(&(record(9, "a", Some(4096)) + &record(1, "a", Some(4097)))), ["a=4097"]);
}

#[test]
fn an_error_has_the_line_and_the_cause() {
    let valid = record(1, "a", Some(4096));
    let cases = [
        (record(1, "a", Some(100)), "iterations"),
        (record(1, "", Some(4096)), "user name"),
        (valid.replace("\"mechanism\":1", "\"mechanism\":2"), "64 bytes"),
        (valid.replace("\"mechanism\":1", "\"mechanism\":257"), "neither"),
        (valid.replace('=', "!"), "Base64"),
        (valid.replace("}\n", "\n"), "cut off"),
        ("baseOffset: 1 isvalid: false".to_owned(), "damaged"),
        (
            "SCRAM credential configs for user-principal 'a' are SCRAM-SHA-256=iterations=4096".to_owned(),
            "--zookeeper",
        ),
        ("x".repeat(LINE_BYTES_MAX), "more than"),
    ];
    for (line, cause) in cases {
        let error = read(format!("{valid}{line}").as_bytes()).unwrap_err();
        assert!(error.starts_with("line 2: ") && error.contains(cause), "{error}");
    }
    assert!(read(&b""[..]).unwrap_err().contains("no SCRAM user"));
}

#[test]
fn a_damaged_file_gives_valid_credentials_or_an_error_without_a_key() {
    let rng = Rng::seeded(1);
    let is_base64 = |c: char| c.is_ascii_alphanumeric() || "+/".contains(c);
    for _ in 0..500 {
        let mut file = EXPORT.as_bytes().to_vec();
        for _ in 0..=rng.below(3) {
            let at = usize::try_from(rng.below(file.len() as u64)).unwrap();
            match rng.below(3) {
                0 => file[at] = rng.bytes::<1>()[0],
                1 => file.insert(at, b'\n'),
                _ => drop(file.drain(at..file.len().min(at + 60))),
            }
        }
        match read(&*file) {
            Ok(users) => assert!(users.iter().all(|(user, mechanism, keys)| {
                keys.validate(user).is_ok() && keys.stored_key.len() == mechanism.key_length()
            })),
            Err(error) => assert!(error.split(|c| !is_base64(c)).all(|word| word.len() < 16), "{error}"),
        }
    }
}
