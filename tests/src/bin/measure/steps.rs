//! Selects and runs the steps of the command line.

use std::error::Error;

use crate::{
    STEPS, built_in_client,
    comparison::{self, workloads},
    machine,
    options::Options,
    report::{Report, tables},
    soak, tiered,
};

pub(crate) fn run(args: impl Iterator<Item = String>) -> Result<(), Box<dyn Error>> {
    let mut names =
        vec!["quick", "render", "soak", "details", workloads::QUEUES, built_in_client::STEP, tiered::STEP];
    names.extend(workloads::all().iter().map(|workload| workload.step).chain(STEPS.map(|(name, _)| name)));
    names.sort_unstable();
    names.dedup();
    let options = Options::parse(args, &names)?;
    let mut report =
        Report::open(options.is_smoke).map_err(|error| format!("cannot read results.json: {error}"))?;
    if !options.is_smoke && options.steps != ["render"] {
        machine::check_on_disk(&std::env::temp_dir())?;
        // Two builds suffer equally from a busy machine, and their figures are not published.
        if options.baseline.is_none() {
            machine::check_idle()?;
        }
    }
    machine::raise_open_files();
    let mut saved = Ok(());
    let compared = comparison::run(&options, |workload, measurement| {
        print!("{}", tables::comparison(&[(workload, &measurement)]));
        if options.baseline.is_none() {
            report.workloads.insert(workload.title.clone(), measurement);
            // After an error, the next row saves this one again.
            saved = report.save();
        }
    });
    saved.map_err(|error| format!("cannot save the results: {error}"))?;
    let is_full_run = options.steps.is_empty() && options.time.is_none() && !options.is_smoke;
    if options.has(built_in_client::STEP) || is_full_run {
        let comparison = report.built_in_client.insert(built_in_client::run(&options));
        print!("{}", tables::built_in_client(comparison));
        report.save()?;
    }
    if options.has(tiered::STEP) {
        report.tiered = tiered::run(options.is_smoke);
        report.save()?;
    }
    for (name, step) in STEPS {
        if options.has(name)
            || options.has("details")
            || (is_full_run && ["console", "schemas", "migration", "cut-over"].contains(&name))
        {
            step();
        }
    }
    if options.has("render") {
        report.save()?;
    }
    if options.has("soak") {
        let soak = soak::run(&options);
        print!("{}", tables::soak(&soak));
        let verdict = report.soak.insert(soak).verdict();
        report.save()?;
        verdict?;
    }
    Ok(compared?)
}
