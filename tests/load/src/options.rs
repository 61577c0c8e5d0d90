//! The command line.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Parser, ValueEnum, builder::RangedU64ValueParser};

/// Loads a Kafka cluster and prints the measurements as JSON.
#[derive(Parser)]
pub(crate) enum Mode {
    /// Produces on a fixed schedule, and measures from the intended send time to acknowledgement and delivery
    Latency(Latency),
    /// Produces one prepared batch per request as fast as possible, with acks=all and without idempotence
    Produce(Produce),
    /// Fetches the topic from its start as fast as possible
    Fetch(Fetch),
    /// Accepts the records of the topic in a new share group as fast as possible; each connection is a member
    Share(Share),
    /// Serves latency, produce and fetch with a bare loop from socket to file and a bare sendfile
    Limit(Limit),
    /// Writes new files from memory as fast as the disk allows, until they are durable
    Disk(Disk),
}

#[derive(Args)]
pub(crate) struct Common {
    /// One broker, as HOST:PORT
    #[arg(long)]
    pub(crate) address: String,
    #[arg(long)]
    pub(crate) topic: String,
    /// Uses the first partitions of the topic
    #[arg(long, default_value = "1", value_parser = up_to(100_000))]
    pub(crate) partitions: usize,
    /// Creates the topic with this replication factor, unless it exists
    #[arg(long)]
    pub(crate) replicas: Option<i16>,
    /// KEY=VALUE for the created topic
    #[arg(long, requires = "replicas")]
    pub(crate) config: Vec<String>,
    /// Connections to all brokers together; each leader gets at least one
    #[arg(long, default_value = "1", value_parser = up_to(100_000))]
    pub(crate) connections: usize,
    /// Seconds of counted load
    #[arg(long, default_value = "3", value_parser = positive_seconds)]
    pub(crate) seconds: Duration,
    /// Seconds of uncounted load before that
    #[arg(long, default_value = "0", value_parser = seconds)]
    pub(crate) lead_in: Duration,
    /// Seconds to wait for outstanding responses at the end
    #[arg(long, default_value = "10", value_parser = positive_seconds)]
    pub(crate) timeout: Duration,
    /// Seconds to wait for the topic, its leaders and the connections
    #[arg(long, default_value = "60", value_parser = positive_seconds)]
    pub(crate) setup_timeout: Duration,
    /// Limits the records of the run, with those of the lead-in
    #[arg(long, default_value = "4000000000")]
    pub(crate) max_bytes: usize,
    /// Connects with TLS, and trusts the certificates of this PEM file
    #[arg(long)]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Reports the CPU time of these server processes
    #[arg(long, value_delimiter = ',')]
    pub(crate) pids: Vec<String>,
}

#[derive(Args)]
pub(crate) struct Latency {
    #[command(flatten)]
    pub(crate) common: Common,
    /// Records per second, over all partitions and connections
    #[arg(long, value_parser = up_to(10_000_000))]
    pub(crate) rate: usize,
    #[arg(long, default_value = "1000", value_parser = up_to(10_000_000))]
    pub(crate) record_bytes: usize,
    /// Also prints a line for each interval of so many seconds
    #[arg(long, value_parser = positive_seconds)]
    pub(crate) interval: Option<Duration>,
    /// Ends before --seconds when the standard input is closed
    #[arg(long, conflicts_with = "interval")]
    pub(crate) until_eof: bool,
}

#[derive(Args)]
pub(crate) struct Produce {
    #[command(flatten)]
    pub(crate) common: Common,
    #[arg(long, default_value = "1000", value_parser = up_to(10_000_000))]
    pub(crate) record_bytes: usize,
    #[arg(long, default_value = "1000", value_parser = up_to(1_000_000))]
    pub(crate) batch_records: usize,
    /// Requests in flight on each connection
    #[arg(long, default_value = "5", value_parser = up_to(10_000))]
    pub(crate) depth: usize,
    #[arg(long, default_value = "1", value_parser = up_to(256))]
    pub(crate) threads: usize,
}

#[derive(Args)]
pub(crate) struct Fetch {
    #[command(flatten)]
    pub(crate) common: Common,
    /// The limit for each partition in a response
    #[arg(long, default_value = "1048576", value_parser = up_to(50 << 20))]
    pub(crate) fetch_bytes: usize,
    /// Ends when each connection has read its partitions so many times
    #[arg(long, value_parser = up_to(1_000_000))]
    pub(crate) passes: Option<usize>,
    #[arg(long, default_value = "1", value_parser = up_to(256))]
    pub(crate) threads: usize,
}

#[derive(Args)]
pub(crate) struct Share {
    #[command(flatten)]
    pub(crate) common: Common,
    /// The records that a fetch acquires, rounded up to whole batches
    #[arg(long, default_value = "500", value_parser = up_to(1_000_000))]
    pub(crate) max_records: usize,
    #[arg(long, default_value = "1", value_parser = up_to(256))]
    pub(crate) threads: usize,
}

#[derive(Args)]
pub(crate) struct Limit {
    /// Listens here, without TLS or authentication; port 0 selects a free one
    #[arg(long)]
    pub(crate) address: String,
    /// Holds the file, which disappears with the process
    #[arg(long)]
    pub(crate) directory: PathBuf,
    #[arg(long)]
    pub(crate) writes: Writes,
    #[arg(long, default_value = "1", value_parser = up_to(100_000))]
    pub(crate) partitions: usize,
    /// Exits after this time
    #[arg(long, default_value = "60", value_parser = positive_seconds)]
    pub(crate) seconds: Duration,
    /// The expected records at most. With request headers and padding, the file may reach twice this size
    #[arg(long, default_value = "4000000000")]
    pub(crate) max_bytes: u64,
}

#[derive(Args)]
pub(crate) struct Disk {
    /// Holds the files, which disappear with the process
    #[arg(long)]
    pub(crate) directory: PathBuf,
    /// The size of all files, rounded up to whole writes
    #[arg(long, default_value = "4000000000", value_parser = up_to(1 << 40))]
    pub(crate) bytes: usize,
    /// Writes with O_DIRECT instead of through the page cache
    #[arg(long)]
    pub(crate) direct: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Writes {
    /// Through the page cache; responses follow fdatasync
    Synced,
    /// With O_DIRECT; responses follow fdatasync
    Direct,
    /// Through the page cache; responses follow the write
    Unsynced,
}

fn up_to(max: u64) -> RangedU64ValueParser<usize> {
    (1..=max).into()
}

fn seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().filter(|seconds| (0.0..=86_400.0).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or("expected 0 to 86400 seconds")
}

fn positive_seconds(text: &str) -> Result<Duration, &'static str> {
    seconds(text).ok().filter(|time| time.as_millis() > 0).ok_or("expected 0.001 to 86400 seconds")
}
