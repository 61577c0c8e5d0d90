//! Names of a partition's directory and files, as in Kafka.

use std::path::{Path, PathBuf};

use uuid::Uuid;

use crate::ids::Offset;

/// The length limit of file names on common file systems.
const NAME_BYTES_MAX: usize = 255;

/// Kafka's suffix of a segment that the log cleaner is writing.
pub(super) const CLEANED: &str = ".cleaned";

/// Kafka's suffix of a complete cleaned segment that is replacing others.
pub(super) const SWAP: &str = ".swap";

/// Kafka's suffix of a segment that is about to be deleted.
pub(super) const DELETED: &str = ".deleted";

/// The kinds of files in a partition's directory that are named after an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum FileKind {
    /// Record batches.
    Log,
    /// Offsets and the positions of their batches.
    Index,
    /// Timestamps and the offsets of their batches.
    TimeIndex,
    /// Aborted transactions. Only a segment with the marker of one has this file.
    TxnIndex,
    /// The state of all producers before the offset in the name.
    Snapshot,
}

impl FileKind {
    /// The files of a segment: its batches, then its indexes. They are synced, replaced and removed together.
    pub(super) const SEGMENT: &[Self] = &[Self::Log, Self::Index, Self::TimeIndex, Self::TxnIndex];

    /// The files of a segment that can be rebuilt from its batches.
    pub(super) const DERIVED: &[Self] = Self::SEGMENT.split_at(1).1;

    /// The indexes that every segment has.
    pub(super) const INDEXES: &[Self] = &[Self::Index, Self::TimeIndex];

    fn suffix(self) -> &'static str {
        match self {
            Self::Log => ".log",
            Self::Index => ".index",
            Self::TimeIndex => ".timeindex",
            Self::TxnIndex => ".txnindex",
            Self::Snapshot => ".snapshot",
        }
    }
}

/// `00000000000000000042.log`
pub(super) fn file_name(base: Offset, kind: FileKind) -> String {
    format!("{:020}{}", base.0, kind.suffix())
}

pub(super) fn file_path(dir: &Path, base: Offset, kind: FileKind) -> PathBuf {
    dir.join(file_name(base, kind))
}

/// Parses base offset and kind of a file name; `None` for other files.
pub(super) fn parse_file_name(name: &str) -> Option<(Offset, FileKind)> {
    let (digits, _) = name.split_once('.')?;
    let mut kinds = FileKind::SEGMENT.iter().copied().chain([FileKind::Snapshot]);
    let kind = kinds.find(|kind| name.get(digits.len()..) == Some(kind.suffix()))?;
    if digits.len() != 20 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some((Offset(digits.parse().ok()?), kind))
}

/// Kafka's suffix of a directory that no partition of this node uses any more.
pub(crate) const STRAY: &str = "-stray";

/// The name of a partition's directory, such as `orders-7`.
#[must_use]
pub fn partition_dir_name(topic: &str, partition: i32) -> String {
    format!("{topic}-{partition}")
}

/// Parses topic and partition; `None` for other directories, such as `<name>-delete`.
#[must_use]
pub fn parse_partition_dir_name(name: &str) -> Option<(&str, i32)> {
    let (topic, partition) = name.rsplit_once('-')?;
    let digits = !partition.is_empty() && partition.bytes().all(|byte| byte.is_ascii_digit());
    // A number with leading zeros is not a partition of this broker.
    let plain = digits && (partition == "0" || !partition.starts_with('0'));
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    if topic.is_empty() || !topic.bytes().all(legal) || !plain {
        return None;
    }
    Some((topic, partition.parse().ok()?))
}

/// The name of a directory that does not count as a partition's any more: `orders-7.<id>-delete`. A long topic name is cut, as
/// in Kafka.
#[must_use]
pub fn renamed_dir_name(name: &str, id: Uuid, suffix: &str) -> String {
    let (topic, partition) = name.rsplit_once('-').unwrap_or((name, ""));
    let end = format!("-{partition}.{}{suffix}", id.simple());
    let length = topic.floor_char_boundary(NAME_BYTES_MAX.saturating_sub(end.len()));
    format!("{}{end}", topic.get(..length).unwrap_or_default())
}

/// Returns whether [`renamed_dir_name`] has made this name with `suffix`.
#[must_use]
pub fn is_renamed_dir_name(name: &str, suffix: &str) -> bool {
    parse_renamed_dir_name(name, suffix).is_some()
}

/// Parses topic, partition and id in a result of [`renamed_dir_name`].
#[must_use]
pub fn parse_renamed_dir_name<'a>(name: &'a str, suffix: &str) -> Option<(&'a str, i32, Uuid)> {
    let (name, id) = name.strip_suffix(suffix)?.rsplit_once('.')?;
    let (topic, partition) = parse_partition_dir_name(name)?;
    Some((topic, partition, Uuid::try_parse(id).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_of_the_longest_topic_names_can_be_renamed() {
        assert_eq!(
            renamed_dir_name("orders-7", Uuid::nil(), "-delete"),
            "orders-7.00000000000000000000000000000000-delete"
        );
        let name = renamed_dir_name(&partition_dir_name(&"x".repeat(249), 12345), Uuid::nil(), "-delete");
        assert!(is_renamed_dir_name(&name, "-delete"));
        assert_eq!(name.len(), NAME_BYTES_MAX);
        assert!(name.contains("x-12345."), "{name}");
    }

    #[test]
    fn names_of_segment_files_are_parsed() {
        for kind in
            [FileKind::Log, FileKind::Index, FileKind::TimeIndex, FileKind::TxnIndex, FileKind::Snapshot]
        {
            for base in [0, 42, i64::MAX] {
                let name = file_name(Offset(base), kind);
                assert_eq!(parse_file_name(&name), Some((Offset(base), kind)));
            }
        }
        for other in
            ["leader-epoch-checkpoint", "1.log", "99999999999999999999.log", "0000000000000000000a.log", ""]
        {
            assert_eq!(parse_file_name(other), None, "{other}");
        }
    }

    #[test]
    fn names_of_partition_directories_are_parsed() {
        assert_eq!(parse_partition_dir_name("a-b-12"), Some(("a-b", 12)));
        assert_eq!(parse_partition_dir_name(&partition_dir_name("x.y_z", 0)), Some(("x.y_z", 0)));
        for other in ["a", "a-", "-1", "a--", "a-1.0f-delete", "a-99999999999", "a-01", "../a-1"] {
            assert_eq!(parse_partition_dir_name(other), None, "{other}");
        }
    }
}
