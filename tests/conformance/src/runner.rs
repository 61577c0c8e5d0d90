//! Runs cases in parallel, each on a thread and a runtime of its own.

use std::{
    collections::{BTreeSet, VecDeque},
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use quorate_consensus::runtime::Clock;
use tokio::runtime::Runtime;

use crate::{
    Backend, CASES, Capability, Case, CaseResult, NotPassed, Scenario, SwitchScenario, TestCluster, run_case,
};

/// Selects cases and cluster sizes.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The cluster sizes; all if empty.
    pub nodes: Vec<usize>,
    /// Selects the full list instead of the short one.
    pub full: bool,
    /// The names of cases and groups; all if empty. A named case runs on all of its cluster sizes.
    pub named: Vec<String>,
}

/// A case on a cluster of `nodes` nodes.
#[derive(Clone, Copy)]
pub struct CaseRun {
    pub case: &'static Case,
    pub nodes: usize,
}

/// The result of a [`CaseRun`].
#[derive(Clone, Debug)]
pub struct CaseReport {
    /// The module of the case.
    pub group: &'static str,
    pub name: &'static str,
    pub nodes: usize,
    pub result: CaseResult,
    /// The capabilities that the case has required.
    pub used_capabilities: Vec<Capability>,
    pub took: Duration,
}

impl Selection {
    /// The selected runs, in the order of the list.
    #[must_use]
    pub fn runs(&self) -> Vec<CaseRun> {
        let named = |case: &&Case| {
            self.named.is_empty() || self.named.iter().any(|name| case.has_name(name) || case.group == name)
        };
        let sized = |nodes: &usize| self.nodes.is_empty() || self.nodes.contains(nodes);
        let listed = |case: &'static Case| {
            let all = self.full || self.named.iter().any(|name| case.has_name(name));
            let sizes = if all { case.nodes } else { case.short };
            sizes.iter().copied().filter(sized).map(move |nodes| CaseRun { case, nodes })
        };
        CASES.iter().filter(named).flat_map(listed).collect()
    }
}

/// Runs all cases, `parallel` at a time and the heavy ones one by one, and calls `progress` after each. The
/// reports are in the order of the runs.
pub fn run_all(
    runs: Vec<CaseRun>,
    parallel: usize,
    backend: &(dyn Fn(CaseRun) -> Box<dyn Backend> + Sync),
    progress: &(dyn Fn(&CaseReport) + Sync),
) -> Vec<CaseReport> {
    let (heavy, light): (Vec<_>, Vec<_>) = runs.into_iter().enumerate().partition(|(_, run)| run.case.heavy);
    let case_reports = Arc::new(Mutex::new(Vec::new()));
    for (runs, parallel) in [(light, parallel.max(1)), (heavy, 1)] {
        let queue = Mutex::new(VecDeque::from(runs));
        std::thread::scope(|scope| {
            for _ in 0..parallel {
                scope.spawn(|| {
                    while let Some((place, run)) = next(&queue) {
                        let case_report = run_one(run, backend);
                        progress(&case_report);
                        case_reports.lock().push((place, case_report));
                    }
                });
            }
        });
    }
    let mut case_reports = std::mem::take(&mut *case_reports.lock());
    case_reports.sort_by_key(|(place, _)| *place);
    case_reports.into_iter().map(|(_, case_report)| case_report).collect()
}

/// Takes the next run, and releases the lock before it starts.
fn next(queue: &Mutex<VecDeque<(usize, CaseRun)>>) -> Option<(usize, CaseRun)> {
    queue.lock().pop_front()
}

fn run_one(run: CaseRun, backend: &(dyn Fn(CaseRun) -> Box<dyn Backend> + Sync)) -> CaseReport {
    let clock = Clock::system();
    let started = clock.now();
    let used_capabilities = Mutex::default();
    let result = catch_unwind(AssertUnwindSafe(|| {
        let backend = CapabilityRecorder { backend: backend(run), used_capabilities: &used_capabilities };
        run_case(run.case, &backend, run.nodes)
    }));
    let result = result.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no reason is given");
        Err(NotPassed::Failed(format!("panicked: {text}")))
    });
    let took = clock.now().since(started);
    let used_capabilities = used_capabilities.into_inner().into_iter().collect();
    CaseReport {
        group: run.case.group,
        name: run.case.name,
        nodes: run.nodes,
        result,
        used_capabilities,
        took,
    }
}

/// A backend that records which of its capabilities a case requires.
struct CapabilityRecorder<'a> {
    backend: Box<dyn Backend>,
    used_capabilities: &'a Mutex<BTreeSet<Capability>>,
}

#[async_trait]
impl Backend for CapabilityRecorder<'_> {
    fn name(&self) -> String {
        self.backend.name()
    }

    fn is_simulated(&self) -> bool {
        self.backend.is_simulated()
    }

    fn runtime(&self) -> io::Result<Runtime> {
        self.backend.runtime()
    }

    fn thorough(&self) -> bool {
        self.backend.thorough()
    }

    fn seed(&self) -> u64 {
        self.backend.seed()
    }

    fn supports(&self, capability: Capability) -> Result<(), String> {
        self.backend.supports(capability)?;
        self.used_capabilities.lock().insert(capability);
        Ok(())
    }

    async fn test_cluster(&self, nodes: usize) -> Box<dyn TestCluster> {
        self.backend.test_cluster(nodes).await
    }

    async fn run_in_shared_process(&self, scenario: Scenario, nodes: usize) -> CaseResult {
        self.backend.run_in_shared_process(scenario, nodes).await
    }

    async fn run_switch_scenario(&self, scenario: SwitchScenario, nodes: usize) -> CaseResult {
        self.backend.run_switch_scenario(scenario, nodes).await
    }

    fn violations(&self) -> Vec<String> {
        self.backend.violations()
    }
}
