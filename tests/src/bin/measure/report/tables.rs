//! The generated Markdown.

use std::collections::{BTreeMap, BTreeSet};

use super::Measured;
use crate::{
    built_in_client::{ClientComparison, Times},
    comparison::{
        contender::{self, Contender},
        loads::{JIT, MEMORY, SECONDS},
        rounds::{Rounds, advantage, is_compiling},
        workloads::Setup,
    },
    generator::UNDELIVERED,
    median,
    soak::{CHECKS, Soak},
};

const ABSENT: &str = "–";

pub(crate) fn comparison(measured: &[Measured]) -> String {
    let (mut lines, mut failures) = (Vec::new(), String::new());
    for &(workload, measurement) in measured {
        for (at, row) in workload.rows.iter().enumerate() {
            let mut cells =
                vec![if at == 0 { workload.title.clone() } else { String::new() }, row.unit().to_owned()];
            cells.extend(
                Contender::BROKERS.map(|contender| cell((workload, measurement), contender, row.figure)),
            );
            cells.extend(
                [Contender::Synced, Contender::Replicated]
                    .map(|ours| optional(measurement.ratio(ours, row.figure))),
            );
            lines.push(cells);
        }
        for (contender, rounds) in &measurement.contenders {
            if let Some(failure) = &rounds.failure {
                let output: Vec<_> = failure.trim().lines().take(2).collect();
                failures += &format!(
                    "{} failed in \"{}\":\n\n    {}\n\n",
                    contender.name(),
                    workload.title,
                    output.join("\n    ")
                );
            }
        }
    }
    let heading = "workload | figure | `synced` | `replicated` | Kafka default | Kafka tuned | \
        ratio, `synced` | ratio, `replicated`";
    table(heading, 2, &lines) + &failures
}

fn cell((workload, measurement): Measured, contender: Contender, figure: &str) -> String {
    let Some(rounds) = measurement.contenders.get(&contender) else { return ABSENT.to_owned() };
    let Some(value) = measurement.value(contender, figure) else { return "failed".to_owned() };
    let counted =
        rounds.warm_up.iter().chain(&rounds.measured).find(|round| round.get(figure) == Some(&value));
    let is_lower_bound =
        counted.and_then(|round| round.get(UNDELIVERED)).is_some_and(|records| *records > 0.0);
    let is_improving =
        contender.is_kafka() && workload.setup != Setup::Failover && rounds.is_improving(figure);
    format!(
        "{}{}{}{}",
        if is_lower_bound { "≥ " } else { "" },
        number(value),
        if is_improving { " †" } else { "" },
        if figure != MEMORY && counted.is_some_and(is_compiling) { " ‡" } else { "" }
    )
}

pub(super) fn limits(measured: &[Measured]) -> String {
    let mut lines = Vec::new();
    for (workload, measurement) in measured.iter().filter(|(workload, _)| !workload.limits.is_empty()) {
        let unsynced = &[Contender::BareUnsynced][..];
        let synced = if workload.limits == unsynced {
            unsynced
        } else {
            &[Contender::BareSynced, Contender::BareDirect]
        };
        for (ours, loops) in [(Contender::Synced, synced), (Contender::Replicated, unsynced)] {
            for row in &workload.rows {
                let (value, limit) =
                    (measurement.value(ours, row.figure), measurement.best_of(loops, row.figure));
                let percent =
                    value.zip(limit).map(|(value, limit)| advantage(row.figure, value, limit) * 100.0);
                let names = [&workload.title, ours.name(), row.unit()].map(str::to_owned);
                lines.push([names, [value, limit, percent].map(optional)].concat());
            }
        }
    }
    table("workload | broker | figure | value | bare loop | % of the limit", 3, &lines)
}

pub(crate) fn soak(soak: &Soak) -> String {
    let lines = CHECKS.iter().filter_map(|check| {
        let trend = soak.trend(check)?;
        Some(vec![check.title.to_owned(), number(trend.start), number(trend.end), number(trend.allowed)])
    });
    format!(
        "The soak {}. It ran for {:.0} minutes at {} records/s, with at most {:.1} GB on disk ({}).\n\n{}",
        soak.verdict().map_or_else(|reason| format!("**failed**: {reason}"), |()| "passed".to_owned()),
        soak.samples.last().map_or(0.0, |sample| sample[crate::soak::ELAPSED] / 60.0),
        number(soak.records_per_second),
        soak.disk_bytes_max as f64 / 1e9,
        soak.machine,
        table("median | first third | last third | allowed", 1, &lines.collect::<Vec<_>>()),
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
        vec![code([times.command.as_str()]), times.nodes.to_string(), cell(&ours), cell(&kcat), ratio]
    };
    let args: BTreeMap<_, _> =
        comparison.commands.iter().map(|times| (&times.command, &times.kcat_args)).collect();
    let args: Vec<_> =
        args.iter().map(|(command, args)| format!("- To {command}: `kcat {args}`\n")).collect();
    format!(
        "{}{}; {}.\n\n{}",
        table(
            "command | nodes | `quorate`, s | kcat, s | ratio",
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
        ("Kafka tuned", code(contender::TUNED_CONFIGS.lines())),
        ("Kafka tuned, in the failover", code(contender::TUNED_FAILOVER_CONFIGS.lines())),
        ("Kafka tuned, JVM", code(contender::TUNED_JVM)),
    ];
    table("contender | settings", 2, &lines.map(|(contender, settings)| vec![contender.to_owned(), settings]))
}

pub(super) fn commands(measured: &[Measured]) -> String {
    let line = |(workload, measurement): &Measured| {
        let of_kafka = |figure: fn(&Rounds) -> Option<f64>| {
            let values = [Contender::KafkaDefault, Contender::KafkaTuned]
                .map(|kafka| measurement.contenders.get(&kafka).and_then(figure));
            values.map(|value| value.map_or(ABSENT.to_owned(), |value| format!("{value:.0}"))).join(" / ")
        };
        vec![
            workload.title.clone(),
            code([workload.step]),
            code([measurement.command.as_str()]),
            of_kafka(|rounds| Some(rounds.earlier_load_seconds)),
            of_kafka(|rounds| Some((rounds.warm_up.len() + rounds.measured.len()) as f64)),
            of_kafka(|rounds| Some(rounds.values(JIT).last()? / rounds.values(SECONDS).last()? * 100.0)),
        ]
    };
    table(
        "workload | step | client | earlier load, s | rounds | JIT, %",
        3,
        &measured.iter().map(line).collect::<Vec<_>>(),
    )
}

/// The columns after the first `text_columns` are aligned to the right.
fn table(heading: &str, text_columns: usize, lines: &[Vec<String>]) -> String {
    let Some(first) = lines.first() else { return String::new() };
    let rule = "---|".repeat(text_columns) + &"--:|".repeat(first.len() - text_columns);
    let lines: Vec<String> = lines.iter().map(|cells| format!("| {} |", cells.join(" | "))).collect();
    format!("| {heading} |\n|{rule}\n{}\n\n", lines.join("\n"))
}

fn code<'a>(items: impl IntoIterator<Item = &'a str>) -> String {
    items.into_iter().map(|item| format!("`{item}`")).collect::<Vec<_>>().join(", ")
}

fn optional(value: Option<f64>) -> String {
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
        comparison::{rounds::Measurement, workloads},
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
    fn a_best_round_beside_busy_compilers_is_marked() {
        for (jit, expected) in [(0.2, "200"), (1.0, "200 ‡")] {
            let round = [(MEGABYTES, 200.0), (JIT, jit), (SECONDS, 2.0)]
                .map(|(name, value)| (name.to_owned(), value));
            let rounds = Rounds { measured: vec![round.into(); 3], ..Rounds::default() };
            let measurement = Measurement {
                contenders: [(Contender::KafkaTuned, rounds)].into(),
                ..Measurement::default()
            };
            assert_eq!(
                cell((&workloads::all()[0], &measurement), Contender::KafkaTuned, MEGABYTES),
                expected
            );
        }
    }

    #[test]
    fn the_built_in_client_is_compared_by_medians() {
        let (quorate, kcat) = (vec![3.0, 0.5, 1.0], vec![2.0, 9.0, 1.5]);
        let times = Times { nodes: 3, command: "produce".to_owned(), quorate, kcat, ..Times::default() };
        let (machine, kcat_version) = Default::default();
        let text = built_in_client(&ClientComparison { machine, kcat_version, commands: vec![times] });
        assert!(
            text.contains("| `produce` | 3 | 1.00 (0.50 to 3.00) | 2.00 (1.50 to 9.00) | 2.00 |"),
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
            (Contender::KafkaDefault, failed),
            (Contender::KafkaTuned, rounds(200.0)),
        ];
        let workload = workloads::all().into_iter().find(|workload| workload.step == "produce").unwrap();
        let text = comparison(&[(
            &workload,
            &Measurement { contenders: contenders.into(), ..Measurement::default() },
        )]);
        assert!(text.contains("| MB/s | 100 | – | failed | 200 | 0.50 | – |\n"), "{text}");
        assert!(text.contains("    killed after a timeout"), "{text}");
    }
}
