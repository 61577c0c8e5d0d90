//! `kafka-console-producer`.

use std::{
    collections::BTreeMap,
    io::{IsTerminal as _, Write as _, stdin, stdout},
    pin::pin,
    time::Duration,
};

use quorate_protocol::{
    builder::NewRecord,
    compression::{Codec, Compression},
};
use tokio::sync::Notify;

use super::{
    client::{
        BOOTSTRAP_SERVER, COMMAND_CONFIG, COMMAND_PROPERTY, PRODUCER_KEYS, check_restricted_keys,
        milliseconds, new_client, property,
    },
    line_format::LineParser,
    options::{Failure, Options, Outcome, Rule, usage},
    tool::{Tool, report_on_stderr},
};
use crate::{
    cluster::ClusterClient,
    commands::produce::input_lines::{Lines, SizeLimit},
    records::{
        Producer,
        partitioner::partition_of,
        producer::{REQUEST_LIMIT, default_request_limit},
    },
    terminal::{plural::plural, signals::Signals},
};

/// The input of one round of writes: half of the default `max.message.bytes`.
const ROUND_BYTES_MAX: usize = 512 << 10;
/// An upper estimate of the lengths and deltas in a record.
const FRAMING_BYTES: usize = 16;
/// Records without a key go to one partition until it has received this much, the default of `batch.size`.
const STICKY_BYTES: usize = 16 << 10;
/// For the last writes after a signal: less than the 10 s after which Docker kills a container.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const NO_EFFECT: &str = "Accepted without effect: it tunes Java's producer";
/// Flags with their successors, in the order of Kafka's warnings.
const DEPRECATED: [(&str, &str, &str); 4] = [
    ("producer-property", "a future version", "command-property"),
    ("producer.config", "a future version", "command-config"),
    ("property", "a future version", "reader-property"),
    ("max-partition-memory-bytes", "Apache Kafka 5.0", "batch-size"),
];

pub(super) const TOOL: Tool = Tool {
    name: "kafka-console-producer",
    about: "Write each line of standard input as a record.",
    subcommand: None,
    flags: &[
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        COMMAND_PROPERTY,
        ("topic TOPIC", "The topic, which the broker may create"),
        (
            "reader-property KEY=VALUE…",
            "parse.key, key.separator, parse.headers, headers.delimiter, headers.separator, headers.key.separator, \
             null.marker or ignore.error",
        ),
        ("reader-config FILE", "A file with such properties"),
        ("sync", "Write one record at a time, and exit with 1 if one fails"),
        ("compression-codec [CODEC]", "none, gzip, snappy, lz4 or zstd; gzip without a value"),
        ("request-required-acks ACKS", "all, -1 or 1; 0 is taken as 1 [default: all]"),
        ("max-block-ms MS", "The time to wait for a write, including retries [default: 60000]"),
        ("property KEY=VALUE…", "The earlier name of --reader-property"),
        ("producer-property KEY=VALUE…", "The earlier name of --command-property"),
        ("producer.config FILE", "The earlier name of --command-config"),
        ("batch-size BYTES", NO_EFFECT),
        ("max-memory-bytes BYTES", NO_EFFECT),
        ("max-partition-memory-bytes BYTES", NO_EFFECT),
        ("message-send-max-retries COUNT", NO_EFFECT),
        ("metadata-expiry-ms MS", NO_EFFECT),
        ("request-timeout-ms MS", NO_EFFECT),
        ("retry-backoff-ms MS", NO_EFFECT),
        ("socket-buffer-size BYTES", NO_EFFECT),
        ("timeout MS", NO_EFFECT),
    ],
    rules: &[
        Rule::ExactlyOne("topic"),
        Rule::ExactlyOne("bootstrap-server"),
        Rule::AtMostOne("command-config producer.config"),
        Rule::AtMostOne("command-property producer-property"),
        Rule::AtMostOne("reader-property property"),
    ],
    run: |options| Box::pin(run(options)),
    report: report_on_stderr,
};

async fn run(options: &Options) -> Outcome {
    for (flag, release, successor) in DEPRECATED.into_iter().filter(|(flag, ..)| options.has(flag)) {
        outputln!(
            "Warning: --{flag} is deprecated and will be removed in {release}. Use --{successor} instead."
        );
    }
    let parser = LineParser::new(options.properties("reader-config", "reader-property property")?)?;
    let mut cluster = new_client(options, "console-producer", "max.block.ms")?;
    cluster.timeout = options.number("max-block-ms")?.map_or(cluster.timeout, milliseconds);
    check_restricted_keys(&cluster, PRODUCER_KEYS)?;
    let (clock, stop) = (cluster.runtime.clock.clone(), Notify::new());
    let mut signals = Signals::new().map_err(|error| format!("cannot install signal handlers: {error}"))?;
    let mut producing = pin!(produce(&parser, Writer::new(options, &mut cluster)?, &stop));
    let code = tokio::select! { biased;
        code = signals.next_exit_code() => code,
        outcome = &mut producing => return outcome,
    };
    stop.notify_one();
    match clock.timeout(CLOSE_TIMEOUT, producing).await {
        Ok(outcome) => outcome?,
        Err(_) => errorln!("ERROR the last lines were not acknowledged"),
    }
    Err(Failure::Exit(code))
}

/// Writes standard input. After `stop`, it ends with one more round of the lines that have been read.
async fn produce(parser: &LineParser, mut writer: Writer<'_>, stop: &Notify) -> Outcome {
    let limit = SizeLimit { bytes: default_request_limit(), key: REQUEST_LIMIT };
    let mut lines = Lines::start(limit).map_err(|error| format!("cannot read standard input: {error}"))?;
    let (mut number, mut is_last_round) = (0_u64, false);
    while !is_last_round {
        if stdin().is_terminal() && stdout().is_terminal() {
            output!(">");
            drop(stdout().flush());
        }
        let first = tokio::select! { biased;
            () = stop.notified() => {
                is_last_round = true;
                lines.next_if(|_| true)
            }
            line = lines.next() => line.transpose()?,
        };
        let Some(first) = first else { break };
        let timestamp = writer.producer.cluster.runtime.clock.wall_ms();
        let (mut next, mut records, mut bytes, mut outcome) = (Some(first), Vec::new(), 0, Ok(()));
        while let Some(line) = next.take() {
            (number, bytes) = (number + 1, bytes + line.len() + FRAMING_BYTES);
            match parser.parse(&line) {
                Ok(record) => records.push((line.len(), NewRecord { timestamp, ..record })),
                Err(part) => {
                    outcome =
                        usage(format!("No {part} found on line number {number}: '{}'", line.escape_ascii()))
                }
            }
            if outcome.is_ok() && !writer.is_sync {
                next = lines.next_if(|line| bytes + line.len() <= ROUND_BYTES_MAX);
            }
        }
        // The lines before an invalid one are written.
        writer.write(records).await.and(outcome)?;
    }
    Ok(())
}

struct Writer<'a> {
    producer: Producer<'a>,
    topic: &'a str,
    is_sync: bool,
    is_round_robin: bool,
    /// The bytes of the records without a key, after a random start. They select the partition of the next one.
    unkeyed_bytes: usize,
}

impl<'a> Writer<'a> {
    fn new(options: &'a Options, cluster: &'a mut ClusterClient) -> Outcome<Self> {
        let acks = match options.value("request-required-acks").or_else(|| property(cluster, "acks")) {
            None | Some("all" | "-1") => -1,
            Some("0" | "1") => 1,
            Some(other) => return usage(format!("acks is all, -1, 0 or 1, not '{other}'")),
        };
        let name = options
            .value("compression-codec")
            .map_or("none", |name| if name.is_empty() { "gzip" } else { name });
        let Some(codec) = Codec::from_name(name) else {
            return usage(format!("unknown compression codec '{name}'"));
        };
        let topic = options.value("topic").unwrap_or_default();
        let unkeyed_bytes = usize::from(u16::from_be_bytes(cluster.runtime.rng.bytes())) * STICKY_BYTES;
        let is_round_robin = property(cluster, "partitioner.class").is_some_and(|class| !class.is_empty());
        let mut producer = Producer::new(cluster, topic, None);
        (producer.acks, producer.compression, producer.auto_create) = (acks, Compression::from(codec), true);
        Ok(Self { producer, topic, is_sync: options.has("sync"), is_round_robin, unkeyed_bytes })
    }

    /// Writes records, each with the size of its line.
    async fn write(&mut self, records: Vec<(usize, NewRecord)>) -> Outcome {
        if records.is_empty() {
            return Ok(());
        }
        let name = self.topic;
        let count =
            match self.producer.cluster.with_retries(async |cluster| cluster.topic(name, true).await).await {
                Ok(topic) => topic.partitions.len().max(1),
                Err(problem) => return self.report(records.len(), &problem.message),
            };
        let mut batches = BTreeMap::<usize, Vec<NewRecord>>::new();
        for (bytes, record) in records {
            let sticky = self.unkeyed_bytes / STICKY_BYTES % count;
            let (partition, advance) = match &record.key {
                _ if self.is_round_robin => (sticky, STICKY_BYTES),
                Some(key) => (partition_of(key, count), 0),
                None => (sticky, bytes),
            };
            self.unkeyed_bytes = self.unkeyed_bytes.wrapping_add(advance);
            batches.entry(partition).or_default().push(record);
        }
        for (partition, batch) in batches {
            self.producer.partition = i32::try_from(partition).ok();
            self.write_batch(batch).await?;
        }
        Ok(())
    }

    /// Continues after a record that is too large. Any other error is that of all remaining records.
    async fn write_batch(&mut self, mut records: Vec<NewRecord>) -> Outcome {
        while !records.is_empty() {
            let before = self.producer.written_count();
            let Err(problem) = self.producer.try_write(records.clone()).await else { break };
            let written = records.len().min((self.producer.written_count() - before) as usize);
            let failed = if self.producer.was_too_large { 1 } else { records.len() - written };
            self.report(failed, &problem.message)?;
            records.drain(..records.len().min(written + failed));
            self.producer.renew_id();
        }
        Ok(())
    }

    /// As in Kafka, a failed write changes the exit code only with `--sync`.
    fn report(&self, count: usize, problem: &str) -> Outcome {
        errorln!(
            "ERROR Error when sending {} to topic {}: {problem}",
            plural(count as u64, "message"),
            self.topic
        );
        if self.is_sync { Err(Failure::Exit(1)) } else { Ok(()) }
    }
}
