//! Tests through the public interface.

mod filters;
mod formats;
mod internal;
mod json_lines;
mod mock_registry;
mod readings;
mod registry;

use proptest::test_runner::{Config, RngSeed};
use quorate_protocol::{
    batch::HEADER_BYTES,
    builder::{BatchBuilder, NewRecord},
    compression::Codec,
    records::Records,
};

use crate::{DecodedRecord, Field, Format, RecordDecoder, RecordInput, Schemas};

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"city","type":"string"}]}"#;
const ORDER_JSON: &str = r#"{"id":7,"city":"Bern"}"#;
const ORDER_BYTES: &[u8] = b"\x0e\x08Bern";
const SHOP: &str = "syntax = \"proto3\"; package shop; message Cart { int32 items = 1; } \
    message Order { string city = 1; message Line { int32 count = 1; } }";

fn seeded(cases: u32) -> Config {
    Config { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}

fn format(name: &str) -> Format {
    name.parse().unwrap()
}

fn valued(value: impl Into<Vec<u8>>) -> NewRecord {
    NewRecord { timestamp: 1_000, value: Some(value.into()), ..NewRecord::default() }
}

fn framed(id: i32, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), payload].concat()
}

/// Decodes a record at offset 5 of partition 2.
async fn decode<T>(
    decoder: &mut RecordDecoder,
    new: &NewRecord,
    read: impl FnOnce(&DecodedRecord<'_>) -> T,
) -> T {
    let batch = BatchBuilder::new(Codec::None.into()).record(new).build_uncompressed();
    let record = Records::of(&batch[HEADER_BYTES..], 1).next().unwrap().unwrap();
    read(&decoder.decode(RecordInput::new(2, 5, new.timestamp, record)).await)
}

/// Runs a future that must not suspend.
fn at_once<T>(future: impl Future<Output = T>) -> T {
    match std::pin::pin!(future).poll(&mut std::task::Context::from_waker(std::task::Waker::noop())) {
        std::task::Poll::Ready(output) => output,
        std::task::Poll::Pending => panic!("suspended"),
    }
}

fn decoder(schemas: &Schemas, name: &str) -> RecordDecoder {
    schemas.decoder("orders", &Format::Auto, &format(name)).unwrap()
}

/// Returns `FORMAT #ID TEXT ! PROBLEM`, without the parts that are absent.
fn describe(field: &Field<'_>) -> String {
    let parts = [
        Some(field.format().to_owned()),
        field.schema_id().map(|id| format!("#{id}")),
        field.text().map(String::from),
        field.problem().map(|problem| format!("! {problem}")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

async fn describe_value(decoder: &mut RecordDecoder, value: &[u8]) -> String {
    decode(decoder, &valued(value), |record| describe(&record.value)).await
}

/// Has `order.avsc` and `shop.proto`.
fn local_files() -> Schemas {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in [("order.avsc", ORDER), ("shop.proto", SHOP), (".order.avsc", "?"), ("README", "?")] {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    Schemas::default().with_files(&[directory.path().to_owned()]).unwrap()
}
