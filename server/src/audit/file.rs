//! Appends lines to the audit file on a thread of its own, so that no connection waits for that disk.

use std::{
    fs::{File, OpenOptions},
    io::{self, Write as _},
    mem,
    os::unix::fs::{FileExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use parking_lot::{Condvar, Mutex};
use tracing::{error, warn};

/// Limits the lines that wait for the disk. The second half is reserved for changes.
const QUEUED_BYTES_MAX: usize = 16 << 20;
/// A larger file takes no refusals. Anyone can cause them, and must not fill the disk of the partitions.
pub(super) const REFUSALS_FILE_BYTES_MAX: u64 = 1 << 30;
/// The pause after a write: the file may share a disk with the partitions, and must not take its fsyncs.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct AuditFile(Arc<Writer>);

#[derive(Default)]
struct Writer {
    path: PathBuf,
    queue: Mutex<Queue>,
    changed: Condvar,
    omitted: AtomicU64,
}

#[derive(Default)]
struct Queue {
    lines: Vec<Line>,
    /// Includes the lines that are being written.
    bytes: usize,
}

struct Line {
    text: String,
    kind: Kind,
}

/// Decides which lines are omitted at a limit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Change,
    Login,
    Refusal,
}

impl AuditFile {
    /// The thread runs until the process exits.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        append_synced(path, "")?;
        let writer = Arc::new(Writer { path: path.to_owned(), ..Writer::default() });
        let file = Self(writer.clone());
        thread::Builder::new().name("audit".to_owned()).spawn(move || writer.run())?;
        Ok(file)
    }

    pub(super) fn append(&self, mut text: String, kind: Kind) {
        text.push('\n');
        let line = Line { text, kind };
        let mut queue = self.0.queue.lock();
        if queue.bytes >= if kind == Kind::Change { QUEUED_BYTES_MAX } else { QUEUED_BYTES_MAX / 2 } {
            drop(queue);
            return self.0.omit(&line);
        }
        queue.bytes += line.text.len();
        queue.lines.push(line);
        self.0.changed.notify_all();
    }

    pub(super) fn flush(&self) {
        self.0.changed.wait_while_for(&mut self.0.queue.lock(), |queue| queue.bytes > 0, FLUSH_TIMEOUT);
    }

    pub(super) fn omitted(&self) -> u64 {
        self.0.omitted.load(Relaxed)
    }
}

impl Writer {
    fn run(&self) {
        loop {
            let mut lines = self.next_lines();
            let bytes: usize = lines.iter().map(|line| line.text.len()).sum();
            self.omit_refusals_if_full(&mut lines);
            let text: String = lines.iter().map(|line| line.text.as_str()).collect();
            if let Err(error) = append_synced(&self.path, &text) {
                error!("quorate.audit.log.file: {} cannot be written: {error}", self.path.display());
                lines.iter().for_each(|line| self.omit(line));
            }
            self.queue.lock().bytes -= bytes;
            self.changed.notify_all();
            thread::sleep(WRITE_INTERVAL);
        }
    }

    fn next_lines(&self) -> Vec<Line> {
        let mut queue = self.queue.lock();
        self.changed.wait_while(&mut queue, |queue| queue.lines.is_empty());
        mem::take(&mut queue.lines)
    }

    fn omit_refusals_if_full(&self, lines: &mut Vec<Line>) {
        if self.path.metadata().is_ok_and(|file| file.len() >= REFUSALS_FILE_BYTES_MAX) {
            warn!(
                "quorate.audit.log.file: {} is too large for more failed logins and denials: rename it",
                self.path.display()
            );
            lines.extract_if(.., |line| line.kind == Kind::Refusal).for_each(|line| self.omit(&line));
        }
    }

    fn omit(&self, line: &Line) {
        self.omitted.fetch_add(1, Relaxed);
        if line.kind == Kind::Change {
            warn!("missing in the audit log: {}", line.text.trim_end());
        }
    }
}

/// Opens the file each time, so that renaming it is enough to rotate it.
fn append_synced(path: &Path, text: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path)?;
    let metadata = file.metadata()?;
    // A pipe or a terminal, such as /dev/stdout.
    if !metadata.is_file() {
        return file.write_all(text.as_bytes());
    }
    let mut last = *b"\n";
    match metadata.len().checked_sub(1) {
        Some(offset) => file.read_at(&mut last, offset).map(drop)?,
        None => File::open(path.canonicalize()?.with_file_name(""))?.sync_all()?,
    }
    // A full disk or a power cut can leave a part of a line.
    if last != *b"\n" {
        file.write_all(b"\n")?;
    }
    file.write_all(text.as_bytes())?;
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hanging_disk_leaves_room_for_changes() {
        let file = AuditFile(Arc::default());
        let omitted = [Kind::Login, Kind::Login, Kind::Change, Kind::Change].map(|kind| {
            file.append("x".repeat(QUEUED_BYTES_MAX / 2), kind);
            file.omitted()
        });
        assert_eq!(omitted, [0, 1, 1, 2]);
    }
}
