//! Reads the record that a URL names.

use std::time::Duration;

use quorate_client::records::{Outcome, StoredRecord, TopicReader};
use quorate_consensus::runtime::Clock;
use quorate_protocol::batch::BatchHeader;
use quorate_schemas::{Conditions, IsolatedDecoder, RecordView, Verdict, View};

use super::{
    decode::{self, Decoder, RecordCopy},
    formats::Formats,
    row,
    scan::FETCH_BYTES_MAX,
};
use crate::{command::Command, context::Context, error::Error, params::Params, ui};

/// The request has one of the few permits for pages.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(2);

/// The place of a record, and the formats in which it is read.
pub(super) struct Address {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) formats: Formats,
}

pub(super) struct Found {
    pub(super) copy: RecordCopy,
    pub(super) batch: BatchHeader,
    pub(super) outcome: Outcome,
}

/// The error is the reason why the offset has no record.
type Lookup = Result<Found, &'static str>;

impl Address {
    pub(super) fn parse(params: &Params) -> Result<Self, Error> {
        let topic = params.required("topic")?.to_owned();
        let (Some(partition @ 0..), Some(offset @ 0..)) =
            (params.number("partition")?, params.number("offset")?)
        else {
            return Err(Error::invalid("'partition' and 'offset' must be numbers from 0"));
        };
        Ok(Self { topic, partition, offset, formats: Formats::parse(params)? })
    }

    pub(super) fn url(&self, path: &str) -> String {
        row::url(path, &self.topic, (self.partition, self.offset), &self.formats)
    }

    pub(super) fn list_url(&self) -> String {
        self.formats.url("/records", &[("topic", &self.topic)])
    }

    pub(super) fn title(&self) -> String {
        format!("Partition {}, offset {}", self.partition, self.offset)
    }

    pub(super) fn decoder(&self, context: &Context) -> Result<IsolatedDecoder, Error> {
        self.formats.decoder(&context.schemas, &self.topic, Conditions::default())
    }

    pub(super) async fn read(
        &self,
        context: &mut Context,
        reader: &mut TopicReader,
    ) -> Result<Lookup, Error> {
        let _permit = decode::permit().await;
        // As much as a list reads: above the last stable offset, only a later marker has the outcome of a transaction.
        let fetched =
            reader.try_read(&mut context.cluster, self.partition, self.offset, FETCH_BYTES_MAX).await?;
        let Some((batch, outcome)) = fetched.iter().flat_map(|fetched| fetched.to_vec()).next() else {
            return Ok(Err("It has been deleted, or has not been written yet."));
        };
        let mut decoder = Decoder::default();
        let payload = decoder.payload(&batch).await?;
        let mut found: Option<StoredRecord<'_>> = None;
        decoder.visit(&batch, &payload, &mut |stored| found.insert(stored).offset < self.offset).await?;
        Ok(match found.filter(|stored| stored.offset == self.offset) {
            None => Err("Compaction has removed it."),
            Some(_) if batch.header().attributes.is_control() => {
                Err("It is the marker that ends a transaction.")
            }
            Some(stored) => {
                let copy = RecordCopy::whole(self.partition, &stored);
                Ok(Found { copy, batch: *batch.header(), outcome })
            }
        })
    }

    /// As [`Address::read`], for an action that needs the record.
    pub(super) async fn require(&self, context: &mut Context) -> Result<Found, Error> {
        let mut reader = TopicReader::try_open(&mut context.cluster, &self.topic).await?;
        let found = self.read(context, &mut reader).await?;
        found.map_err(|reason| Error::not_found(format!("No record at this offset. {reason}")))
    }
}

impl Found {
    /// Returns `view` of the decoded record; `None` if there is nothing to decode.
    pub(super) async fn decoded(
        &self,
        fields: &mut IsolatedDecoder,
        view: &View,
    ) -> Result<Option<Box<RecordView>>, String> {
        let input = decode::input(self.copy.partition, &self.copy.stored());
        if fields.decoder.is_plain(&input.record) {
            return Ok(None);
        }
        from_registry(fields.load(&input)).await?;
        let verdict = fields.decode([(input, true)].into_iter(), view, 1).await.pop();
        Ok(if let Some(Verdict::Match(view)) = verdict { Some(view) } else { None })
    }
}

/// Waits for the registry as long as a page can.
pub(super) async fn from_registry<T>(query: impl Future<Output = T>) -> Result<T, String> {
    let late = |_| format!("the schema registry has not responded within {}", ui::duration(REGISTRY_TIMEOUT));
    Clock::system().timeout(REGISTRY_TIMEOUT, query).await.map_err(late)
}

/// The command that prints the record in `params`.
pub(super) fn consume(params: &Params, quorate: Command) -> Command {
    let command = quorate.words("consume").operand(params.text("topic"));
    let command = command.option("--partition", params.text("partition").trim());
    command.option("--offset", params.text("offset").trim()).option("--max", 1)
}
