//! `quorate consensus recover`: prints the plan, and prepares its generation.

use quorate_client::terminal::Printer;
use quorate_core::metadata::{
    Image,
    recovery::NewLog,
    report::{Description, NodeReport},
};
use serde_json::json;

use super::{
    args::RecoverArgs,
    local_node::{LocalNode, check_controller, configured_log, load_config},
    summary,
};
use crate::process::exit::Failure;

/// Runs the command.
///
/// # Errors
/// If the log is not lost, no node has an image, or the operator declines. The command can be repeated.
pub(super) fn run(args: &RecoverArgs, out: &mut Printer) -> Result<(), Failure> {
    out.set(json!({ "dry_run": args.loss.dry_run, "prepared": false, "survivors": [] }));
    summary::begin_json(out);
    let config = load_config(args.node.file.as_deref(), &args.node.overrides)?;
    check_controller(&config)?;
    let log = configured_log(&config)?;
    LocalNode::run(config, async |local| {
        let id = local.runtime.rng.uuid();
        let new_plan = || local.node.plan_recovery(&log, &args.loss.without, &args.brokers, id);
        let plan = new_plan().await?;
        local.check_backend(&plan.generation)?;
        plan.nodes.iter().for_each(|node| print_node(node, out));
        summary::print_plan(&plan.generation, &plan.origin, out)?;
        if looks_new(&plan.origin, &log) {
            out.push("warnings", LOOKS_NEW.into());
            out.text(&format!("\nWarning: {LOOKS_NEW}.\n"));
        }
        summary::print_unknown_logs(&local.config, &local.runtime, &plan.remotes, &plan.origin, out).await?;
        if args.loss.dry_run {
            outputln!("Dry run: nothing was changed.");
            return Ok(());
        }
        summary::confirm(&args.loss)?;
        if !args.loss.yes && new_plan().await?.generation != plan.generation {
            return Err(Failure::new("a node has started, stopped or changed meanwhile: repeat the command"));
        }
        local.prepare(&plan).await?;
        out.set(json!({ "prepared": true }));
        outputln!(
            "Generation {} is prepared. Start this node: the running nodes follow.",
            plan.generation.number
        );
        summary::print_pause();
        Ok(())
    })
}

const LOOKS_NEW: &str = "this recovers no topics. Controllers that have started on empty disks without --recovery have the \
    metadata of a new cluster: stop those, empty their directories again, and name a surviving broker with --broker HOST:PORT";

/// Whether emptied controllers may have bootstrapped `image`. No surviving broker can register with such a cluster.
fn looks_new(image: &Image, log: &NewLog) -> bool {
    image.bootstrap.is_some_and(|bootstrap| bootstrap.generation == 1)
        && image.topics.is_empty()
        && image.brokers.keys().all(|broker| log.controllers.contains_key(broker))
}

fn print_node(Description { report, holdings, .. }: &Description, out: &mut Printer) {
    let has_image = report.image_generation > 0;
    let fields = json!({
        "node": report.node,
        "generation": has_image.then_some(report.image_generation),
        "index": has_image.then_some(report.index),
        "lacks_records": holdings.lacks_records,
    });
    out.push("survivors", fields);
    let records = if holdings.lacks_records { "no records, " } else { "" };
    match report {
        NodeReport { node, image_generation: 0, .. } => outputln!("Node {node}: no metadata"),
        NodeReport { node, image_generation, index, .. } => {
            outputln!("Node {node}: {records}metadata of generation {image_generation} up to index {index}");
        }
    }
}
