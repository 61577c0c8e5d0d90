//! Recovery of the local start. Its checkpoint deletes the records below it, and that of an earlier release has no checksum.

use std::io;

use super::recovery::{LogLoader, remove_segment};
use crate::ids::Offset;

impl LogLoader {
    /// Takes the local start out of the options if no other checkpoint shows that the log has reached it, although the
    /// files must. With `may_end_below`, the log was truncated after the checkpoint, or has nothing to delete.
    pub(super) fn take_unconfirmed_start(&mut self, may_end_below: bool) -> Option<Offset> {
        let reached = self.options.high_watermark.max(self.options.recovery_point)?;
        let must_reach = self.options.has_committed() && !may_end_below;
        self.options.log_start.take_if(|start| must_reach && *start > reached)
    }

    /// Starts the log at `start` if it reaches that offset. Otherwise reports damage, and returns false.
    pub(super) fn confirm_start(&mut self, start: Offset) -> bool {
        if start <= self.log.end {
            self.log.starts.raise_local_start(start);
            return true;
        }
        let last = self.log.segments.last().map(|segment| (segment.base(), segment.size()));
        let (base, size) = last.unwrap_or((self.log.end, 0));
        let reason =
            format!("the log ends here, but log-start-offset-checkpoint starts it at offset {start}");
        self.report_damage(base, size, reason, None);
        false
    }

    /// Removes segments below the local start: their deletion was not synced, and their content may not be either.
    pub(super) fn remove_deleted_segments(&self, found: &mut Vec<(Offset, u32)>) -> io::Result<()> {
        let start = self.options.log_start.unwrap_or_default();
        let deleted = found.iter().skip(1).take_while(|(base, _)| *base <= start).count();
        for (base, _) in found.drain(..deleted) {
            remove_segment(&self.log.files, base)?;
        }
        Ok(())
    }
}
