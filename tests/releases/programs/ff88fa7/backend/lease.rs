//! The files `leader` and `lease`.

use std::{
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::FileExt as _,
    path::Path,
    time::Duration,
};

use quorate_consensus::{Epoch, NodeId};
use rustix::time::{ClockId, clock_gettime};

use crate::files::{FieldReader, add_checksum, replace, verify_checksum};

const MAGIC: &[u8; 8] = b"QSFLEAD1";
const LEADER_FILE: &str = "leader";
const LEASE_FILE: &str = "lease";

/// Identifies an election; chosen at random.
pub(crate) type Token = [u8; 16];

/// The current leader: the content of the file `leader`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeaderRecord {
    pub(crate) epoch: Epoch,
    pub(crate) node: NodeId,
    pub(crate) token: Token,
}

impl LeaderRecord {
    /// Reads the current leader. Returns the default before the first election.
    pub(crate) fn read(folder: &Path) -> io::Result<Self> {
        let bytes = match fs::read(folder.join(LEADER_FILE)) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(error),
        };
        let fields = verify_checksum(&bytes).and_then(|record| record.strip_prefix(MAGIC));
        fields.and_then(Self::parse).ok_or_else(|| io::Error::other("the file 'leader' is damaged"))
    }

    fn parse(record: &[u8]) -> Option<Self> {
        let mut fields = FieldReader(record);
        let epoch = Epoch(fields.number()?);
        let node = NodeId(i32::try_from(fields.number()?).ok()?);
        Some(Self { epoch, node, token: fields.take()? })
    }

    /// Replaces the current leader durably, so that no epoch is used twice.
    pub(crate) fn write(&self, folder: &Path) -> io::Result<()> {
        let mut record = MAGIC.to_vec();
        record.extend(self.epoch.0.to_le_bytes());
        record.extend(u64::try_from(self.node.0).unwrap_or_default().to_le_bytes());
        record.extend(self.token);
        replace(folder, LEADER_FILE, &add_checksum(record))
    }
}

/// The file `lease`. It is not synced, because a power failure also ends the leader's process.
#[derive(Debug)]
pub(crate) struct Lease {
    file: File,
    boot: [u8; 16],
}

impl Lease {
    pub(crate) fn open(folder: &Path) -> io::Result<Self> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(folder.join(LEASE_FILE))?;
        // The monotonic clock restarts with each boot, which ends all leases.
        let text = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
        let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
        let boot = u128::from_str_radix(&digits, 16).map_err(io::Error::other)?;
        Ok(Self { file, boot: boot.to_be_bytes() })
    }

    /// Writes the end of the lease of `token`.
    pub(crate) fn write(&self, token: Token, until: Duration) -> io::Result<()> {
        let mut record = token.to_vec();
        record.extend(u64::try_from(until.as_nanos()).unwrap_or(u64::MAX).to_le_bytes());
        record.extend(self.boot);
        self.file.write_all_at(&add_checksum(record), 0)
    }

    /// True if `token` has the lease, and it has not ended.
    pub(crate) fn is_valid(&self, token: Token, now: Duration) -> io::Result<bool> {
        let mut bytes = [0; 48];
        let length = self.file.read_at(&mut bytes, 0)?;
        let until = bytes.get(..length).and_then(verify_checksum).and_then(|record| {
            let mut fields = FieldReader(record);
            let (owner, until): (Token, u64) = (fields.take()?, fields.number()?);
            (owner == token && fields.take() == Some(self.boot)).then_some(Duration::from_nanos(until))
        });
        Ok(until.is_some_and(|until| now < until))
    }
}

/// The monotonic clock, which all processes of the machine share.
pub(crate) fn monotonic() -> Duration {
    let now = clock_gettime(ClockId::Monotonic);
    Duration::new(
        u64::try_from(now.tv_sec).unwrap_or_default(),
        u32::try_from(now.tv_nsec).unwrap_or_default(),
    )
}
