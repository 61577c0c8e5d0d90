//! Reads SCRAM keys from the output of Kafka's tools, or from a backup of Quorate. No error contains a key.
//!
//! A dump of a metadata log may have gigabytes, so it is read line by line.

use std::{
    collections::BTreeMap,
    io::{self, BufRead, BufReader, Read},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use quorate_metadata::{
    backup::{self, BackupError},
    security::{NAME_BYTES_MAX, ScramCredential, ScramMechanism, Users},
};
use quorate_security::properties_file::decode;
use serde_json::Value;

/// No record of Kafka's metadata comes close to it.
const LINE_BYTES_MAX: usize = 1 << 20;
/// Ends an endless input.
const INPUT_BYTES_MAX: u64 = 16 << 30;
/// Both mechanisms of the most users that a cluster can have. Removed ones count too.
const CREDENTIALS_MAX: usize = 200_000;
/// Enough to recognize a backup and a byte order mark.
const PREFIX_BYTES: u64 = 8;

const SET_RECORD: &str = "USER_SCRAM_CREDENTIAL_RECORD";
const REMOVE_RECORD: &str = "REMOVE_USER_SCRAM_CREDENTIAL_RECORD";
const ZOOKEEPER_PREFIX: &str = "Configs for user-principal '";
const FORMATS: &str = "use the output of 'kafka-dump-log --cluster-metadata-decoder', that of 'kafka-configs --zookeeper \
                       HOST:PORT --describe --entity-type users', or a backup of Quorate";

/// Returns at least one user.
pub(crate) fn read(mut input: impl Read) -> Result<Users, String> {
    let mut prefix = Vec::new();
    input.by_ref().take(PREFIX_BYTES).read_to_end(&mut prefix).map_err(|error| error.to_string())?;
    let users = if prefix.is_empty() || matches!(backup::decode(&prefix), Err(BackupError::NotABackup)) {
        read_text(&prefix, input)?
    } else {
        input.take(backup::FILE_BYTES_MAX).read_to_end(&mut prefix).map_err(|error| error.to_string())?;
        backup::decode(&prefix).map_err(|error| error.to_string())?.image.security.users.clone()
    };
    if users.names().len() == 0 {
        return Err(format!("it has no SCRAM user: {FORMATS}"));
    }
    Ok(users)
}

fn read_text(prefix: &[u8], rest: impl Read) -> Result<Users, String> {
    let (mark, newline, prefix): (&[u8], &[u8], _) = match prefix {
        [0xff, 0xfe, prefix @ ..] => (b"\xff\xfe", b"\n\0", prefix),
        [0xfe, 0xff, prefix @ ..] => (b"\xfe\xff", b"\0\n", prefix),
        _ => (b"", b"\n", prefix),
    };
    let mut input = BufReader::new(prefix.chain(rest).take(INPUT_BYTES_MAX));
    let (mut export, mut number) = (Export::default(), 0_u64);
    loop {
        let mut line = mark.to_vec();
        read_line(&mut input, newline, &mut line).map_err(|error| format!("line {}: {error}", number + 1))?;
        if input.get_ref().limit() == 0 {
            return Err(format!(
                "it has more than {} GiB: dump only the newest snapshot and the segments after it",
                INPUT_BYTES_MAX >> 30
            ));
        } else if line.len() == mark.len() {
            return Ok(export.into_users());
        }
        for line in decode(&line).trim_end_matches(['\r', '\n']).split('\r') {
            number += 1;
            let line = line.trim_start_matches('\u{feff}').trim();
            export.add_line(line).map_err(|problem| format!("line {number}: {problem}"))?;
        }
    }
}

/// Appends a line with its end. A code unit has the length of `newline`.
fn read_line(input: &mut impl BufRead, newline: &[u8], line: &mut Vec<u8>) -> io::Result<()> {
    loop {
        let count = input.by_ref().take(LINE_BYTES_MAX as u64).read_until(b'\n', line)?;
        input.by_ref().take((line.len() % newline.len()) as u64).read_to_end(line)?;
        if line.len() >= LINE_BYTES_MAX {
            return Err(io::Error::other(format!("it has more than {LINE_BYTES_MAX} bytes: {FORMATS}")));
        } else if count == 0 || line.ends_with(newline) {
            return Ok(());
        }
    }
}

/// A place in Kafka's metadata log: the snapshot that ends at an offset comes before the record with that offset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    offset: u64,
    is_record: bool,
}

/// The kind of file that the lines are from, according to its heading.
#[derive(Clone, Copy, Default)]
enum Section {
    #[default]
    Unknown,
    Snapshot(Position),
    Log,
}

/// The state after some lines. A shell orders files by name, which may put a snapshot after later records. So the position
/// decides where it is known, and otherwise the order of the lines.
#[derive(Default)]
struct Export {
    section: Section,
    newest_snapshot: Option<Position>,
    credentials: BTreeMap<(String, ScramMechanism), Change>,
}

struct Change {
    position: Option<Position>,
    /// `None` if it was removed.
    credential: Option<ScramCredential>,
}

impl Export {
    fn add_line(&mut self, line: &str) -> Result<(), String> {
        if let Some(rest) = line.strip_prefix(ZOOKEEPER_PREFIX) {
            self.add_configs(rest)?;
        } else if line.starts_with("Dumping ") {
            self.section = Section::Unknown;
        } else if line.starts_with("Log starting offset: ") {
            self.section = Section::Log;
        } else if line.starts_with("Snapshot end offset: ") || line == "KRaft bootstrap snapshot" {
            let end = Position { offset: offset_in(line).unwrap_or(0), is_record: false };
            (self.section, self.newest_snapshot) =
                (Section::Snapshot(end), self.newest_snapshot.max(Some(end)));
        } else if line.starts_with("baseOffset: ") && line.ends_with("isvalid: false") {
            return Err("the batch is damaged: dump the files of another node".to_owned());
        } else if line.contains(SET_RECORD) {
            self.add_record(line)?;
        } else if !line.contains("payload: ") && line.contains("SCRAM-SHA-") && line.contains("iterations=") {
            // The content of a znode, or the description by a broker.
            return Err(format!("the credential lacks its user or its keys: {FORMATS}"));
        }
        Ok(())
    }

    /// Adds a line of `kafka-dump-log`.
    fn add_record(&mut self, line: &str) -> Result<(), String> {
        let (header, json) = line.split_at(line.find('{').unwrap_or(0));
        let record: Value =
            serde_json::from_str(json).map_err(|_| "the record is cut off or no valid JSON")?;
        let kind = record.get("type").and_then(Value::as_str);
        if kind != Some(SET_RECORD) && kind != Some(REMOVE_RECORD) {
            return Ok(());
        }
        let field = |name: &str| record.get("data")?.get(name);
        let text = |name: &str| field(name)?.as_str();
        let user = text("name").ok_or("the record has no name")?;
        let mechanism =
            field("mechanism").and_then(|code| ScramMechanism::from_code(code.as_i64()?.try_into().ok()?));
        let mechanism =
            mechanism.ok_or("the mechanism is neither 1 (SCRAM-SHA-256) nor 2 (SCRAM-SHA-512)")?;
        let iterations = field("iterations").and_then(|count| count.as_u64()?.try_into().ok());
        let keys = ["salt", "storedKey", "serverKey"].map(text);
        let credential = (kind == Some(SET_RECORD)).then(|| credential(user, mechanism, keys, iterations));
        let position = match self.section {
            Section::Unknown => None,
            Section::Snapshot(end) => Some(end),
            Section::Log => offset_in(header).map(|offset| Position { offset, is_record: true }),
        };
        self.change(user, mechanism, Change { position, credential: credential.transpose()? })
    }

    /// Adds a line of `kafka-configs --zookeeper`, from the name on. It may have quotas too.
    fn add_configs(&mut self, line: &str) -> Result<(), String> {
        let (user, configs) = line.rsplit_once("' are").ok_or("the line ends within the name of the user")?;
        for mechanism in ScramMechanism::VALUES {
            let Some((_, value)) = configs.split_once(&format!("{mechanism}=")) else { continue };
            let field = |name: &str| {
                value.split(',').take(4).find_map(|field| field.trim().strip_prefix(name)?.strip_prefix('='))
            };
            let iterations = field("iterations").and_then(|count| count.parse().ok());
            let credential =
                credential(user, mechanism, ["salt", "stored_key", "server_key"].map(field), iterations)?;
            self.change(user, mechanism, Change { position: None, credential: Some(credential) })?;
        }
        Ok(())
    }

    fn change(&mut self, user: &str, mechanism: ScramMechanism, change: Change) -> Result<(), String> {
        // A name that cannot be stored has no credential to remove.
        if user.len() > NAME_BYTES_MAX {
            return Ok(());
        }
        let key = (user.to_owned(), mechanism);
        let before = self.credentials.get(&key).and_then(|before| before.position);
        if change.position.zip(before).is_none_or(|(position, before)| position >= before) {
            self.credentials.insert(key, change);
        }
        if self.credentials.len() > CREDENTIALS_MAX {
            return Err(format!("there are more than {CREDENTIALS_MAX} credentials"));
        }
        Ok(())
    }

    /// A credential from before the newest snapshot was removed, because the snapshot would have replaced it.
    fn into_users(self) -> Users {
        let mut users = Users::default();
        for ((user, mechanism), change) in self.credentials {
            if change.position.is_none() || change.position >= self.newest_snapshot {
                users.set(&user, mechanism, change.credential);
            }
        }
        users
    }
}

fn offset_in(text: &str) -> Option<u64> {
    text.split_once("offset: ")?.1.split([' ', ',']).next()?.parse().ok()
}

/// `keys` are the salt, StoredKey and ServerKey in Base64.
fn credential(
    user: &str,
    mechanism: ScramMechanism,
    keys: [Option<&str>; 3],
    iterations: Option<u32>,
) -> Result<ScramCredential, String> {
    let [Some(salt), Some(stored_key), Some(server_key)] = keys.map(|key| BASE64_STANDARD.decode(key?).ok())
    else {
        return Err(format!("the salt or a key of {mechanism} is missing, or no valid Base64"));
    };
    if [&stored_key, &server_key].iter().any(|key| key.len() != mechanism.key_length()) {
        return Err(format!("a key of {mechanism} must have {} bytes", mechanism.key_length()));
    }
    let credential = ScramCredential { salt, stored_key, server_key, iterations: iterations.unwrap_or(0) };
    let validated = credential.validate(user);
    validated.map_err(|problem| {
        format!("{problem}: remove the line, and create the user with 'quorate user create'")
    })?;
    Ok(credential)
}

#[cfg(test)]
#[path = "export_file_test.rs"]
mod tests;
