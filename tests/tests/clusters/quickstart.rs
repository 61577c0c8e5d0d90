//! Runs the commands of `docs/quickstart.md`, and compares their output with the page.

use std::{
    fs::{self, File},
    path::Path,
    process::Command,
    time::Duration,
};

use quorate_tests::{
    cluster::{Background, binary, free_ports, run, wait_for},
    command::without_profile,
};

const PAGE: &str = include_str!("../../../docs/quickstart.md");
const TIMEOUT: Duration = Duration::from_secs(60);

/// Replaces the default port, which may be in use on this machine.
pub(crate) const PRELUDE: &str = r#"
quorate() {
    case $1 in
    dev) exec "$BINARY" "$@" --port "$PORT" ;;
    doctor) "$BINARY" "$@" ;;
    *) "$BINARY" "$@" --bootstrap-server "127.0.0.1:$PORT" ;;
    esac
}
"#;

/// Returns whether `output` equals `expected`, in which `…` stands for any text.
pub(crate) fn matches(expected: &str, output: &str) -> bool {
    let Some((first, rest)) = expected.split_once('…') else { return expected.trim() == output.trim() };
    let Some(output) = output.trim_start().strip_prefix(first.trim()) else { return false };
    (0..=output.len()).filter_map(|at| output.get(at..)).any(|output| matches(rest, output))
}

pub(crate) fn start_cluster(shell: &mut Command, directory: &Path) -> (Background, String) {
    let file = directory.join("output");
    let process = Background(without_profile(shell).stdout(File::create(&file).unwrap()).spawn().unwrap());
    let ready = || fs::read_to_string(&file).ok().filter(|output| output.contains("Ctrl-C"));
    (process, wait_for("quorate dev", TIMEOUT, ready))
}

#[test]
fn every_command_prints_the_output_on_the_page() {
    let (directory, port) = (tempfile::tempdir().unwrap(), free_ports(30).to_string());
    let page = PAGE.replace("9092", &port);
    let blocks = page.split("```console").skip(1).filter_map(|rest| rest.split("\n```").next());
    let mut cluster = None;
    for step in blocks.flat_map(|block| block.split("\n$ ").skip(1)) {
        let (line, expected) = step.split_once('\n').unwrap_or((step, ""));
        let mut shell = Command::new("sh");
        shell.arg("-ec").arg(format!("{PRELUDE}{line}")).current_dir(&directory);
        shell.env("BINARY", binary()).env("PORT", &port);
        let output = if line.starts_with("quorate dev") {
            cluster.insert(start_cluster(&mut shell, directory.path())).1.clone()
        } else {
            let out = run(&mut shell, "", TIMEOUT);
            assert!(out.ok, "{line}: {out:#?}");
            out.stdout
        };
        assert!(matches(expected, &output), "{line} printed\n{output}\ninstead of\n{expected}");
    }
    assert!(cluster.is_some(), "the page starts no cluster");
}
