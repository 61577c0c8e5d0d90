//! The format of a backup of the metadata, which is the same for every backend.
//!
//! ```text
//! "QUORBACK" | format | time of creation | length of the image | 8 bytes of the SHA-256 of all before | image | SHA-256 of all before
//! ```
//! Numbers have 8 bytes, big-endian. Later formats keep the header. It has a checksum of its own, so that a flipped bit in it is
//! not mistaken for a later format, a truncation, or another kind of file.

use std::sync::Arc;

use sha2::{Digest as _, Sha256};
use thiserror::Error;

use super::{
    Image,
    snapshot::{self, DecodeError},
};

type Word = [u8; 8];

const MAGIC: Word = *b"QUORBACK";
const FORMAT: u64 = 1;
const HEADER_BYTES: usize = 5 * size_of::<Word>();
const CHECKSUM_BYTES: usize = 32;

/// Limits the memory for reading a wrong file. No node sends an image of this size.
pub const FILE_BYTES_MAX: u64 = 256 << 20;

/// A verified backup.
#[derive(Clone, Debug)]
pub struct Backup {
    /// It has the metadata of a bootstrapped cluster.
    pub image: Arc<Image>,
    /// The time of the backup, in ms since the Unix epoch.
    pub created_ms: i64,
    /// Identifies the file.
    pub checksum: [u8; CHECKSUM_BYTES],
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum BackupError {
    #[error("the file is not a backup: create one with 'quorate consensus backup'")]
    NotABackup,
    #[error("the backup is truncated after {bytes} bytes: copy it again, or use another one")]
    Truncated { bytes: usize },
    #[error("the backup is damaged, its checksum differs: use another copy")]
    Damaged,
    #[error("the backup is of a newer release ({subject} {found}): use that release or a later one")]
    NewerRelease { subject: &'static str, found: u64 },
    /// The checksum is correct, so the writer had a fault.
    #[error("the backup has no valid metadata: {0}")]
    InvalidImage(String),
}

/// Returns the content of the file for an encoded image.
#[must_use]
pub fn encode(image: &[u8], created_ms: i64) -> Vec<u8> {
    encode_as(FORMAT, image, created_ms)
}

/// Verifies and decodes the content of a file.
///
/// # Errors
/// [`BackupError`].
pub fn decode(file: &[u8]) -> Result<Backup, BackupError> {
    let (created_ms, image_bytes) = read_header(file)?;
    let (content, checksum) = file
        .split_at_checked(HEADER_BYTES.saturating_add(image_bytes))
        .filter(|(_, checksum)| checksum.len() >= CHECKSUM_BYTES)
        .ok_or(BackupError::Truncated { bytes: file.len() })?;
    let computed: [u8; CHECKSUM_BYTES] = Sha256::digest(content).into();
    if checksum != computed {
        return Err(BackupError::Damaged);
    }
    match snapshot::decode(content.get(HEADER_BYTES..).unwrap_or_default()) {
        Ok(image) if image.bootstrap.is_some() => {
            Ok(Backup { image: image.into(), created_ms, checksum: computed })
        }
        Ok(_) => Err(BackupError::InvalidImage("the image is empty".to_owned())),
        Err(DecodeError::UnsupportedVersion { found }) => {
            Err(BackupError::NewerRelease { subject: "metadata version", found: found.into() })
        }
        Err(error) => Err(BackupError::InvalidImage(error.to_string())),
    }
}

fn encode_as(format: u64, image: &[u8], created_ms: i64) -> Vec<u8> {
    let fields = [format.to_be_bytes(), created_ms.to_be_bytes(), (image.len() as u64).to_be_bytes()];
    let mut file = [&MAGIC, fields.as_flattened(), &header_checksum(fields), image].concat();
    file.extend(Sha256::digest(&file));
    file
}

/// Returns the time of creation and the length of the image.
fn read_header(file: &[u8]) -> Result<(i64, usize), BackupError> {
    let &[magic, format, created, length, checksum, ..] = file.as_chunks().0 else {
        let has_magic = file.iter().zip(&MAGIC).all(|(found, expected)| found == expected);
        return Err(if has_magic {
            BackupError::Truncated { bytes: file.len() }
        } else {
            BackupError::NotABackup
        });
    };
    match (magic == MAGIC, checksum == header_checksum([format, created, length]), u64::from_be_bytes(format))
    {
        (true, true, FORMAT) => Ok((
            i64::from_be_bytes(created),
            usize::try_from(u64::from_be_bytes(length)).unwrap_or(usize::MAX),
        )),
        (true, true, found) => Err(BackupError::NewerRelease { subject: "format", found }),
        (false, false, _) => Err(BackupError::NotABackup),
        _ => Err(BackupError::Damaged),
    }
}

fn header_checksum(fields: [Word; 3]) -> Word {
    let hash = Sha256::new_with_prefix(MAGIC).chain_update(fields.as_flattened()).finalize();
    hash.first_chunk().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

    use super::*;
    use crate::{testing::TestMetadata, version::FEATURE};

    fn image() -> Image {
        let mut log = TestMetadata::with_brokers(1, &[]);
        log.create("orders", &[&[1], &[1]], &[("retention.ms", "5")]);
        Image::clone(&log.image)
    }

    fn file_of(image: Image) -> Vec<u8> {
        encode(&snapshot::encode(image.into()), 77)
    }

    #[test]
    fn a_backup_has_its_image_and_its_time() {
        let file = file_of(image());
        let backup = decode(&file).unwrap();
        assert_eq!((&*backup.image, backup.created_ms), (&image(), 77));
        assert!(
            file.starts_with(b"QUORBACK\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x4d")
                && file.ends_with(&backup.checksum)
        );
    }

    #[test]
    fn every_prefix_is_truncated() {
        let file = file_of(image());
        for bytes in 0..file.len() {
            assert_eq!(decode(&file[..bytes]).err(), Some(BackupError::Truncated { bytes }));
        }
    }

    #[test]
    fn every_flipped_bit_and_an_appended_byte_are_damage() {
        let file = file_of(image());
        for bit in 0..file.len() * 8 {
            let mut flipped = file.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&flipped).err(), Some(BackupError::Damaged), "bit {bit}");
        }
        assert_eq!(decode(&[&file[..], b"\n"].concat()).err(), Some(BackupError::Damaged));
    }

    #[test]
    fn a_later_format_or_metadata_version_is_of_a_newer_release() {
        let newer = |subject, found| Some(BackupError::NewerRelease { subject, found });
        assert_eq!(decode(&encode_as(2, b"unknown", 0)).err(), newer("format", 2));
        let mut later = image();
        later.features.insert(FEATURE.into(), 999);
        assert_eq!(decode(&file_of(later)).err(), newer("metadata version", 999));
    }

    #[test]
    fn other_bytes_are_neither_a_backup_nor_its_image() {
        let rng = Rng::seeded(1);
        let random = (1..200).map(|count| (0..count).flat_map(|_| rng.uuid().into_bytes()).collect());
        for bytes in random.chain([b"node.id=1\n".to_vec(), snapshot::encode(Arc::default())]) {
            assert_eq!(decode(&bytes).err(), Some(BackupError::NotABackup));
            assert!(matches!(decode(&encode(&bytes, 0)), Err(BackupError::InvalidImage(_))));
        }
    }
}
