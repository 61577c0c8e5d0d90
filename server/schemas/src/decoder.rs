//! Finds the schemas of a topic's records.

use std::{sync::Arc, time::Duration};

use quorate_consensus::runtime::{Clock, Moment};
use quorate_protocol::records::{Headers, Record};

use crate::{
    Field, Format, Part, SchemaId, SchemaSource, Schemas, json_lines,
    plan::{Planner, Selection},
    registry::{Failure, FailureKind, Query, Registered, Registry, Wait},
    source::{Loaded, Source},
    wire_format::may_have_ids,
};

/// The schemas that a decoder keeps, so that most records need no lock.
const RECENT_SCHEMAS_MAX: usize = 16;
/// Binary data that begins with a zero byte looks like an id. After this many failed lookups, they are paced.
const FAILED_LOOKUPS_MAX: usize = 32;
const PACED_LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
/// A decoder waits for an unavailable registry once in this time.
const OUTAGE_WAIT_INTERVAL: Duration = Duration::from_secs(60);

/// A record with its place in the log.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct RecordInput<'a> {
    pub partition: i32,
    pub offset: i64,
    /// In ms since the Unix epoch.
    pub timestamp: i64,
    pub record: Record<'a>,
}

impl<'a> RecordInput<'a> {
    pub fn new(partition: i32, offset: i64, timestamp: i64, record: Record<'a>) -> Self {
        Self { partition, offset, timestamp, record }
    }
}

/// A record whose key and value are decoded at their first use.
pub struct DecodedRecord<'a> {
    pub partition: i32,
    pub offset: i64,
    /// In ms since the Unix epoch.
    pub timestamp: i64,
    pub headers: Headers<'a>,
    pub key: Field<'a>,
    pub value: Field<'a>,
    pub(crate) topic: Arc<str>,
}

impl<'a> DecodedRecord<'a> {
    pub(crate) fn new(topic: Arc<str>, input: &RecordInput<'a>, key: Field<'a>, value: Field<'a>) -> Self {
        let RecordInput { partition, offset, timestamp, record } = *input;
        Self { partition, offset, timestamp, headers: record.headers, key, value, topic }
    }
}

impl DecodedRecord<'_> {
    /// Returns the JSON that [`crate::LineReader`] reads back, without a newline and without control characters.
    pub fn json_line(&self) -> String {
        json_lines::write(self)
    }

    /// Returns the value of the last header with this name.
    pub(crate) fn header(&self, name: &str) -> Option<Option<&[u8]>> {
        Some(self.headers.filter(|header| header.name == name.as_bytes()).last()?.value)
    }

    pub(crate) fn field(&self, part: Part) -> &Field<'_> {
        match part {
            Part::Key => &self.key,
            Part::Value => &self.value,
        }
    }
}

/// Decodes the records of one topic, for one search or one command.
pub struct RecordDecoder {
    topic: Arc<str>,
    key: PartDecoder,
    value: PartDecoder,
    lookups: Lookups,
}

struct Lookups {
    registry: Option<Arc<Registry>>,
    last_outage_wait: Option<Moment>,
}

struct PartDecoder {
    planner: Planner,
    /// Lets a registry with contexts find an id.
    subject: Arc<str>,
    /// The last one is the newest.
    recent: Vec<(SchemaId, Arc<Source>)>,
    failed_lookups: usize,
    next_lookup: Moment,
}

impl RecordDecoder {
    pub(crate) fn new(schemas: &Schemas, topic: &str, key: &Format, value: &Format) -> Result<Self, String> {
        Ok(Self {
            topic: topic.into(),
            key: PartDecoder::new(schemas, topic, Part::Key, key)?,
            value: PartDecoder::new(schemas, topic, Part::Value, value)?,
            lookups: Lookups { registry: schemas.registry.clone(), last_outage_wait: None },
        })
    }

    /// Returns true, without parsing, if key and value can only be null, text, JSON or bytes, without an id or a problem.
    pub fn is_plain(&self, record: &Record<'_>) -> bool {
        self.planners().into_iter().all(|planner| planner.detects() && planner.id(record).is_none())
    }

    /// Returns true if the text of every key and value in the encoded records of a batch is in their bytes, except for the
    /// escapes of JSON.
    pub fn is_literal(&self, records: &[u8]) -> bool {
        self.planners().into_iter().all(Planner::detects)
            && (self.lookups.registry.is_none() || !may_have_ids(records))
    }

    /// Suspends only to load a schema, and may be cancelled then. A failure is the [`Field::problem`] of a field.
    pub async fn decode<'a>(&mut self, input: RecordInput<'a>) -> DecodedRecord<'a> {
        let [key, value] = self.load(&input.record).await;
        let (key, value) =
            (self.key.planner.field(&input.record, key), self.value.planner.field(&input.record, value));
        DecodedRecord::new(self.topic.clone(), &input, key, value)
    }

    /// Returns the schemas that the key and the value name.
    pub(crate) async fn load(&mut self, record: &Record<'_>) -> [Option<Loaded>; 2] {
        [self.key.load(record, &mut self.lookups).await, self.value.load(record, &mut self.lookups).await]
    }

    pub(crate) fn planners(&self) -> [&Planner; 2] {
        [&self.key.planner, &self.value.planner]
    }
}

impl PartDecoder {
    fn new(schemas: &Schemas, topic: &str, part: Part, format: &Format) -> Result<Self, String> {
        let subject = match format {
            Format::Schema { source: SchemaSource::Subject { name, .. }, .. } => name.clone(),
            _ => part.subject(topic),
        };
        if format.needs_registry() {
            schemas.registry_for(format)?;
        }
        let file = format.file().map(|name| schemas.file(name)).transpose()?;
        Ok(Self {
            planner: Planner::new(topic, part, format, file.map(Arc::as_ref))?,
            subject: subject.into(),
            recent: Vec::new(),
            failed_lookups: 0,
            next_lookup: Moment::default(),
        })
    }

    async fn load(&mut self, record: &Record<'_>, lookups: &mut Lookups) -> Option<Loaded> {
        self.planner.bytes(record)?;
        let Planner { format, selected, .. } = &mut self.planner;
        if let Some(source @ (SchemaSource::Subject { .. } | SchemaSource::Id(_))) = format.source()
            && !matches!(selected, Some(Ok(_)))
        {
            let found = lookups.find(&Query::of(source, &self.subject), true).await.map_err(String::from);
            *selected = Some(found.and_then(|found| Selection::new(&found.source, format)));
        }
        Some(self.schema(self.planner.id(record)?, lookups).await)
    }

    async fn schema(&mut self, id: SchemaId, lookups: &mut Lookups) -> Loaded {
        if let Some((_, schema)) = self.recent.iter().rev().find(|(recent, _)| *recent == id) {
            return Ok(schema.clone());
        }
        let (query, now) = (Query::Id(id, self.subject.clone()), Clock::system().now());
        let is_cached = lookups.registry.as_ref().is_some_and(|registry| registry.cached(&query).is_some());
        let found = lookups.find(&query, now >= self.next_lookup).await;
        match &found {
            Ok(found) => {
                if self.recent.len() == RECENT_SCHEMAS_MAX {
                    self.recent.remove(0);
                }
                self.recent.push((id, found.source.clone()));
            }
            Err(failure)
                if !is_cached && matches!(failure.kind, FailureKind::Unknown | FailureKind::Rejected) =>
            {
                self.failed_lookups += 1;
                if self.failed_lookups >= FAILED_LOOKUPS_MAX {
                    self.next_lookup = Clock::system().now().plus(PACED_LOOKUP_INTERVAL);
                }
            }
            Err(_) => {}
        }
        Ok(found?.source)
    }
}

impl Lookups {
    async fn find(&mut self, query: &Query, may_request: bool) -> Result<Registered, Failure> {
        let Some(registry) = &self.registry else {
            return Err(Failure::new(FailureKind::Skipped, "no schema registry is configured"));
        };
        if let Some(cached) = registry.cached(query) {
            return cached;
        }
        if !may_request {
            let reason = format!("{query} was not requested: too many ids are unknown");
            return Err(Failure::new(FailureKind::Skipped, reason));
        }
        let now = Clock::system().now();
        let has_waited = self.last_outage_wait.is_some_and(|last| now.since(last) < OUTAGE_WAIT_INTERVAL);
        let found = Box::pin(registry.find(query, if has_waited { Wait::Short } else { Wait::Full })).await;
        match &found {
            Err(failure) if failure.kind == FailureKind::Outage && !has_waited => {
                self.last_outage_wait = Some(now)
            }
            Err(_) => {}
            Ok(_) => self.last_outage_wait = None,
        }
        found
    }
}
