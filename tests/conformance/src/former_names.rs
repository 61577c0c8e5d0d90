//! The names that release 0bdf069 had for cases, capabilities and the placeholder in options. They remain valid.

use std::collections::BTreeMap;

use serde::{Deserialize as _, Deserializer};

use crate::{Capability, Case};

/// The former name of `{cluster}`.
pub(crate) const CLUSTER_PLACEHOLDER: &str = "{lab}";

const CAPABILITIES: [(&str, Capability); 2] =
    [("founders", Capability::Bootstrap), ("hand-over", Capability::LeadershipTransfer)];

/// The former and the present name of each renamed case.
const CASES: [(&str, &str); 27] = [
    ("construct_waits_for_nothing", "construct_does_not_block"),
    ("construct_then_drop_leaves_nothing", "construct_then_drop_leaks_nothing"),
    ("no_event_before_a_quorum_has_started", "no_leader_before_a_quorum_has_started"),
    ("shutdown_of_leader_hands_over_faster_than_a_kill", "shutdown_transfers_leadership_faster_than_a_kill"),
    (
        "fresh_nodes_start_in_every_order_with_any_one_missing",
        "new_nodes_start_in_every_order_with_any_one_missing",
    ),
    ("one_me_per_epoch", "one_leader_per_epoch"),
    (
        "suspended_epoch_resumes_only_as_the_same_leadership",
        "suspended_epoch_resumes_only_with_the_same_opening_entry",
    ),
    ("isolated_leader_says_unknown_within_bound", "isolated_leader_steps_down_within_bound"),
    ("returning_node_does_not_depose_a_healthy_leader", "returning_node_does_not_disrupt_the_leader"),
    ("three_of_five_down_leads_nobody", "three_of_five_down_have_no_leader"),
    ("one_silent_peer_holds_nobody_up", "silent_peer_does_not_block_commits"),
    ("propose_on_follower_is_refused", "propose_on_follower_is_rejected"),
    ("propose_with_another_epoch_is_refused", "propose_with_another_epoch_is_rejected"),
    ("overtaken_leader_is_fenced", "deposed_leader_is_fenced"),
    ("paused_leader_wakes_and_is_fenced", "paused_leader_is_fenced_when_it_continues"),
    ("too_large_is_refused_and_limit_is_exact", "too_large_is_rejected_and_limit_is_exact"),
    ("resume_of_another_history_is_refused", "resume_of_another_history_is_rejected"),
    ("slow_sync_keeps_leadership_or_loses_it_cleanly", "slow_sync_commits_or_loses_leadership"),
    ("torn_last_record_is_cut", "torn_last_record_is_truncated"),
    ("flipped_bit_in_the_middle_refuses_start", "flipped_bit_in_the_middle_fails_start"),
    ("compact_never_forgets_unsnapshotted", "compact_keeps_entries_after_the_snapshot"),
    ("remove_leader_hands_over", "removed_leader_is_replaced"),
    ("removed_node_cannot_disturb", "removed_node_does_not_disrupt_the_leader"),
    ("voters_that_are_not_ours_do_not_change", "external_voters_do_not_change"),
    ("asymmetric_cut", "asymmetric_partition"),
    ("the_larger_side_leads", "majority_side_elects_the_leader"),
    ("nodes_end_and_their_process_lives", "process_survives_the_end_of_its_nodes"),
];

impl Case {
    /// The name of the case in release 0bdf069, if it was another one.
    #[must_use]
    pub fn former_name(&self) -> Option<&'static str> {
        CASES.into_iter().find(|(_, name)| *name == self.name).map(|(former, _)| former)
    }

    /// Returns true for the present and the former name of the case.
    #[must_use]
    pub fn has_name(&self, name: &str) -> bool {
        self.name == name || self.former_name() == Some(name)
    }
}

/// Reads a map whose keys are capabilities, and replaces former names by the present ones.
pub(crate) fn by_capability<'de, D: Deserializer<'de>>(
    input: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    let mut map = BTreeMap::deserialize(input)?;
    for (former, capability) in CAPABILITIES {
        if let Some(value) = map.remove(former) {
            map.entry(capability.to_string()).or_insert(value);
        }
    }
    Ok(map)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{process::ProcessConfig, runner::Selection};

    #[test]
    fn each_former_name_selects_the_runs_of_its_case() {
        let runs = |name: &str| {
            let selection = Selection { nodes: Vec::new(), full: false, named: vec![name.to_owned()] };
            Vec::from_iter(selection.runs().iter().map(|run| (run.case.name, run.nodes)))
        };
        for (former, name) in CASES {
            assert!(!runs(name).is_empty(), "{name}");
            assert_eq!(runs(former), runs(name));
        }
    }

    #[test]
    fn a_file_with_former_names_has_the_same_effect() {
        let text = r#"{"patience_ms": 7, "lacks": {"founders": "a", "hand-over": "b"}}"#;
        let config: ProcessConfig = serde_json::from_str(text).unwrap();
        config.check().unwrap();
        assert_eq!(config.timeout_ms, 7);
        assert_eq!([&config.lacks["bootstrap"], &config.lacks["leadership-transfer"]], ["a", "b"]);
    }
}
