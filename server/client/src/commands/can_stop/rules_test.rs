//! Tests the verdicts of `can-stop`.

use super::rules::{
    Partition, Quorum, State,
    Voter::{self, CaughtUp, Down, Lagging},
};

fn quorum(voters: &[Voter], listed: usize, is_external: bool) -> State {
    let quorum = Quorum { voters: (1..).zip(voters.iter().copied()).collect(), listed, is_external };
    State { nodes: [].into(), partitions: Vec::new(), quorum }
}

fn partition(replication_factor: usize, isr: &[i32], min_isr: usize) -> State {
    let partition = Partition { name: "t-0".to_owned(), replication_factor, isr: isr.to_vec(), min_isr };
    State { partitions: vec![partition], ..quorum(&[], 0, false) }
}

fn verdict(state: &State, stop: &[i32]) -> &'static str {
    let verdict = state.check(&[stop.iter().copied().collect()]);
    match (verdict.obstacles.is_empty(), verdict.warnings.is_empty()) {
        (false, _) => "no",
        (true, false) => "warning",
        (true, true) => "yes",
    }
}

#[test]
fn a_partition_keeps_its_minimum_isr_if_it_can() {
    assert_eq!(verdict(&partition(3, &[1, 2, 3], 2), &[1]), "yes");
    assert_eq!(verdict(&partition(3, &[1, 2, 3], 2), &[1, 2]), "no");
    assert_eq!(verdict(&partition(3, &[1, 2], 2), &[1]), "no");
    assert_eq!(verdict(&partition(3, &[1], 2), &[3]), "yes", "it is already down");
    assert_eq!(verdict(&partition(2, &[1, 2], 2), &[1]), "warning");
    assert_eq!(verdict(&partition(1, &[1, 4], 2), &[1]), "yes", "an added replica is in the ISR");
    let obstacles = partition(3, &[1, 2], 2).check(&[[1].into(), [2].into()]).obstacles;
    assert_eq!(obstacles, ["1 partition would be below min.insync.replicas: t-0 (isr 1,2, minimum 2)"]);
}

#[test]
fn raft_keeps_a_majority_that_has_caught_up() {
    let raft = |voters: &[Voter], listed, stop: &[i32]| verdict(&quorum(voters, listed, false), stop);
    assert_eq!([&[1][..], &[1, 2], &[4]].map(|stop| raft(&[CaughtUp; 3], 3, stop)), ["yes", "no", "yes"]);
    for other in [Down, Lagging] {
        assert_eq!([1, 3].map(|node| raft(&[CaughtUp, CaughtUp, other], 3, &[node])), ["no", "yes"]);
    }
    assert_eq!([2, 3].map(|node| raft(&[CaughtUp, Lagging, Down], 3, &[node])), ["no", "yes"]);
    assert_eq!([1, 3].map(|listed| raft(&[CaughtUp], listed, &[1])), ["warning"; 2]);
    assert_eq!([2, 3].map(|listed| raft(&[CaughtUp; 2], listed, &[1])), ["warning", "no"]);
}

#[test]
fn etcd_needs_one_running_controller() {
    let etcd = |voters: &[Voter], listed| verdict(&quorum(voters, listed, true), &[1]);
    assert_eq!(etcd(&[CaughtUp; 2], 3), "yes");
    assert_eq!([1, 3].map(|listed| etcd(&[CaughtUp], listed)), ["warning", "no"]);
    assert_eq!(etcd(&[CaughtUp, Down], 2), "no");
}
