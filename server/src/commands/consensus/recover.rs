//! `quorate consensus recover`: continues the newest metadata image of the surviving nodes in a new generation.
//!
//! The command changes only the stopped controller on which it runs. The other survivors discover the generation when that
//! node starts.

use std::{iter, sync::Arc};

use quorate_consensus::runtime::NodeListener;
use quorate_core::{
    broker::metadata_log::stopped_node::NextGeneration,
    metadata::{
        Image,
        generation::Generation,
        recovery::{self, NewLog},
        report::NodeReport,
    },
};
use uuid::Uuid;

use super::{
    args::RecoverArgs,
    local_node::{LocalNode, configured_log, load_config},
    summary,
    survey::Survey,
};
use crate::{backend::selection, process::exit::Failure};

struct Plan {
    reports: Vec<NodeReport>,
    image: Arc<Image>,
    generation: Generation,
}

/// Runs the command.
///
/// # Errors
/// If the log is not lost, no node has an image, or the operator declines. The command can be repeated.
pub(super) fn run(args: &RecoverArgs) -> Result<(), Failure> {
    let config = load_config(&args.node.file, &args.node.overrides)?;
    let log = configured_log(&config)?;
    LocalNode::run(config, async |mut local| {
        let id = local.runtime.rng.uuid();
        let Plan { reports, image, generation } = plan(&local, args, &log, id).await?;
        local.check_backend(&generation)?;
        reports.iter().for_each(print_report);
        summary::print_plan(&generation, &image)?;
        summary::print_unknown_replicas(&local, &image)?;
        if args.loss.dry_run {
            outputln!("Dry run: nothing was changed.");
            return Ok(());
        }
        summary::confirm(&args.loss)?;
        if !args.loss.yes && plan(&local, args, &log, id).await?.generation != generation {
            return Err(Failure::new("a node has started, stopped or changed meanwhile: repeat the command"));
        }
        local.enter(NextGeneration::Begin(&generation, &image)).await?;
        outputln!("This node is in generation {}. Start it: the running nodes follow.", generation.number);
        Ok(())
    })
}

async fn plan(local: &LocalNode, args: &RecoverArgs, log: &NewLog, id: Uuid) -> Result<Plan, Failure> {
    let mut survey = Survey::new(local, &args.loss.without);
    survey.collect().await;
    for endpoint in &args.brokers {
        survey.add(None, NodeListener::InterBroker, endpoint.clone());
    }
    let mut image = local.image.clone();
    // A newer image may have further brokers, and one of them an even newer image.
    let reports = loop {
        survey.wait_for_detection().await;
        let reports: Vec<NodeReport> = iter::once(local.report()).chain(survey.reports().cloned()).collect();
        if let Some(newest) = recovery::newest(&reports).filter(|newest| newest.index > image.index.0) {
            image = survey.image(newest.node).await?;
        }
        survey.add_brokers(&image);
        if !survey.collect().await {
            break reports;
        }
    };
    if selection::stores_votes(local.backend_kind()) {
        recovery::check_no_majority(&reports).map_err(Failure::new)?;
    }
    survey.check_complete()?;
    if image.bootstrap.is_none() {
        return Err(Failure::new(
            "no node that responds has metadata: start the surviving nodes with 'quorate server --recovery FILE', name a \
             surviving broker with --broker HOST:PORT, or use 'quorate consensus restore'",
        ));
    }
    let log = NewLog { controllers: survey.controllers, ..log.clone() };
    let generation = recovery::plan_recovery(&reports, &image, log, id).map_err(Failure::new)?;
    #[cfg(feature = "etcd")]
    super::etcd_log::check_lost(local, &image).await?;
    Ok(Plan { reports, image, generation })
}

fn print_report(report: &NodeReport) {
    match report {
        NodeReport { node, image_generation: 0, .. } => outputln!("Node {node}: no metadata"),
        NodeReport { node, image_generation, index, .. } => {
            outputln!("Node {node}: metadata of generation {image_generation} up to index {index}");
        }
    }
}
