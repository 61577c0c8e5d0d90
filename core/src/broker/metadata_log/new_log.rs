//! A log before its first image. Every node reads it, and its leader copies an image into it: the current one as a rehearsal
//! while a switch prepares, and the first image once the generation is decided.

use std::{future::pending, sync::Arc, time::Duration};

use futures_util::StreamExt as _;
use quorate_consensus::{Committed, Leader, LeaderEvent, LogId};

use super::{
    MetadataLog,
    applier::{self, LogEnd},
    controllers, propose, record,
    running_backends::Backend,
};
use crate::{
    ids::{Epoch, LogIndex},
    metadata::{
        Image,
        adoption::{self, LogState, Reader},
        generation::Generation,
        restore::first_image,
    },
    runtime::watch,
};

/// Pause after the first copy that fails. It doubles, because each attempt may leave an image in the log.
const COPY_RETRY_DELAY_MIN: Duration = Duration::from_millis(50);
const COPY_RETRY_DELAY_MAX: Duration = Duration::from_secs(5);

pub(super) struct NewLog<'a> {
    pub(super) log: &'a MetadataLog,
    pub(super) record: &'a Generation,
    pub(super) backend: &'a Backend,
    pub(super) progress: &'a watch::Sender<CopyProgress>,
}

#[derive(Clone, Default)]
pub(super) struct CopyProgress {
    /// The last entry that this node has read, as the backend counts.
    read: LogIndex,
    pub(super) is_rehearsed: bool,
    /// The reason why this node's last copy has failed.
    pub(super) problem: Option<String>,
}

/// The first image of a log, or a later one if the log is compacted.
pub(super) struct Adopted {
    pub(super) image: Arc<Image>,
    pub(super) is_first: bool,
}

impl NewLog<'_> {
    /// Returns once the log has its first image. Cancel safe.
    pub(super) async fn adopt(&self) -> Result<Adopted, LogEnd> {
        self.progress.send_replace(CopyProgress::default());
        let mut reader = self.backend.reader.lock().await;
        let adopted = tokio::select! { biased;
            adopted = self.read(&mut reader) => adopted,
            () = self.follow_leaders() => Err(LogEnd::of(&*self.backend.handle)),
        };
        *reader = None;
        adopted
    }

    async fn read(&self, reader: &mut Option<Reader>) -> Result<Adopted, LogEnd> {
        if let Some(reader) = reader {
            self.checked_log_id().map_err(LogEnd::Failed)?;
            self.record_progress(reader);
        }
        let mut committed = self.backend.handle.committed(reader.as_ref().map_or(LogIndex(0), Reader::index));
        while let Some(item) = committed.next().await {
            let log_id = self.checked_log_id().map_err(LogEnd::Failed)?;
            let reader = reader.get_or_insert_with(|| Reader::new(self.record, log_id));
            let (state, is_first) = match item {
                Committed::Entry { index, epoch, data } => (reader.push(index, epoch, &data), true),
                Committed::Snapshot(snapshot) => {
                    let Some(image) =
                        applier::read_snapshot(&self.log.node, snapshot).await.map_err(LogEnd::Failed)?
                    else {
                        committed = self.backend.handle.committed(reader.index());
                        continue;
                    };
                    (reader.push_snapshot(image), false)
                }
            };
            match state {
                LogState::Empty | LogState::Claimed | LogState::Rehearsed => self.record_progress(reader),
                LogState::Adopted(image) => return Ok(Adopted { image: image.clone(), is_first }),
                LogState::Unusable(reason) => return Err(LogEnd::Failed(reason.to_string())),
            }
            // The entries are large, and the engines on this thread must not miss their heartbeats.
            tokio::task::yield_now().await;
        }
        Err(LogEnd::of(&*self.backend.handle))
    }

    fn record_progress(&self, reader: &Reader) {
        self.progress.send_modify(|progress| {
            progress.read = reader.index();
            progress.is_rehearsed = matches!(reader.state(), LogState::Rehearsed);
        });
    }

    /// Rejects a log that has replaced the generation's own: a copy into it would start a second history.
    fn checked_log_id(&self) -> Result<LogId, String> {
        let found = self.backend.handle.status().log_id.ok_or(applier::NO_LOG_ID)?;
        let Generation { number, backend, log_id, .. } = self.record;
        match log_id.filter(|recorded| *recorded != found) {
            None => Ok(found),
            Some(recorded) => Err(format!(
                "generation {number} has the metadata log {recorded}, but {backend} has the log {found}: correct the backend's \
                 configuration, or, if its data is lost, run 'quorate consensus recover FILE' (FILE is a controller's configuration)"
            )),
        }
    }

    /// Copies whenever this node leads, until the backend stops.
    async fn follow_leaders(&self) {
        let mut events = self.backend.handle.leader_events();
        let mut next = events.next().await;
        while let Some(LeaderEvent { epoch, leader, .. }) = next {
            let lead = async {
                if let Leader::Me { opened_at } = leader {
                    self.lead(epoch, opened_at).await;
                }
                pending().await
            };
            next = tokio::select! { biased;
                event = events.next() => event,
                never = lead => never,
            };
            self.progress.send_modify(|progress| progress.problem = None);
        }
    }

    async fn lead(&self, epoch: Epoch, opened_at: LogIndex) {
        // Nothing is written to a log before all its entries are known to be this cluster's.
        self.wait_until_read(opened_at).await;
        let mut delay = COPY_RETRY_DELAY_MIN;
        while self.record.is_decided() || !self.progress.borrow().is_rehearsed {
            if let Err(problem) = self.copy(epoch).await {
                tracing::warn!(generation = self.record.number, "{problem}: retrying");
                self.progress.send_modify(|progress| progress.problem = Some(problem));
            }
            self.log.node.runtime.clock.sleep(delay).await;
            delay = COPY_RETRY_DELAY_MAX.min(delay * 2);
        }
    }

    async fn copy(&self, epoch: Epoch) -> Result<(), String> {
        let (image, mut last) = (self.image().await?, LogIndex(0));
        for entry in adoption::entries(self.record, image, self.backend.handle.status().max_entry_bytes) {
            let appended =
                propose::append(&*self.backend.handle, &self.log.node.runtime.clock, epoch, entry).await;
            last = appended.map_err(|error| {
                format!("the metadata was not copied to {}: {error}", self.record.backend)
            })?;
        }
        self.wait_until_read(last).await;
        Ok(())
    }

    async fn image(&self) -> Result<Arc<Image>, String> {
        let mut image = self.log.node.image_arc();
        let Some(origin) = self.record.origin else { return Ok(image) };
        if !record::continues(self.record, &image) {
            let missing =
                || format!("no running controller has the metadata image at index {}", origin.index);
            image = controllers::fetch_origin(self.log, self.record).await.ok_or_else(missing)?;
        }
        first_image(&image, self.record).map(Arc::new).map_err(|error| error.to_string())
    }

    async fn wait_until_read(&self, index: LogIndex) {
        // The sender outlives `self`.
        let _ = self.progress.subscribe().wait_for(|progress| progress.read >= index).await;
    }
}
