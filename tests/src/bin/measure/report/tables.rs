//! The generated Markdown.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use super::{
    Measured,
    rows::{self, Row},
};
use crate::{
    built_in_client::{ClientComparison, Times},
    comparison::{
        contender::{self, Contender, UNSYNCED},
        loads::{CPU, MACHINE_CPU, MEMORY},
        rounds::is_compiling,
        workloads::unit,
    },
    generator::UNDELIVERED,
    median,
    soak::{ELAPSED, Soak},
};

const ABSENT: &str = "–";

/// The rows in the order of their workloads.
pub(crate) fn comparison(measured: &[Measured]) -> String {
    let rows = rows::by_workload(measured);
    let is_baseline = rows.iter().any(|row| row.pair.other == Some(Contender::Baseline));
    let other = if is_baseline { "baseline" } else { "Kafka" };
    let heading = format!("workload | durability | figure | Quorate | {other} | ratio | machine's CPU");
    table(&heading, 3, &lines(&rows, |row| [&row.workload.title, row.pair.name])) + &failures(measured)
}

/// The rows in the order of their durabilities.
pub(super) fn headline(measured: &[Measured]) -> String {
    let lines = lines(&rows::by_pair(measured), |row| [row.pair.name, &row.workload.title]);
    table("durability | workload | figure | Quorate | Kafka | ratio | machine's CPU", 3, &lines)
        + &failures(measured)
}

/// The medians of three nodes in which Quorate syncs, and the workloads in which it is behind.
pub(super) fn summary(measured: &[Measured]) -> String {
    let all = rows::by_pair(measured);
    let mut shown = all.clone();
    shown.retain(|row| {
        row.workload.is_headline
            && row.workload.setup.nodes() == 3
            && row.pair != UNSYNCED
            && row.figure != MEMORY
    });
    let mut lines = lines(&shown, |row| [row.pair.name, row.workload.title.trim_start_matches("3 nodes, ")]);
    for (line, row) in lines.iter_mut().zip(&shown) {
        let medians =
            [Some(row.pair.ours), row.pair.other].map(|side| row.measurement.value(side?, row.figure));
        line.splice(3.., medians.map(optional));
    }
    let verdicts: Vec<Ordering> = all.iter().filter_map(Row::verdict).collect();
    if verdicts.is_empty() {
        return String::new();
    }
    let [ahead, behind, level] = [Ordering::Greater, Ordering::Less, Ordering::Equal]
        .map(|wanted| verdicts.iter().filter(|verdict| **verdict == wanted).count());
    format!(
        "{}Of all rows, Quorate is ahead in {ahead} and behind in {behind}. In {level} the ranges of the rounds overlap.",
        table("durability | workload | figure | Quorate | Kafka", 3, &lines),
    )
}

/// The two first cells of a line are empty where they repeat those of the line above.
fn lines<'a>(rows: &[Row<'a>], names: fn(&Row<'a>) -> [&'a str; 2]) -> Vec<Vec<String>> {
    let mut above = [""; 2];
    let line = |row: &Row<'a>| {
        let (names, Row { measurement, pair, figure, .. }) = (names(row), *row);
        let shown =
            [if names[0] == above[0] { "" } else { names[0] }, if names == above { "" } else { names[1] }];
        above = names;
        let sides = [Some(pair.ours), pair.other];
        let mut cells = Vec::from([shown[0], shown[1], unit(figure)].map(str::to_owned));
        cells.extend(sides.map(|side| side.map_or(ABSENT.to_owned(), |side| cell(row, side))));
        cells.push(match row.ratio() {
            Some(lost @ ..1.0) => format!("**{}**", number(lost)),
            ratio => optional(ratio),
        });
        let machine = sides.map(|side| optional(side.and_then(|side| measurement.value(side, MACHINE_CPU))));
        cells.push(if figure == CPU { machine.join(" / ") } else { String::new() });
        cells
    };
    rows.iter().map(line).collect()
}

fn cell(&Row { measurement, figure, .. }: &Row, contender: Contender) -> String {
    let Some(rounds) = measurement.contenders.get(&contender) else { return ABSENT.to_owned() };
    let Some(value) = measurement.value(contender, figure) else { return "failed".to_owned() };
    let counted = rounds.measured.iter().find(|round| round.get(figure) == Some(&value));
    let undelivered = counted.and_then(|round| round.get(UNDELIVERED));
    let is_lower_bound = figure.ends_with("_ms") && undelivered.is_some_and(|records| *records > 0.0);
    let spread = rounds.spread(figure).map(|(least, most)| format!(" ({}–{})", number(least), number(most)));
    format!(
        "{}{}{}{}",
        if is_lower_bound { "≥ " } else { "" },
        number(value),
        spread.unwrap_or_default(),
        if figure != MEMORY && rounds.measured.iter().any(is_compiling) { " ‡" } else { "" }
    )
}

fn failures(measured: &[Measured]) -> String {
    let mut text = String::new();
    for (workload, measurement) in measured {
        for (contender, rounds) in &measurement.contenders {
            let Some(failure) = &rounds.failure else { continue };
            let output = failure.trim().lines().take(3).collect::<Vec<_>>().join("\n    ");
            text += &format!("{} failed in \"{}\":\n\n    {output}\n\n", contender.name(), workload.title);
        }
    }
    text
}

pub(crate) fn soak(soak: &Soak) -> String {
    let lines = soak.trends().filter_map(|(check, trend)| {
        // A median hides a stall.
        let worst =
            soak.samples.iter().max_by(|one, other| one[check.figure].total_cmp(&other[check.figure]))?;
        let values = [trend.start, trend.end, trend.allowed, worst[check.figure]].map(number);
        let minute = (worst[ELAPSED] / 60.0).ceil();
        Some([check.title.to_owned()].into_iter().chain(values).chain([minute.to_string()]).collect())
    });
    format!(
        "The soak {}. It ran for {:.0} minutes at {} records/s, with at most {:.1} GB of logs ({}).\n\n{}",
        soak.verdict().map_or_else(|reason| format!("**failed**: {reason}"), |()| "passed".to_owned()),
        soak.samples.last().map_or(0.0, |sample| sample[ELAPSED] / 60.0),
        number(soak.records_per_second),
        soak.disk_bytes_max as f64 / 1e9,
        soak.machine,
        table(
            "figure | median at the start | at the end | allowed | worst sample | in minute",
            1,
            &lines.collect::<Vec<Vec<String>>>()
        ),
    )
}

pub(crate) fn built_in_client(comparison: &ClientComparison) -> String {
    let line = |times: &Times| {
        let [ours, kcat] = [&times.quorate, &times.kcat].map(|rounds| {
            let mut sorted = rounds.clone();
            sorted.sort_by(f64::total_cmp);
            sorted
        });
        let cell = |sorted: &[f64]| {
            let [fastest, slowest] =
                [sorted.first(), sorted.last()].map(|seconds| optional(seconds.copied()));
            format!("{} ({fastest} to {slowest})", number(median(sorted)))
        };
        let ratio = number(median(&kcat) / median(&ours));
        vec![
            code([times.command.as_str()]),
            times.nodes.to_string(),
            times.partitions.to_string(),
            cell(&ours),
            cell(&kcat),
            ratio,
        ]
    };
    let args: BTreeMap<_, _> =
        comparison.commands.iter().map(|times| (&times.command, &times.kcat_args)).collect();
    let args: Vec<_> =
        args.iter().map(|(command, args)| format!("- To {command}: `kcat {args}`\n")).collect();
    format!(
        "{}{}; {}.\n\n{}",
        table(
            "command | nodes | partitions | `quorate`, s | kcat, s | ratio",
            1,
            &comparison.commands.iter().map(line).collect::<Vec<_>>()
        ),
        comparison.machine,
        comparison.kcat_version,
        args.concat(),
    )
}

pub(super) fn hardware(measured: &[Measured]) -> String {
    let mut runs: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (workload, measurement) in measured {
        runs.entry(&measurement.machine).or_default().insert(workload.step);
    }
    let line = |(machine, steps)| format!("- {machine}. Steps: {}.\n", code(steps));
    runs.into_iter().map(line).collect()
}

pub(super) fn settings() -> String {
    let lines = [
        ("all, except in the failover", code(contender::HARNESS_CONFIGS.lines())),
        ("Kafka, except in the failover", code(contender::TUNED_CONFIGS.lines())),
        ("Kafka, in the failover", code(contender::TUNED_FAILOVER_CONFIGS.lines())),
        ("Kafka's JVM", code(contender::TUNED_JVM)),
        ("the JVM of Kafka's tools", code(contender::TOOL_JVM)),
    ];
    table("contender | settings", 2, &lines.map(|(contender, settings)| vec![contender.to_owned(), settings]))
}

pub(super) fn commands(measured: &[Measured]) -> String {
    let line = |(workload, measurement): &Measured| {
        vec![
            workload.title.clone(),
            code([workload.step]),
            code([measurement.command.as_str()]),
            workload.job.partitions.to_string(),
        ]
    };
    table("workload | step | client | partitions", 3, &measured.iter().map(line).collect::<Vec<_>>())
}

/// The columns after the first `text_columns` are aligned to the right.
pub(super) fn table(heading: &str, text_columns: usize, lines: &[Vec<String>]) -> String {
    let Some(first) = lines.first() else { return String::new() };
    let rule = "---|".repeat(text_columns) + &"--:|".repeat(first.len() - text_columns);
    let lines: Vec<String> = lines.iter().map(|cells| format!("| {} |", cells.join(" | "))).collect();
    format!("| {heading} |\n|{rule}\n{}\n\n", lines.join("\n"))
}

fn code<'a>(items: impl IntoIterator<Item = &'a str>) -> String {
    items.into_iter().map(|item| format!("`{item}`")).collect::<Vec<_>>().join(", ")
}

pub(super) fn optional(value: Option<f64>) -> String {
    value.map_or(ABSENT.to_owned(), number)
}

pub(super) fn number(value: f64) -> String {
    let mut text = format!("{value:.0$}", if value < 10.0 { 2 } else { usize::from(value < 100.0) });
    if value >= 100.0 {
        for at in (1..text.len()).rev().skip(2).step_by(3) {
            text.insert(at, ',');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        comparison::{
            loads::{JIT, SECONDS, named},
            rounds::{Measurement, Rounds},
            workloads,
        },
        generator::MEGABYTES,
    };

    #[test]
    fn numbers_have_three_digits_and_separators() {
        assert_eq!(
            [0.351, 12.34, 520.4, 999.6, 1_234_567.0].map(number),
            ["0.35", "12.3", "520", "1,000", "1,234,567"]
        );
    }

    #[test]
    fn a_median_beside_busy_compilers_is_marked() {
        for (jit, expected) in [(0.2, "| 200 (200–200) |"), (1.0, "| 200 (200–200) ‡ |")] {
            let round = named([(MEGABYTES, 200.0), (JIT, jit), (SECONDS, 2.0)]);
            let rounds = Rounds { measured: vec![round; 3], ..Rounds::default() };
            let measurement =
                Measurement { contenders: [(Contender::Kafka, rounds)].into(), ..Measurement::default() };
            let text = comparison(&[(&workloads::all()[0], &measurement)]);
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn a_large_ratio_is_shown_only_if_all_rounds_support_it() {
        let rounds = |rates: [f64; 3]| Rounds {
            measured: rates.map(|rate| named([(MEGABYTES, rate)])).into(),
            ..Rounds::default()
        };
        for (best, expected) in [(110.0, "(100–110) | 9.00 |"), (400.0, "(100–400) | – |")] {
            let contenders = [
                (Contender::Synced, rounds([900.0; 3])),
                (Contender::KafkaSynced, rounds([100.0, 100.0, best])),
            ];
            let measurement = Measurement { contenders: contenders.into(), ..Measurement::default() };
            let text = comparison(&[(&workloads::all()[0], &measurement)]);
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn the_built_in_client_is_compared_by_medians() {
        let (quorate, kcat) = (vec![3.0, 0.5, 1.0], vec![2.0, 9.0, 1.5]);
        let times = Times {
            nodes: 3,
            partitions: 12,
            command: "produce".to_owned(),
            quorate,
            kcat,
            ..Times::default()
        };
        let (machine, kcat_version) = Default::default();
        let text = built_in_client(&ClientComparison { machine, kcat_version, commands: vec![times] });
        assert!(
            text.contains("| `produce` | 3 | 12 | 1.00 (0.50 to 3.00) | 2.00 (1.50 to 9.00) | 2.00 |"),
            "{text}"
        );
    }

    #[test]
    fn a_lost_row_and_a_failed_contender_stay_in_the_table() {
        let rounds =
            |rate| Rounds { measured: vec![[(MEGABYTES.to_owned(), rate)].into(); 3], ..Rounds::default() };
        let failed = Rounds { failure: Some("killed after a timeout".to_owned()), ..Rounds::default() };
        let contenders = [
            (Contender::Synced, rounds(100.0)),
            (Contender::Kafka, failed),
            (Contender::KafkaSynced, rounds(200.0)),
        ];
        let workload = workloads::all().into_iter().find(|workload| workload.step == "produce").unwrap();
        let text = comparison(&[(
            &workload,
            &Measurement { contenders: contenders.into(), ..Measurement::default() },
        )]);
        assert!(text.contains("| both synced | MB/s | 100 (100–100) | 200 (200–200) | **0.50** |"), "{text}");
        assert!(text.contains("| both unsynced | MB/s | – | failed | – |"), "{text}");
        assert!(text.contains("    killed after a timeout"), "{text}");
    }
}
