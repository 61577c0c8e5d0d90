//! The texts of a schema, which only the process that decodes with it compiles.

use std::{
    io::{self, Write as _},
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use serde::{Deserialize, Serialize};

use crate::{Format, Message, Schema, SchemaKind, avro::AvroSchema, files, schema::on_compiler_thread};

/// A compiled pattern can take as much memory as a compiled schema of this size.
const PATTERN_WEIGHT: usize = 8 << 10;

/// A schema, or the reason why the registry has not supplied it.
pub(crate) type Loaded = Result<Arc<Source>, String>;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Source {
    /// Unique in the process that has loaded it.
    pub(crate) number: u64,
    /// The beginning of an error.
    label: String,
    name: String,
    kind: SchemaKind,
    pub(crate) text: String,
    /// Names and texts, each after its own references.
    references: Vec<(String, String)>,
    #[serde(skip)]
    compiled: OnceLock<Result<Schema, String>>,
    #[serde(skip)]
    warned: OnceLock<()>,
}

impl Source {
    pub(crate) fn new(
        label: String,
        kind: SchemaKind,
        text: String,
        references: Vec<(String, String)>,
    ) -> Self {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let (number, name) = (COUNT.fetch_add(1, Ordering::Relaxed), "schema".to_owned());
        Self {
            number,
            label,
            name,
            kind,
            text,
            references,
            compiled: OnceLock::new(),
            warned: OnceLock::new(),
        }
    }

    /// See [`Schema::read`].
    pub(crate) fn read(path: &Path) -> Result<Arc<Self>, String> {
        let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
        let read = on_compiler_thread(|| {
            let Some(extension @ ("avsc" | "proto" | "json")) = extension.to_str() else {
                return Err("the name of a schema file must end in .avsc, .proto or .json".to_owned());
            };
            let text = files::read(path)?;
            let (kind, references) = match extension {
                "proto" => (SchemaKind::Protobuf, files::protobuf_imports(path, &text)?),
                "json" if !AvroSchema::is_record(&text) => {
                    (SchemaKind::Json, files::json_references(path, &text)?)
                }
                _ if AvroSchema::parse(&text, &[]).is_ok() => (SchemaKind::Avro, Vec::new()),
                _ => (SchemaKind::Avro, files::avro_siblings(path, &text)),
            };
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            Ok(Self { name, ..Self::new(path.display().to_string(), kind, text, references) })
        });
        let source = read.map_err(|error| format!("{}: {error}", path.display()))?;
        source.schema()?;
        Ok(Arc::new(source))
    }

    /// Blocks for the compilation at its first call.
    pub(crate) fn schema(&self) -> Result<&Schema, String> {
        let compile = || Schema::compile(self.kind, &self.name, &self.text, &self.references);
        let compiled = self.compiled.get_or_init(|| on_compiler_thread(compile));
        compiled.as_ref().map_err(|error| format!("{}: {error}", self.label))
    }

    /// Returns the message that a format names, or else the first one.
    pub(crate) fn message(&self, format: &Format) -> Result<Message, String> {
        let name = if let Format::Schema { message, .. } = format { message.as_deref() } else { None };
        self.schema()?.message_by_name(name)
    }

    /// Names the keywords that a written value may break, once, on standard error.
    pub(crate) fn warn_of_unchecked(&self) {
        if let Some(keywords) = self.schema().ok().and_then(Schema::unchecked)
            && self.warned.set(()).is_ok()
        {
            let name = self.name.escape_debug();
            _ = writeln!(
                io::stderr(),
                "quorate: {name}: these keywords are not checked, or only in part: {keywords}"
            );
        }
    }

    /// Returns the size of all texts, with an allowance for the patterns that are compiled.
    pub(crate) fn weight(&self) -> usize {
        let patterns = if let Some(Ok(schema)) = self.compiled.get() { schema.patterns() } else { 0 };
        let references: usize = self.references.iter().map(|(_, text)| text.len()).sum();
        self.text.len() + references + patterns * PATTERN_WEIGHT
    }
}
