//! The common part of the Rust drivers. ../../README.md has their commands.

use std::{io, sync::mpsc, thread};

use serde::{Deserialize, Serialize};

pub type DriverResult<T = ()> = Result<T, Box<dyn std::error::Error>>;

const BATCH_RECORDS_MAX: usize = 500;

#[derive(Serialize, Deserialize)]
pub struct Record {
    #[serde(default)]
    pub offset: i64,
    pub key: Option<String>,
    pub value: Option<String>,
    pub headers: Vec<(String, String)>,
    pub timestamp: i64,
}

impl Record {
    pub fn print(&self) {
        println!("{}", serde_json::to_string(self).expect("JSON"));
    }
}

/// Yields the records of standard input that have arrived since the previous batch.
pub fn batches() -> impl Iterator<Item = Vec<Record>> {
    let (sender, records) = mpsc::sync_channel(BATCH_RECORDS_MAX);
    thread::spawn(move || {
        for line in io::stdin().lines() {
            let record = serde_json::from_str(&line.expect("a line")).expect("a record");
            sender.send(record).expect("a producer");
        }
    });
    std::iter::from_fn(move || {
        let mut batch = vec![records.recv().ok()?];
        batch.extend(records.try_iter().take(BATCH_RECORDS_MAX - 1));
        Some(batch)
    })
}

pub fn print_offset(offset: i64) {
    println!(r#"{{"offset": {offset}}}"#);
}

pub fn text(bytes: impl AsRef<[u8]>) -> String {
    String::from_utf8_lossy(bytes.as_ref()).into_owned()
}
