//! The file `quorate.generation` in the metadata directory: a CRC-32C, then the record of the node's generation. A node that
//! has it never starts the backend of an earlier generation.

use std::{io, path::Path};

use crate::{
    metadata::generation::Generation,
    runtime::{Disk, read_file, replace_file},
};

/// The name of the file.
pub const NAME: &str = "quorate.generation";
const PROBE: &str = "quorate.generation.probe";
/// More than the file ever has.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads the record; `None` if the file does not exist.
///
/// # Errors
/// IO errors; [`io::ErrorKind::InvalidData`] if the file is damaged.
pub fn load(disk: &dyn Disk, metadata_dir: &Path) -> io::Result<Option<Generation>> {
    load_from(disk, &metadata_dir.join(NAME))
}

/// As [`load`], for any file in this format.
pub(crate) fn load_from(disk: &dyn Disk, path: &Path) -> io::Result<Option<Generation>> {
    let bytes = match read_file(disk, path, FILE_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read?,
    };
    decode(&bytes).map(Some).ok_or_else(|| {
        let message = format!("{} is damaged: replace it with the same file of another node", path.display());
        io::Error::new(io::ErrorKind::InvalidData, message)
    })
}

/// Replaces the file atomically and durably. The record must be decided.
///
/// # Errors
/// IO errors.
pub fn store(disk: &dyn Disk, metadata_dir: &Path, record: &Generation) -> io::Result<()> {
    store_at(disk, &metadata_dir.join(NAME), record)
}

/// As [`store`], for any file in this format.
pub(crate) fn store_at(disk: &dyn Disk, path: &Path, record: &Generation) -> io::Result<()> {
    replace_file(disk, path, &encode(record))
}

/// Checks that the disk accepts such a file, and leaves the present one unchanged.
pub(crate) fn probe(disk: &dyn Disk, metadata_dir: &Path, record: &Generation) -> io::Result<()> {
    let path = metadata_dir.join(PROBE);
    store_at(disk, &path, record)?;
    disk.remove_file(&path)
}

fn encode(record: &Generation) -> Vec<u8> {
    let body = record.encode();
    [crc_fast::crc32_iscsi(&body).to_be_bytes().as_slice(), &body].concat()
}

fn decode(bytes: &[u8]) -> Option<Generation> {
    let (_, body) =
        bytes.split_first_chunk().filter(|(crc, body)| **crc == crc_fast::crc32_iscsi(body).to_be_bytes())?;
    Generation::decode(body).ok().filter(Generation::is_decided)
}
