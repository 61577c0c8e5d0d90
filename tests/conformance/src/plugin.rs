//! Effects of a shared library on the process that has loaded it. Each scenario runs in a child process that has
//! all nodes of the cluster.

use std::{collections::BTreeSet, fs, path::PathBuf};

use quorate_consensus::{NodeId, StartError};
use serde::{Deserialize, Serialize};

use super::{
    Backend, CaseResult, NotPassed,
    cluster::{Cluster, construct},
    ensure, lifecycle, log,
    process::SharedProcess,
    switch,
};

/// A scenario for all nodes of a cluster in one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scenario {
    /// The nodes are destroyed without a shutdown, and restart.
    Crash,
    /// The nodes are shut down and destroyed.
    End,
    /// The nodes elect leaders and commit.
    Work,
    /// The options of the nodes hold texts that are hard to parse.
    AnyText,
}

/// Like [`Scenario`], for the use of a library in a switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SwitchScenario {
    /// The nodes of two logs run side by side, and those of one end.
    TwoLogs,
    /// The nodes end, and must have closed their descriptors.
    Release,
}

/// A scenario as the child process receives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum AnyScenario {
    Basic(Scenario),
    Switch(SwitchScenario),
}

pub(super) async fn destroy_without_shutdown_is_a_crash(backend: &dyn Backend, nodes: usize) -> CaseResult {
    backend.run_in_shared_process(Scenario::Crash, nodes).await
}

pub(super) async fn process_survives_the_end_of_its_nodes(backend: &dyn Backend, nodes: usize) -> CaseResult {
    backend.run_in_shared_process(Scenario::End, nodes).await
}

pub(super) async fn nodes_share_a_process(backend: &dyn Backend, nodes: usize) -> CaseResult {
    backend.run_in_shared_process(Scenario::Work, nodes).await
}

pub(super) async fn options_hold_any_text(backend: &dyn Backend, nodes: usize) -> CaseResult {
    backend.run_in_shared_process(Scenario::AnyText, nodes).await
}

pub(super) async fn two_logs_share_a_process(backend: &dyn Backend, nodes: usize) -> CaseResult {
    backend.run_switch_scenario(SwitchScenario::TwoLogs, nodes).await
}

pub(super) async fn ended_node_releases_its_files_and_ports(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    backend.run_switch_scenario(SwitchScenario::Release, nodes).await
}

impl AnyScenario {
    /// Runs the scenario in this process.
    pub(super) async fn run(self, backend: &SharedProcess, nodes: usize) -> CaseResult {
        match self {
            // Dropping the handle of a running node destroys it.
            Self::Basic(Scenario::Crash) => {
                lifecycle::drop_without_shutdown_is_a_crash_and_recovers(backend, nodes).await
            }
            Self::Basic(Scenario::End) => end(backend, nodes).await,
            Self::Basic(Scenario::Work) => {
                log::committed_is_dense_ordered_identical_everywhere(backend, nodes).await
            }
            Self::Basic(Scenario::AnyText) => any_text(backend, nodes).await,
            Self::Switch(SwitchScenario::TwoLogs) => {
                switch::two_logs_run_and_end_independently(backend, nodes).await
            }
            Self::Switch(SwitchScenario::Release) => release(backend, nodes).await,
        }
    }
}

/// Starts a cluster, commits an entry, and ends all nodes.
async fn ended_cluster(backend: &SharedProcess, nodes: usize) -> Result<Cluster, NotPassed> {
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("entry").await?;
    for node in cluster.running_nodes() {
        cluster.shut_down(node).await;
    }
    Ok(cluster)
}

async fn end(backend: &SharedProcess, nodes: usize) -> CaseResult {
    let cluster = ended_cluster(backend, nodes).await?;
    // Leaves time for threads that outlive their node.
    cluster.clock.sleep(cluster.nodes.quiet_period()).await;
    Ok(())
}

async fn release(backend: &SharedProcess, nodes: usize) -> CaseResult {
    // A library may keep descriptors that it opens once for the process.
    ended_cluster(backend, nodes).await?;
    let before = open_files()?;
    let cluster = ended_cluster(backend, nodes).await?;
    let closed = || open_files().ok().filter(|open| open.is_subset(&before));
    let closed = cluster.wait(cluster.nodes.quiet_period(), closed).await;
    ensure!(closed.is_some(), "still open after shutdown and destroy: {:?}", &open_files()? - &before);
    Ok(())
}

/// The files and sockets that this process has open.
fn open_files() -> Result<BTreeSet<PathBuf>, NotPassed> {
    let unlisted = |error| NotPassed::Skipped(format!("plugin: cannot list /proc/self/fd: {error}"));
    let descriptors = fs::read_dir("/proc/self/fd").map_err(unlisted)?;
    Ok(descriptors.filter_map(|descriptor| fs::read_link(descriptor.ok()?.path()).ok()).collect())
}

/// Texts that break a careless JSON parser.
const TEXTS: [&str; 6] = [
    "",
    " leading and trailing blanks ",
    r#"{"quoted": 'so', \back\slashed, // and open"#,
    "line\nfeed\r\ttab \u{1} \u{1f} \u{7f}",
    "a zero\0in the middle",
    "Gr\u{fc}\u{df}e, \u{4e16}\u{754c} \u{1f980} \u{2028}",
];
/// An option that no library defines.
const UNKNOWN: &str = "conformance.text";

async fn any_text(backend: &SharedProcess, nodes: usize) -> CaseResult {
    let mut taken = backend.clone();
    let known = backend.options();
    for option in known.iter().map(String::as_str).chain([UNKNOWN]) {
        for (number, text) in TEXTS.into_iter().enumerate() {
            let mut cluster = Cluster::new(&backend.with_option(option, text), nodes).await;
            match construct(cluster.nodes.constructor(NodeId(1)))?.0 {
                Ok(_) if option == UNKNOWN => taken = taken.with_option(&format!("{UNKNOWN}.{number}"), text),
                // The host adds a reason where the library gives none.
                Ok(_) | Err(StartError::Config(_)) => {}
                Err(error) => {
                    let reason = format!("{option}={text:?} is rejected with: {error}");
                    return Err(NotPassed::Failed(reason));
                }
            }
        }
    }
    // A library that accepts an unknown option must ignore it.
    let mut cluster = Cluster::started(&taken, nodes).await?;
    cluster.commit("entry").await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Authors of backends have such matches, so [`Scenario`] cannot gain a variant.
    fn released_name(scenario: Scenario) -> &'static str {
        match scenario {
            Scenario::Crash => "Crash",
            Scenario::End => "End",
            Scenario::Work => "Work",
            Scenario::AnyText => "AnyText",
        }
    }

    #[test]
    fn a_scenario_reaches_the_child_process_by_its_name() {
        for (scenario, name) in [
            (AnyScenario::Basic(Scenario::End), released_name(Scenario::End)),
            (AnyScenario::Switch(SwitchScenario::Release), "Release"),
        ] {
            assert_eq!(serde_json::to_value(scenario).unwrap(), name);
            assert_eq!(serde_json::from_value::<AnyScenario>(name.into()).unwrap(), scenario);
        }
    }
}
