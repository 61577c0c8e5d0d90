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
pub(crate) const UNDELIVERED: &str = "undelivered";

/// The generator beside this program, with `args` that are separated by spaces.
pub(crate) fn command(args: &str, bootstrap: &str) -> Command {
    let own = std::env::current_exe().expect("the program's own path");
    let mut command = Command::new(own.with_file_name("quorate-load"));
    command.args(args.split(' ')).arg("--address").args(bootstrap.split(',').next());
    command
}

/// Reads the last line of the generator's output.
pub(crate) fn figures(output: &str) -> Figures {
    let report: Value = serde_json::from_str(output.lines().next_back().unwrap_or_default()).expect(output);
    let mut figures = Figures::new();
    for name in [MEGABYTES, RECORDS, UNDELIVERED, "bytes", "client_cpu_seconds", "elapsed_seconds"] {
        figures.extend(report[name].as_f64().map(|value| (name.to_owned(), value)));
    }
    for histogram in ["end_to_end", "acknowledged", "lateness"] {
        for percentile in ["p50", "p99", "p999"] {
            let microseconds = report[format!("{histogram}_us")][percentile].as_f64();
            figures.extend(microseconds.map(|value| (format!("{histogram}_{percentile}_ms"), value / 1e3)));
        }
    }
    figures
}
