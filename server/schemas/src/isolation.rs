//! Compiles, decodes, filters and encodes in a child process, so that no record, schema or filter can harm the caller.
//!
//! The caller loads the texts of schemas, and parses neither them nor a payload. The child opens no file and no connection. If it
//! dies, its records are repeated one at a time, and only the one that kills a new child stays undecoded.

mod child;
mod messages;
mod workers;

use std::{
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use quorate_consensus::runtime::Clock;

use self::messages::{Decoded, Job, Search};
pub(crate) use self::workers::Workers;
pub use self::{child::serve_decoder, messages::encode_record};
use crate::{
    Conditions, DecodedRecord, Field, FieldPresence, Format, Part, RecordDecoder, RecordInput, RecordView,
    Schemas, Verdict, View, plan::Plan, source::Loaded,
};

/// A request takes further records up to this size.
const REQUEST_BYTES: usize = 256 << 10;
/// A child compiles the schemas of a request within its timeout.
const REQUEST_SCHEMAS_MAX: usize = 16;

/// Decodes the records of one topic, for one search.
pub struct IsolatedDecoder {
    /// For [`RecordDecoder::is_plain`] and [`RecordDecoder::is_literal`].
    pub decoder: RecordDecoder,
    /// The time of decoding and filtering, without the waits for schemas.
    pub busy: Duration,
    /// The time in children that have died.
    pub lost: Duration,
    pub presence: FieldPresence,
    search: Search,
    files: Vec<Loaded>,
    workers: Arc<Workers>,
    /// The further records that are sent one at a time, after the death of a child.
    suspects: usize,
}

/// Encodes in one format.
pub struct IsolatedEncoder {
    format: String,
    id: Option<i32>,
    schema: Option<Loaded>,
    workers: Arc<Workers>,
}

impl IsolatedDecoder {
    /// Fails as [`Schemas::decoder`] does, and for a format that names a subject or an id.
    pub fn new(
        schemas: &Schemas,
        topic: &str,
        [key, value]: [&Format; 2],
        conditions: Conditions,
    ) -> Result<Self, String> {
        let (decoder, mut files) = (schemas.decoder(topic, key, value)?, Vec::new());
        for format in [key, value] {
            if format.needs_registry() && format.source() != Format::REGISTRY.source() {
                return Err(format!("a search cannot use the format '{format}'"));
            }
            files.push(schemas.file(format.file().unwrap_or_default()).cloned());
        }
        let search =
            Search { topic: topic.to_owned(), formats: [key, value].map(Format::to_string), conditions };
        let (busy, lost, presence, suspects) = Default::default();
        Ok(Self { decoder, busy, lost, presence, search, files, workers: schemas.workers.clone(), suspects })
    }

    /// Fails if the expression is invalid.
    pub async fn check_conditions(&self) -> Result<(), String> {
        if self.search.conditions.expression.is_none() {
            return Ok(());
        }
        let job = Job::Decode { search: self.search.clone(), view: View::default(), matches_max: 0 };
        self.workers.call::<Decoded>(job, &self.files, &[], true).await?.map(drop)
    }

    /// Loads the schemas of a record. It may be cancelled.
    pub async fn load(&mut self, input: &RecordInput<'_>) {
        self.decoder.load(&input.record).await;
    }

    /// Returns the verdicts on the first of `records`, at least one and up to `matches_max` matches. The flag beside a record
    /// skips the conditions, because its bytes have met them. Only the first one waits for the registry.
    pub async fn decode<'a>(
        &mut self,
        records: impl Iterator<Item = (RecordInput<'a>, bool)> + Clone,
        view: &View,
        matches_max: usize,
    ) -> Vec<Verdict<Box<RecordView>>> {
        let Some((first, is_match)) = records.clone().next() else { return Vec::new() };
        let problem = loop {
            let (schemas, body, count) = self.request(records.clone()).await;
            let job = Job::Decode { search: self.search.clone(), view: view.clone(), matches_max };
            let begun = Clock::system().now();
            match self.workers.call::<Decoded>(job, &schemas, &body, count == 1).await.flatten() {
                Ok(Decoded { count, verdicts, presence, busy }) => {
                    self.busy += busy;
                    self.presence.add(presence);
                    self.suspects = self.suspects.saturating_sub(count);
                    let mut others = verdicts.into_iter().peekable();
                    let verdict = |index| {
                        others.next_if(|(at, _)| *at == index).map_or(Verdict::Mismatch, |(_, other)| other)
                    };
                    return (0..count).map(verdict).collect();
                }
                Err(problem) => {
                    self.lost += Clock::system().now().since(begun);
                    self.suspects = self.suspects.max(count);
                    if count == 1 {
                        break problem;
                    }
                }
            }
        };
        // The JSON of headers takes many times their size.
        let headers = first
            .record
            .headers
            .map(|header| size_of_val(&header) + header.name.len() + header.value.map_or(0, <[u8]>::len));
        let is_match = is_match && !(view.is_line && headers.sum::<usize>() > REQUEST_BYTES);
        let field = |bytes| Field::new(bytes, Plan::Abandoned(problem.clone()));
        let (key, value) = (field(first.record.key), field(first.record.value));
        let record = DecodedRecord::new(self.search.topic.as_str().into(), &first, key, value);
        vec![if is_match { Verdict::Match(view.of(&record).into()) } else { Verdict::Unreadable(problem) }]
    }

    /// Returns the schemas and the body of a request, and the number of its records.
    async fn request<'a>(
        &mut self,
        records: impl Iterator<Item = (RecordInput<'a>, bool)>,
    ) -> (Vec<Loaded>, Vec<u8>, usize) {
        let (mut schemas, mut body, mut count) = (self.files.clone(), Vec::new(), 0);
        for (input, is_match) in records {
            let mut loading = pin!(self.decoder.load(&input.record));
            let polled = loading.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            let named = match polled {
                Poll::Ready(named) => named,
                Poll::Pending if count == 0 => loading.await,
                Poll::Pending => break,
            };
            let positions = named.map(|named| named.map(|named| position(&mut schemas, named)));
            messages::append_record(&mut body, &input, is_match, positions);
            count += 1;
            if self.suspects > 0 || body.len() >= REQUEST_BYTES || schemas.len() >= REQUEST_SCHEMAS_MAX {
                break;
            }
        }
        (schemas, body, count)
    }
}

/// Finds a schema, or adds it.
fn position(schemas: &mut Vec<Loaded>, schema: Loaded) -> usize {
    let number = schema.as_ref().map(|source| source.number);
    let known = schemas.iter().position(|known| known.as_ref().map(|source| source.number) == number);
    known.unwrap_or_else(|| {
        schemas.push(schema);
        schemas.len() - 1
    })
}

impl IsolatedEncoder {
    /// As [`Schemas::encoder`].
    pub async fn new(schemas: &Schemas, topic: &str, part: Part, format: &Format) -> Result<Self, String> {
        let (id, schema) =
            schemas.resolve(topic, part, format).await?.map(|found| (found.id, Ok(found.source))).unzip();
        Ok(Self { format: format.to_string(), id: id.flatten(), schema, workers: schemas.workers.clone() })
    }

    /// As [`crate::Encoder::encode`]. For an edit, `original` has the earlier bytes and [`crate::FieldView::prefix_bytes`]: their
    /// framing stays, and so does all that is not edited. `own` has their format, if that is another one.
    pub async fn encode(
        &self,
        text: String,
        original: Option<(&[u8], usize)>,
        own: Option<Self>,
    ) -> Result<Vec<u8>, String> {
        let (original, prefix_bytes) = original.unzip();
        let (own_format, own_schema) = own.and_then(|own| Some((own.format, own.schema?))).unzip();
        let job = Job::Encode { format: self.format.clone(), id: self.id, text, prefix_bytes, own_format };
        let schemas =
            Vec::from_iter([self.schema.clone(), own_schema].into_iter().map_while(|schema| schema));
        self.workers.call(job, &schemas, original.unwrap_or_default(), true).await?
    }

    /// Returns the text of the schema, and indented JSON for the user to fill in.
    pub async fn describe(&self) -> Result<(String, String), String> {
        let job = Job::Describe { format: self.format.clone() };
        self.workers.call(job, self.schema.as_slice(), &[], true).await?
    }
}
