//! The thread that writes the log, with one sync for each batch.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use quorate_consensus::{
    Chain, LogId,
    ids::LogIndex,
    runtime::{Clock, Disk, Open, Rng, Runtime, create_dir_durably},
};
use tokio::sync::mpsc;

use super::{
    Done, HardState, LogConfig, LogError, LogPosition, LogWrite, Shared,
    format::{EncodedBatch, FileId, HEADER_BYTES, Header, Record, encode_batch},
    recover::{Recovered, recover, storage},
    recovery_point::RecoveryPoint,
    view::{EntryLocation, Segment, View},
};
use crate::{
    codec::slice,
    disk::{is_full, temporary_path, write_file_atomically},
};

const DISK_FULL_RETRY_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct Job {
    pub(super) work: Work,
    pub(super) done: Done,
}

pub(super) enum Work {
    Write(LogWrite),
    Reset(LogPosition, HardState),
    Compact(LogIndex),
    Close,
}

/// The end of the log, owned by the writing thread.
pub(super) struct Writer {
    dir: PathBuf,
    log: LogId,
    segment_bytes: u64,
    disk: Arc<dyn Disk>,
    clock: Clock,
    rng: Rng,
    recovery_point: RecoveryPoint,
    segment: Arc<Segment>,
    position: u64,
    next_batch: u64,
    hard_state: HardState,
    last: LogPosition,
    failed: Option<LogError>,
}

impl Writer {
    /// Recovers the log in a directory and starts a new segment. Older segments never get new batches, so that a late
    /// write of a killed process does no harm.
    pub(super) async fn open(config: LogConfig, runtime: &Runtime) -> Result<(Self, View), LogError> {
        let (disk, dir) = (&runtime.disk, &config.dir);
        create_dir_durably(&**disk, dir).map_err(|error| storage("create", dir, &error))?;
        let (recovery_point, acknowledged) = RecoveryPoint::open(disk, dir)
            .map_err(|error| storage("open the recovery point in", dir, &error))?;
        let mut recovered = recover(&config, disk, acknowledged)?;
        sync_recovered(&**disk, &recovered).await?;
        if let Some(snapshot) = recovered.reset_to {
            recovered.reset(hard_state_after_snapshot(recovered.view.hard_state, snapshot), snapshot);
        }
        let Recovered { mut view, next_batch, next_sequence, obsolete, reset_to, .. } = recovered;
        let header = Header {
            restart: reset_to.is_some(),
            file: FileId(*runtime.rng.uuid().as_bytes()),
            log: config.log,
            first_batch: next_batch,
            hard_state: view.hard_state,
            last: view.last(),
        };
        let path = segment_path(dir, next_sequence);
        let file = write_file_atomically(disk, &path, &header.encode()).await;
        let file = file.map_err(|error| storage("create", &path, &error))?;
        for path in &obsolete {
            disk.remove_file(path).map_err(|error| storage("remove", path, &error))?;
        }
        let segment = Arc::new(Segment { sequence: next_sequence, path, id: header.file, file });
        view.segments.insert(next_sequence, segment.clone());
        let writer = Self {
            dir: config.dir,
            log: config.log,
            segment_bytes: config.segment_bytes,
            disk: disk.clone(),
            clock: runtime.clock.clone(),
            rng: runtime.rng.clone(),
            recovery_point,
            segment,
            position: HEADER_BYTES as u64,
            next_batch,
            hard_state: view.hard_state,
            last: view.last(),
            failed: None,
        };
        Ok((writer, view))
    }

    pub(super) async fn run(mut self, shared: Arc<Shared>, mut queue: mpsc::Receiver<Job>) {
        while let Some(Job { work, done }) = queue.recv().await {
            let is_last = matches!(work, Work::Close);
            // After a failed write or sync the contents of the file are unknown: nothing is retried.
            let result = match &self.failed {
                Some(error) => Err(error.clone()),
                None => self.perform(&shared, work).await,
            };
            if let Err(error) = &result {
                self.failed = Some(error.clone());
            }
            // The caller may have stopped waiting.
            let _gone = done.send(result);
            if is_last {
                return;
            }
        }
    }

    async fn perform(&mut self, shared: &Shared, work: Work) -> Result<(), LogError> {
        match work {
            Work::Write(write) => self.write(shared, write).await,
            Work::Reset(snapshot, hard_state) => self.reset(shared, snapshot, hard_state).await,
            Work::Compact(index) => self.compact(shared, index),
            Work::Close => self
                .recovery_point
                .sync()
                .await
                .map_err(|error| storage("sync the recovery point in", &self.dir, &error)),
        }
    }

    async fn write(&mut self, shared: &Shared, write: LogWrite) -> Result<(), LogError> {
        let records = self.records(shared, write)?;
        if records.is_empty() {
            return Ok(());
        }
        if self.position >= self.segment_bytes {
            self.start_segment(shared, false).await?;
        }
        let encoded = encode_batch(self.segment.id, self.position, self.next_batch, &records)
            .ok_or_else(|| LogError::Storage("a batch of more than 4 GiB cannot be written".to_owned()))?;
        self.write_with_retries(shared, &encoded.bytes).await?;
        let path = &self.segment.path;
        self.segment.file.sync().await.map_err(|error| storage("sync", path, &error))?;
        self.recovery_point
            .record(self.next_batch)
            .map_err(|error| storage("write the recovery point of", path, &error))?;
        self.publish(shared, records, &encoded);
        self.position += encoded.bytes.len() as u64;
        self.next_batch += 1;
        Ok(())
    }

    /// Converts the changes to records. Rejects changes that would leave a gap or replace a committed entry.
    fn records(&self, shared: &Shared, write: LogWrite) -> Result<Vec<Record>, LogError> {
        let view = shared.view.read();
        let mut last = self.last;
        let mut records = Vec::with_capacity(write.entries.len() + 2);
        if let Some(after) = write.truncate_after.filter(|after| *after < last.index) {
            last = view
                .position(after)
                .ok_or_else(|| rejected(after, "the log cannot be truncated before its first entry"))?;
            records.push(Record::Truncate(after));
        }
        for entry in write.entries {
            if entry.index.0 != last.index.0 + 1 {
                let before = LogIndex(entry.index.0.saturating_sub(1));
                let known = view
                    .position(before)
                    .filter(|position| position.index <= last.index && records.is_empty());
                last = known.ok_or_else(|| rejected(entry.index, "it would leave a gap"))?;
            }
            if entry.index <= self.hard_state.commit {
                return Err(rejected(entry.index, "it would replace a committed entry"));
            }
            let chain: Chain = last.chain.link(entry.epoch, entry.published());
            last = LogPosition { index: entry.index, epoch: entry.epoch, chain };
            records.push(Record::Entry(entry, chain));
        }
        records.extend(
            write.hard_state.filter(|hard_state| *hard_state != self.hard_state).map(Record::HardState),
        );
        Ok(records)
    }

    /// Appends a batch, and waits while the disk is full. The batch is not acknowledged yet, so that the write can be repeated.
    async fn write_with_retries(&self, shared: &Shared, bytes: &[u8]) -> Result<(), LogError> {
        while let Err(error) = self.segment.file.write_at(&mut slice(bytes), self.position) {
            self.handle_full_disk(shared, &self.segment.path, &error).await?;
        }
        *shared.write_problem.lock() = None;
        Ok(())
    }

    /// Waits until the next attempt if the disk is full. Any other error is final.
    async fn handle_full_disk(
        &self,
        shared: &Shared,
        path: &Path,
        error: &io::Error,
    ) -> Result<(), LogError> {
        if !is_full(error) {
            return Err(storage("write", path, error));
        }
        *shared.write_problem.lock() = Some(format!("the disk is full: cannot write {}", path.display()));
        self.clock.sleep(DISK_FULL_RETRY_INTERVAL).await;
        Ok(())
    }

    /// Makes durable records visible to readers.
    fn publish(&mut self, shared: &Shared, records: Vec<Record>, encoded: &EncodedBatch) {
        let mut view = shared.view.write();
        for (record, (position, length)) in records.into_iter().zip(&encoded.records) {
            match record {
                Record::HardState(hard_state) => view.hard_state = hard_state,
                Record::Truncate(after) => view.truncate_after(after),
                Record::Entry(entry, chain) => {
                    let (segment, position, length) = (self.segment.clone(), *position, *length);
                    view.put(
                        entry.index,
                        EntryLocation { segment, position, length, epoch: entry.epoch, chain },
                    );
                }
            }
        }
        self.hard_state = view.hard_state;
        self.last = view.last();
    }

    async fn start_segment(&mut self, shared: &Shared, restart: bool) -> Result<(), LogError> {
        let header = Header {
            restart,
            file: FileId(*self.rng.uuid().as_bytes()),
            log: self.log,
            first_batch: self.next_batch,
            hard_state: self.hard_state,
            last: self.last,
        };
        let sequence = self.segment.sequence + 1;
        let path = segment_path(&self.dir, sequence);
        let bytes = header.encode();
        let file = loop {
            let error = match write_file_atomically(&self.disk, &path, &bytes).await {
                Ok(file) => break file,
                Err(error) => error,
            };
            if is_full(&error) && matches!(self.disk.exists(&temporary_path(&path)), Ok(true)) {
                self.remove(&temporary_path(&path))?;
            }
            self.handle_full_disk(shared, &path, &error).await?;
        };
        *shared.write_problem.lock() = None;
        self.recovery_point
            .sync()
            .await
            .map_err(|error| storage("sync the recovery point in", &self.dir, &error))?;
        self.segment = Arc::new(Segment { sequence, path, id: header.file, file });
        self.position = HEADER_BYTES as u64;
        shared.view.write().segments.insert(sequence, self.segment.clone());
        Ok(())
    }

    async fn reset(
        &mut self,
        shared: &Shared,
        snapshot: LogPosition,
        hard_state: HardState,
    ) -> Result<(), LogError> {
        self.last = snapshot;
        self.hard_state = hard_state_after_snapshot(hard_state, snapshot);
        self.start_segment(shared, true).await?;
        let mut view = shared.view.write();
        view.reset(snapshot, self.hard_state);
        let kept = view.segments.split_off(&self.segment.sequence);
        let replaced = std::mem::replace(&mut view.segments, kept);
        drop(view);
        for segment in replaced.values() {
            self.remove(&segment.path)?;
        }
        Ok(())
    }

    /// Deletes segments without entries, the oldest first and each durably before the next, so that a crash leaves no gap.
    fn compact(&self, shared: &Shared, index: LogIndex) -> Result<(), LogError> {
        shared.view.write().compact(index);
        loop {
            let segment = shared.view.write().take_empty_segment();
            let Some(segment) = segment else { return Ok(()) };
            self.remove(&segment.path)?;
            self.disk.sync_dir(&self.dir).map_err(|error| storage("sync", &self.dir, &error))?;
        }
    }

    fn remove(&self, path: &Path) -> Result<(), LogError> {
        self.disk.remove_file(path).map_err(|error| storage("remove", path, &error))
    }
}

/// Raises the term and the commit index to those of a snapshot, whose entries are committed.
fn hard_state_after_snapshot(hard_state: HardState, snapshot: LogPosition) -> HardState {
    let commit = hard_state.commit.max(snapshot.index);
    if hard_state.term >= snapshot.epoch.0 {
        return HardState { commit, ..hard_state };
    }
    HardState { term: snapshot.epoch.0, voted_for: None, commit }
}

/// Syncs what the previous process has written, because readers will see it. The batches after the recovery point are written
/// again first: after a failed fsync, Linux keeps their pages readable and marks them as clean.
async fn sync_recovered(disk: &dyn Disk, recovered: &Recovered) -> Result<(), LogError> {
    let Some((_, newest)) = recovered.view.segments.last_key_value() else { return Ok(()) };
    if let Some((position, bytes)) = &recovered.unconfirmed {
        let file = disk.open(&newest.path, Open::Write);
        let written = file.and_then(|file| file.write_at(&mut slice(bytes), *position));
        written.map_err(|error| storage("write", &newest.path, &error))?;
    }
    newest.file.sync().await.map_err(|error| storage("sync", &newest.path, &error))
}

fn segment_path(dir: &Path, sequence: u64) -> PathBuf {
    dir.join(format!("{sequence:020}.log"))
}

fn rejected(index: LogIndex, reason: &str) -> LogError {
    LogError::Storage(format!("entry {index} was not written: {reason}"))
}
