//! The names of a partition's immutable objects: `<base offset>.<writer>-<attempt>.<kind>`.
//!
//! `kafka-dump-log` parses the text before the first dot as the base offset.

use std::fmt;

use quorate_consensus::ids::Offset;

use super::Owner;
use crate::keys;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ObjectKind {
    Log,
    Meta,
    Page,
}

impl ObjectKind {
    fn extension(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Meta => "meta",
            Self::Page => "page",
        }
    }
}

/// The last part of a key. No name is used twice in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ObjectName {
    pub base: Offset,
    pub writer: u32,
    pub attempt: u32,
    pub kind: ObjectKind,
}

impl ObjectName {
    #[must_use]
    pub fn new(base: Offset, writer: u32, attempt: u32, kind: ObjectKind) -> Self {
        Self { base, writer, attempt, kind }
    }

    /// Returns `None` for any text that no writer uses as a name.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (base, rest) = text.split_once('.')?;
        let (writer, rest) = rest.split_once('-')?;
        let (attempt, extension) = rest.split_once('.')?;
        let kinds = [ObjectKind::Log, ObjectKind::Meta, ObjectKind::Page];
        let kind = kinds.into_iter().find(|kind| kind.extension() == extension)?;
        let name = Self::new(Offset(base.parse().ok()?), writer.parse().ok()?, attempt.parse().ok()?, kind);
        (name.base.0 >= 0 && name.to_string() == text).then_some(name)
    }

    #[must_use]
    pub fn key(&self, owner: Owner) -> String {
        format!("{}{self}", keys::partition_prefix(owner.partition, owner.tiered_epoch))
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}.{}-{}.{}", self.base.0, self.writer, self.attempt, self.kind.extension())
    }
}
