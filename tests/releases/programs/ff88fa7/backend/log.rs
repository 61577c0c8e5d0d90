//! The file `log`: a header and a record for each entry. Only the last record can be torn.

use std::{
    fs::{File, OpenOptions},
    io::{self, Read as _, Seek as _, SeekFrom},
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use quorate_consensus::{Chain, Epoch, LogId, LogIndex};

use crate::files::{FieldReader, add_checksum, crc, replace, verify_checksum};

const FILE_NAME: &str = "log";
const MAGIC: &[u8; 8] = b"QSFLOG_1";
const HEADER_BYTES: usize = 64;
/// The length of a record's header: length, CRC, index, epoch.
const RECORD_HEADER_BYTES: usize = 24;
/// The largest entry.
pub(crate) const ENTRY_BYTES_MAX: usize = 1 << 20;

/// An entry of the log, and the chain of all entries up to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogPosition {
    pub(crate) index: LogIndex,
    pub(crate) epoch: Epoch,
    pub(crate) chain: Chain,
}

/// The position of an entry in the file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordPosition {
    offset: u64,
    length: usize,
    pub(crate) entry: LogPosition,
}

/// The log, as far as this process has read it.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    file: Arc<File>,
    inode: u64,
    pub(crate) id: LogId,
    /// The entry before the first one of the file.
    before: LogPosition,
    positions: Vec<RecordPosition>,
    /// The offset of the next record.
    end: u64,
}

fn damaged(problem: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the file 'log' is damaged: {problem}"))
}

impl Log {
    /// Opens the log; `None` if the file does not exist.
    pub(crate) fn open(folder: &Path) -> io::Result<Option<Self>> {
        let file = match OpenOptions::new().read(true).write(true).open(folder.join(FILE_NAME)) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let mut header = [0; HEADER_BYTES];
        file.read_exact_at(&mut header, 0).map_err(|_| damaged("the header is incomplete"))?;
        let record = verify_checksum(&header).and_then(|record| record.strip_prefix(MAGIC));
        let (id, before) = record.and_then(parse_header).ok_or_else(|| damaged("the CRC of the header"))?;
        let inode = file.metadata()?.ino();
        let end = HEADER_BYTES as u64;
        let mut log = Self { file: Arc::new(file), inode, id, before, positions: Vec::new(), end };
        log.refresh()?;
        Ok(Some(log))
    }

    /// Writes a log whose first record is the one after `before`.
    pub(crate) fn create(folder: &Path, id: LogId, before: LogPosition, records: &[u8]) -> io::Result<()> {
        let mut header = MAGIC.to_vec();
        header.extend(id.0);
        header.extend(before.index.0.to_le_bytes());
        header.extend(before.epoch.0.to_le_bytes());
        header.extend(before.chain.0);
        let mut content = add_checksum(header);
        content.extend(records);
        replace(folder, FILE_NAME, &content)
    }

    /// True if a compaction has replaced the file.
    pub(crate) fn is_replaced(&self, folder: &Path) -> io::Result<bool> {
        Ok(std::fs::metadata(folder.join(FILE_NAME))?.ino() != self.inode)
    }

    /// Reads and syncs the records that other processes have appended, and truncates a torn record. Needs the lock.
    pub(crate) fn refresh(&mut self) -> io::Result<()> {
        let size = self.file.metadata()?.len();
        if size == self.end {
            return Ok(());
        }
        let mut unread = Vec::new();
        let mut file = self.file.as_ref();
        file.seek(SeekFrom::Start(self.end))?;
        file.read_to_end(&mut unread)?;
        let mut at = 0;
        while let Some((epoch, data)) =
            unread.get(at..).and_then(|rest| parse(rest, self.last().index.next()))
        {
            self.push(epoch, data);
            at += RECORD_HEADER_BYTES + data.len();
        }
        if let Some(rest) = unread.get(at..).filter(|rest| !rest.is_empty()) {
            // A crash leaves the start of a record at the end of the file. Before another record it is damage.
            let next = self.last().index.0;
            let follows = |rest: &[u8]| {
                let index =
                    rest.get(8..16).and_then(|index| index.first_chunk()).map(|i| u64::from_le_bytes(*i));
                index.is_some_and(|index| index > next && parse(rest, LogIndex(index)).is_some())
            };
            if (1..rest.len()).any(|skipped| rest.get(skipped..).is_some_and(follows)) {
                return Err(damaged(format!("the entry after {next}")));
            }
            self.file.set_len(self.end)?;
        }
        // The writer may have crashed before its fsync.
        self.sync()
    }

    /// A failed fsync is fatal, because its data may be lost even if a later fsync succeeds.
    fn sync(&self) -> io::Result<()> {
        self.file.sync_data().map_err(|error| io::Error::other(format!("fsync failed: {error}")))
    }

    /// Appends entries and syncs them.
    pub(crate) fn append(&mut self, epoch: Epoch, entries: &[Bytes]) -> io::Result<()> {
        let mut records = Vec::new();
        for (index, data) in (self.last().index.next().0..).zip(entries) {
            records.extend(record(LogIndex(index), epoch, data));
        }
        if let Err(error) = self.file.write_all_at(&records, self.end) {
            // The next transaction must not read a part of it.
            self.file.set_len(self.end)?;
            return Err(error);
        }
        self.sync()?;
        entries.iter().for_each(|data| self.push(epoch, data));
        Ok(())
    }

    /// Removes the entries up to `index`, which must be in the file.
    pub(crate) fn remove_prefix(&self, folder: &Path, index: LogIndex) -> io::Result<()> {
        let Some(before) = self.entry(index) else { return Ok(()) };
        let from = self
            .position(index.next())
            .map_or(self.end, |position| position.offset - RECORD_HEADER_BYTES as u64);
        let mut records = vec![0; usize::try_from(self.end - from).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut records, from)?;
        Self::create(folder, self.id, before, &records)
    }

    /// The last entry.
    pub(crate) fn last(&self) -> LogPosition {
        self.positions.last().map_or(self.before, |position| position.entry)
    }

    /// The index of the first entry.
    pub(crate) fn first(&self) -> LogIndex {
        self.before.index.next()
    }

    /// The entry at an index of the file, or the one before it.
    pub(crate) fn entry(&self, index: LogIndex) -> Option<LogPosition> {
        if index == self.before.index {
            Some(self.before)
        } else {
            self.position(index).map(|position| position.entry)
        }
    }

    /// The position of an entry.
    pub(crate) fn position(&self, index: LogIndex) -> Option<RecordPosition> {
        let at = index.0.checked_sub(self.first().0)?;
        self.positions.get(usize::try_from(at).ok()?).copied()
    }

    /// The file, for readers that do not hold the lock.
    pub(crate) fn file(&self) -> Arc<File> {
        self.file.clone()
    }

    fn push(&mut self, epoch: Epoch, data: &[u8]) {
        let last = self.last();
        let entry = LogPosition { index: last.index.next(), epoch, chain: last.chain.link(epoch, data) };
        self.positions.push(RecordPosition {
            offset: self.end + RECORD_HEADER_BYTES as u64,
            length: data.len(),
            entry,
        });
        self.end += (RECORD_HEADER_BYTES + data.len()) as u64;
    }
}

impl RecordPosition {
    /// Reads the data of the entry.
    pub(crate) fn read(&self, file: &File) -> io::Result<Bytes> {
        let mut data = vec![0; self.length];
        file.read_exact_at(&mut data, self.offset)?;
        Ok(data.into())
    }
}

fn parse_header(record: &[u8]) -> Option<(LogId, LogPosition)> {
    let mut fields = FieldReader(record);
    let id = LogId(fields.take()?);
    let (index, epoch) = (LogIndex(fields.number()?), Epoch(fields.number()?));
    Some((id, LogPosition { index, epoch, chain: Chain(fields.take()?) }))
}

fn record(index: LogIndex, epoch: Epoch, data: &[u8]) -> Vec<u8> {
    let length = u32::try_from(data.len()).unwrap_or(u32::MAX).to_le_bytes();
    let (index, epoch) = (index.0.to_le_bytes(), epoch.0.to_le_bytes());
    let sum = crc(&[&length, &index, &epoch, data]).to_le_bytes();
    [&length[..], &sum, &index, &epoch, data].concat()
}

/// The entry at the start of `rest`, if it is complete and has this index.
fn parse(rest: &[u8], expected: LogIndex) -> Option<(Epoch, &[u8])> {
    let mut fields = FieldReader(rest);
    let length = fields.take::<4>()?;
    let sum = u32::from_le_bytes(fields.take()?);
    let (index, epoch) = (fields.take::<8>()?, fields.take::<8>()?);
    let bytes = usize::try_from(u32::from_le_bytes(length)).ok().filter(|bytes| *bytes <= ENTRY_BYTES_MAX)?;
    let data = fields.0.get(..bytes)?;
    let is_valid = u64::from_le_bytes(index) == expected.0 && crc(&[&length, &index, &epoch, data]) == sum;
    is_valid.then_some((Epoch(u64::from_le_bytes(epoch)), data))
}
