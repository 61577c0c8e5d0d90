//! Small files with a version and one offset, in the format of the checkpoint files.

use std::{io, path::Path};

use crate::{
    ids::Offset,
    runtime::{Disk, read_file, replace_file},
};

const FILE_BYTES_MAX: u64 = 64;

/// Returns `None` if the content is malformed.
pub(super) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Option<Offset>> {
    read_file(disk, path, FILE_BYTES_MAX).map(|content| decode(&content))
}

/// Replaces the file durably.
pub(super) fn write(disk: &dyn Disk, path: &Path, offset: Offset) -> io::Result<()> {
    replace_file(disk, path, encode(offset).as_bytes())
}

pub(super) fn encode(offset: Offset) -> String {
    format!("0\n{offset}\n")
}

fn decode(content: &[u8]) -> Option<Offset> {
    let text = std::str::from_utf8(content).ok()?;
    let offset: i64 = text.strip_prefix("0\n")?.strip_suffix('\n')?.parse().ok()?;
    (offset >= 0).then_some(Offset(offset))
}
