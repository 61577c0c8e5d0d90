//! The list of the cases, and the functions that run them.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use quorate_consensus::runtime::Clock;

use crate::{
    Backend, CaseResult, NotPassed, compaction, durability, external, leadership, lifecycle, log, membership,
    partitions, plugin, switch, time,
};

/// A case of the suite.
#[derive(Clone, Copy)]
pub struct Case {
    pub name: &'static str,
    /// The rule of the port that the case tests.
    pub rule: &'static str,
    /// The module of the case.
    pub group: &'static str,
    /// The cluster sizes of the full list.
    pub nodes: &'static [usize],
    /// The cluster sizes of the short list.
    pub short: &'static [usize],
    /// True if the case runs alone because it uses much memory or processor time.
    pub heavy: bool,
    run: for<'a> fn(&'a dyn Backend, usize) -> LocalBoxFuture<'a, CaseResult>,
}

/// Calls `$apply!` with the given tokens and all cases. Each case consists of its group, its name, the cluster
/// sizes of the short list, the further sizes of the full list, and its rule.
#[macro_export]
#[doc(hidden)]
macro_rules! conformance_cases {
    ($apply:ident, $($with:tt)*) => {
        $crate::$apply! { ($($with)*)
            lifecycle construct_does_not_block [3] []
                "The constructor parses its configuration and returns within 100 ms: no disk, no network, no waiting.";
            lifecycle construct_then_drop_leaks_nothing [1] []
                "A backend that was constructed and dropped leaves no thread, no open file and nothing on the disk.";
            lifecycle start_returns_without_peers [3] [5]
                "start() returns within a second with all peers down; the status names the missing nodes.";
            lifecycle start_returns_without_the_external_quorum [3] [1 5]
                "start() returns while the external quorum is down; the status reports that it is missing.";
            lifecycle no_leader_before_a_quorum_has_started [3] [5]
                "No leader is announced before a majority of the voters has started.";
            lifecycle leader_event_follows_start [1 3 5] []
                "Once a quorum runs, each node announces the leader to its subscribers.";
            lifecycle initialisation_waits_for_leader_event [3] [5]
                "A node takes no role without a leader event, however many entries are applied.";
            lifecycle initialisation_waits_for_applied_opening_entry [1] []
                "A node becomes the active controller only after the entry at `opened_at` is applied.";
            lifecycle bad_config_fails_in_construct [1] []
                "The constructor rejects an invalid configuration.";
            lifecycle unwritable_folder_fails_in_start [1] []
                "start() fails if the directory cannot be written.";
            lifecycle shutdown_ends_streams_and_is_idempotent [1] [3]
                "shutdown() ends all streams and may be called again; later proposals are rejected.";
            lifecycle drop_without_shutdown_is_a_crash_and_recovers [1] []
                "A process that ends without shutdown() recovers all acknowledged entries.";
            lifecycle shutdown_transfers_leadership_faster_than_a_kill [3] [5]
                "A leader transfers its leadership on shutdown: the next leader is elected sooner than after a kill.";
            lifecycle new_nodes_start_in_every_order_with_any_one_missing [3] []
                "New nodes bootstrap a cluster in any start order; the status names a missing voter.";
            lifecycle used_nodes_start_in_every_order_with_any_one_missing [3] []
                "A cluster restarts in any start order, and with any one node down.";
            leadership one_leader_per_epoch [1 3] [5]
                "All nodes announce the same leader for an epoch.";
            leadership epochs_strictly_increase_across_restarts_of_all [1 3] [5]
                "Each new leader has a higher epoch than all before, also after all nodes were killed.";
            leadership opened_at_separates_epochs [3] [1 5]
                "The entry at `opened_at` is empty and the first of its epoch; no entry of an earlier epoch follows it.";
            leadership slow_subscriber_skips_never_reorders [3] []
                "A slow subscriber may miss leader events, and never receives them twice or out of order.";
            leadership late_subscriber_gets_current_state [3] [1 5]
                "A new subscriber receives the current leader at once.";
            leadership suspended_epoch_resumes_only_with_the_same_opening_entry [3] [5]
                "A leader that reconnects resumes its epoch with the same `opened_at`, or a new epoch begins.";
            leadership leader_kill_elects_within_bound [3] [5]
                "After the leader is killed, another node is elected and commits.";
            leadership isolated_leader_steps_down_within_bound [3] [5]
                "A leader that is partitioned from its quorum steps down, and commits nothing.";
            leadership returning_node_does_not_disrupt_the_leader [3] [5]
                "A node that returns from a partition does not disrupt a healthy leader.";
            leadership two_of_five_down_still_leads [5] []
                "Three of five nodes elect a leader and commit.";
            leadership three_of_five_down_have_no_leader [5] []
                "Two of five nodes have no leader, and elect one after the others have restarted.";
            leadership a_thousand_leader_changes_initialise_once_each [3] [] heavy
                "Each epoch activates the controller of its leader at most once, after `opened_at` is applied there.";
            leadership silent_peer_does_not_block_commits [3] [5]
                "A peer that accepts connections and never responds delays no commit.";
            log committed_is_dense_ordered_identical_everywhere [1 3 5] []
                "All nodes read the same entries at the indexes 1, 2, 3, … without gaps.";
            log epoch_never_decreases_along_the_log [3] [1 5]
                "The epochs of the entries never decrease along the log.";
            log proposed_then_read_everywhere [1 3 5] []
                "All nodes read an acknowledged entry at the index that propose() returned.";
            log propose_on_follower_is_rejected [3] [5]
                "A follower rejects a proposal with NotLeader, and does not forward it.";
            log propose_with_another_epoch_is_rejected [1] [3]
                "A leader rejects a proposal of another epoch than its own with NotLeader.";
            log deposed_leader_is_fenced [3] [5]
                "A leader that was partitioned and replaced commits nothing more in its old epoch.";
            log paused_leader_is_fenced_when_it_continues [3] [5]
                "A leader whose process was paused while another was elected commits nothing when it continues.";
            log leader_paused_during_proposals_is_fenced [3] [5]
                "Whenever a leader is paused, none of its proposals is committed after the opening entry of a newer epoch.";
            log too_large_is_rejected_and_limit_is_exact [1] [3]
                "Entries of 1 to `max_entry_bytes` bytes are accepted; empty and larger ones are TooLarge.";
            log queue_full_is_busy_not_memory [3] [] heavy
                "Pending proposals are bounded: without a quorum, propose() returns Busy before the memory is full.";
            log unknown_is_resolved_by_reading [3] [5]
                "An acknowledged entry is in the log once, a rejected one never, one of unknown result once at most.";
            log same_bytes_twice_are_two_entries [1] [3]
                "Two proposals of the same bytes are two entries.";
            log retry_inside_backend_commits_once [3] [5]
                "A proposal whose response was lost is in the log once at most.";
            log concurrent_proposals_keep_first_poll_order [3] [1 5]
                "Concurrent proposals are committed in the order in which they were first polled.";
            log read_barrier_covers_every_ack [3] [1 5]
                "A read barrier on any node is not below an index that was acknowledged before.";
            log read_barrier_fails_without_quorum [3] [5]
                "A read barrier needs a quorum: without one it fails within a bounded time.";
            durability acked_survives_kill_of_all [1 3] [5]
                "Acknowledged entries survive a power failure of all nodes.";
            durability resume_after_applied_repeats_nothing [3] [1]
                "A node that resumes after an applied index reads the entries after it, and none twice.";
            durability resume_of_another_history_is_rejected [1] []
                "start() rejects a state of another log id or another chain with Foreign, or the backend becomes fatal.";
            durability slow_sync_commits_or_loses_leadership [3] [1]
                "On a disk whose fsync takes a second, a proposal is committed, Unknown or NotLeader.";
            durability failed_sync_is_fatal_not_retried [3] [1]
                "A failed fsync is fatal: the status reports it, and no proposal is accepted afterwards.";
            durability lost_sync_on_a_minority_loses_no_ack [3] [5]
                "No acknowledged entry is lost when the disks of a minority lose synced data.";
            durability lost_sync_on_one_node_is_detected [1] [3]
                "A node whose disk lost entries that are applied reports it, or replicates them from the others.";
            durability torn_last_record_is_truncated [3] [1]
                "A record that a crash tore is truncated from the end of the log, and all records before it are kept.";
            durability flipped_bit_in_the_middle_fails_start [3] [1]
                "start() fails with a Storage error if a record in the middle of the log is damaged.";
            durability disk_full_is_reported_and_recovers [3] [1]
                "A full disk is fatal or ends the leadership; after a restart with free space the node commits again.";
            time wall_clock_jump_changes_nothing [3] [1]
                "A wall clock that jumps by an hour causes no election: timeouts use the monotonic clock.";
            time pause_longer_than_lease [3] [5]
                "A leader whose process was paused beyond its lease follows the new leader.";
            time clock_rate_2x_on_one_node [3] [5]
                "With a node whose clock runs at twice the speed no entry is lost, and the leadership settles.";
            time slow_links_keep_the_leader [3] [5]
                "A round trip time of 50 ms causes no election.";
            compaction late_reader_gets_snapshot_then_tail [1] []
                "A reader whose entries are compacted receives the snapshot, and then the entries after it.";
            compaction restarted_node_gets_snapshot [3] [5]
                "A node that was down while the log was compacted catches up.";
            compaction compact_behind_newer_is_idempotent [1] []
                "compact() with a snapshot that is kept already, or an older one, succeeds and changes nothing.";
            compaction compact_keeps_entries_after_the_snapshot [1] []
                "compact() removes no entry after its snapshot; it rejects one ahead of the log, of another chain, or incomplete.";
            compaction snapshot_survives_kill_of_all [1 3] []
                "A snapshot that compact() acknowledged survives a power failure of all nodes.";
            compaction kill_during_snapshot_install_is_all_or_nothing [3] []
                "A node that is killed while it installs a snapshot has all of it afterwards, or nothing.";
            compaction large_snapshot_256_mib_streams_in_bounded_memory [] [3] heavy
                "A snapshot of 256 MiB is streamed in chunks: no node needs 128 MiB of memory for it.";
            membership add_learner_then_promote [1] [3]
                "An added node catches up as a learner before it votes; then all nodes list it as a voter.";
            membership removed_leader_is_replaced [3] [5]
                "After the leader is removed from the voters, another node is elected.";
            membership removed_node_does_not_disrupt_the_leader [3] [5]
                "A removed node that restarts does not disrupt the leader.";
            membership same_change_twice_is_one [3] []
                "A membership change that was made already succeeds and changes nothing.";
            membership change_during_partition [3] []
                "Voters can be changed while a minority is partitioned, but not by a partitioned leader.";
            membership wiped_node_rejoins_only_as_learner [3] []
                "A voter whose directory was emptied neither votes nor bootstraps until it was removed and added.";
            membership external_voters_do_not_change [3] []
                "Where the nodes are not the voters, change_membership() returns Unsupported.";
            partitions random_faults_then_heal [3] [5]
                "Under kills, pauses and partitions an epoch has one leader and no ack is lost; healed, all logs agree.";
            partitions asymmetric_partition [3] [5]
                "A leader whose messages are lost in one direction is replaced.";
            partitions flapping_link [3] [5]
                "A follower whose link flaps neither blocks commits nor disrupts the leader.";
            partitions majority_side_elects_the_leader [5] []
                "In a partitioned network the majority elects the leader, and the minority commits nothing.";
            external outage_of_the_external_quorum_heals [3] [1]
                "Without the external quorum there is no leader and calls fail in bounded time; later it commits again.";
            external two_clusters_share_one_external_store [3] []
                "Two clusters in one external store do not affect each other.";
            switch new_log_is_empty_and_has_its_own_id [3] [1]
                "A new log begins at index 1 without data; all its nodes report one log id, which no other log has.";
            switch two_logs_run_and_end_independently [3] [1]
                "Two logs with the same node ids do not mix, and one continues after the shutdown of the other.";
            switch shutdown_of_a_new_log_needs_no_quorum [3] []
                "shutdown() returns on a node whose new log has never had a quorum.";
            switch burst_of_largest_entries_is_read_everywhere [3] [1 5] heavy
                "Concurrent entries of `max_entry_bytes` may be Busy, but not TooLarge; all nodes read them unchanged.";
            switch first_snapshot_reaches_a_late_node [3] [5] heavy
                "A node that has missed all proposals catches up from a snapshot that no entry follows.";
            plugin two_logs_share_a_process [1] [3]
                "A library serves nodes of two logs with the same node id in one process, and ends them independently.";
            plugin ended_node_releases_its_files_and_ports [1] [3]
                "After shutdown and destroy no file and no socket of a node is open.";
            plugin destroy_without_shutdown_is_a_crash [1] [3]
                "A node that is destroyed without a shutdown ends as in a crash, and its process continues.";
            plugin process_survives_the_end_of_its_nodes [1] [3]
                "After shutdown and destroy the process continues, receives no callback of its nodes, and exits with 0.";
            plugin nodes_share_a_process [3] []
                "A library serves several nodes of one process at the same time.";
            plugin options_hold_any_text [1] []
                "Options may hold any text: a library accepts it unchanged, or rejects it with a reason.";
        }
    };
}

#[macro_export]
#[doc(hidden)]
macro_rules! conformance_list {
    (() $($group:ident $name:ident [$($short:literal)*] [$($further:literal)*] $($heavy:ident)? $rule:literal;)+) => {
        /// All cases.
        pub const CASES: &[Case] = &[$(Case {
            name: stringify!($name),
            group: stringify!($group),
            nodes: &[$($short,)* $($further,)*],
            short: &[$($short,)*],
            heavy: !stringify!($($heavy)?).is_empty(),
            rule: $rule,
            run: |backend, nodes| Box::pin($group::$name(backend, nodes)),
        }),+];
    };
}

conformance_cases! { conformance_list, }

/// Bounds a case on real time. Each wait within a case has a shorter timeout of its own.
const LIMIT: Duration = Duration::from_secs(300);

/// Runs a case on each of its cluster sizes, and prints the reason if it is skipped.
///
/// # Panics
/// If the backend fails the case.
pub fn check(name: &str, backend: &dyn Backend) {
    match run(name, backend) {
        Ok(()) => {}
        Err(NotPassed::Skipped(reason)) => println!("SKIPPED {name} on {}: {reason}", backend.name()),
        Err(NotPassed::Failed(reason)) => panic!("{} fails {name}: {reason}", backend.name()),
    }
}

/// Runs a case on each of its cluster sizes. Returns the first failure, else the reason of a skip.
/// # Panics
/// If there is no such case, or no runtime can be built.
pub fn run(name: &str, backend: &dyn Backend) -> CaseResult {
    let case = CASES.iter().find(|case| case.has_name(name)).expect("a case of the list");
    let mut skipped = None;
    let sizes = if backend.thorough() { case.nodes } else { case.short };
    for &nodes in sizes {
        match run_case(case, backend, nodes) {
            Ok(()) => {}
            Err(NotPassed::Failed(reason)) => {
                return Err(NotPassed::Failed(format!("on a cluster of {nodes}: {reason}")));
            }
            Err(NotPassed::Skipped(reason)) => skipped = Some(NotPassed::Skipped(reason)),
        }
    }
    skipped.map_or(Ok(()), Err)
}

/// Runs a case on a cluster of `nodes` nodes, on a runtime of its own.
/// # Panics
/// If no runtime can be built.
pub fn run_case(case: &Case, backend: &dyn Backend, nodes: usize) -> CaseResult {
    let runtime = backend.runtime().expect("a runtime");
    let body = (case.run)(backend, nodes);
    let result = match backend.is_simulated() {
        true => runtime.block_on(body),
        false => runtime
            .block_on(async { Clock::system().timeout(LIMIT, body).await })
            .unwrap_or_else(|_| Err(NotPassed::Failed(format!("not done within {LIMIT:?}")))),
    };
    runtime.shutdown_timeout(Duration::from_secs(1));
    judged(result, backend.violations())
}

/// Fails the case if there are violations, whatever its own result.
fn judged(result: CaseResult, violations: Vec<String>) -> CaseResult {
    if violations.is_empty() {
        return result;
    }
    let reason = match result {
        Err(NotPassed::Failed(reason)) => Some(reason),
        Ok(()) | Err(NotPassed::Skipped(_)) => None,
    };
    Err(NotPassed::Failed(reason.into_iter().chain(violations).collect::<Vec<_>>().join("; ")))
}

/// Makes a `#[test]` of each case for the backend that `$backend` evaluates to.
#[macro_export]
macro_rules! conformance {
    ($backend:expr) => {
        $crate::conformance_cases! { conformance_tests, $backend }
    };
}

#[macro_export]
#[doc(hidden)]
macro_rules! conformance_tests {
    (($backend:expr) $($group:ident $name:ident [$($short:literal)*] [$($further:literal)*] $($heavy:ident)? $rule:literal;)+) => {
        $(
            #[test]
            fn $name() {
                $crate::check(stringify!($name), &$backend);
            }
        )+
    };
}
