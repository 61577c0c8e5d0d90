//! The syncs of segments that run beside the write-back. Linux does not repeat a reported error to a descriptor that is
//! opened later, so a sync through such a descriptor counts only if they succeed as well.

use std::{collections::BTreeSet, io};

use crate::runtime::{DiskFile, watch};

#[derive(Default)]
pub(in crate::log) struct SegmentSyncs(watch::Sender<State>);

#[derive(Default)]
struct State {
    next: u64,
    in_flight: BTreeSet<u64>,
    has_failed: bool,
}

impl SegmentSyncs {
    /// Calls [`DiskFile::sync`]. Not cancel safe: the write-back would wait forever.
    pub(in crate::log) async fn sync(&self, file: &dyn DiskFile) -> io::Result<()> {
        let number = self.begin();
        self.end(number, file.sync().await)
    }

    /// Calls [`DiskFile::sync_now`].
    pub(in crate::log) fn sync_now(&self, file: &dyn DiskFile) -> io::Result<()> {
        let number = self.begin();
        self.end(number, file.sync_now())
    }

    /// Waits for the syncs in flight. Returns an error if any sync has failed.
    pub(in crate::log) async fn succeeded(&self) -> io::Result<()> {
        let (next, mut state) = (self.0.borrow().next, self.0.subscribe());
        let ended =
            state.wait_for(|state| state.in_flight.first().is_none_or(|oldest| *oldest >= next)).await;
        match ended {
            Ok(state) if !state.has_failed => Ok(()),
            _ => Err(io::Error::other("an fsync of a segment has failed")),
        }
    }

    fn begin(&self) -> u64 {
        let mut number = 0;
        self.0.send_modify(|state| {
            number = state.next;
            state.next += 1;
            state.in_flight.insert(number);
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
