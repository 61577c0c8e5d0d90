//! The lines of the console producer and consumer, and the properties that define them.

use std::collections::BTreeMap;

use quorate_protocol::builder::NewRecord;
use regex::bytes::{Regex, RegexBuilder};

use super::{
    format::decimal,
    options::{Outcome, is_true, usage},
};
use crate::{
    records::{Header, StoredRecord},
    terminal::escape::escaped_bytes,
};

const DESERIALIZER_PACKAGE: &str = "org.apache.kafka.common.serialization.";
/// The columns of the consumer in their order, as `print.NAME` selects them.
const COLUMNS: [&str; 8] =
    ["timestamp", "partition", "offset", "delivery", "epoch", "headers", "key", "value"];

/// Properties that have not been read yet.
struct Unread(BTreeMap<String, String>);

impl Unread {
    fn text(&mut self, key: &str, default: &str) -> Vec<u8> {
        self.0.remove(key).unwrap_or_else(|| default.to_owned()).into_bytes()
    }

    fn switch(&mut self, key: &str, default: bool) -> bool {
        self.0.remove(key).map_or(default, |text| is_true(&text))
    }

    /// Kafka skips other properties too, and many command lines have one of the opposite tool.
    fn finish<T>(self, value: T) -> T {
        self.0.keys().for_each(|key| errorln!("Warning: the property '{key}' has no effect; see --help"));
        value
    }
}

/// Splits a line into headers, key and value.
pub(super) struct LineParser {
    /// The ends of the headers and of the key, if lines have them.
    headers_delimiter: Option<Vec<u8>>,
    key_separator: Option<Vec<u8>>,
    headers_separator: Regex,
    headers_key_separator: Vec<u8>,
    null_marker: Option<Vec<u8>>,
    ignores_errors: bool,
}

impl LineParser {
    pub(super) fn new(properties: BTreeMap<String, String>) -> Outcome<Self> {
        let mut unread = Unread(properties);
        let (delimiter, key_separator) =
            (unread.text("headers.delimiter", "\t"), unread.text("key.separator", "\t"));
        let (between, inside) =
            (unread.text("headers.separator", ","), unread.text("headers.key.separator", ":"));
        let null_marker = unread.0.remove("null.marker").map(String::into_bytes);
        let is_marker =
            [&delimiter, &key_separator, &between, &inside].map(Some).contains(&null_marker.as_ref());
        if is_marker || delimiter == between || delimiter == inside || between == inside {
            return usage("null.marker and the separators of headers must differ from each other");
        }
        let pattern = RegexBuilder::new(&String::from_utf8_lossy(&between)).unicode(false).build();
        let parser = Self {
            headers_delimiter: unread.switch("parse.headers", false).then_some(delimiter),
            key_separator: unread.switch("parse.key", false).then_some(key_separator),
            headers_separator: pattern.or_else(|_| usage("headers.separator is not a regular expression"))?,
            headers_key_separator: inside,
            null_marker,
            ignores_errors: unread.switch("ignore.error", false),
        };
        Ok(unread.finish(parser))
    }

    /// Returns a record without a timestamp, or the name of the part that is missing.
    pub(super) fn parse(&self, mut line: &[u8]) -> Result<NewRecord, &'static str> {
        let headers = self.cut(&mut line, self.headers_delimiter.as_deref()).ok_or("headers delimiter")?;
        let key = self.cut(&mut line, self.key_separator.as_deref()).ok_or("key separator")?;
        let headers = headers.and_then(|headers| self.nullable(headers));
        let mut pairs =
            Vec::from_iter(headers.iter().flat_map(|headers| self.headers_separator.split(headers)));
        while pairs.len() > 1 && pairs.pop_if(|pair| pair.is_empty()).is_some() {}
        Ok(NewRecord {
            timestamp: 0,
            key: key.and_then(|key| self.nullable(key)),
            value: self.nullable(line),
            headers: pairs.into_iter().map(|pair| self.header(pair)).collect::<Result<_, _>>()?,
        })
    }

    fn header(&self, mut pair: &[u8]) -> Result<Header, &'static str> {
        match self.cut(&mut pair, Some(&self.headers_key_separator)).ok_or("header key separator")? {
            Some(name) => Ok((self.nullable(name).ok_or("header key")?, self.nullable(pair))),
            None => Ok((pair.to_vec(), None)),
        }
    }

    /// Removes the part before `separator` from `rest`, and returns it. The outer `None` is an error.
    fn cut<'a>(&self, rest: &mut &'a [u8], separator: Option<&[u8]>) -> Option<Option<&'a [u8]>> {
        let (Some(separator), whole) = (separator, *rest) else { return Some(None) };
        let mut splits = (0..=whole.len()).map(|at| whole.split_at(at));
        let found = splits.find_map(|(before, after)| Some((before, after.strip_prefix(separator)?)));
        let Some((before, after)) = found else { return self.ignores_errors.then_some(None) };
        *rest = after;
        Some(Some(before))
    }

    fn nullable(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        (self.null_marker.as_deref() != Some(bytes)).then(|| bytes.to_vec())
    }
}

/// Converts bytes to text. Returns `None` if their size is wrong.
type Deserializer = fn(&[u8]) -> Option<String>;

/// Prints the selected columns of a record.
pub(super) struct Formatter {
    columns: Vec<&'static str>,
    column_separator: Vec<u8>,
    line_separator: Vec<u8>,
    headers_separator: Vec<u8>,
    null_literal: Vec<u8>,
    /// Those of headers, keys and values.
    deserializers: [Option<Deserializer>; 3],
    is_for_terminal: bool,
}

impl Formatter {
    pub(super) fn new(properties: BTreeMap<String, String>, is_for_terminal: bool) -> Outcome<Self> {
        let mut unread = Unread(properties);
        let [headers, key, value] = ["headers", "key", "value"].map(|part| {
            unread.0.remove(&format!("{part}.deserializer")).map(|class| deserializer(&class)).transpose()
        });
        let is_printed = |name: &&str| unread.switch(&format!("print.{name}"), *name == "value");
        let formatter = Self {
            columns: COLUMNS.into_iter().filter(is_printed).collect(),
            column_separator: unread.text("key.separator", "\t"),
            line_separator: unread.text("line.separator", "\n"),
            headers_separator: unread.text("headers.separator", ","),
            null_literal: unread.text("null.literal", "null"),
            deserializers: [headers?, key?, value?],
            is_for_terminal,
        };
        Ok(unread.finish(formatter))
    }

    /// Returns the line of a record, or `None` if a deserializer rejects it.
    pub(super) fn line(
        &self,
        partition: i32,
        stored: &StoredRecord<'_>,
        is_append_time: bool,
    ) -> Option<Vec<u8>> {
        let ([for_headers, for_key, for_value], record) = (self.deserializers, stored.record);
        let column = |name: &&str| match *name {
            "timestamp" if is_append_time => Some(format!("LogAppendTime:{}", stored.timestamp).into_bytes()),
            "timestamp" => Some(format!("CreateTime:{}", stored.timestamp).into_bytes()),
            "partition" => Some(format!("Partition:{partition}").into_bytes()),
            "offset" => Some(format!("Offset:{}", stored.offset).into_bytes()),
            // Kafka's console consumer passes neither of these to its formatter.
            "delivery" => Some(b"Delivery:NOT_PRESENT".to_vec()),
            "epoch" => Some(b"Epoch:NOT_PRESENT".to_vec()),
            "headers" if record.headers.is_empty() => Some(b"NO_HEADERS".to_vec()),
            "headers" => {
                let headers = record.headers.map(|header| {
                    let name = self.field(Some(header.name), None)?;
                    Some([name, self.field(header.value, for_headers)?].join(&b':'))
                });
                Some(headers.collect::<Option<Vec<_>>>()?.join(self.headers_separator.as_slice()))
            }
            "key" => self.field(record.key, for_key),
            _ => self.field(record.value, for_value),
        };
        let cells = self.columns.iter().map(column).collect::<Option<Vec<_>>>()?;
        let mut line = cells.join(self.column_separator.as_slice());
        line.extend(self.line_separator.iter().filter(|_| !self.columns.is_empty()));
        Some(line)
    }

    fn field(&self, bytes: Option<&[u8]>, deserializer: Option<Deserializer>) -> Option<Vec<u8>> {
        let bytes = bytes.unwrap_or(&self.null_literal);
        let bytes = deserializer
            .map_or_else(|| Some(bytes.to_vec()), |convert| convert(bytes).map(String::into_bytes))?;
        Some(if self.is_for_terminal { escaped_bytes(&bytes).into_bytes() } else { bytes })
    }
}

fn deserializer(class: &str) -> Outcome<Deserializer> {
    let name = class.trim().strip_prefix(DESERIALIZER_PACKAGE);
    Ok(match name.and_then(|name| name.strip_suffix("Deserializer")) {
        Some("String") => |bytes| Some(String::from_utf8_lossy(bytes).into_owned()),
        Some("Short") => |bytes| Some(i16::from_be_bytes(bytes.try_into().ok()?).to_string()),
        Some("Integer") => |bytes| Some(i32::from_be_bytes(bytes.try_into().ok()?).to_string()),
        Some("Long") => |bytes| Some(i64::from_be_bytes(bytes.try_into().ok()?).to_string()),
        Some("Float") => |bytes| Some(decimal(f32::from_be_bytes(bytes.try_into().ok()?))),
        Some("Double") => |bytes| Some(decimal(f64::from_be_bytes(bytes.try_into().ok()?))),
        _ => {
            return usage(format!(
                "the deserializer {class} is not supported: use Kafka's for String, Short, Integer, Long, Float or Double"
            ));
        }
    })
}
