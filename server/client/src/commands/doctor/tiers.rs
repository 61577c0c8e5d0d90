//! The check of tiered storage: the bucket, the uploads and the backup.

use std::{collections::BTreeMap, time::Duration};

use serde_json::json;

use super::report::{Checked, Passed, Problem};
use crate::{
    cluster::{ClusterClient, REQUEST_TIMEOUT},
    commands::topic_tiers::usage_json,
    status::{self, NodeTiers, TierRunbook, TierUsage},
    terminal::{
        Printer,
        escape::escaped,
        json,
        plural::plural,
        units::{duration, size},
    },
};

/// Returns `None` if the cluster does not use a bucket.
pub(super) async fn check(cluster: &mut ClusterClient, out: &mut Printer) -> Option<Checked> {
    match cluster.with_retries(async |cluster| status::node_tiers(cluster, REQUEST_TIMEOUT).await).await {
        Ok(nodes) if nodes.is_empty() => None,
        Ok(nodes) => Some(evaluate(&nodes, summarize(&nodes, out))),
        Err(error) => Some(Err(Problem::unexpected(error))),
    }
}

fn evaluate(nodes: &BTreeMap<i32, NodeTiers>, summary: String) -> Checked {
    let mut found = Vec::new();
    for (id, node) in nodes {
        for warning in status::tier_warnings(node) {
            found.push((warning.runbook, format!("broker {id}: {}", escaped(warning.text))));
        }
    }
    for (runbook, alert) in [
        (TierRunbook::BucketUnavailable, "QuorateBucketUnavailable"),
        (TierRunbook::TieringStopped, "QuorateTieringStopped"),
    ] {
        if let Some((_, finding)) = found.iter().find(|(own, _)| *own == i32::from(runbook)) {
            let remedy =
                format!("see {alert} in docs/runbooks.md; records that are not uploaded stay on the disks");
            return Err(Problem::new(finding, remedy));
        }
    }
    let without = nodes.iter().find(|(_, node)| !node.has_bucket);
    let without = without.map(|(id, _)| format!("broker {id} has no bucket: give all nodes the same one"));
    let restoring = nodes.values().find_map(|node| node.restoring.first());
    let restoring = restoring.map(|topic| {
        format!("topic '{}' is restored, and the offsets of its groups are not imported yet", escaped(topic))
    });
    let warnings = found.into_iter().map(|(_, text)| text).chain(without).chain(restoring);
    Ok(Passed::ok(summary).with_warnings(warnings))
}

/// Returns the totals as text. The result of `--json` gets them as fields.
fn summarize(nodes: &BTreeMap<i32, NodeTiers>, out: &mut Printer) -> String {
    let mut sum = TierUsage::default();
    nodes.values().for_each(|node| sum.include(&node.usage));
    let topics = nodes.values().map(|node| node.topics).max().unwrap_or(0);
    let age_ms = nodes.values().filter_map(|node| u64::try_from(node.backup_age_ms).ok()).max();
    let is_drill = nodes.values().any(|node| node.is_drill);
    let without_backup = nodes.values().map(|node| &node.without_backup[..]);
    let without_backup = without_backup.max_by_key(|names| names.len()).unwrap_or_default();
    let fields = json!({
        "topic_count": topics, "backup_age_ms": age_ms, "is_drill": is_drill, "compacted_topics_without_backup": without_backup,
    });
    out.set(json!({ "tiers": json::merged(usage_json(&sum), fields) }));

    let backup = age_ms.map(|age| format!(", the backup is {} old", duration(Duration::from_millis(age))));
    let uploads = match is_drill {
        true => "; this is a drill, which only reads the bucket".to_owned(),
        false => format!(", upload lag {}{}", size(sum.lag_bytes), backup.unwrap_or_default()),
    };
    let (topics, remote) = (plural(topics, "tiered topic"), size(sum.remote_bytes));
    let mut text = format!("{topics} with {remote} in the bucket{uploads}");
    if !without_backup.is_empty() {
        text += "; a restore returns these compacted topics empty, unless they have quorate.tiered.backup.enable=true: ";
        text += &escaped(without_backup.join(", "));
    }
    text
}
