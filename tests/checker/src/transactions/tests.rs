use super::{
    Outcome::{Aborted, Committed, Unknown},
    TransactionAnomaly::*,
    *,
};

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

fn transaction(name: &str, outcome: Outcome, reads: &str, writes: &str) -> Transaction {
    Transaction { name: name.into(), outcome, reads: words(reads), writes: words(writes), group: None }
}

fn log(partition: i32, values: &str) -> Vec<Observation> {
    let observation = |(offset, value)| Observation { topic: "t".into(), partition, offset, value };
    (0..).zip(words(values)).map(observation).collect()
}

fn check(history: &[Transaction], logs: &[Vec<Observation>]) -> Vec<TransactionAnomaly> {
    transaction_anomalies(history, &logs.concat()).into_iter().collect()
}

#[test]
fn interleaved_writes_repeated_reads_and_unknown_outcomes_are_no_anomalies() {
    let history = [
        transaction("A", Committed, "input", "a1 a2"),
        transaction("B", Committed, "input", "b1 b2"),
        transaction("C", Aborted, "a1", "c1"),
        transaction("D", Unknown, "a1 b1", "d1 d2"),
        transaction("E", Unknown, "a2 d1", "e1 e2"),
    ];
    assert_eq!(check(&history, &[log(0, "a1 b1"), log(0, "a1 b1 d1"), log(1, "b2 a2 d2")]), []);
}

#[test]
fn an_aborted_read_is_found_in_a_consumer_and_in_a_transaction() {
    let history = [transaction("A", Aborted, "", "a1"), transaction("B", Aborted, "a1", "")];
    let expected = [AbortedRead { transaction: "A".into(), value: "a1".into() }];
    assert_eq!(check(&history[..1], &[log(0, "a1")]), expected);
    assert_eq!(check(&history, &[]), expected);
}

#[test]
fn a_torn_transaction_is_found_whatever_its_outcome() {
    for outcome in [Committed, Aborted, Unknown] {
        let found = check(&[transaction("A", outcome, "", "a1 a2")], &[log(0, "a1")]);
        assert!(found.contains(&Torn { transaction: "A".into(), missing: words("a2") }), "{found:?}");
    }
}

#[test]
fn a_write_is_lost_after_an_acknowledged_commit_and_after_a_read() {
    let expected = [LostWrite { transaction: "A".into(), value: "a1".into() }];
    assert_eq!(check(&[transaction("A", Committed, "", "a1")], &[]), expected);
    let history = [transaction("A", Unknown, "", "a1"), transaction("B", Aborted, "a1", "")];
    assert_eq!(check(&history, &[]), expected);
}

#[test]
fn a_duplicate_is_found_within_and_across_partitions() {
    let history = [transaction("A", Committed, "", "a1")];
    assert_eq!(check(&history, &[log(0, "a1 a1")]), [Duplicate { value: "a1".into() }]);
    assert_eq!(check(&history, &[log(0, "a1"), log(1, "a1")]), [Duplicate { value: "a1".into() }]);
}

#[test]
fn a_cycle_names_only_its_members() {
    let history = [
        transaction("A", Committed, "b", "a"),
        transaction("B", Committed, "c", "b"),
        transaction("C", Unknown, "d", "c"),
        transaction("D", Committed, "b", "d"),
        transaction("E", Committed, "a e", "e"),
    ];
    let expected = [Cycle { transactions: words("B C D") }, Cycle { transactions: words("E") }];
    assert_eq!(check(&history, &[log(0, "a b c d e")]), expected);
}

#[test]
fn a_long_chain_with_shortcuts_has_no_cycle() {
    let names: Vec<String> = (0..20_000).map(|number| number.to_string()).collect();
    let successors = |window: &[String]| format!("{} {}", window[1], window[2]);
    let link = |window: &[String]| transaction(&window[0], Committed, &successors(window), &window[0]);
    let history: Vec<_> = names.windows(3).map(link).collect();
    assert_eq!(check(&history, &[log(0, &names[..history.len()].join(" "))]), []);
}

#[test]
fn only_committed_transactions_of_one_group_consume_a_value_twice() {
    let copy = |name, outcome, group: &str| Transaction {
        group: Some(group.into()),
        ..transaction(name, outcome, "input", name)
    };
    let history = [
        copy("A", Aborted, "g"),
        copy("B", Unknown, "g"),
        copy("C", Committed, "g"),
        copy("D", Committed, "h"),
    ];
    assert_eq!(check(&history, &[log(0, "C D")]), []);
    let expected = ConsumedTwice { value: "input".into(), transactions: ["B".into(), "C".into()] };
    assert_eq!(check(&history, &[log(0, "B C D")]), [expected]);
}

#[test]
fn a_replaced_and_an_invented_value_are_found() {
    let expected =
        [InconsistentOffset { topic: "t".into(), partition: 0, offset: 0 }, Invented { value: "x".into() }];
    assert_eq!(check(&[transaction("A", Committed, "", "a1")], &[log(0, "a1"), log(0, "x")]), expected);
}
