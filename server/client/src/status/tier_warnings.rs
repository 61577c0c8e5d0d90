//! The conditions of tiered storage that `/readyz`, the console and `quorate doctor` report.

use std::time::Duration;

use prost::Enumeration;
use quorate_protocol::tiers::{NodeTiers, TierUsage};

use super::node::Warning;
use crate::terminal::{plural::plural, units::duration};

/// The threshold of the alert QuorateUploadLagging.
const LAG_MAX: Duration = Duration::from_mins(15);
/// The threshold of the alert QuorateBackupStale.
const BACKUP_AGE_MAX: Duration = Duration::from_mins(30);

/// Further values of a warning's runbook. They continue those of [`Runbook`](super::Runbook), which is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[non_exhaustive]
pub enum TierRunbook {
    BucketUnavailable = 16,
    TieringStopped = 17,
    UploadLagging = 18,
    BackupStale = 19,
}

/// Returns true if a segment has waited too long for its upload.
pub fn is_lagging(usage: &TierUsage) -> bool {
    Duration::from_millis(usage.lag_ms) > LAG_MAX
}

/// Describes the problems of a node. A problem of the bucket hides those that it causes.
pub fn tier_warnings(node: &NodeTiers) -> Vec<Warning> {
    let warning = |runbook: TierRunbook, text| Warning { text, runbook: runbook.into() };
    if let Some(problem) = &node.bucket_problem {
        return vec![warning(TierRunbook::BucketUnavailable, problem.clone())];
    }
    let stopped = node.usage.problem.as_ref().map(|first| {
        let count = plural(node.usage.stopped, "partition");
        warning(TierRunbook::TieringStopped, format!("tiering has stopped in {count}, first {first}"))
    });
    let lagging = (stopped.is_none() && is_lagging(&node.usage)).then(|| {
        let text =
            format!("a segment has waited more than {} for its upload, so disks fill up", duration(LAG_MAX));
        warning(TierRunbook::UploadLagging, text)
    });
    let is_stale =
        u64::try_from(node.backup_age_ms).is_ok_and(|age| Duration::from_millis(age) > BACKUP_AGE_MAX);
    let stale =
        is_stale.then(|| format!("the backup in the bucket is older than {}", duration(BACKUP_AGE_MAX)));
    let stale = node.backup_problem.clone().or(stale).map(|text| warning(TierRunbook::BackupStale, text));
    let rival = node.rival.clone().map(|text| warning(TierRunbook::BucketUnavailable, text));
    [rival, stopped, lagging, stale].into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::Runbook;

    fn runbooks(node: &NodeTiers) -> Vec<TierRunbook> {
        tier_warnings(node).iter().map(|warning| warning.runbook.try_into().unwrap()).collect()
    }

    #[test]
    fn a_cause_hides_its_effects() {
        let mut node = NodeTiers::default();
        (node.usage.lag_ms, node.backup_age_ms) = (900_000, -1);
        assert_eq!(runbooks(&node), []);
        (node.usage.lag_ms, node.backup_age_ms) = (900_001, 1_800_001);
        assert_eq!(runbooks(&node), [TierRunbook::UploadLagging, TierRunbook::BackupStale]);
        (node.usage.stopped, node.usage.problem) = (2, Some("t-0: damaged".into()));
        assert_eq!(runbooks(&node), [TierRunbook::TieringStopped, TierRunbook::BackupStale]);
        assert_eq!(tier_warnings(&node)[0].text, "tiering has stopped in 2 partitions, first t-0: damaged");
        node.bucket_problem = Some("denied".into());
        assert_eq!(runbooks(&node), [TierRunbook::BucketUnavailable]);
    }

    #[test]
    fn no_number_stands_for_two_runbooks() {
        assert!((0..100).all(|number| !(Runbook::is_valid(number) && TierRunbook::is_valid(number))));
    }
}
