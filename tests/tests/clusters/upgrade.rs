//! Upgrades in place, from the log directories of earlier releases in `tests/releases`.

use std::{path::Path, process::Command, time::Duration};

use quorate_tests::cluster::{Backend, Cluster, quorate, run};

#[test]
fn a_cluster_from_before_the_write_ahead_log_keeps_its_records_and_offsets() {
    upgrade("metadata-version-4");
}

#[test]
fn a_cluster_with_entries_in_its_write_ahead_logs_keeps_its_records_and_offsets() {
    upgrade("metadata-version-8");
}

fn upgrade(release: &str) {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("releases/{release}.tar.gz"));
    let mut cluster = Cluster::prepare_with(3, &Backend::Raftrs, "offsets.retention.minutes=2147483647\n");
    let mut tar = Command::new("tar");
    let extracted =
        run(tar.arg("-xf").arg(archive).current_dir(cluster.directory()), "", Duration::from_mins(1));
    assert!(extracted.ok, "{extracted:?}");

    start(&mut cluster);
    client(&cluster, "produce written", "11");
    client(&cluster, "produce empty", "first");
    assert_eq!(client(&cluster, "consume written --group readers --max 6 --follow", ""), "6 7 8 9 10 11");

    cluster.ids().into_iter().for_each(|id| cluster.node(id).kill());
    start(&mut cluster);
    assert_eq!(client(&cluster, "consume written --max 11 --follow", ""), "1 2 3 4 5 6 7 8 9 10 11");
    assert_eq!(client(&cluster, "consume empty --max 1 --follow", ""), "first");
}

fn start(cluster: &mut Cluster) {
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
}

/// Runs a command of `quorate`, and returns its output in one line.
fn client(cluster: &Cluster, command: &str, input: &str) -> String {
    let command = format!("{command} --timeout 45 -b {}", cluster.bootstrap());
    let output = quorate(&command.split(' ').collect::<Vec<_>>(), input);
    assert!(output.ok, "{output:?}\n{}", cluster.logs());
    output.stdout.trim_end().replace('\n', " ")
}
