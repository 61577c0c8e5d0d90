//! Detects a consumer that does not follow redirects. kafka-python and aiokafka drop one to a broker that their metadata
//! lacks, and fetch from the leader again at once.

use std::time::Duration;

use crate::{ids::PartitionId, runtime::Moment};

/// After more redirects of one partition within [`WINDOW`], the leader serves the consumer for [`PAUSE`].
const REDIRECTS_MAX: u32 = 10;
const WINDOW: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_secs(60);

/// The recent redirects on one connection.
#[derive(Debug, Default)]
pub(super) struct Redirects {
    /// Only the first partition of a window is counted: one that loops is soon the first.
    partition: Option<PartitionId>,
    count: u32,
    window_end: Moment,
    pause_end: Moment,
}

impl Redirects {
    /// Counts a redirect, and returns whether it may be sent.
    pub(super) fn admit(&mut self, partition: PartitionId, now: Moment) -> bool {
        if now < self.pause_end {
            return false;
        }
        if now >= self.window_end {
            (self.partition, self.count, self.window_end) = (Some(partition), 0, now.plus(WINDOW));
        }
        self.count += u32::from(self.partition == Some(partition));
        if self.count > REDIRECTS_MAX {
            self.pause_end = now.plus(PAUSE);
        }
        self.count <= REDIRECTS_MAX
    }
}
