//! The formats that a page may choose.
//!
//! The console has one login at the registry for all its visitors. So a parameter cannot name a subject or a schema id: a page
//! uses only the schemas that a topic's records refer to, and the subjects of that topic.

use maud::{Markup, Render as _};
use quorate_schemas::{Conditions, Format, IsolatedDecoder, Part, SchemaSource, Schemas};

use crate::{
    command::Command,
    error::Error,
    params::Params,
    ui::{self, Field},
};

pub(super) const KEY_FORMAT: &str = "key-format";
pub(super) const VALUE_FORMAT: &str = "value-format";

const PLAIN: [(&str, &str); 10] = [
    ("text", "Text"),
    ("json", "JSON"),
    ("hex", "Hex"),
    ("base64", "Base64"),
    ("int16", "Int16"),
    ("int32", "Int32"),
    ("int64", "Int64"),
    ("float", "Float"),
    ("double", "Double"),
    ("uuid", "UUID"),
];

/// The formats in which the records of a page are read.
#[derive(Clone, Default)]
pub(super) struct Formats {
    pub(super) key: Format,
    pub(super) value: Format,
}

impl Formats {
    pub(super) fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self {
            key: parse(Part::Key, params.string(KEY_FORMAT)?)?,
            value: parse(Part::Value, params.string(VALUE_FORMAT)?)?,
        })
    }

    pub(super) fn decoder(
        &self,
        schemas: &Schemas,
        topic: &str,
        conditions: Conditions,
    ) -> Result<IsolatedDecoder, Error> {
        IsolatedDecoder::new(schemas, topic, [&self.key, &self.value], conditions).map_err(Error::invalid)
    }

    /// A URL that keeps the formats.
    pub(super) fn url(&self, path: &str, query: &[(&str, &str)]) -> String {
        let (key, value) = (name(&self.key), name(&self.value));
        let chosen = [(KEY_FORMAT, key.as_str()), (VALUE_FORMAT, value.as_str())];
        let chosen = chosen.into_iter().filter(|(_, name)| !name.is_empty());
        ui::url(path, &Vec::from_iter(query.iter().copied().chain(chosen)))
    }

    /// Appends the options with which `quorate consume` decodes in the same way.
    pub(super) fn options(&self, consume: Command) -> Command {
        consume
            .schema_registry()
            .option("--key-format", name(&self.key))
            .option("--value-format", name(&self.value))
    }
}

/// Empty for the default.
pub(super) fn name(format: &Format) -> String {
    if *format == Format::Auto { String::new() } else { format.to_string() }
}

pub(super) fn parse(part: Part, text: &str) -> Result<Format, Error> {
    let invalid = |problem: String| Error::invalid(format!("invalid {} format: {problem}", part.name()));
    match if text.is_empty() { Format::Auto } else { text.parse().map_err(invalid)? } {
        format @ Format::Schema { source: SchemaSource::Registry, .. } => Ok(format),
        format if format.needs_registry() => {
            Err(invalid("the console uses only the schemas of a topic's own records and subjects".to_owned()))
        }
        format => Ok(format),
    }
}

/// The menus for reading.
pub(super) fn fields(params: &Params, schemas: &Schemas) -> Markup {
    let first = [("", "Automatic")];
    maud::html! {
        (menu((KEY_FORMAT, "Key format"), params, &first, schemas))
        (menu((VALUE_FORMAT, "Value format"), params, &first, schemas))
    }
}

/// Offers `first`, the formats without a schema, and the configured files.
pub(super) fn menu(
    (name, label): (&str, &str),
    params: &Params,
    first: &[(&str, &str)],
    schemas: &Schemas,
) -> Markup {
    let current = params.text(name);
    let mut files = Vec::from_iter(schemas.file_formats().iter().map(Format::to_string));
    // Only Avro may fit both with and without a schema id.
    if [KEY_FORMAT, VALUE_FORMAT].contains(&name)
        && !current.contains(".proto")
        && files.iter().any(|file| file == current)
    {
        files.extend(["plain", "framed"].map(|framing| format!("{framing}:{current}")));
    }
    let plain = PLAIN.into_iter().filter(|(_, label)| first.iter().all(|(_, other)| other != label));
    let mut options = Vec::from_iter(first.iter().copied().chain(plain));
    options.extend(files.iter().map(|file| (file.as_str(), file.as_str())));
    // A link may have a format that the menu lacks.
    if options.iter().all(|(value, _)| *value != current) {
        options.push((current, current));
    }
    Field::select(name, label, current, &options).render()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_selects_neither_another_schema_nor_a_path() {
        let decoder = |format| {
            let formats =
                Formats::parse(&Params::of(&[(VALUE_FORMAT, format)])).map_err(|error| error.message)?;
            formats
                .decoder(&Schemas::default(), "t", Conditions::default())
                .map(drop)
                .map_err(|error| error.message)
        };
        for (format, _) in PLAIN {
            assert_eq!(decoder(format), Ok(()));
        }
        for format in ["subject:salaries-value", "subject:t-value@1#A", "id:1"] {
            assert!(decoder(format).unwrap_err().contains("own records and subjects"), "{format}");
        }
        let existing = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/clients/schemas/order.avsc");
        assert!(decoder(existing).is_err());
    }
}
