//! `quorate consume`, `quorate produce` and `quorate dump-log`: selections, formats and the input of whole records.

use std::{fs, path::Path, process::Command, thread, time::Duration};

use quorate_tests::{
    clients::{python, transact},
    cluster::{Backend, Cluster, Output, binary, free_ports, quorate, wait_for},
    process::Process,
};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(60);
const CONFIGS: &str = "transaction.state.log.num.partitions=1\ntransaction.state.log.replication.factor=1\n\
                       transaction.state.log.min.isr=1\noffsets.topic.num.partitions=1\n\
                       offsets.topic.replication.factor=1\ngroup.initial.rebalance.delay.ms=0\n\
                       share.coordinator.state.topic.num.partitions=1\nlog.cleaner.backoff.ms=100\n\
                       log.retention.ms=-1\n";
const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"int"},{"name":"note","type":"string"}]}"#;

/// The cases run in parallel on one node, each with its own topics.
#[test]
fn records_are_selected_decoded_copied_and_salvaged() {
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, CONFIGS);
    cluster.wait_ready();
    let (data, cluster) = (cluster.node(1).data(), &cluster);
    thread::scope(|scope| {
        for case in [
            the_last_records_are_those_of_a_merge_of_the_partitions,
            the_last_records_skip_the_gaps_of_compaction_and_are_followed_by_new_ones,
            the_last_records_include_those_behind_an_open_transaction,
            json_lines_are_read_back_without_loss,
            a_bad_line_is_reported_with_the_lines_that_were_written,
            a_record_that_does_not_fit_its_schema_shows_its_bytes,
            produce_names_the_keywords_that_it_does_not_check,
            members_of_groups_lose_no_record_to_a_filter,
            a_filter_counts_what_it_cannot_read_and_names_absent_fields,
            a_copy_has_only_committed_transactions,
            an_export_divides_no_running_transaction,
            an_export_fails_if_it_stops_inside_a_committed_transaction,
        ] {
            scope.spawn(move || case(cluster));
        }
        transactions_and_damage_are_respected(cluster, &data);
    });
}

fn run(cluster: &Cluster, command: &str, input: &str) -> Output {
    cluster.quorate(&Vec::from_iter(command.split(' ')), input)
}

#[track_caller]
fn succeed(cluster: &Cluster, command: &str, input: &str) -> String {
    let output = run(cluster, command, input);
    assert!(output.ok, "{command}: {output:?}");
    output.stdout
}

#[track_caller]
fn assert_prints(cluster: &Cluster, command: &str, words: &str) {
    assert_eq!(
        Vec::from_iter(succeed(cluster, command, "").split_whitespace()).join(" "),
        words,
        "{command}"
    );
}

#[track_caller]
fn assert_fails(cluster: &Cluster, command: &str, input: &str, parts: &[&str]) {
    let output = run(cluster, command, input);
    assert!(!output.ok && parts.iter().all(|part| output.stderr.contains(part)), "{command}: {output:?}");
}

fn json_lines(lines: impl IntoIterator<Item = Value>) -> String {
    lines.into_iter().map(|line| format!("{line}\n")).collect()
}

/// The records of a topic by partition and offset, without its name.
fn records(cluster: &Cluster, topic: &str) -> Vec<Value> {
    let lines = succeed(cluster, &format!("consume {topic} --json"), "");
    let mut records = Vec::from_iter(lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
    records.iter_mut().for_each(|record| assert_eq!(record["topic"].take(), topic));
    records.sort_by_key(|record| (record["partition"].as_i64(), record["offset"].as_i64()));
    records
}

fn the_last_records_are_those_of_a_merge_of_the_partitions(cluster: &Cluster) {
    succeed(cluster, "topic create merged --partitions 4", "");
    // One partition is empty, one has few records, and the value of a record is its timestamp.
    let partition = |number: i32| if number % 50 == 0 { 2 } else { number / 7 % 2 };
    let line = |number| json!({ "partition": partition(number), "timestamp": number, "value": number });
    succeed(cluster, "produce merged --input jsonl", &json_lines((1..=2000).map(line)));
    let all = Vec::from_iter((1..=2000).map(|number| number.to_string()));
    for (flags, expected) in [
        ("--last 0", String::new()),
        ("--last 700", all[1300..].join(" ")),
        ("--last 5000", all.join(" ")),
        ("--last 3 --partition 2", "1900 1950 2000".to_owned()),
        ("--last 9 --max 2", "1992 1993".to_owned()),
        ("--last 4 --filter int(value)%601==0||offset==2&&partition==0", "3 601 1202 1803".to_owned()),
        ("--last 3 --until 52", "49 50 51".to_owned()),
        ("--last 9 --since 49 --until 1970-01-01T00:00:00.052", "49 50 51".to_owned()),
        ("--since 1h", String::new()),
        ("--partition 2 --contains 15 --max 2", "150 1150".to_owned()),
    ] {
        assert_prints(cluster, &format!("consume merged {flags}"), &expected);
    }
    let line = |time| json!({ "partition": 3, "timestamp": time, "value": time });
    succeed(cluster, "produce merged --input jsonl", &json_lines([10, 50, 20, 90, 40, 30].map(line)));
    assert_prints(cluster, "consume merged --partition 3 --since 30 --until 90", "50 40 30");
    assert_prints(cluster, "consume merged --partition 3 --last 2", "40 30");
    for (flags, problem) in [
        ("--since yesterday", "such as 90s, 15m"),
        ("--since 1m --until 1h", "--since must be earlier"),
        ("--until 1m --follow", "cannot be used with"),
        ("--last 1 --group g", "cannot be used with"),
        ("--since 1m --share q", "cannot be used with"),
        ("--filter value==", "--filter: "),
        ("--value-format registry", "needs --schema-registry"),
    ] {
        assert_fails(cluster, &format!("consume merged {flags}"), "", &[problem]);
    }
}

fn the_last_records_skip_the_gaps_of_compaction_and_are_followed_by_new_ones(cluster: &Cluster) {
    let configs = "cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0.01";
    succeed(cluster, &format!("topic create compacted --partitions 1 --config {configs}"), "");
    let produce = "produce compacted --key-separator :";
    succeed(cluster, produce, &format!("a:first\nb:second\n{}", "c:third\n".repeat(900)));
    wait_for("the compaction", TIMEOUT, || {
        succeed(cluster, produce, "d:roll\n");
        (succeed(cluster, "consume compacted", "").matches("third").count() == 1).then_some(())
    });
    let arguments = ["consume", "compacted", "--last=2", "--filter=key!='d'", "--follow", "--max=3", "-b"];
    let directory = cluster.directory().join("follower");
    let follower = Process::start(Command::new(binary()).args(arguments).arg(cluster.bootstrap()), directory);
    wait_for("the last records", TIMEOUT, || (follower.stdout().lines().count() == 2).then_some(()));
    succeed(cluster, produce, "d:skipped\ne:new\nf:beyond\n");
    assert_eq!(follower.finish(), "second\nthird\nnew\n");
}

fn the_last_records_include_those_behind_an_open_transaction(cluster: &Cluster) {
    succeed(cluster, "topic create blocked --partitions 2", "");
    transact(cluster, "blocked", "blocked", &["old", "commit", "first", "second"]);
    succeed(cluster, "produce blocked --partition 0", "behind\n");
    succeed(cluster, "produce blocked --partition 1", "stable\n");
    let arguments = ["consume", "blocked", "--json", "--last=3", "--follow", "--max=4", "-b"];
    let directory = cluster.directory().join("blocked");
    let follower = Process::start(Command::new(binary()).args(arguments).arg(cluster.bootstrap()), directory);
    wait_for("the stable record", TIMEOUT, || follower.stdout().contains("stable").then_some(()));
    transact(cluster, "blocked", "blocked", &["new", "commit"]);
    let output = follower.finish();
    let lines = Vec::from_iter(output.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
    assert_eq!(
        Vec::from_iter(lines.iter().map(|line| &line["value"])),
        ["stable", "second", "behind", "new"]
    );
    assert_eq!(lines[1]["transaction"], "aborted");
}

fn json_lines_are_read_back_without_loss(cluster: &Cluster) {
    for (topic, partitions) in [("original", 3), ("copy", 3), ("small", 1)] {
        succeed(cluster, &format!("topic create {topic} --partitions {partitions}"), "");
    }
    let input = "\u{feff}{\"key\":\"a\",\"value\":{\"x\":1},\"headers\":{\"h\":\"v\"}}\r\n\r\n{\"key\":\"a\",\"value\":null}";
    let result: Value =
        serde_json::from_str(&succeed(cluster, "produce original --input jsonl --json", input)).unwrap();
    assert_eq!((&result["record_count"], &result["acknowledged_line"]), (&json!(2), &json!(3)), "{result}");
    assert_eq!(
        result["partitions"],
        json!([{ "partition": 1, "record_count": 2, "first_offset": 0, "last_offset": 1 }])
    );
    succeed(
        cluster,
        r"produce original --headers-separator \t --key-separator :",
        "h=1,h=\ta:{ \"y\": 1.0 }\n\n\ta:\n",
    );
    succeed(
        cluster,
        "produce original --partition 2 --key-format int32 --key 7 --value-format hex --value 00ff0a",
        "",
    );
    let details = succeed(cluster, "consume original --partition 1 --output details", "");
    let ends = Vec::from_iter(details.lines().map(|line| line.splitn(4, '\t').last().unwrap()));
    assert_eq!(ends, ["h=v\ta\t{\"x\":1}", "-\ta\t-", "h=1,h=\ta\t{ \"y\": 1.0 }", "-\ta\t"]);
    assert_prints(
        cluster,
        "consume original --key-format int32 --filter key==7 --value-format base64",
        "AP8K",
    );

    let exported = succeed(cluster, "consume original --output jsonl", "");
    succeed(cluster, "produce copy --input jsonl", &exported);
    assert_eq!(records(cluster, "copy"), records(cluster, "original"));
    for partition in [1, 2] {
        let details =
            |topic| succeed(cluster, &format!("consume {topic} --details --partition {partition}"), "");
        assert_eq!(details("copy"), details("original"));
    }
    let problem = ["line 1: topic 'small' has no partition", "--repartition", "no record is acknowledged"];
    assert_fails(cluster, "produce small --input jsonl", &exported, &problem);
    succeed(
        cluster,
        "produce small --input jsonl --repartition --new-timestamps",
        &(exported + r#"{"timestamp":5,"value":"x"}"#),
    );
    assert_eq!(succeed(cluster, "consume small --since 1h --json", "").lines().count(), 6);
}

fn a_bad_line_is_reported_with_the_lines_that_were_written(cluster: &Cluster) {
    succeed(cluster, "topic create strict --partitions 2 --config max.message.bytes=500", "");
    let good = |number: i64| json!({ "partition": number % 2, "value": number });
    let mut expected = Vec::new();
    for (bad, problem, written) in [
        (json!({ "partition": "x" }), "up to line 2\n", &[1, 2][..]),
        (json!({ "partition": 0, "value": "x".repeat(600) }), "up to line 2\n", &[1, 2]),
        (
            json!({ "partition": 0, "value": 3, "timestamp": 1_i64 << 50 }),
            "up to line 2, and these later lines too: 5\n",
            &[1, 2, 5],
        ),
    ] {
        let input = json_lines([good(1), good(2), bad, good(4), good(5)]);
        assert_fails(cluster, "produce strict --input jsonl", &input, &["quorate: line 3: ", problem]);
        expected.extend_from_slice(written);
        let mut values = Vec::from_iter(
            succeed(cluster, "consume strict", "").lines().map(|line| line.parse::<i64>().unwrap()),
        );
        values.sort_unstable();
        expected.sort_unstable();
        assert_eq!(values, expected);
    }
    let problem = ["line 3: ':' of --key-separator is missing; the input is acknowledged up to line 1\n"];
    assert_fails(cluster, "produce strict --key-separator :", "a:1\n\nb\nc:2\n", &problem);
}

fn a_record_that_does_not_fit_its_schema_shows_its_bytes(cluster: &Cluster) {
    let schema = cluster.directory().join("order.avsc");
    fs::write(&schema, ORDER).unwrap();
    let format = format!("orders --value-format {}", schema.display());
    succeed(cluster, "topic create orders --partitions 1", "");
    succeed(cluster, "produce orders --value-format hex --value 02ff0a", "");
    let (first, second) = (r#"{"id":1,"note":"\u001b[2J"}"#, r#"{"id":2,"note":"Paid"}"#);
    let input = format!("{first}\n{second}\n{{\"id\":\"x\"}}\n");
    assert_fails(cluster, &format!("produce {format}"), &input, &["line 3: invalid value", "up to line 2"]);
    let values = run(cluster, &format!("consume {format}"), "");
    assert_eq!(values.stdout, format!("\\u{{2}}\\xff\\n\n{first}\n{second}\n"));
    assert!(values.ok && values.stderr.contains("partition 0, offset 0: value not decoded: "), "{values:?}");
    let details = succeed(cluster, &format!("consume {format} --details --max 1"), "");
    assert!(details.contains("\\xff\\n\tvalue not decoded: "), "{details}");
    let filtered = run(cluster, &format!("consume {format} --filter value.id>1"), "");
    assert!(filtered.stdout.trim() == second && filtered.stderr.contains("offset 0"), "{filtered:?}");
    assert_prints(cluster, &format!("consume {format} --contains pAID"), second);
}

fn produce_names_the_keywords_that_it_does_not_check(cluster: &Cluster) {
    let schema = cluster.directory().join("price.json");
    fs::write(&schema, r#"{"multipleOf":0.01}"#).unwrap();
    succeed(cluster, "topic create unchecked --partitions 1", "");
    for (flags, input) in [("--value 1", ""), ("--input jsonl", "{\"value\":1}\n{\"value\":2}\n")] {
        let output =
            run(cluster, &format!("produce unchecked --value-format {} {flags}", schema.display()), input);
        assert!(output.ok && output.stderr.matches("in part: multipleOf 0.01").count() == 1, "{output:?}");
    }
}

fn members_of_groups_lose_no_record_to_a_filter(cluster: &Cluster) {
    succeed(cluster, "topic create jobs --partitions 1", "");
    succeed(cluster, "produce jobs", "1\n2\n3\n4\n5\n");
    assert_fails(cluster, "consume jobs --share q --contains 2", "", &["--discard-unmatched"]);
    let members = ["--group g", "--share q --from-beginning --discard-unmatched"];
    for member in members {
        assert_prints(cluster, &format!("consume jobs {member} --filter int(value)%2==0 --max 1"), "2");
        assert_prints(cluster, &format!("consume jobs {member} --max 1 --value-format hex"), "33");
        assert_prints(cluster, &format!("consume jobs {member} --filter value=='4'"), "4");
    }
    // The wire format, with the id of a schema in a registry that is down.
    succeed(cluster, "produce jobs --value-format hex --value 00000000078001", "");
    let details = succeed(cluster, "consume jobs --last 1 --details --value-format auto", "");
    assert!(details.contains("\tvalue with schema id 7 not decoded: "), "{details}");
    let filter = format!("--schema-registry http://127.0.0.1:{} --filter value.id==1 --json", free_ports(1));
    assert_prints(cluster, &format!("consume jobs {filter}"), "");
    for member in members {
        let line: Value =
            serde_json::from_str(&succeed(cluster, &format!("consume jobs {member} {filter}"), "")).unwrap();
        assert!(line["offset"] == 5 && line["value_problem"].is_string(), "{line}");
    }
    // The name of a field or the symbol of an enum is not in the bytes.
    succeed(cluster, "produce jobs --value-format hex --value 000000000702", "");
    let skipped = run(cluster, "consume jobs --contains paid", "");
    assert!(
        skipped.stdout.is_empty() && skipped.stderr.contains("--contains fails are skipped"),
        "{skipped:?}"
    );
    for member in members {
        assert_eq!(
            succeed(cluster, &format!("consume jobs {member} --contains paid"), "").lines().count(),
            1
        );
    }
}

fn transactions_and_damage_are_respected(cluster: &Cluster, data: &Path) {
    succeed(cluster, "topic create paid --partitions 1", "");
    succeed(cluster, "produce paid", "first\n");
    succeed(cluster, "produce paid", "damaged\n");
    transact(cluster, "t", "paid", &["a", "commit", "b", "abort", "c", "commit", "d"]);
    assert_prints(cluster, "consume paid --last 3", "b c d");
    assert_prints(cluster, "consume paid --last 3 --isolation read_committed", "damaged a c");

    let (log, name) = (data.join("paid-0"), "00000000000000000000.log");
    let dump =
        |path: &Path, flags: &[&str]| quorate(&[&["dump-log", path.to_str().unwrap()], flags].concat(), "");
    let whole = dump(&log, &[]);
    assert_eq!(whole.stdout, succeed(cluster, "consume paid --details --isolation read_committed", ""));
    assert!(
        whole.ok && whole.stderr.contains("skipped 1 record of transactions that were aborted"),
        "{whole:?}"
    );
    let marked = dump(&log.join(name), &["--isolation=read_uncommitted", "--offset=3"]).stdout;
    let ends = Vec::from_iter(marked.lines().map(|line| line.splitn(6, '\t').last().unwrap()));
    assert_eq!(ends, ["b\ttransaction aborted", "c", "d\ttransaction unfinished"]);
    assert_eq!(dump(&log, &["--output=value", "--contains=A", "--max=1"]).stdout, "damaged\n");

    let stray = cluster.directory().join(format!("paid-1.{:032x}-stray", 7));
    let mut bytes = fs::read(log.join(name)).unwrap();
    let at = bytes.windows(7).position(|window| window == b"damaged").unwrap();
    bytes[at] ^= 1;
    bytes.pop();
    fs::create_dir(&stray).unwrap();
    fs::write(stray.join(name), bytes).unwrap();
    let salvaged = dump(&stray, &["--json", "--isolation=read_uncommitted"]);
    let is_reported = ["after offset 0 are skipped, up to offset 2", "torn tail", "found 2 problems"];
    assert!(!salvaged.ok && is_reported.iter().all(|part| salvaged.stderr.contains(part)), "{salvaged:?}");
    succeed(cluster, "topic create salvaged --partitions 2", "");
    succeed(cluster, "produce salvaged --input jsonl", &salvaged.stdout);
    assert_prints(cluster, "consume salvaged --partition 1", "first a b c");
    assert!(dump(data, &[]).stderr.contains("pass the directory of a partition"));
}

fn a_filter_counts_what_it_cannot_read_and_names_absent_fields(cluster: &Cluster) {
    succeed(cluster, "produce unread", "plain\n{\"n\":2,\"x\":NaN}\n\u{feff}{\"n\":2}\n\u{4}\u{2}a\n");
    let found = run(cluster, "consume unread --filter value.m==1||value.n==2", "");
    let totals = "quorate: skipped 2 records that --filter could not read\nquorate: no record that the filter has checked has value.m\n";
    assert!(found.stdout == "\u{feff}{\"n\":2}\n" && found.stderr.ends_with(totals), "{found:?}");
    let queue = "consume unread --share unread --from-beginning --discard-unmatched --filter value.n==2";
    assert_eq!(succeed(cluster, queue, "").lines().count(), 3);
}

fn a_copy_has_only_committed_transactions(cluster: &Cluster) {
    succeed(cluster, "topic create payments --partitions 1", "");
    transact(cluster, "payments", "payments", &["undone", "abort", "paid", "commit", "open"]);
    let export = succeed(cluster, "consume payments --json", "");
    assert_eq!(succeed(cluster, "consume payments --json --last 3", ""), export);
    let problems = ["skipped 1 record of aborted", "line 3: the transaction", "--isolation read_committed"];
    assert_fails(cluster, "produce committed --input jsonl", &export, &problems);
    assert_prints(cluster, "consume committed", "paid");
    succeed(cluster, "produce uncommitted --input jsonl --keep-uncommitted", &export);
    assert_prints(cluster, "consume uncommitted", "undone paid open");

    let stable = run(cluster, "consume payments --json --isolation read_committed", "");
    assert!(stable.ok && stable.stderr.contains("may be incomplete"), "{stable:?}");
    let decided = String::from_iter(export.split_inclusive('\n').take(2));
    assert_eq!(succeed(cluster, "consume payments --json --group copier", ""), decided);
    // The next producer with this id aborts the open transaction.
    transact(cluster, "payments", "payments", &["later", "commit"]);
    succeed(
        cluster,
        "produce committed --input jsonl",
        &succeed(cluster, "consume payments --json --group copier", ""),
    );
    let queued = succeed(cluster, "consume payments --json --share payments --from-beginning", "");
    succeed(cluster, "produce committed --input jsonl", &queued);
    assert_prints(cluster, "consume committed", "paid later paid later");
}

fn an_export_divides_no_running_transaction(cluster: &Cluster) {
    succeed(cluster, "topic create ledger --partitions 3", "");
    let mut command = python("live_exports.py");
    command.arg(binary()).args([&cluster.bootstrap(), "ledger"]);
    let output = quorate_tests::cluster::run(&mut command, "", 3 * TIMEOUT);
    assert!(output.ok, "{output:?}");
}

fn an_export_fails_if_it_stops_inside_a_committed_transaction(cluster: &Cluster) {
    succeed(cluster, "topic create stopped --partitions 2", "");
    transact(cluster, "stopping", "stopped", &["open"]);
    transact(cluster, "undone", "stopped", &["undone", "abort"]);
    succeed(cluster, "produce stopped --partition 0", "plain\n");
    transact(cluster, "whole", "stopped", &["1:whole", "commit"]);
    let export = "consume stopped --json --isolation read_committed";
    assert_eq!(succeed(cluster, export, "").lines().count(), 1);

    transact(cluster, "divided", "stopped", &["credit", "1:debit", "commit"]);
    let divided = run(cluster, export, "");
    assert!(!divided.ok && divided.stderr.contains("only a part of a committed"), "{divided:?}");
    assert_eq!(divided.stdout.lines().count(), 2);
    for count in ["--max 2", "--last 2"] {
        assert_eq!(succeed(cluster, &format!("{export} {count}"), ""), divided.stdout);
    }
    assert_eq!(succeed(cluster, &format!("{export} --group stopped"), ""), divided.stdout);
}
