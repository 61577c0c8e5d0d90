//! The child process in which the console decodes.

use std::fs;

use quorate_tests::cluster::wait_for;
use rustix::process::{Pid, Signal, kill_process};

use crate::console_guards::{TIMEOUT, prepared, started};

fn children(pid: u32) -> Vec<Pid> {
    let tasks = fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    let listed = String::from_iter(tasks.flat_map(|task| fs::read_to_string(task.path().join("children"))));
    listed.split_whitespace().map(|child| Pid::from_raw(child.parse().unwrap()).unwrap()).collect()
}

fn peak_mib(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).unwrap().parse::<u64>().unwrap()
        >> 10
}

#[test]
fn the_death_of_the_decoder_costs_one_row_and_no_memory_of_the_broker() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("list.json"), r#"{"type":"array"}"#).unwrap();
    let (mut cluster, visitor) =
        started(prepared(&format!("quorate.console.schema.files={}\n", directory.path().display())));
    // Its validation takes 600 MiB.
    let large = vec![format!("{}0{}", r#"{"a":"#.repeat(8), "}".repeat(8)); 80_000].join(",");
    let input = format!("[1]\n[{large}]\n[3]\n");
    assert!(cluster.quorate(&["produce", "t", "--partition=0", "--compression=zstd"], &input).ok);
    let broker = cluster.node(1).pid();
    let (before, url) = (peak_mib(broker), "/records/download?topic=t&value-format=list.json");
    let export = visitor.get(url).text();
    let decoded = export.lines().map(|line| !line.contains("the decoder has exceeded its limit"));
    assert_eq!(Vec::from_iter(decoded), [true, false, true]);
    wait_for("the warning", TIMEOUT, || cluster.logs().find("a child process of the console has ended"));
    assert!(peak_mib(broker) < before + 100, "from {before} to {} MiB", peak_mib(broker));

    let headers = format!("{}|a\n", vec!["="; 2_000_000].join(","));
    assert!(cluster.quorate(&["produce", "h", "--headers-separator=|", "--compression=zstd"], &headers).ok);
    assert_eq!(visitor.get("/records/download?topic=h").status, 400);
    assert!(peak_mib(broker) < before + 100, "from {before} to {} MiB", peak_mib(broker));

    assert_eq!(visitor.get(&format!("{url}&from=offset&at=2")).status, 200);
    let child = wait_for("one decoder", TIMEOUT, || <[Pid; 1]>::try_from(children(broker)).ok());
    child.into_iter().for_each(|child| kill_process(child, Signal::KILL).unwrap());
    let last = visitor.get(&format!("{url}&from=offset&at=2")).text();
    assert!(last.contains(r#""value":[3],"value_format":"json-schema""#), "{last}");
}
