//! Runs `quorate-load`, and reads its reports.

use std::{collections::BTreeMap, process::Command};

use serde_json::Value;

/// Measured numbers by name. The name ends with the unit.
pub(crate) type Figures = BTreeMap<String, f64>;

pub(crate) const MEGABYTES: &str = "megabytes_per_second";
pub(crate) const RECORDS: &str = "records_per_second";
pub(crate) const P50: &str = "end_to_end_p50_ms";
pub(crate) const P99: &str = "end_to_end_p99_ms";
pub(crate) const ACKNOWLEDGED_P50: &str = "acknowledged_p50_ms";
pub(crate) const ACKNOWLEDGED_P99: &str = "acknowledged_p99_ms";
pub(crate) const ACKNOWLEDGED_MAX: &str = "acknowledged_max_ms";
pub(crate) const UNDELIVERED: &str = "undelivered";

/// The generator beside this program, or `QUORATE_LOAD_BINARY`.
pub(crate) fn program() -> Command {
    let own = std::env::current_exe().expect("the program's own path");
    Command::new(std::env::var_os("QUORATE_LOAD_BINARY").unwrap_or(own.with_file_name("quorate-load").into()))
}

/// The generator with `args` that are separated by spaces.
pub(crate) fn command(args: &str, bootstrap: &str) -> Command {
    let mut command = program();
    command.args(args.split(' ')).arg("--address").args(bootstrap.split(',').next());
    command
}

/// The names of the least and the greatest value of a latency among the intervals of a run.
pub(crate) fn part_names(figure: &str) -> [String; 2] {
    ["least", "greatest"].map(|bound| format!("{bound}_{figure}"))
}

/// Reads the last line of the generator's output, and the spread of the intervals before it.
pub(crate) fn figures(output: &str) -> Figures {
    let mut parts: Vec<Figures> = output.lines().map(line_figures).collect();
    let mut figures = parts.pop().expect("a report of the generator");
    for figure in [P50, P99] {
        // An interval without a record reports 0.
        let values = || parts.iter().filter_map(|part| part.get(figure).copied()).filter(|ms| *ms > 0.0);
        let bounds =
            part_names(figure).into_iter().zip([values().reduce(f64::min), values().reduce(f64::max)]);
        figures.extend(bounds.filter_map(|(name, bound)| Some((name, bound?))));
    }
    figures
}

fn line_figures(line: &str) -> Figures {
    let report: Value = serde_json::from_str(line).expect(line);
    let mut figures = Figures::new();
    for name in [MEGABYTES, RECORDS, UNDELIVERED, "bytes", "client_cpu_seconds", "elapsed_seconds"] {
        figures.extend(report[name].as_f64().map(|value| (name.to_owned(), value)));
    }
    for histogram in ["end_to_end", "acknowledged", "lateness"] {
        for percentile in ["p50", "p99", "p999", "max"] {
            let microseconds = report[format!("{histogram}_us")][percentile].as_f64();
            figures.extend(microseconds.map(|value| (format!("{histogram}_{percentile}_ms"), value / 1e3)));
        }
    }
    figures
}
