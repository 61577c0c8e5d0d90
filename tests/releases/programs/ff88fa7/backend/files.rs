//! Checksums, field parsing and durable file replacement.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::Path,
};

use crc_fast::{CrcAlgorithm, Digest};

/// The CRC-32 of zip and PNG over several slices.
pub(crate) fn crc(slices: &[&[u8]]) -> u32 {
    let mut digest = Digest::new(CrcAlgorithm::Crc32IsoHdlc);
    slices.iter().for_each(|slice| digest.update(slice));
    // The CRC is in the lower 32 bits.
    digest.finalize() as u32
}

/// Appends a CRC and four zeros for alignment.
pub(crate) fn add_checksum(mut record: Vec<u8>) -> Vec<u8> {
    let sum = crc(&[&record]);
    record.extend(sum.to_le_bytes());
    record.extend([0; 4]);
    record
}

/// The record without its CRC, if the CRC is correct.
pub(crate) fn verify_checksum(bytes: &[u8]) -> Option<&[u8]> {
    let (record, checksum) = bytes.split_at_checked(bytes.len().checked_sub(8)?)?;
    (checksum.first_chunk::<4>()? == &crc(&[record]).to_le_bytes()).then_some(record)
}

/// Reads the fields of a record in their order.
pub(crate) struct FieldReader<'a>(pub(crate) &'a [u8]);

impl FieldReader<'_> {
    pub(crate) fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (field, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*field)
    }

    pub(crate) fn number(&mut self) -> Option<u64> {
        self.take().map(u64::from_le_bytes)
    }
}

/// Syncs a folder, so that its entries survive a power failure.
pub(crate) fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// Replaces a file atomically and durably.
pub(crate) fn replace(folder: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let temporary = folder.join(format!("{name}.new"));
    let mut file = File::create(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&temporary, folder.join(name))?;
    sync_folder(folder)
}
