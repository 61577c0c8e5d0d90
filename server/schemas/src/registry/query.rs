//! Loads a schema with its references through Confluent's REST API.

use std::{collections::BTreeSet, fmt, sync::Arc};

use serde::Deserialize;

use super::{
    Registered,
    failure::{Failure, FailureKind, printable},
    http::RestClient,
};
use crate::{SchemaId, SchemaKind, SchemaSource, escape::percent_encoded, source::Source};

/// Each takes a request. The compiler has the same limit.
const REFERENCES_MAX: usize = 500;
/// Above the limit of the compiler, which has the better message.
const TEXT_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Query {
    /// Each context of a registry has its own ids. The subject selects the context.
    Id(SchemaId, Arc<str>),
    /// A subject with a version; `None` for the latest one.
    Version(Arc<str>, Option<i32>),
}

/// Registries omit or null the fields that have their default.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Response {
    schema: String,
    schema_type: Option<String>,
    id: Option<i32>,
    subject: Option<String>,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

impl Query {
    /// `subject` is that of the topic.
    pub(crate) fn of(source: &SchemaSource, subject: &Arc<str>) -> Self {
        match source {
            SchemaSource::Id(id) => Self::Id(SchemaId::Number(*id), subject.clone()),
            SchemaSource::Subject { name, version } => Self::Version(name.as_str().into(), *version),
            _ => Self::Version(subject.clone(), None),
        }
    }

    pub(super) async fn fetch(&self, client: &RestClient) -> Result<Registered, Failure> {
        let root = self.get(client).await?;
        let kind = match root.schema_type.as_deref() {
            None | Some("" | "AVRO") => SchemaKind::Avro,
            Some("PROTOBUF") => SchemaKind::Protobuf,
            Some("JSON") => SchemaKind::Json,
            Some(other) => {
                return Err(self.invalid(format!("its type {} is not supported", printable(other))));
            }
        };
        let references = self.fetch_references(client, root.references.unwrap_or_default()).await?;
        let id = if let Self::Id(SchemaId::Number(id), _) = self { Some(*id) } else { root.id };
        let source = Source::new(format!("{self} is unusable"), kind, root.schema, references);
        Ok(Registered { id, source: source.into() })
    }

    fn invalid(&self, reason: impl fmt::Display) -> Failure {
        Failure::new(FailureKind::Rejected, format!("{self} is unusable: {reason}"))
    }

    /// Walks the references depth first. Each name is loaded once, which also ends cycles.
    async fn fetch_references(
        &self,
        client: &RestClient,
        direct: Vec<Reference>,
    ) -> Result<Vec<(String, String)>, Failure> {
        let (mut loaded, mut names, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        let mut stack = vec![(None, direct.into_iter())];
        while let Some((_, references)) = stack.last_mut() {
            let Some(Reference { name, subject, version }) = references.next() else {
                loaded.extend(stack.pop().and_then(|(named_text, _)| named_text));
                continue;
            };
            // The compiler has Protobuf's own files.
            if name.starts_with("google/protobuf/") || !names.insert(name.clone()) {
                continue;
            }
            if names.len() > REFERENCES_MAX || bytes > TEXT_BYTES_MAX {
                let limit = TEXT_BYTES_MAX >> 20;
                return Err(
                    self.invalid(format!("it has more than {REFERENCES_MAX} references or {limit} MiB"))
                );
            }
            let query = Self::Version(subject.into(), Some(version).filter(|version| *version > 0));
            let response = query.get(client).await.map_err(|failure| match failure.kind {
                FailureKind::Outage => failure,
                _ => self.invalid(format!("reference {}: {}", printable(&name), failure.reason)),
            })?;
            bytes += response.schema.len();
            stack.push((Some((name, response.schema)), response.references.unwrap_or_default().into_iter()));
        }
        Ok(loaded)
    }

    async fn get(&self, client: &RestClient) -> Result<Response, Failure> {
        let mut body = client.get(&self.path()).await;
        // Some registries search only the subject of the path, but a record may have the schema of any.
        if let (Self::Id(SchemaId::Number(id), _), Err(Failure { kind: FailureKind::Unknown, .. })) =
            (self, &body)
        {
            body = client.get(&format!("/schemas/ids/{id}")).await;
        }
        let body = body.map_err(|Failure { kind, reason }| match kind {
            FailureKind::Unknown => {
                Failure::new(kind, format!("{self} is unknown to the schema registry ({reason})"))
            }
            _ => Failure { kind, reason },
        })?;
        let mut response: Response = serde_json::from_slice(&body).map_err(|_| {
            self.invalid("the response is not a schema: check the URL of the schema registry")
        })?;
        // A reference without a context has that of its schema.
        let requested = if let Self::Version(subject, _) = self { context(subject) } else { None };
        if let Some(own) = requested.or(response.subject.as_deref().and_then(context)) {
            let references = response.references.iter_mut().flatten();
            for reference in references.filter(|reference| context(&reference.subject).is_none()) {
                reference.subject = format!(":.{own}:{}", reference.subject);
            }
        }
        Ok(response)
    }

    fn path(&self) -> String {
        match self {
            Self::Id(SchemaId::Number(id), subject) => {
                format!("/schemas/ids/{id}?subject={}", percent_encoded(subject))
            }
            Self::Id(SchemaId::Guid(guid), _) => format!("/schemas/guids/{guid}"),
            // Records and references still use a version after its soft deletion.
            Self::Version(subject, Some(version)) => {
                format!("/subjects/{}/versions/{version}?deleted=true", percent_encoded(subject))
            }
            Self::Version(subject, None) => format!("/subjects/{}/versions/latest", percent_encoded(subject)),
        }
    }
}

/// Returns the context of a subject such as `:.eu:orders-value`.
fn context(subject: &str) -> Option<&str> {
    Some(subject.strip_prefix(":.")?.split_once(':')?.0)
}

impl fmt::Display for Query {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id, _) => write!(formatter, "schema {id}"),
            Self::Version(subject, None) => write!(formatter, "subject '{}'", printable(subject)),
            Self::Version(subject, Some(version)) => {
                write!(formatter, "version {version} of subject '{}'", printable(subject))
            }
        }
    }
}
