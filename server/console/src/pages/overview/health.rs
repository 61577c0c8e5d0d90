//! The problems of the cluster, each once, with its runbook.

use maud::{Markup, html};
use quorate_client::{
    FailureCause,
    status::{Absence, BrokerStatus, ClusterStatus, NodeStatus, Runbook, Warning},
};

use crate::{
    error::Error,
    pages::runbook,
    ui::{self, Tone},
};

pub(super) fn render(cluster: &ClusterStatus) -> Markup {
    let problems = problems(cluster);
    let unknown = cluster.brokers.len() - cluster.reported().count();
    html! {
        @for (warning, nodes) in &problems {
            @let subject = format!("Broker{} {}", if nodes.len() > 1 { "s" } else { "" }, nodes.join(", "));
            (runbook::notice(tone(warning), &subject, &warning.text, warning))
        }
        @if !cluster.is_allowed {
            (Error::of_cluster(FailureCause::Denied, "health, traffic and disks need Describe on the cluster").notice())
        } @else if problems.is_empty() && unknown == 0 {
            (ui::notice(Tone::Good, html! { strong { "Healthy. " } "All brokers are ready, and report no warning." }))
        } @else if problems.is_empty() {
            (ui::notice(Tone::Info, format!("No warnings, but no status from {unknown} of {} brokers.", cluster.brokers.len())))
        }
    }
}

/// Returns the warnings with the brokers that have them, those that stop clients first.
fn problems(cluster: &ClusterStatus) -> Vec<(Warning, Vec<String>)> {
    let mut problems: Vec<(Warning, Vec<String>)> = Vec::new();
    for broker in &cluster.brokers {
        for warning in warnings(broker) {
            match problems.iter_mut().find(|(known, _)| *known == warning) {
                Some((_, nodes)) => nodes.push(broker.node.to_string()),
                None => problems.push((warning, vec![broker.node.to_string()])),
            }
        }
    }
    problems.sort_by_key(|(warning, _)| tone(warning) != Tone::Danger);
    problems
}

fn warnings(broker: &BrokerStatus) -> Vec<Warning> {
    let fenced = "fenced, because it has stopped or is cut off from the active controller";
    match &broker.status {
        Ok(status) if !(broker.is_fenced && status.is_ready) => {
            [status.warnings.clone(), derived(status)].concat()
        }
        _ if broker.is_fenced => vec![Warning::new(Runbook::BrokerFenced, fenced.into())],
        Err(Absence::Failed(problem)) => vec![Warning::new(Runbook::NodeDown, problem.clone())],
        _ => Vec::new(),
    }
}

/// The conditions that `/readyz` reports as its state, or leaves to the metrics.
fn derived(status: &NodeStatus) -> Vec<Warning> {
    let mut warnings = Vec::new();
    if !status.is_ready {
        let runbook =
            if status.controller.is_some() { Runbook::BrokerFenced } else { Runbook::NoActiveController };
        let reason = status.reason.as_ref().unwrap_or(&status.state);
        warnings.push(Warning::new(runbook, format!("not ready: {reason}")));
    }
    if status.counts.under_min_isr > 0 {
        let text = "leading partitions below min.insync.replicas, which reject records with acks=all";
        warnings.push(Warning::new(Runbook::UnderMinIsr, text.into()));
    } else if status.counts.under_replicated > 0 {
        warnings.push(Warning::new(Runbook::UnderReplicated, "leading under-replicated partitions".into()));
    }
    warnings
}

fn tone(warning: &Warning) -> Tone {
    match warning.runbook() {
        Runbook::NoActiveController
        | Runbook::OfflinePartitions
        | Runbook::UnderMinIsr
        | Runbook::DiskFilling
        | Runbook::HangingDisk => Tone::Danger,
        _ => Tone::Warning,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(statuses: Vec<Result<NodeStatus, Absence>>) -> String {
        let broker = |(node, status)| BrokerStatus {
            node,
            endpoint: String::new(),
            rack: None,
            is_fenced: false,
            status,
        };
        let brokers = (1..).zip(statuses).map(broker).collect();
        render(&ClusterStatus { id: String::new(), is_allowed: true, brokers }).0
    }

    fn ready(warnings: Vec<Warning>) -> NodeStatus {
        NodeStatus { is_ready: true, warnings, ..NodeStatus::default() }
    }

    #[test]
    fn a_cluster_is_healthy_only_if_every_broker_reports_so() {
        for (second, expected) in [
            (Ok(ready(Vec::new())), "Healthy"),
            (Ok(NodeStatus::default()), "not ready"),
            (Err(Absence::EarlierRelease), "no status from 1 of 2"),
            (Err(Absence::Late), "no status from 1 of 2"),
            (Err(Absence::Failed("refused".into())), "quoratenodedown"),
        ] {
            let page = page(vec![Ok(ready(Vec::new())), second]);
            assert!(page.contains(expected) && page.contains("Healthy") == (expected == "Healthy"), "{page}");
        }
    }

    #[test]
    fn a_warning_of_several_brokers_appears_once_and_as_text() {
        let of_later_release = Warning { text: "<script>".into(), runbook: 999 };
        let page = page(vec![Ok(ready(vec![of_later_release])); 2]);
        assert_eq!(page.matches("&lt;script&gt;").count(), 1, "{page}");
        assert!(page.contains("Brokers 1, 2") && page.contains("/runbook?page=runbooks"), "{page}");
    }
}
