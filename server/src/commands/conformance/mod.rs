//! `quorate conformance`: runs the conformance suite on a consensus backend, with a process for each node.

mod node;

use std::{
    collections::BTreeMap,
    fs,
    io::{IsTerminal as _, Write as _},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use quorate_client::terminal::plural::plural;
use quorate_conformance::{
    Backend, CASES, NotPassed,
    process::{ProcessBackend, ProcessConfig, Program, Violations},
    report::SuiteReport,
    runner::{CaseReport, CaseRun, Selection, run_all},
};
use quorate_consensus::runtime::{Clock, Rng};

use super::args::ConformanceArgs;
use crate::process::exit::Failure;

pub(crate) use node::run as run_node;

/// Cases in parallel for each core. They mostly wait.
const CASES_PER_CORE: usize = 3;
const CASES_AT_ONCE_MAX: usize = 12;

/// Runs the cases and prints the report.
///
/// # Errors
/// [`Failure::Usage`] if no case is selected; [`Failure::Failed`] if a case failed.
pub(crate) fn run(args: &ConformanceArgs) -> Result<(), Failure> {
    if args.list {
        list();
        return Ok(());
    }
    let target = Target::of(args)?;
    let runs = selection(args)?.runs();
    if runs.is_empty() {
        return Err(Failure::Usage("no case matches --case and --nodes; see --list".to_owned()));
    }
    let work_dir = WorkDir::create(args.keep.as_deref())?;
    let seed = args.seed.unwrap_or_else(|| Rng::system().below(1 << 32));
    let clock = Clock::system();
    let started = clock.now();
    let backend = |run: CaseRun| -> Box<dyn Backend> {
        Box::new(ProcessBackend {
            name: target.name,
            program: target.program.clone(),
            is_library: args.plugin.is_some(),
            config: target.config.clone(),
            folder: work_dir.of(run.case.name, run.nodes),
            thorough: args.full,
            seed,
            violations: Violations::default(),
        })
    };
    let progress = Progress::new(runs.len());
    let report_progress = |case_report: &CaseReport| {
        if !matches!(case_report.result, Err(NotPassed::Failed(_))) {
            // Leftovers are in a temporary directory.
            let _ = fs::remove_dir_all(work_dir.of(case_report.name, case_report.nodes));
        }
        progress.report(case_report);
    };
    let case_reports = run_all(runs, parallel(args), &backend, &report_progress);
    progress.clear();
    let took = clock.now().since(started);
    let command_line = target.command_line(args);
    let report =
        SuiteReport { backend: target.title, full: args.full, seed, took, case_reports, command_line };
    finish(args, &report, work_dir)
}

fn parallel(args: &ConformanceArgs) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    args.parallel.unwrap_or((cores * CASES_PER_CORE).min(CASES_AT_ONCE_MAX))
}

fn finish(args: &ConformanceArgs, report: &SuiteReport, work_dir: WorkDir) -> Result<(), Failure> {
    quorate_client::terminal::output::write_unescaped(report.text(std::io::stdout().is_terminal()));
    let json = args.json.iter().map(|path| (path, format!("{:#}\n", report.json())));
    for (path, text) in json.chain(args.junit.iter().map(|path| (path, report.junit()))) {
        fs::write(path, text).map_err(|error| Failure::Failed(format!("{}: {error}", path.display())))?;
    }
    match report.counts().failed {
        0 => {
            work_dir.remove();
            Ok(())
        }
        failed => Err(Failure::Failed(format!(
            "{} failed; the data and logs of their nodes are in {}",
            plural(failed, "case"),
            work_dir.0.display()
        ))),
    }
}

fn list() {
    let present = CASES.iter().map(|case| (case, case.name, case.rule.to_owned()));
    let former = CASES
        .iter()
        .filter_map(|case| Some((case, case.former_name()?, format!("Former name of {}.", case.name))));
    for (case, name, description) in present.chain(former) {
        let sizes: Vec<String> = case.nodes.iter().map(ToString::to_string).collect();
        let full = if case.short.is_empty() { " (--full)" } else { "" };
        outputln!("{:<12} {:<62} {}{full}", case.group, name, sizes.join(","));
        outputln!("{:<12} {}", "", description);
    }
}

fn selection(args: &ConformanceArgs) -> Result<Selection, Failure> {
    let known = |name: &&String| CASES.iter().any(|case| case.has_name(name) || case.group == **name);
    if let Some(name) = args.cases.iter().find(|name| !known(name)) {
        return Err(Failure::Usage(format!("--case {name}: unknown case or group; see --list")));
    }
    Ok(Selection { nodes: args.nodes.clone(), full: args.full, named: args.cases.clone() })
}

/// The backend under test.
struct Target {
    /// The name for the report.
    title: String,
    name: &'static str,
    program: Program,
    config: Arc<ProcessConfig>,
    /// The command line options that select it.
    option: String,
}

impl Target {
    fn of(args: &ConformanceArgs) -> Result<Self, Failure> {
        let usage = |error: &dyn std::fmt::Display| Failure::Usage(error.to_string());
        let given =
            args.config.as_deref().map(ProcessConfig::read).transpose().map_err(|error| usage(&error))?;
        let given = given.unwrap_or_default();
        let program = std::env::current_exe().map_err(Failure::new)?;
        let mut arguments = vec!["conformance-node".into()];
        let (title, name, option, config) = match (&args.consensus, &args.plugin) {
            (Some(name), _) => {
                let (known, defaults) = node::built_in(name).map_err(|error| usage(&error))?;
                arguments.extend(["--consensus".into(), name.into()]);
                (name.clone(), known, format!("--consensus {name}"), merged(defaults, given))
            }
            (None, Some(path)) => {
                // Plugins are loaded by absolute path.
                let path = std::path::absolute(path).map_err(|error| usage(&error))?;
                let (title, config) = node::library(&path, given).map_err(|error| usage(&error))?;
                arguments.extend(["--plugin".into(), path.clone().into()]);
                (title, "plugin", format!("--plugin {}", path.display()), config)
            }
            (None, None) => {
                return Err(Failure::Usage("missing --plugin or --consensus".to_owned()));
            }
        };
        config.check().map_err(|error| usage(&error))?;
        let program = Program { path: program, arguments };
        Ok(Self { title, name, program, config: Arc::new(config), option })
    }

    /// The command line to repeat the run.
    fn command_line(&self, args: &ConformanceArgs) -> String {
        let config =
            args.config.as_ref().map_or_else(String::new, |path| format!(" --config {}", path.display()));
        let full = if args.full { " --full" } else { "" };
        format!("quorate conformance {}{config}{full}", self.option)
    }
}

/// Merges the default configuration of a backend with a given one, which has precedence.
fn merged(defaults: ProcessConfig, given: ProcessConfig) -> ProcessConfig {
    let all = |defaults: BTreeMap<String, String>, given: BTreeMap<String, String>| {
        defaults.into_iter().chain(given).collect()
    };
    let plain = ProcessConfig::default();
    ProcessConfig {
        options: all(defaults.options, given.options),
        bad_options: all(defaults.bad_options, given.bad_options),
        external: given.external.or(defaults.external),
        lacks: all(defaults.lacks, given.lacks),
        short_tail: given.short_tail || defaults.short_tail,
        quiet_ms: if given.quiet_ms == plain.quiet_ms { defaults.quiet_ms } else { given.quiet_ms },
        timeout_ms: if given.timeout_ms == plain.timeout_ms { defaults.timeout_ms } else { given.timeout_ms },
        log_files: if given.log_files.is_empty() { defaults.log_files } else { given.log_files },
    }
}

/// The directory of the nodes' data and logs.
struct WorkDir(PathBuf);

impl WorkDir {
    fn create(parent: Option<&Path>) -> Result<Self, Failure> {
        let number = Rng::system().next_u64();
        let path = parent.map_or_else(std::env::temp_dir, Path::to_owned);
        let path = path.join(format!("quorate-conformance-{number:016x}"));
        let made = fs::create_dir_all(&path).and_then(|()| path.canonicalize());
        made.map(Self).map_err(|error| Failure::Failed(format!("{}: {error}", path.display())))
    }

    fn of(&self, case: &str, nodes: usize) -> PathBuf {
        self.0.join(format!("{case}-{nodes}"))
    }

    fn remove(self) {
        // It is temporary.
        let _ = fs::remove_dir_all(self.0);
    }
}

/// Prints failures at once, and on a terminal a progress line.
struct Progress {
    terminal: bool,
    total: usize,
    done: AtomicUsize,
}

impl Progress {
    fn new(total: usize) -> Self {
        Self { terminal: std::io::stderr().is_terminal(), total, done: AtomicUsize::new(0) }
    }

    fn report(&self, case_report: &CaseReport) {
        let done = self.done.fetch_add(1, Ordering::Relaxed) + 1;
        let mut stderr = std::io::stderr().lock();
        // Errors of writing to standard error are ignored.
        if let Err(NotPassed::Failed(reason)) = &case_report.result {
            let clear = if self.terminal { "\r\x1b[K" } else { "" };
            let _ = writeln!(
                stderr,
                "{clear}failed: {} on a cluster of {}: {reason}",
                case_report.name, case_report.nodes
            );
        }
        if self.terminal {
            let _ = write!(stderr, "\r\x1b[K{done} of {}: {}", self.total, case_report.name);
            let _ = stderr.flush();
        }
    }

    fn clear(&self) {
        if self.terminal {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}
