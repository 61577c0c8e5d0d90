//! The file that contains the phase of the bootstrap.
//!
//! ```text
//! file = magic "QRFD" version:u16 length:u32 body crc:u32          written to a temporary file, synced, renamed
//! ```

use std::{io, path::Path, sync::Arc};

use prost::Message;
use quorate_consensus::{
    LogId,
    runtime::{Disk, Open},
};

use super::{
    BootstrapError,
    state_machine::{InitialCluster, Phase},
};
use crate::{
    codec::{Put, Take, crc32c},
    config::REPLACE_DISK_AND_VOTER,
    disk::{read_file, write_file_atomically},
    membership::{Membership, WireMembership},
};

const MAGIC: [u8; 4] = *b"QRFD";
const VERSION: u16 = 1;
const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) phase: Phase,
    /// A log that is missing although it was created is lost.
    pub(super) log_created: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct WirePhase {
    /// 0 empty, 1 prepared, 2 complete.
    #[prost(uint32, tag = "1")]
    phase: u32,
    #[prost(bytes = "vec", tag = "2")]
    log_id: Vec<u8>,
    #[prost(message, optional, tag = "3")]
    voters: Option<WireMembership>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct WireRecord {
    #[prost(message, optional, tag = "1")]
    phase: Option<WirePhase>,
    #[prost(bool, tag = "2")]
    log_created: bool,
}

impl WirePhase {
    pub(crate) fn of(phase: &Phase) -> Self {
        match phase {
            Phase::Empty => Self::default(),
            Phase::Prepared(cluster) => Self::with(1, cluster),
            Phase::Complete(cluster) => Self::with(2, cluster),
        }
    }

    fn with(phase: u32, cluster: &InitialCluster) -> Self {
        let voters = Membership { voters: cluster.voters.clone(), ..Membership::default() };
        Self { phase, log_id: cluster.log_id.0.to_vec(), voters: Some(voters.to_wire()) }
    }

    pub(crate) fn read(self) -> Option<Phase> {
        if self.phase == 0 {
            return Some(Phase::Empty);
        }
        let voters = Membership::from_wire(self.voters?)?.voters;
        let cluster = InitialCluster { log_id: LogId(self.log_id.try_into().ok()?), voters };
        match self.phase {
            1 => Some(Phase::Prepared(cluster)),
            2 => Some(Phase::Complete(cluster)),
            _ => None,
        }
    }
}

pub(super) fn load(disk: &Arc<dyn Disk>, path: &Path) -> Result<Record, BootstrapError> {
    let file = match disk.open(path, Open::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Record::default()),
        Err(error) => return Err(storage("open", path, &error)),
    };
    // The previous process may have ended between the rename of the file and this sync.
    disk.sync_dir(crate::disk::parent(path))
        .map_err(|error| storage("sync the directory of", path, &error))?;
    let bytes = read_file(&*file, FILE_BYTES_MAX).map_err(|error| storage("read", path, &error))?;
    decode(&bytes).ok_or_else(|| {
        BootstrapError::Damaged(format!(
            "{} is damaged: the cluster of this voter is unknown; \
             {REPLACE_DISK_AND_VOTER}",
            path.display()
        ))
    })
}

pub(super) async fn save(disk: &Arc<dyn Disk>, path: &Path, record: &Record) -> Result<(), BootstrapError> {
    write_file_atomically(disk, path, &encode(record))
        .await
        .map_err(|error| storage("write", path, &error))?;
    Ok(())
}

fn encode(record: &Record) -> Vec<u8> {
    let wire = WireRecord { phase: Some(WirePhase::of(&record.phase)), log_created: record.log_created };
    let body = wire.encode_to_vec();
    let mut out = Vec::new();
    out.bytes(&MAGIC);
    out.u16(VERSION);
    out.u32(u32::try_from(body.len()).unwrap_or(u32::MAX));
    out.bytes(&body);
    let crc = crc32c(&[&out]);
    out.u32(crc);
    out
}

fn decode(bytes: &[u8]) -> Option<Record> {
    let (covered, crc) = bytes.split_at_checked(bytes.len().checked_sub(4)?)?;
    (Take(crc).u32()? == crc32c(&[covered])).then_some(())?;
    let mut take = Take(covered);
    (take.array() == Some(MAGIC) && take.u16() == Some(VERSION)).then_some(())?;
    let length = usize::try_from(take.u32()?).ok()?;
    let wire = WireRecord::decode(take.bytes(length)?).ok()?;
    Some(Record { phase: wire.phase.unwrap_or_default().read()?, log_created: wire.log_created })
}

fn storage(action: &str, path: &Path, error: &io::Error) -> BootstrapError {
    BootstrapError::Storage(format!("cannot {action} {}: {error}", path.display()))
}
