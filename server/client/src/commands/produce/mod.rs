//! `quorate produce`: writes records.

mod batching;
pub(super) mod input_lines;
mod parser;
mod routing;

use std::time::Duration;

use quorate_protocol::{builder::NewRecord, compression::Codec};
use quorate_schemas::{Part, Schemas};
use serde_json::json;

use self::{
    batching::{BatchLimit, Batcher, ParsingBatcher},
    input_lines::{Lines, SizeLimit},
    parser::{LineParser, encode_argument},
    routing::{Progress, Router},
};
use super::args::{Input, ProduceArgs};
use crate::{
    Error,
    cluster::ClusterClient,
    records::{
        Header, Producer, Written, parse_header,
        producer::{REQUEST_LIMIT, WriteReport, default_request_limit},
    },
    terminal::{Printer, plural::plural},
};

/// Writes the records and prints their offsets.
///
/// # Errors
/// The message for the user. Earlier records may have been written.
pub(crate) async fn run(
    args: &ProduceArgs,
    mut cluster: ClusterClient,
    out: &mut Printer,
) -> Result<(), Error> {
    let is_jsonl = args.input == Input::Jsonl;
    let has_separator = args.key_separator.is_some() || args.headers_separator.is_some();
    if is_jsonl && has_separator {
        return Err(
            "--key-separator and --headers-separator are for plain lines, not for --input jsonl".into()
        );
    }
    if !is_jsonl && (args.repartition || args.new_timestamps) {
        return Err("--repartition and --new-timestamps need --input jsonl".into());
    }
    let encodes = is_jsonl || args.formats.is_given();
    let schemas = encodes.then(|| args.formats.schemas_of(&args.cluster)).transpose()?;
    let schemas = schemas.map(|schemas| if args.avro_json { schemas.with_avro_json() } else { schemas });
    let mut router = (encodes || has_separator).then(Router::default);
    let parse =
        |text: &String| parse_header(text).ok_or_else(|| format!("--header '{text}' is not name=value"));
    let headers: Result<Vec<_>, String> = args.headers.iter().map(parse).collect();
    let mut producer = Producer::new(&mut cluster, &args.topic, args.partition);
    producer.acks = if args.acks == "all" { -1 } else { 1 };
    producer.compression = Codec::from_name(&args.compression).unwrap_or(Codec::None).into();
    producer.auto_create = true;
    producer.isolates_invalid = router.is_some();
    let outcome =
        write_input(&mut producer, args, &headers?, &schemas.unwrap_or_default(), router.as_mut()).await;
    let written = producer.written_count();
    let is_single = args.value.is_some() || args.tombstone;
    let routed = router.map(|router| router.progress).filter(|_| !is_single);
    let is_routed = routed.is_some();
    let progress = routed.unwrap_or(Progress { line: written, later_lines: Vec::new() });
    report(&producer, &args.topic, out);
    out.set(json!({
        "topic": args.topic,
        "record_count": written,
        "acknowledged_line": (!is_single).then_some(progress.line),
        "acknowledged_later_lines": progress.later_lines,
    }));
    match outcome {
        Ok(()) if written == 0 => out.line("no records written: standard input is empty"),
        Ok(()) => {}
        Err(problem) if written == 0 && is_routed => {
            return Err(problem.map(|problem| format!("{problem}; no record is acknowledged")));
        }
        Err(problem) if written == 0 => return Err(problem),
        Err(problem) => return Err(problem.map(|problem| format!("{problem}; {}", progress.describe()))),
    }
    Ok(())
}

/// Writes `--value`, a tombstone, or the lines of standard input in their order. They are parsed only with a `router`.
async fn write_input(
    producer: &mut Producer<'_>,
    args: &ProduceArgs,
    headers: &[Header],
    schemas: &Schemas,
    router: Option<&mut Router>,
) -> Result<(), Error> {
    let key = encode_argument(args, schemas, Part::Key, args.key.as_deref()).await?;
    let template = NewRecord { key, headers: headers.to_vec(), ..NewRecord::default() };
    let clock = producer.cluster.runtime.clock.clone();
    if args.value.is_some() || args.tombstone {
        let value = encode_argument(args, schemas, Part::Value, args.value.as_deref()).await?;
        return producer.try_write(vec![NewRecord { timestamp: clock.wall_ms(), value, ..template }]).await;
    }
    let start = |limit| Lines::start(limit).map_err(|error| format!("cannot read standard input: {error}"));
    let limit = line_limit(producer).await?;
    if let Some(router) = router {
        let parser = LineParser::new(args, schemas, template).await?;
        // A line may be several times as long as its record.
        let limit = SizeLimit { bytes: limit.bytes.max(default_request_limit()), key: "the limit of a line" };
        let mut batcher = ParsingBatcher { lines: start(limit)?, parser, clock, problem: None };
        let write = async |lines| router.write(producer, lines).await;
        let outcome = write_batches(async |limit| batcher.next(limit).await, write).await;
        batcher.parser.report();
        return outcome;
    }
    let mut batcher =
        Batcher { lines: start(limit)?, template, compression: producer.compression, clock: clock.clone() };
    let write = async |records| {
        let begun = clock.now();
        let report = producer.write_encoded(records).await?;
        Ok((clock.now().since(begun), report))
    };
    write_batches(async |limit| batcher.next(limit).await, write).await
}

/// Prepares each batch during the write of the one before. Only one is in flight, so that no line follows a rejected one.
async fn write_batches<T>(
    mut read: impl AsyncFnMut(BatchLimit) -> Result<Option<(T, usize)>, Error>,
    mut write: impl AsyncFnMut(T) -> Result<(Duration, WriteReport), Error>,
) -> Result<(), Error> {
    let mut limit = BatchLimit::for_stdin();
    let mut next = read(limit).await;
    while let Some((records, bytes)) = next? {
        // An error of the input must not cancel the write.
        let following = async { Ok(read(limit).await) };
        let ((write_time, report), following) = tokio::try_join!(write(records), following)?;
        limit.adapt(bytes, write_time, report);
        next = following;
    }
    Ok(())
}

/// The size of the longest line that a request can contain.
async fn line_limit(producer: &mut Producer<'_>) -> Result<SizeLimit, Error> {
    let bytes = producer.any_request_limit().await?;
    Ok(match producer.compression.codec {
        Codec::None => SizeLimit { bytes, key: REQUEST_LIMIT },
        _ => SizeLimit { bytes: bytes.max(default_request_limit()), key: "the limit before compression" },
    })
}

fn report(producer: &Producer<'_>, topic: &str, out: &mut Printer) {
    out.set(json!({ "partitions": [] }));
    for (partition, Written { first_offset: first, last_offset: last, count }) in producer.written() {
        let records = plural(*count, "record");
        let place =
            if *count == 1 { format!(" at offset {first}") } else { format!(", offsets {first} to {last}") };
        out.line(format!("written to {topic}, partition {partition}: {records}{place}"));
        let item = json!({ "partition": partition, "record_count": count, "first_offset": first, "last_offset": last });
        out.push("partitions", item);
    }
}
