//! `quorate produce`: writes records.

mod input_lines;

use quorate_protocol::{builder::NewRecord, compression::Codec};

use self::input_lines::{Lines, SizeLimit};
use super::args::ProduceArgs;
use crate::{
    cluster::ClusterClient,
    records::{
        Header, Producer, Written, parse_header,
        producer::{REQUEST_LIMIT, default_request_limit},
    },
    terminal::plural::plural,
};

/// Keeps a batch of ordinary lines well below the default `max.message.bytes`.
const BATCH_RECORDS_MAX: usize = 512;
/// A batch is full from this size on: half of the default `max.message.bytes`. One that the broker finds too large is split.
const BATCH_BYTES_MAX: usize = 512 << 10;

/// Writes the records and prints their offsets.
///
/// # Errors
/// The message for the user. Earlier records may have been written.
pub(crate) async fn run(args: &ProduceArgs, mut cluster: ClusterClient) -> Result<(), String> {
    let parse =
        |text: &String| parse_header(text).ok_or_else(|| format!("--header '{text}' is not name=value"));
    let headers: Result<Vec<_>, String> = args.headers.iter().map(parse).collect();
    let mut producer = Producer::new(&mut cluster, &args.topic, args.partition);
    producer.acks = if args.acks == "all" { -1 } else { 1 };
    producer.compression = Codec::from_name(&args.compression).unwrap_or(Codec::None).into();
    producer.auto_create = true;
    let outcome = write_input(&mut producer, args, &headers?).await;
    report(&producer, &args.topic);
    let written: u64 = producer.written().values().map(|written| written.count).sum();
    match outcome {
        Ok(()) if written == 0 => outputln!("no records written: standard input is empty"),
        Ok(()) => {}
        Err(problem) if written == 0 => return Err(problem),
        Err(problem) => return Err(format!("{problem}; the input is acknowledged up to line {written}")),
    }
    Ok(())
}

/// Writes `--value`, a tombstone, or the lines of standard input in their order.
async fn write_input(
    producer: &mut Producer<'_>,
    args: &ProduceArgs,
    headers: &[Header],
) -> Result<(), String> {
    let record = |value, timestamp| NewRecord {
        timestamp,
        key: args.key.as_ref().map(|key| key.clone().into_bytes()),
        value,
        headers: headers.to_vec(),
    };
    if args.value.is_some() || args.tombstone {
        let now = producer.cluster.runtime.clock.wall_ms();
        producer.write(vec![record(args.value.clone().map(String::into_bytes), now)]).await?;
    } else {
        let limit = line_limit(producer).await?;
        let mut lines =
            Lines::start(limit).map_err(|error| format!("cannot read standard input: {error}"))?;
        while let Some(first) = lines.next().await {
            let now = producer.cluster.runtime.clock.wall_ms();
            let mut bytes = 0;
            let mut records = Vec::new();
            let mut next = Some(first);
            while let Some(Ok(line)) = next {
                bytes += line.len();
                records.push(record(Some(line), now));
                let full = records.len() >= BATCH_RECORDS_MAX || bytes >= BATCH_BYTES_MAX;
                next = if full { None } else { lines.try_next() };
            }
            // The lines before one that cannot be read are written.
            if !records.is_empty() {
                producer.write(records).await?;
            }
            next.transpose()?;
        }
    }
    Ok(())
}

/// The size of the longest line that a request can contain.
async fn line_limit(producer: &mut Producer<'_>) -> Result<SizeLimit, String> {
    let bytes = producer.any_request_limit().await?;
    Ok(match producer.compression.codec {
        Codec::None => SizeLimit { bytes, key: REQUEST_LIMIT },
        _ => SizeLimit { bytes: bytes.max(default_request_limit()), key: "the limit before compression" },
    })
}

fn report(producer: &Producer<'_>, topic: &str) {
    for (partition, Written { first_offset: first, last_offset: last, count }) in producer.written() {
        let records = plural(*count, "record");
        let place =
            if *count == 1 { format!(" at offset {first}") } else { format!(", offsets {first} to {last}") };
        outputln!("written to {topic}, partition {partition}: {records}{place}");
    }
}
