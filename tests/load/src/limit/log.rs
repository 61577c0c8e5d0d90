//! One preallocated file for all partitions, so that one fdatasync covers every request, and its index in memory.

use std::{
    fs::{self, File},
    num::NonZeroU32,
    ops::Range,
    os::{fd::AsFd as _, unix::fs::FileExt as _},
    process,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use parking_lot::{Condvar, Mutex};
use quorate_consensus::ids::{LeaderEpoch, Offset};
use quorate_protocol::{
    batch::{BatchHeader, patch_position},
    fetch::FetchRequest,
};
use rustix::fs::{FallocateFlags, OFlags, fallocate, fcntl_setfl};

use crate::options::{Limit, Writes};

/// The alignment of memory, position and length for `O_DIRECT`.
pub(super) const BLOCK_BYTES: usize = 4096;

/// Writes within the size of a file need no allocation, and their sync no new size.
const PREALLOCATION_BYTES: u64 = 64 << 20;

/// Smaller writes are left to the next sync, which merges them.
const WRITE_BACK_BYTES_MIN: usize = 256 << 10;

pub(super) struct Log {
    writer: File,
    /// Never has `O_DIRECT`.
    pub(super) reader: File,
    pub(super) writes: Writes,
    bytes_max: u64,
    /// The allocated and unused part of the file.
    free: Mutex<Range<u64>>,
    partitions: Mutex<Vec<Vec<Entry>>>,
    committed: Condvar,
}

struct Entry {
    next_offset: i64,
    region: Range<u64>,
    is_committed: bool,
}

/// A batch among received bytes.
pub(super) struct Received {
    pub(super) partition: usize,
    pub(super) bytes: Range<usize>,
}

/// A batch that is written and not yet visible to fetches.
pub(super) struct Appended {
    partition: usize,
    entry: usize,
}

/// A partition's batches in the file.
pub(super) struct Located {
    pub(super) partition: i32,
    pub(super) regions: Vec<Range<u64>>,
}

impl Log {
    pub(super) fn create(options: &Limit) -> Result<Self> {
        let path = options.directory.join(format!("limit-{}", process::id()));
        let writer = File::create_new(&path).with_context(|| format!("cannot create {path:?}"))?;
        let reader = File::open(&path);
        fs::remove_file(&path)?;
        if options.writes == Writes::Direct {
            fcntl_setfl(&writer, OFlags::DIRECT).context("the file system has no O_DIRECT")?;
        }
        Ok(Self {
            writer,
            reader: reader?,
            writes: options.writes,
            bytes_max: options.max_bytes.saturating_mul(2),
            free: Mutex::default(),
            partitions: Mutex::new((0..options.partitions).map(|_| Vec::new()).collect()),
            committed: Condvar::new(),
        })
    }

    /// Assigns offsets, and writes the first `length` bytes as they were received. `blocks` is aligned at both ends.
    pub(super) fn append(
        &self,
        blocks: &mut [u8],
        length: usize,
        batches: &[Received],
    ) -> Result<Vec<Appended>> {
        let (is_direct, is_large) = (self.writes == Writes::Direct, length >= WRITE_BACK_BYTES_MIN);
        // A block that two writes share would go to the disk twice.
        let length = if is_direct || is_large { length.next_multiple_of(BLOCK_BYTES) } else { length };
        let mut free = self.free.lock();
        let (start, end) = (free.start, free.start + length as u64);
        ensure!(end <= self.bytes_max, "the file is full: raise --max-bytes");
        if end > free.end {
            let size = self.bytes_max.min(end.next_multiple_of(PREALLOCATION_BYTES));
            fallocate(&self.writer, FallocateFlags::empty(), free.end, size - free.end)
                .context("fallocate failed")?;
            free.end = size;
        }
        free.start = end;
        let appended = self.index(blocks, start, batches)?;
        // Direct writes run in parallel. Buffered ones would spin on the lock of the inode.
        let exclusive = (!is_direct).then_some(free);
        self.writer.write_all_at(blocks.get(..length).context("a partial block")?, start)?;
        drop(exclusive);
        if self.writes == Writes::Synced && is_large {
            // Beyond 4 GiB, only the syncs start the write-back.
            quorate_os::start_write_back(self.writer.as_fd(), NonZeroU32::MAX);
        }
        Ok(appended)
    }

    pub(super) fn sync(&self) -> Result<()> {
        self.writer.sync_data().context("fdatasync failed")
    }

    pub(super) fn commit(&self, batches: &[Appended]) {
        let mut partitions = self.partitions.lock();
        for batch in batches {
            if let Some(entry) =
                partitions.get_mut(batch.partition).and_then(|entries| entries.get_mut(batch.entry))
            {
                entry.is_committed = true;
            }
        }
        drop(partitions);
        self.committed.notify_all();
    }

    pub(super) fn end_offset(&self, partition: i32) -> i64 {
        self.partitions.lock().get(partition as usize).map_or(0, |entries| end_offset(entries))
    }

    /// Waits for batches at the requested offsets. Each limit of the request may be exceeded by one batch.
    pub(super) fn locate(&self, request: &FetchRequest) -> Result<Vec<Located>> {
        let deadline = Instant::now() + Duration::from_millis(request.max_wait_ms.try_into()?);
        let (mut located, mut bytes_left) = (Vec::new(), u64::try_from(request.max_bytes)?);
        let mut partitions = self.partitions.lock();
        loop {
            for wanted in &request.partitions {
                let entries = partitions.get(wanted.index as usize).context("an unknown partition")?;
                let first = entries.partition_point(|entry| entry.next_offset <= wanted.offset.0);
                let (mut regions, mut bytes) = (Vec::new(), 0);
                for Entry { region, .. } in entries.iter().skip(first).take_while(|entry| entry.is_committed)
                {
                    bytes += region.end - region.start;
                    if bytes_left == 0 || (bytes > wanted.max_bytes as u64 && !regions.is_empty()) {
                        break;
                    }
                    bytes_left = bytes_left.saturating_sub(region.end - region.start);
                    regions.push(region.clone());
                }
                if !regions.is_empty() {
                    located.push(Located { partition: wanted.index, regions });
                }
            }
            if !located.is_empty() || self.committed.wait_until(&mut partitions, deadline).timed_out() {
                return Ok(located);
            }
        }
    }

    fn index(&self, blocks: &mut [u8], position: u64, batches: &[Received]) -> Result<Vec<Appended>> {
        let (mut partitions, mut appended) = (self.partitions.lock(), Vec::with_capacity(batches.len()));
        for Received { partition, bytes } in batches {
            let entries = partitions.get_mut(*partition).context("an unknown partition")?;
            let batch = blocks.get_mut(bytes.clone()).unwrap_or_default();
            patch_position(batch, Offset(end_offset(entries)), LeaderEpoch(0))?;
            appended.push(Appended { partition: *partition, entry: entries.len() });
            entries.push(Entry {
                next_offset: BatchHeader::parse(batch)?.next_offset().0,
                region: position + bytes.start as u64..position + bytes.end as u64,
                is_committed: false,
            });
        }
        Ok(appended)
    }
}

fn end_offset(entries: &[Entry]) -> i64 {
    entries.last().map_or(0, |entry| entry.next_offset)
}
