//! The parts of a decoded record that a page shows, as plain data of a limited size.

use serde::{Deserialize, Serialize};

use crate::{Datum, DecodedRecord, Field, Message, SchemaKind};

/// Selects the parts of a [`RecordView`].
#[derive(Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct View {
    /// Limits each text.
    pub bytes_max: usize,
    pub indents_value: bool,
    /// Paths such as `value.items[0].price`, `key.id` or `headers.via`. Other paths begin in the value.
    pub columns: Vec<String>,
    /// Replaces all other parts with [`RecordView::line`].
    pub is_line: bool,
}

#[derive(Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecordView {
    pub key: FieldView,
    pub value: FieldView,
    /// Each with the length of its whole text; `None` if the record lacks the field.
    pub columns: Vec<Option<(String, usize)>>,
    /// See [`DecodedRecord::json_line`].
    pub line: String,
}

/// See [`Field`]. The default is that of bytes which need no decoding.
#[derive(Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FieldView {
    /// The beginning of the decoded text, and its whole length; `None` if the bytes are the text, or are not decoded.
    pub text: Option<(String, usize)>,
    pub format: String,
    pub kind: Option<SchemaKind>,
    pub schema_id: Option<String>,
    /// The bytes before the payload.
    pub prefix_bytes: usize,
    pub message: Option<String>,
    pub problem: Option<String>,
    pub warning: Option<String>,
}

impl View {
    #[must_use]
    pub fn up_to(bytes_max: usize) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    pub(crate) fn of(&self, record: &DecodedRecord<'_>) -> RecordView {
        if self.is_line {
            return RecordView { line: record.json_line(), ..RecordView::default() };
        }
        RecordView {
            key: self.field(&record.key, false),
            value: self.field(&record.value, self.indents_value),
            columns: self.columns.iter().map(|path| Some(self.cut(&column(record, path)?))).collect(),
            line: String::new(),
        }
    }

    fn field(&self, field: &Field<'_>, indents: bool) -> FieldView {
        let text = match field.datum() {
            _ if matches!(field.format(), "text" | "json") => None,
            Some(datum) if indents && field.is_json() => Some(format!("{datum:#}").into()),
            _ => field.text(),
        };
        FieldView {
            text: text.map(|text| self.cut(&text)),
            format: field.format().to_owned(),
            kind: field.content().message.as_ref().map(Message::kind),
            schema_id: field.schema_id().map(|id| id.to_string()),
            prefix_bytes: field.content().prefix_bytes,
            message: field.message().map(str::to_owned),
            problem: field.problem().map(str::to_owned),
            warning: field.warning(),
        }
    }

    fn cut(&self, text: &str) -> (String, usize) {
        (text.split_at(text.floor_char_boundary(self.bytes_max)).0.to_owned(), text.len())
    }
}

fn column(record: &DecodedRecord<'_>, path: &str) -> Option<String> {
    // Every second part is in quotes, as in `value["http.method"]`.
    let parts = path.split(['"', '\'']).zip([false, true].into_iter().cycle());
    let steps = parts.flat_map(|(part, is_quoted)| part.split(move |c| !is_quoted && ".[]".contains(c)));
    let mut steps = steps.filter(|step| !step.is_empty()).peekable();
    let field = match steps.next_if(|root| ["headers", "key", "value"].contains(root)) {
        Some("headers") => {
            let value = record.header(&Vec::from_iter(steps).join("."))??;
            return Some(String::from_utf8_lossy(value).into_owned());
        }
        Some("key") => &record.key,
        _ => &record.value,
    };
    let datum = steps.try_fold(field.datum()?, |datum, step| match datum {
        Datum::List(items) => items.get(step.parse::<usize>().ok()?),
        _ => datum.get(step),
    })?;
    Some(datum.to_text().into_owned())
}
