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
        Ok(nodes) => {
            let (sum, topics, backup_age_ms) = totals(&nodes);
            let fields = json!({ "topic_count": topics, "backup_age_ms": backup_age_ms, "is_drill": nodes.values().any(|node| node.is_drill), "compacted_topics_without_backup": without_backup(&nodes) });
            out.set(json!({ "tiers": json::merged(usage_json(&sum), fields) }));
            Some(evaluate(&nodes))
        }
        Err(error) => Some(Err(Problem::unexpected(error))),
    }
}

fn evaluate(nodes: &BTreeMap<i32, NodeTiers>) -> Checked {
    let mut found = Vec::new();
    for (id, node) in nodes {
        let warnings = status::tier_warnings(node).into_iter();
        found.extend(
            warnings.map(|warning| (warning.runbook, format!("broker {id}: {}", escaped(warning.text)))),
        );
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
    let warnings = Vec::from_iter(found.into_iter().map(|(_, text)| text).chain(without).chain(restoring));
    Ok(if warnings.is_empty() {
        Passed::ok(summary(nodes))
    } else {
        Passed::warning(format!("{}; {}", summary(nodes), warnings.join("; ")))
    })
}

/// Returns the usage, the number of tiered topics, and the age of the backup in ms.
fn totals(nodes: &BTreeMap<i32, NodeTiers>) -> (TierUsage, u64, Option<u64>) {
    let mut sum = TierUsage::default();
    nodes.values().for_each(|node| sum.include(&node.usage));
    let age = nodes.values().filter_map(|node| u64::try_from(node.backup_age_ms).ok()).max();
    (sum, nodes.values().map(|node| node.topics).max().unwrap_or(0), age)
}

fn summary(nodes: &BTreeMap<i32, NodeTiers>) -> String {
    let (sum, topics, age) = totals(nodes);
    let backup = age.map(|age| format!(", the backup is {} old", duration(Duration::from_millis(age))));
    let uploads = match nodes.values().any(|node| node.is_drill) {
        true => "; this is a drill, which only reads the bucket".to_owned(),
        false => format!(", upload lag {}{}", size(sum.lag_bytes), backup.unwrap_or_default()),
    };
    format!(
        "{} with {} in the bucket{uploads}{}",
        plural(topics, "tiered topic"),
        size(sum.remote_bytes),
        match without_backup(nodes) {
            [] => String::new(),
            names => format!(
                "; a restore returns these compacted topics empty, unless they have quorate.tiered.backup.enable=true: {}",
                escaped(names.join(", "))
            ),
        }
    )
}

fn without_backup(nodes: &BTreeMap<i32, NodeTiers>) -> &[String] {
    nodes.values().map(|node| &node.without_backup[..]).max_by_key(|names| names.len()).unwrap_or_default()
}
