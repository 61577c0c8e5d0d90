//! The schemas that a command or a console may use.

use std::{
    collections::BTreeMap,
    fmt, fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::{
    Encoder, Format, LineReader, Part, RecordDecoder, RegistryConfig, SchemaKind, SchemaSource,
    avro::Notation,
    datum::excerpt,
    format::is_file,
    isolation::Workers,
    registry::{FailureKind, Query, Registered, Registry, Wait},
    source::Source,
};

/// Each is an entry of a menu, and is compiled at the start.
const FILES_MAX: usize = 1000;

/// A registry with its cache, and local files by name. Clones share both.
///
/// A [`Format`] may come from a web page, so it selects only among these.
#[derive(Clone, Default)]
pub struct Schemas {
    pub(crate) registry: Option<Arc<Registry>>,
    files: Arc<BTreeMap<String, Arc<Source>>>,
    pub(crate) workers: Arc<Workers>,
    /// Of the JSON that is encoded as Avro, if the user has named it.
    pub(crate) notation: Option<Notation>,
}

impl Schemas {
    #[must_use]
    pub fn with_registry(self, config: RegistryConfig) -> Self {
        Self { registry: Some(Arc::new(Registry::new(config))), ..self }
    }

    /// Makes each [`crate::IsolatedDecoder`] use processes of this command, which calls [`crate::serve_decoder`]. Without it they
    /// use threads, whose memory has no limit.
    #[must_use]
    pub fn with_decoder_command(self, program: PathBuf, arguments: Vec<String>) -> Self {
        Self { workers: Arc::new(Workers::new(Some((program, arguments)))), ..self }
    }

    /// Makes encoders take the JSON encoding of Avro's specification, in which the characters of a string are its bytes.
    #[must_use]
    pub fn with_avro_json(self) -> Self {
        Self { notation: Some(Notation::Standard), ..self }
    }

    /// Reads a file, whose name in a [`Format`] is `path`.
    pub fn with_file(mut self, path: &str) -> Result<Self, String> {
        if !self.files.contains_key(path) {
            Arc::make_mut(&mut self.files).insert(path.to_owned(), Source::read(Path::new(path))?);
        }
        Ok(self)
    }

    /// Reads files, and those in directories. Their names in a [`Format`] have no directory.
    pub fn with_files(mut self, paths: &[PathBuf]) -> Result<Self, String> {
        for path in paths {
            for file in list(path).map_err(|error| format!("cannot read {}: {error}", path.display()))? {
                let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
                if self.files.contains_key(&name) {
                    return Err(format!("{}: another schema file has the same name", file.display()));
                }
                if self.files.len() == FILES_MAX {
                    return Err(format!("{}: more than {FILES_MAX} schema files", path.display()));
                }
                Arc::make_mut(&mut self.files).insert(name, Source::read(&file)?);
            }
        }
        Ok(self)
    }

    pub fn has_registry(&self) -> bool {
        self.registry.is_some()
    }

    /// The URLs without their logins, separated by commas.
    pub fn registry_urls(&self) -> Option<String> {
        self.registry.as_ref().map(|registry| registry.urls())
    }

    /// Returns a format for each file, or for each message of a file that has several.
    pub fn file_formats(&self) -> Vec<Format> {
        let mut formats = Vec::new();
        for (name, schema) in
            self.files.iter().filter_map(|(name, source)| Some((name, source.schema().ok()?)))
        {
            let format = |message| Format::Schema { source: SchemaSource::File(name.clone()), message };
            match schema.messages() {
                messages if schema.kind() != SchemaKind::Protobuf || messages.len() == 1 => {
                    formats.push(format(None))
                }
                messages => formats.extend(messages.into_iter().map(Some).map(format)),
            }
        }
        formats
    }

    /// Returns true if the registry has the subject `TOPIC-key` or `TOPIC-value`. The result may be ten seconds old.
    pub async fn has_subject(&self, topic: &str, part: Part) -> Result<bool, String> {
        let Some(registry) = &self.registry else { return Ok(false) };
        match registry.find(&Query::Version(part.subject(topic).into(), None), Wait::Full).await {
            Ok(_) => Ok(true),
            Err(failure) if failure.kind == FailureKind::Unknown => Ok(false),
            Err(failure) => Err(failure.into()),
        }
    }

    /// Fails if a format needs a registry, a file or a message that is missing.
    pub fn decoder(&self, topic: &str, key: &Format, value: &Format) -> Result<RecordDecoder, String> {
        RecordDecoder::new(self, topic, key, value)
    }

    /// Loads the schema of the format. It never registers one.
    pub async fn encoder(&self, topic: &str, part: Part, format: &Format) -> Result<Encoder, String> {
        Encoder::new(format, self.resolve(topic, part, format).await?, self.notation)
    }

    /// Returns the format of a key that has none, beside values that the registry encodes: its subject's, if it has one.
    pub async fn implied_key_format(&self, topic: &str) -> Result<Format, String> {
        match self.has_subject(topic, Part::Key).await {
            Ok(has_subject) => Ok(if has_subject { Format::REGISTRY } else { Format::Auto }),
            Err(problem) => {
                Err(format!("the key may have a schema ({problem}): use --key-format text or registry"))
            }
        }
    }

    /// Loads the schema by which a format writes.
    pub(crate) async fn resolve(
        &self,
        topic: &str,
        part: Part,
        format: &Format,
    ) -> Result<Option<Registered>, String> {
        let Format::Schema { source, .. } = format else { return Ok(None) };
        if let Some(name) = format.file() {
            return Ok(Some(Registered { id: None, source: self.file(name)?.clone() }));
        }
        // The cache could have the version before the one that the user has just registered.
        let query = Query::of(source, &part.subject(topic).into());
        let found = Box::pin(self.registry_for(format)?.load(&query)).await?;
        found.id.ok_or_else(|| format!("the schema registry has returned no id for {query}"))?;
        Ok(Some(found))
    }

    /// With [`Format::Auto`] a line gives the bytes of its record. Another format encodes the JSON of each line.
    pub fn line_reader(&self, topic: &str, key: &Format, value: &Format) -> LineReader {
        LineReader::new(self.clone(), topic, key, value)
    }

    pub(crate) fn registry_for(&self, format: &Format) -> Result<&Arc<Registry>, String> {
        let missing = || {
            format!("the format '{}' needs a schema registry", excerpt(&format.to_string()).escape_debug())
        };
        self.registry.as_ref().ok_or_else(missing)
    }

    pub(crate) fn file(&self, name: &str) -> Result<&Arc<Source>, String> {
        self.files
            .get(name)
            .ok_or_else(|| format!("'{}' is not one of the schema files", excerpt(name).escape_debug()))
    }
}

impl fmt::Debug for Schemas {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Schemas")
            .field("registry", &self.registry_urls())
            .field("files", &self.files.keys())
            .finish()
    }
}

/// Returns the schema files in a directory, or else the path itself.
fn list(path: &Path) -> std::io::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        // Editors and Kubernetes keep hidden files beside the visible ones.
        let is_schema =
            entry.file_name().to_str().is_some_and(|name| is_file(name) && !name.starts_with('.'));
        if is_schema && entry.path().is_file() {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}
