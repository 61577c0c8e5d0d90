//! The fastest ways to fill new files durably, without a network: the limit of the disk for any broker.

use std::{
    fs::{self, File},
    hash::{DefaultHasher, Hasher as _},
    os::unix::fs::FileExt as _,
    panic::resume_unwind,
    process,
    thread::{self, ScopedJoinHandle},
};

use anyhow::{Context as _, Result};
use rustix::fs::{FallocateFlags, OFlags, fallocate, fcntl_setfl};

use crate::{
    options::Disk,
    report::{Report, Usage, Volume},
};

const FILES: usize = 3;
const WRITE_BYTES: usize = 1 << 20;
/// For each file. Writes through the page cache would only wait for each other.
const DIRECT_WRITES_IN_FLIGHT: usize = 4;
/// The alignment of the written memory, so that it can lie in one huge page.
const HUGE_PAGE_BYTES: usize = 2 << 20;

pub(crate) fn run(options: &Disk) -> Result<Report> {
    let (mut memory, mut random) = (vec![0_u8; 3 * HUGE_PAGE_BYTES], DefaultHasher::new());
    let start = memory.as_ptr().align_offset(HUGE_PAGE_BYTES);
    let block = memory.get_mut(start..start + WRITE_BYTES).context("no aligned memory")?;
    for word in block.as_chunks_mut().0 {
        random.write_u8(0);
        *word = random.finish().to_le_bytes();
    }
    let (block, writes) = (&*block, options.bytes.div_ceil(FILES * WRITE_BYTES));
    let files = (0..FILES).map(|number| create(options, number)).collect::<Result<Vec<_>>>()?;
    let begun = Usage::now(&[])?;
    thread::scope(|scope| {
        let threads: Vec<_> =
            files.iter().map(|file| scope.spawn(move || fill(file, block, writes, options.direct))).collect();
        threads.into_iter().try_for_each(join)
    })?;
    let volume = Volume { requests: FILES * writes, records: 0, bytes: FILES * writes * WRITE_BYTES };
    Ok(Report::of_run("disk", volume, &begun, &Usage::now(&[])?))
}

fn create(options: &Disk, number: usize) -> Result<File> {
    let path = options.directory.join(format!("disk-{}-{number}", process::id()));
    let file = File::create_new(&path).with_context(|| format!("cannot create {path:?}"))?;
    fs::remove_file(&path)?;
    if options.direct {
        fcntl_setfl(&file, OFlags::DIRECT).context("the file system has no O_DIRECT")?;
    }
    Ok(file)
}

fn fill(file: &File, block: &[u8], writes: usize, is_direct: bool) -> Result<()> {
    // Direct writes that extend a file would run one at a time.
    fallocate(file, FallocateFlags::empty(), 0, (writes * WRITE_BYTES) as u64).context("fallocate failed")?;
    let writers = if is_direct { DIRECT_WRITES_IN_FLIGHT } else { 1 };
    let write = |first: usize| -> Result<()> {
        let mut positions = (first..writes).step_by(writers).map(|at| (at * WRITE_BYTES) as u64);
        Ok(positions.try_for_each(|position| file.write_all_at(block, position))?)
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..writers).map(|first| scope.spawn(move || write(first))).collect();
        // The disk writes while the page cache is filled.
        while !is_direct && !threads.iter().all(ScopedJoinHandle::is_finished) {
            file.sync_data()?;
        }
        threads.into_iter().try_for_each(join)
    })?;
    file.sync_data().context("fdatasync failed")
}

fn join(thread: ScopedJoinHandle<Result<()>>) -> Result<()> {
    thread.join().unwrap_or_else(|panic| resume_unwind(panic))
}
