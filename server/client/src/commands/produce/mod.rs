//! `quorate produce`: writes records.

mod batching;
pub(super) mod input_lines;

use quorate_protocol::{builder::NewRecord, compression::Codec};

use self::{
    batching::{BatchLimit, Batcher, LineBatch},
    input_lines::{Lines, SizeLimit},
};
use super::args::ProduceArgs;
use crate::{
    cluster::ClusterClient,
    records::{
        Header, Producer, Written, parse_header,
        producer::{REQUEST_LIMIT, default_request_limit},
    },
    terminal::plural::plural,
};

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
    let template = NewRecord {
        key: args.key.clone().map(String::into_bytes),
        headers: headers.to_vec(),
        ..NewRecord::default()
    };
    let clock = producer.cluster.runtime.clock.clone();
    if args.value.is_some() || args.tombstone {
        let value = args.value.clone().map(String::into_bytes);
        return producer.write(vec![NewRecord { timestamp: clock.wall_ms(), value, ..template }]).await;
    }
    let limit = line_limit(producer).await?;
    let lines = Lines::start(limit).map_err(|error| format!("cannot read standard input: {error}"))?;
    let batcher = Batcher { lines, template, compression: producer.compression, clock };
    write_batches(producer, batcher).await
}

/// Prepares each batch during the write of the one before. Only one is in flight, so that no line follows a rejected one.
async fn write_batches(producer: &mut Producer<'_>, mut batcher: Batcher) -> Result<(), String> {
    let (clock, mut limit) = (batcher.clock.clone(), BatchLimit::default());
    let mut next = batcher.next(limit).await;
    while let Some(LineBatch { records, bytes }) = next? {
        let write = async {
            let begun = clock.now();
            let report = producer.write_encoded(records).await?;
            Ok::<_, String>((clock.now().since(begun), report))
        };
        // An error of the input must not cancel the write.
        let read = async { Ok(batcher.next(limit).await) };
        let ((write_time, report), following) = tokio::try_join!(write, read)?;
        limit.adapt(bytes, write_time, report);
        next = following;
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
