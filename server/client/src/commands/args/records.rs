//! The arguments of the commands that write and read records.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use quorate_consensus::runtime::Clock;
use quorate_schemas::{Format, RegistryConfig, Schemas};
use quorate_security::Properties;

use super::cluster::{ClusterArgs, ConfigArgs};
use crate::{
    Error,
    offsets::{Isolation, parse_time},
};

/// `--last` keeps the place of each record, in 16 bytes.
const LAST_MAX: i64 = 1_000_000;

#[derive(Args, Debug)]
pub struct ProduceArgs {
    /// The topic
    pub(crate) topic: String,
    /// The value of a single record, instead of the lines of standard input
    #[arg(long, value_name = "TEXT")]
    pub(crate) value: Option<String>,
    /// Write a single record without a value, which deletes its key from a compacted topic
    #[arg(long, conflicts_with = "value")]
    pub(crate) tombstone: bool,
    /// The key of each record
    #[arg(long, value_name = "TEXT")]
    pub(crate) key: Option<String>,
    /// A header of each record; may be repeated
    #[arg(long = "header", value_name = "NAME=VALUE")]
    pub(crate) headers: Vec<String>,
    /// The partition [default: by the hash of the key, as Kafka's clients do, or round robin without a key]
    #[arg(long, value_name = "P", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partition: Option<i32>,
    /// The acknowledgements to wait for: all in-sync replicas, or 1, the leader only; a retry may then duplicate records
    #[arg(long, default_value = "all", value_parser = ["all", "1"])]
    pub(crate) acks: String,
    /// The compression codec
    #[arg(long, default_value = "none", value_parser = ["none", "gzip", "snappy", "lz4", "zstd"])]
    pub(crate) compression: String,
    /// The content of a line of standard input
    #[arg(long, value_name = "KIND", default_value = "lines", conflicts_with_all = ["value", "tombstone"])]
    pub(crate) input: Input,
    /// The text between the key and the value of each line; \t is a tab
    #[arg(long, value_name = "TEXT", value_parser = separator, allow_hyphen_values = true,
          conflicts_with_all = ["key", "value", "tombstone"])]
    pub(crate) key_separator: Option<String>,
    /// The text after the headers with which each line begins: NAME=VALUE,NAME=VALUE; \t is a tab
    #[arg(long, value_name = "TEXT", value_parser = separator, allow_hyphen_values = true,
          conflicts_with_all = ["value", "tombstone"])]
    pub(crate) headers_separator: Option<String>,
    /// With --input jsonl, select the partitions by the keys instead of keeping those of the lines
    #[arg(long, conflicts_with = "partition")]
    pub(crate) repartition: bool,
    /// With --input jsonl, give the records the current time instead of the timestamps of the lines
    #[arg(long)]
    pub(crate) new_timestamps: bool,
    /// With --input jsonl, also write the records of aborted and unfinished transactions, as ordinary ones
    #[arg(long)]
    pub(crate) keep_uncommitted: bool,
    /// The JSON for an Avro schema has Avro's own encoding: unions are wrapped, and bytes and decimals are characters
    #[arg(long)]
    pub(crate) avro_json: bool,
    #[command(flatten)]
    pub(crate) formats: FormatArgs,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Input {
    /// A value, after the headers and the key if they have a separator
    Lines,
    /// A record as a JSON object, as `quorate consume --json` prints it
    Jsonl,
}

#[derive(Args, Debug)]
pub struct ConsumeArgs {
    /// The topic
    pub(crate) topic: String,
    /// Read as a member of this consumer group: start at its committed offsets, commit the offsets of the printed records
    /// and of those that a filter skips, and share the partitions with the other members
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["last", "since", "until"])]
    pub(crate) group: Option<String>,
    /// Read as a member of this share group, a queue: accept each record once it is printed. The group's configs
    /// share.auto.offset.reset (default: latest) and share.isolation.level apply instead of --offset and --isolation
    #[arg(long, value_name = "GROUP",
          conflicts_with_all = ["group", "partition", "offset", "isolation", "last", "since", "until"])]
    pub(crate) share: Option<String>,
    /// With --share, also accept the records that --filter or --contains skips, so that no other member gets them
    #[arg(long, requires = "share")]
    pub(crate) discard_unmatched: bool,
    /// The partition [default: all]
    #[arg(long, value_name = "P", value_parser = clap::value_parser!(i32).range(0..), conflicts_with = "group")]
    pub(crate) partition: Option<i32>,
    /// The offset to start from, `beginning` or `end`; with --group, for partitions without a committed offset
    #[arg(long, value_name = "OFFSET", default_value = "beginning", conflicts_with_all = ["last", "since"])]
    pub(crate) offset: String,
    /// Same as --offset beginning, the default; with --share, start there in partitions that the group has never read
    #[arg(long, conflicts_with_all = ["offset", "last", "since"])]
    pub(crate) from_beginning: bool,
    /// Print the newest N records that match, the oldest of them first
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=LAST_MAX))]
    pub(crate) last: Option<u32>,
    /// With read_committed, skip aborted transactions, and read only up to the first open one [default: read_uncommitted]
    #[arg(long, value_name = "LEVEL")]
    pub(crate) isolation: Option<Isolation>,
    /// Wait for new records at the end of the log
    #[arg(long, conflicts_with = "until")]
    pub(crate) follow: bool,
    #[command(flatten)]
    pub(crate) print: PrintArgs,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct DumpLogArgs {
    /// Segment files, or directories of partitions, whose *.log files are read
    #[arg(value_name = "FILE|DIR", required = true)]
    pub(crate) paths: Vec<PathBuf>,
    /// The offset to start from
    #[arg(long, value_name = "OFFSET", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub(crate) offset: i64,
    /// With read_uncommitted, also print the records of aborted and unfinished transactions, with a mark
    #[arg(long, value_name = "LEVEL", default_value = "read_committed")]
    pub(crate) isolation: Isolation,
    /// The topic to which the files belong [default: from the name of their directory]
    #[arg(long, value_name = "TOPIC")]
    pub(crate) topic: Option<String>,
    /// The partition to which the files belong [default: from the name of their directory]
    #[arg(long, value_name = "P", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partition: Option<i32>,
    #[command(flatten)]
    pub(crate) print: PrintArgs,
    /// Same as --output jsonl
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    config: ConfigArgs,
}

impl DumpLogArgs {
    /// The settings of the client file, which may name a schema registry.
    pub(crate) fn properties(&self) -> Result<Properties, Error> {
        self.config.registry_properties(false, self.print.formats.schema_registry.as_deref())
    }
}

/// Selects the records to print, and their layout.
#[derive(Args, Debug)]
pub(crate) struct PrintArgs {
    /// The maximum number of records to print before exiting
    #[arg(long, value_name = "N")]
    pub(crate) max: Option<u64>,
    /// Only records with this timestamp or a later one: 2026-01-31T12:00 (UTC unless it has an offset), ms since 1970, or
    /// a time ago such as 15m, 2h or 7d
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) since: Option<i64>,
    /// Only records with an earlier timestamp than this
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) until: Option<i64>,
    /// Only records for which this CEL expression is true, over key, value, headers, partition, offset and timestamp:
    /// 'value.total > 100 && headers.source == "web"'
    #[arg(long, value_name = "EXPR")]
    pub(crate) filter: Option<String>,
    /// Only records with this text in the key, the value or a header, in any case
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub(crate) contains: Option<String>,
    /// The line of a record [default: value; details for dump-log]
    #[arg(long, value_name = "LAYOUT", conflicts_with = "json")]
    output: Option<Layout>,
    /// Print partition, offset, timestamp, headers and key before each value: same as --output details
    #[arg(long, conflicts_with_all = ["output", "json"])]
    details: bool,
    #[command(flatten)]
    pub(crate) formats: FormatArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Layout {
    /// The value
    Value,
    /// Partition, offset, timestamp, headers, key and value, separated by tabs
    Details,
    /// A JSON object that `quorate produce --input jsonl` reads back, as with --json
    Jsonl,
}

impl PrintArgs {
    /// Returns `None` without a flag that selects it.
    pub(crate) fn layout(&self, has_json: bool) -> Option<Layout> {
        self.output.or(self.details.then_some(Layout::Details)).or(has_json.then_some(Layout::Jsonl))
    }

    pub(crate) fn has_filter(&self) -> bool {
        self.filter.is_some() || self.contains.is_some()
    }
}

#[derive(Args, Debug)]
pub(crate) struct FormatArgs {
    /// The schema registry for Avro, Protobuf and JSON Schema in Confluent's wire format. Its login and TLS settings are in
    /// the file of --command-config
    #[arg(long, value_name = "URL")]
    pub(crate) schema_registry: Option<String>,
    /// The format of values: auto, text, json, hex, base64, int16, int32, int64, float, double, uuid, registry,
    /// subject:NAME, subject:NAME@VERSION, id:N, FILE.avsc, plain:FILE, framed:FILE or FILE.proto; a Protobuf message is selected with #MESSAGE
    #[arg(long, value_name = "FORMAT")]
    pub(crate) value_format: Option<Format>,
    /// The format of keys, as for --value-format
    #[arg(long, value_name = "FORMAT")]
    pub(crate) key_format: Option<Format>,
}

impl FormatArgs {
    /// Without one of these flags, a registry in the client file is not used for plain lines.
    pub(crate) fn is_given(&self) -> bool {
        self.schema_registry.is_some() || self.key_format.is_some() || self.value_format.is_some()
    }

    pub(crate) fn key(&self) -> Format {
        self.key_format.clone().unwrap_or_default()
    }

    pub(crate) fn value(&self) -> Format {
        self.value_format.clone().unwrap_or_default()
    }

    /// As [`Self::schemas`], with the client file or the profile of a command.
    pub(crate) fn schemas_of(&self, cluster: &ClusterArgs) -> Result<Schemas, Error> {
        self.schemas(&cluster.registry_properties(self.schema_registry.as_deref())?)
    }

    /// Reads the settings of the registry, and the schema files that the formats name.
    pub(crate) fn schemas(&self, properties: &Properties) -> Result<Schemas, Error> {
        let mut schemas = Schemas::default();
        if let Some(registry) = RegistryConfig::read(self.schema_registry.as_deref(), properties)? {
            schemas = schemas.with_registry(registry);
        }
        let formats = self.key_format.iter().chain(&self.value_format);
        let lacks_registry = |format: &&Format| format.needs_registry() && !schemas.has_registry();
        if let Some(format) = formats.clone().find(lacks_registry) {
            return Err(format!(
                "the format '{format}' needs --schema-registry, or schema.registry.url in the file of --command-config"
            ).into());
        }
        Ok(formats.filter_map(Format::file).try_fold(schemas, |schemas, path| schemas.with_file(path))?)
    }
}

fn time(text: &str) -> Result<i64, String> {
    parse_time(text, Clock::system().wall_ms())
}

fn separator(text: &str) -> Result<String, String> {
    if text.is_empty() || text.contains('\n') {
        return Err("use one or more characters other than a line end".to_owned());
    }
    Ok(text.replace("\\t", "\t"))
}
