//! The bytes of a simulated file, in the page cache and on the disk.

use std::{collections::BTreeMap, ops::Range};

use crate::runtime::Rng;

/// The size of an atomic disk write.
const SECTOR: usize = 512;

/// The content of a file in two versions.
#[derive(Debug, Default)]
pub(super) struct Content {
    /// The page cache, which reads return.
    cached: Vec<u8>,
    /// The disk, which survives a power loss.
    durable: Vec<u8>,
    /// Sectors that may differ on the disk, with the number of their last write.
    dirty: BTreeMap<usize, u64>,
    /// Direct writes without a completed sync, with the numbers of their changes.
    direct: Vec<(u64, Range<usize>)>,
    /// Truncations without a completed sync: the number of the change, and the new length.
    cuts: Vec<(u64, usize)>,
    /// The number of the last change.
    writes: u64,
    /// The last change that a completed sync covers.
    flushed: u64,
    /// The length in the last request for a write-back, which changes nothing else.
    pub(super) write_back_len: u32,
    /// The end of the preallocated space, which a power loss keeps.
    allocated: usize,
    /// A sector that cannot be read until it is truncated.
    unreadable: Option<usize>,
}

/// The changes that a running sync will make durable.
#[derive(Debug)]
pub(super) struct Flush {
    sectors: Vec<(usize, u64, Vec<u8>)>,
    cut_to: Option<usize>,
    len: usize,
    writes: u64,
}

impl Content {
    pub(super) fn len(&self) -> usize {
        self.cached.len()
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.len().max(self.allocated)
    }

    pub(super) fn preallocate(&mut self, end: usize) {
        self.allocated = self.allocated.max(end);
    }

    pub(super) fn read(&self, buffer: &mut [u8], offset: usize) -> usize {
        let rest = self.cached.get(offset..).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer.iter_mut().zip(rest).for_each(|(to, from)| *to = *from);
        count
    }

    pub(super) fn break_sector(&mut self, offset: usize) {
        self.unreadable = Some(offset / SECTOR);
    }

    pub(super) fn is_readable(&self, offset: usize, len: usize) -> bool {
        let sectors = offset / SECTOR..(offset + len).min(self.len()).div_ceil(SECTOR);
        len == 0 || self.unreadable.is_none_or(|sector| !sectors.contains(&sector))
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: usize) {
        if bytes.is_empty() {
            return;
        }
        let end = offset + bytes.len();
        let old_len = self.cached.len();
        if end > old_len {
            self.cached.resize(end, 0);
        }
        if let Some(target) = self.cached.get_mut(offset..end) {
            target.copy_from_slice(bytes);
        }
        self.touch(offset.min(old_len), end);
    }

    /// Marks the last write as one that has bypassed the page cache.
    pub(super) fn mark_direct(&mut self, range: Range<usize>) {
        self.direct.push((self.writes, range));
    }

    pub(super) fn set_len(&mut self, len: usize) {
        let old_len = self.cached.len();
        self.cached.resize(len, 0);
        self.unreadable = self.unreadable.filter(|sector| sector * SECTOR < len);
        if len < old_len {
            self.allocated = 0;
            self.direct.retain(|(_, range)| range.end <= len);
            self.writes += 1;
            self.cuts.push((self.writes, len));
            self.dirty.retain(|sector, _| sector * SECTOR < len);
        } else {
            self.touch(old_len, len);
        }
    }

    /// Marks the sectors of `from..to` as not durable.
    fn touch(&mut self, from: usize, to: usize) {
        self.writes += 1;
        for sector in from / SECTOR..to.div_ceil(SECTOR) {
            self.dirty.insert(sector, self.writes);
        }
    }

    /// Returns true if everything is durable.
    pub(super) fn is_clean(&self) -> bool {
        self.dirty.is_empty() && self.cuts.is_empty()
    }

    /// Starts a sync of everything written until now.
    pub(super) fn begin_flush(&self) -> Flush {
        let sectors = self.dirty.iter().map(|(&sector, &write)| (sector, write, self.sector(sector)));
        Flush {
            sectors: sectors.collect(),
            cut_to: self.cut_to(),
            len: self.cached.len(),
            writes: self.writes,
        }
    }

    /// The shortest length after a truncation.
    fn cut_to(&self) -> Option<usize> {
        self.cuts.iter().map(|(_, len)| *len).min()
    }

    fn sector(&self, sector: usize) -> Vec<u8> {
        let start = sector * SECTOR;
        let end = self.cached.len().min(start + SECTOR);
        self.cached.get(start..end).unwrap_or_default().to_vec()
    }

    /// Completes a sync. It has no effect if a newer one has completed.
    pub(super) fn finish_flush(&mut self, flush: &Flush) {
        if flush.writes < self.flushed {
            return;
        }
        self.flushed = flush.writes;
        if let Some(len) = flush.cut_to {
            self.durable.truncate(len);
        }
        for (sector, write, bytes) in &flush.sectors {
            put(&mut self.durable, sector * SECTOR, bytes);
            if self.dirty.get(sector) == Some(write) {
                self.dirty.remove(sector);
            }
        }
        if self.durable.len() < flush.len {
            self.durable.resize(flush.len, 0);
        }
        self.cuts.retain(|(write, _)| *write > flush.writes);
        self.direct.retain(|(write, _)| *write > flush.writes);
    }

    /// Fails a sync. As on Linux, its pages count as clean, and the next sync does not write them, although they are
    /// not on the disk.
    pub(super) fn fail_flush(&mut self, flush: &Flush) {
        for (sector, write, _) in &flush.sectors {
            if self.dirty.get(sector) == Some(write) {
                self.dirty.remove(sector);
            }
        }
        self.cuts.clear();
    }

    /// Loses the changes without a completed sync; with `some`, each of them with a probability of one half, or all but
    /// the direct writes.
    pub(super) fn lose_power(&mut self, some: Option<&Rng>) {
        let coin = |rng: &Rng| rng.below(2) == 0;
        if let (Some(rng), Some(len)) = (some, self.cut_to())
            && coin(rng)
        {
            self.durable.truncate(len);
        }
        let direct = std::mem::take(&mut self.direct);
        if !direct.is_empty() && some.is_some_and(coin) {
            for (_, range) in direct {
                put(&mut self.durable, range.start, self.cached.get(range).unwrap_or_default());
            }
            self.dirty.clear();
        }
        for sector in self.dirty.keys() {
            if some.is_some_and(coin) {
                let bytes = self.sector(*sector);
                put(&mut self.durable, sector * SECTOR, &bytes);
            }
        }
        self.cached.clone_from(&self.durable);
        self.dirty.clear();
        self.cuts.clear();
    }

    /// Flips one bit on the disk and in the page cache.
    pub(super) fn flip(&mut self, offset: usize, bit: u8) {
        for bytes in [&mut self.cached, &mut self.durable] {
            if let Some(byte) = bytes.get_mut(offset) {
                *byte ^= 1 << (bit % 8);
            }
        }
    }
}

fn put(bytes: &mut Vec<u8>, offset: usize, part: &[u8]) {
    let end = offset + part.len();
    if bytes.len() < end {
        bytes.resize(end, 0);
    }
    if let Some(target) = bytes.get_mut(offset..end) {
        target.copy_from_slice(part);
    }
}
