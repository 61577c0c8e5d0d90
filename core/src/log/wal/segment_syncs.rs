//! The syncs of segments that are in flight. Linux does not repeat a reported error to a descriptor that is opened later, so a
//! sync through such a descriptor counts only if the other ones of its log succeed as well.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use crate::runtime::{DiskFile, watch};

#[derive(Default)]
pub(in crate::log) struct SegmentSyncs(watch::Sender<State>);

#[derive(Default)]
struct State {
    next: u64,
    /// Each with the directory of its log.
    in_flight: BTreeMap<u64, PathBuf>,
    has_failed: bool,
}

impl SegmentSyncs {
    /// Calls [`DiskFile::sync`]. Not cancel safe: the write-back would wait forever.
    pub(in crate::log) async fn sync(&self, dir: &Path, file: &dyn DiskFile) -> io::Result<()> {
        let number = self.begin(dir);
        self.end(number, file.sync().await)
    }

    /// Calls [`DiskFile::sync_now`].
    pub(in crate::log) fn sync_now(&self, dir: &Path, file: &dyn DiskFile) -> io::Result<()> {
        let number = self.begin(dir);
        self.end(number, file.sync_now())
    }

    /// Waits for the syncs in flight in `dir`, which is that of a log or the log directory. Returns an error if any sync has failed.
    pub(in crate::log) async fn succeeded(&self, dir: &Path) -> io::Result<()> {
        let (next, mut state) = (self.0.borrow().next, self.0.subscribe());
        let have_ended = |state: &State| !state.in_flight.range(..next).any(|(_, log)| log.starts_with(dir));
        let ended = state.wait_for(have_ended).await;
        match ended {
            Ok(state) if !state.has_failed => Ok(()),
            _ => Err(io::Error::other("an fsync of a segment has failed")),
        }
    }

    fn begin(&self, dir: &Path) -> u64 {
        let (mut number, dir) = (0, dir.to_owned());
        self.0.send_modify(|state| {
            number = state.next;
            state.next += 1;
            state.in_flight.insert(number, dir);
        });
        number
    }

    fn end(&self, number: u64, result: io::Result<()>) -> io::Result<()> {
        self.0.send_modify(|state| {
            state.in_flight.remove(&number);
            state.has_failed |= result.is_err();
        });
        result
    }
}
