//! Kept segments: the bytes that a truncation because of damage has taken out of a log. They may be the only intact copy of some
//! records, because the replica that the log is fetched from may be damaged too.
//!
//! ```text
//!  00000000000000000020.kept-<id>.log    the damaged segment, from the invalid batch at offset 20 on: a copy, in one or more files
//!  00000000000000004711.kept-<id>.log    each later segment: renamed
//!  kept-<id>.epochs                      the leader epochs of the log at that time
//!  kept-<id>.tombstones                  the end of its removed tombstones, if it had any
//! ```
//! The id is the time of the truncation in ms. The files are durable before the log changes (`keep`), can be appended to the log
//! again (`restore`), and are deleted when the log has their records (`release`).

mod copy;
mod keep;
#[cfg(test)]
mod kept_test;
mod release;
mod restore;

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use super::{Log, files::Files};
use crate::ids::Offset;
pub(super) use copy::copy_range;
use release::LastBatches;

/// A kept segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct KeptName {
    id: i64,
    base: Offset,
}

impl KeptName {
    fn parse(name: &str) -> Option<Self> {
        let (base, id) = name.strip_suffix(".log")?.split_once(".kept-")?;
        let parsed = Self { id: id.parse().ok()?, base: Offset(base.parse().ok()?) };
        (parsed.file_name() == name).then_some(parsed)
    }

    fn file_name(self) -> String {
        format!("{:020}.kept-{}.log", self.base.0, self.id)
    }

    fn path(self, dir: &Path) -> PathBuf {
        dir.join(self.file_name())
    }
}

fn epochs_path(dir: &Path, id: i64) -> PathBuf {
    dir.join(format!("kept-{id}.epochs"))
}

fn tombstones_path(dir: &Path, id: i64) -> PathBuf {
    dir.join(format!("kept-{id}.tombstones"))
}

/// The kept segments of a log.
#[derive(Default)]
pub(super) struct KeptSegments {
    /// The last batches are read when the log has reached the segment.
    segments: BTreeMap<KeptName, Option<LastBatches>>,
    /// The copy of the damaged segment, until the log is truncated.
    copied: Option<KeptName>,
}

impl KeptSegments {
    /// Finds the segments among the `names` in a directory, and removes the other files that belong to none.
    pub(super) fn load(files: &Files, names: &[String]) -> io::Result<Self> {
        let segments = names.iter().filter_map(|name| Some((KeptName::parse(name)?, None))).collect();
        let kept = Self { segments, copied: None };
        for name in names {
            let id = name.strip_prefix("kept-").and_then(|rest| {
                rest.strip_suffix(".epochs").or_else(|| rest.strip_suffix(".tombstones"))?.parse().ok()
            });
            if id.is_some_and(|id| !kept.has_id(id)) {
                files.disk.remove_file(&files.dir.join(name))?;
            }
        }
        Ok(kept)
    }

    fn has_id(&self, id: i64) -> bool {
        self.segments.keys().any(|name| name.id == id)
    }

    fn next_id(&self, now_ms: i64) -> i64 {
        self.segments.keys().next_back().map_or(0, |last| last.id.saturating_add(1)).max(now_ms)
    }
}

/// Creates, reads and deletes the kept segments of a log.
pub(crate) struct Kept<'a> {
    log: &'a mut Log,
}

impl Log {
    pub(crate) fn kept(&mut self) -> Kept<'_> {
        Kept { log: self }
    }

    pub(crate) fn has_kept_segments(&self) -> bool {
        !self.kept.segments.is_empty()
    }
}
