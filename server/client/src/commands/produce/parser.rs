//! Makes a record of each line whose key, headers or encoding differ from those of a plain value.

use quorate_protocol::builder::NewRecord;
use quorate_schemas::{Encoder, Format, LineReader, Part, Schemas};

use crate::{
    Error,
    commands::args::{Input, ProduceArgs},
    records::{Header, parse_header},
    terminal::plural::plural,
};

/// Editors on Windows begin a file with it.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

const UNFINISHED: &str = "the transaction of the record was unfinished when it was read: read with --isolation read_committed, \
                          or pass --keep-uncommitted";

/// The record of a line.
pub(super) struct ParsedLine {
    /// From 1.
    pub(super) number: u64,
    /// The partition that the line names.
    pub(super) partition: Option<i32>,
    pub(super) record: NewRecord,
}

pub(super) struct LineParser {
    syntax: Syntax,
    /// The key and the headers of the command line.
    template: NewRecord,
    /// The number of lines so far.
    count: u64,
    /// The number of skipped records of aborted transactions.
    aborted: u64,
}

enum Syntax {
    Separated { separators: Separators, key: Box<Encoder>, value: Box<Encoder> },
    Json { reader: Box<LineReader>, keeps_partitions: bool, keeps_timestamps: bool, keeps_uncommitted: bool },
}

impl LineParser {
    pub(super) async fn new(
        args: &ProduceArgs,
        schemas: &Schemas,
        template: NewRecord,
    ) -> Result<Self, Error> {
        let syntax = match args.input {
            Input::Lines => Syntax::Separated {
                separators: Separators {
                    headers: args.headers_separator.clone(),
                    key: args.key_separator.clone(),
                },
                key: Box::new(encoder(args, schemas, Part::Key).await?),
                value: Box::new(encoder(args, schemas, Part::Value).await?),
            },
            Input::Jsonl => {
                let reader = schemas.line_reader(&args.topic, &args.formats.key(), &args.formats.value());
                let reader = if uses_registry(args) { reader.for_registry() } else { reader };
                Syntax::Json {
                    reader: Box::new(reader.with_default_value_format(value_format(args))),
                    keeps_partitions: !args.repartition && args.partition.is_none(),
                    keeps_timestamps: !args.new_timestamps,
                    keeps_uncommitted: args.keep_uncommitted,
                }
            }
        };
        Ok(Self { syntax, template, count: 0, aborted: 0 })
    }

    /// Parses the next line. Returns `None` for a blank one that is no record.
    pub(super) async fn parse(&mut self, line: &[u8], now_ms: i64) -> Result<Option<ParsedLine>, String> {
        self.count += 1;
        let number = self.count;
        let line = line.strip_prefix(BYTE_ORDER_MARK).filter(|_| number == 1).unwrap_or(line);
        match self.record(line, now_ms).await {
            Ok(parsed) => Ok(parsed.map(|(partition, record)| ParsedLine { number, partition, record })),
            Err(_) if line.trim_ascii().is_empty() => Ok(None),
            Err(problem) => Err(format!("line {number}: {problem}")),
        }
    }

    /// Reports the input that was not written as it stands.
    pub(super) fn report(&self) {
        if self.aborted > 0 {
            let records = plural(self.aborted, "record");
            errorln!("quorate: skipped {records} of aborted transactions; --keep-uncommitted writes them");
        }
        if matches!(&self.syntax, Syntax::Json { reader, .. } if reader.has_rounded()) {
            errorln!(
                "quorate: long numbers that were only rounded keep their exported digits; without its base64, JSON is written as it is"
            );
        }
    }

    async fn record(&mut self, line: &[u8], now_ms: i64) -> Result<Option<(Option<i32>, NewRecord)>, String> {
        let (partition, mut record, has_key) = match &mut self.syntax {
            Syntax::Separated { separators, key, value } => {
                let fields = separators.split(line)?;
                let record = NewRecord {
                    timestamp: now_ms,
                    key: fields.key.map(|text| encode(key, Part::Key, text)).transpose()?,
                    value: Some(encode(value, Part::Value, fields.value)?),
                    headers: fields.headers,
                };
                (None, record, fields.key.is_some())
            }
            Syntax::Json { reader, keeps_partitions, keeps_timestamps, keeps_uncommitted } => {
                let Some(mut read) = reader.read(line).await? else { return Ok(None) };
                match read.transaction.as_deref().filter(|_| !*keeps_uncommitted) {
                    Some("aborted") => {
                        self.aborted += 1;
                        return Ok(None);
                    }
                    Some("unfinished") => return Err(UNFINISHED.to_owned()),
                    _ => {}
                }
                if !(read.has_timestamp && *keeps_timestamps) {
                    read.record.timestamp = now_ms;
                }
                (read.partition.filter(|_| *keeps_partitions), read.record, read.has_key)
            }
        };
        if !has_key {
            record.key.clone_from(&self.template.key);
        }
        record.headers.extend_from_slice(&self.template.headers);
        Ok(Some((partition, record)))
    }
}

/// Encodes a key or a value of the command line.
pub(super) async fn encode_argument(
    args: &ProduceArgs,
    schemas: &Schemas,
    part: Part,
    text: Option<&str>,
) -> Result<Option<Vec<u8>>, Error> {
    let Some(text) = text else { return Ok(None) };
    Ok(encode(&encoder(args, schemas, part).await?, part, text.as_bytes()).map(Some)?)
}

async fn encoder(args: &ProduceArgs, schemas: &Schemas, part: Part) -> Result<Encoder, Error> {
    let has_key = args.key.is_some() || args.key_separator.is_some();
    let format = match (part, &args.formats.key_format) {
        (Part::Key, None) if has_key && uses_registry(args) => {
            schemas.implied_key_format(&args.topic).await?
        }
        (Part::Key, _) => args.formats.key(),
        _ => value_format(args),
    };
    Ok(schemas.encoder(&args.topic, part, &format).await?)
}

fn uses_registry(args: &ProduceArgs) -> bool {
    args.formats.schema_registry.is_some() || args.formats.value().needs_registry()
}

fn value_format(args: &ProduceArgs) -> Format {
    let implied = args.formats.schema_registry.as_ref().map(|_| Format::REGISTRY);
    args.formats.value_format.clone().or(implied).unwrap_or_default()
}

fn encode(encoder: &Encoder, part: Part, text: &[u8]) -> Result<Vec<u8>, String> {
    encoder.encode(text).map_err(|problem| format!("invalid {}: {problem}", part.name()))
}

/// The texts after the headers and after the key of a line.
struct Separators {
    headers: Option<String>,
    key: Option<String>,
}

#[derive(Debug, PartialEq)]
struct Fields<'a> {
    headers: Vec<Header>,
    key: Option<&'a [u8]>,
    value: &'a [u8],
}

impl Separators {
    fn split<'a>(&self, mut line: &'a [u8]) -> Result<Fields<'a>, String> {
        let headers =
            take_field(&mut line, self.headers.as_deref(), "--headers-separator")?.unwrap_or_default();
        let key = take_field(&mut line, self.key.as_deref(), "--key-separator")?;
        let headers = str::from_utf8(headers).map_err(|_| "the headers are not UTF-8")?;
        let headers = headers.split(',').filter(|_| !headers.is_empty()).zip(1..).map(|(header, number)| {
            parse_header(header).ok_or_else(|| format!("header {number} is not name=value"))
        });
        Ok(Fields { headers: headers.collect::<Result<_, _>>()?, key, value: line })
    }
}

/// Removes the text up to the first `separator` from a line, and returns it.
fn take_field<'a>(
    line: &mut &'a [u8],
    separator: Option<&str>,
    flag: &str,
) -> Result<Option<&'a [u8]>, String> {
    let Some(separator) = separator else { return Ok(None) };
    let at = line.windows(separator.len().max(1)).position(|window| window == separator.as_bytes());
    let (field, rest) = line.split_at(at.ok_or_else(|| format!("'{separator}' of {flag} is missing"))?);
    *line = rest.get(separator.len()..).unwrap_or_default();
    Ok(Some(field))
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

    use super::*;

    fn separators(headers: &str, key: &str) -> Separators {
        Separators { headers: Some(headers.to_owned()), key: Some(key.to_owned()) }
    }

    #[test]
    fn only_the_first_separators_split_a_line() {
        let rng = Rng::seeded(1);
        let text = |letters: &[u8]| {
            Vec::from_iter((0..rng.below(5)).map(|_| letters[rng.below(letters.len() as u64) as usize]))
        };
        for (first, second) in [("\t", "\t"), ("|", "::"), ("→", ":")].repeat(200) {
            let headers = Vec::from_iter((0..rng.below(3)).map(|_| (text(b"ab "), Some(text(b"ab=:")))));
            let (key, value) = (text(b"ab,=|\xff"), text(b"ab,=|:\t\xff"));
            let pairs =
                headers.iter().map(|(name, value)| [name, &b"="[..], value.as_ref().unwrap()].concat());
            let pairs = Vec::from_iter(pairs).join(&b',');
            let line = [&pairs, first.as_bytes(), &key, second.as_bytes(), &value].concat();
            assert_eq!(
                separators(first, second).split(&line),
                Ok(Fields { headers, key: Some(&key), value: &value })
            );
        }
    }

    #[test]
    fn a_missing_separator_and_an_invalid_header_are_errors() {
        for (line, problem) in [
            (&b"k:v"[..], "'|' of --headers-separator is missing"),
            (b"a=1|v", "':' of --key-separator is missing"),
            (b"a=1,|k:v", "header 2 is not name=value"),
            (b"a=\xff|k:v", "the headers are not UTF-8"),
        ] {
            assert_eq!(separators("|", ":").split(line), Err(problem.to_owned()));
        }
    }
}
