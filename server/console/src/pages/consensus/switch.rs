//! The steps of the latest switch of the backend, and the commands that continue it.

use maud::{Markup, html};
use quorate_client::status::Runbook;
use quorate_metadata::{
    report::NodeReport,
    switch::{Switch, SwitchMode, SwitchStep},
};

use crate::{
    command::Command,
    pages::runbook,
    ui::{self, Tone},
};

pub(super) fn render(report: &NodeReport, quorate: &Command) -> Markup {
    let consensus = |words| quorate.clone().words("consensus").words(words);
    let Some(switch) = &report.switch else {
        let other = if report.backend == "raftrs" { "openraft" } else { "raftrs" };
        let body = html! {
            p { "The cluster can move to another backend while clients produce and consume. The steps appear here. A dry run tests the target:" }
            (ui::command(&consensus("switch").option("--to", other).flag("--dry-run", true).to_string()))
        };
        return ui::card_with("Switch of the backend", runbook::link(Runbook::Switch), body);
    };
    let target = &switch.target.backend;
    let commands = match switch.step {
        SwitchStep::Preparing => vec![consensus("cancel")],
        SwitchStep::Prepared => vec![consensus("switch").option("--to", target), consensus("cancel")],
        SwitchStep::Adopted => vec![consensus("finalize")],
        _ => Vec::new(),
    };
    let entries: Vec<_> = steps(switch).iter().map(|step| entry(switch, *step)).collect();
    let body = html! {
        (ui::timeline(&entries))
        @for reason in &report.waiting_for { (ui::notice(Tone::Info, html! { "Waiting for " (ui::message(reason)) })) }
        @if let Some(problem) = &report.problem { (ui::notice(Tone::Warning, ui::message(problem))) }
        @for command in commands { (ui::command(&command.to_string())) }
    };
    let title = format!("Switch from {} to {target}", switch.source_backend);
    ui::card_with(&title, runbook::link(Runbook::Switch), body)
}

/// The steps that this switch has taken and will take. They ascend.
fn steps(switch: &Switch) -> &'static [SwitchStep] {
    use SwitchStep::{Adopted, Barrier, Cancelled, Finalized, Prepared, Preparing, Rehearsed};
    match (switch.step, switch.mode) {
        (Cancelled, _) => &[Preparing, Cancelled],
        (Rehearsed, _) | (Preparing, SwitchMode::DryRun) => &[Preparing, Rehearsed],
        _ => &[Preparing, Prepared, Barrier, Adopted, Finalized],
    }
}

fn entry(switch: &Switch, step: SwitchStep) -> (Tone, Markup, Markup) {
    let (source, target) = (&switch.source_backend, &switch.target.backend);
    let detail = match step {
        SwitchStep::Preparing => format!("The controllers start {target}, and test it with a copy."),
        SwitchStep::Prepared => format!("Generation {} on {target} is ready.", switch.target.number),
        SwitchStep::Barrier => format!("The log on {source} ends, and the metadata is copied."),
        SwitchStep::Adopted => format!("The cluster runs on {target}."),
        SwitchStep::Finalized => format!("The nodes stop {source}, and delete its files."),
        SwitchStep::Cancelled => switch.reason.clone(),
        SwitchStep::Rehearsed => format!("The dry run has passed. The cluster stays on {source}."),
    };
    let (tone, state) = match switch.step {
        SwitchStep::Cancelled => (Tone::Warning, "ended"),
        current if step < current || current.is_over() => (Tone::Good, "done"),
        current if step == current => (Tone::Info, "now"),
        _ => (Tone::Neutral, "pending"),
    };
    (tone, html! { strong { (step.name()) } " " (ui::badge(tone, state)) }, ui::message(&detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_shows_the_progress_and_only_the_commands_that_apply() {
        for (step, done, pending, commands) in [
            (SwitchStep::Preparing, 0, 4, "cancel"),
            (SwitchStep::Prepared, 1, 3, "switch cancel"),
            (SwitchStep::Barrier, 2, 2, ""),
            (SwitchStep::Adopted, 3, 1, "finalize"),
            (SwitchStep::Finalized, 5, 0, ""),
            (SwitchStep::Cancelled, 0, 0, ""),
            (SwitchStep::Rehearsed, 2, 0, ""),
        ] {
            let switch = Some(Switch { step, reason: "<script>".into(), ..Switch::default() });
            let html = render(&NodeReport { switch, ..NodeReport::default() }, &Command::default()).0;
            assert_eq!(
                [">done<", ">pending<", "<script>"].map(|part| html.matches(part).count()),
                [done, pending, 0]
            );
            for command in ["switch", "cancel", "finalize"] {
                assert_eq!(
                    html.contains(&format!("consensus {command}")),
                    commands.contains(command),
                    "{html}"
                );
            }
        }
    }
}
