//! The file `quorate.log-start-offsets`: a line with a CRC-32C, and the content of `log-start-offset-checkpoint`. Kafka's format has
//! no checksum, and a wrong log start offset deletes records.
//!
//! The copy is written first. A zero before the number of entries marks a checkpoint that has one. Earlier releases and Kafka read
//! that number, and write it without the zero, so an outdated copy is never used.

use std::{io, path::Path};

use crate::runtime::{Disk, is_path_error, read_file, replace_file};

pub(super) const NAME: &str = "quorate.log-start-offsets";

/// The line with the version, and the zero.
const MARK: &str = "0\n0";

/// Writes the copy of a checkpoint durably, and returns the marked checkpoint.
pub(super) fn store(disk: &dyn Disk, dir: &Path, checkpoint: &str) -> io::Result<String> {
    let marked = checkpoint.replacen("0\n", MARK, 1);
    replace_file(disk, &dir.join(NAME), (checksum(&marked) + "\n" + &marked).as_bytes())?;
    Ok(marked)
}

/// Returns the copy of a marked checkpoint, unless it is missing or damaged.
pub(super) fn load(
    disk: &dyn Disk,
    dir: &Path,
    checkpoint: &[u8],
    bytes_max: u64,
) -> io::Result<Option<String>> {
    if !checkpoint.strip_prefix(MARK.as_bytes()).and_then(<[u8]>::first).is_some_and(u8::is_ascii_digit) {
        return Ok(None);
    }
    let content = match read_file(disk, &dir.join(NAME), bytes_max) {
        Err(error) if is_path_error(&error) => return Ok(None),
        content => content?,
    };
    let parts = str::from_utf8(&content).ok().and_then(|text| text.split_once('\n'));
    Ok(parts.filter(|(stored, copy)| *stored == checksum(copy)).map(|(_, copy)| copy.to_owned()))
}

pub(super) fn checksum(text: &str) -> String {
    format!("{:08x}", crc_fast::crc32_iscsi(text.as_bytes()))
}
