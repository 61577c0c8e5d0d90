//! `quorate consensus rejoin`: gives up the metadata of a node that was absent from a recovery, and keeps its records.

use quorate_client::terminal::shell::quoted;
use quorate_core::{
    broker::metadata_log::stopped_node::NextGeneration,
    metadata::{generation::Generation, recovery},
};

use super::{
    args::StoppedNodeArgs,
    local_node::{LocalNode, load_config},
    summary,
    survey::Survey,
};
use crate::{backend::selection, process::exit::Failure};

/// Runs the command.
///
/// # Errors
/// If no controller of the node's cluster runs in a later generation. The command can be repeated.
pub(super) fn run(args: &StoppedNodeArgs) -> Result<(), Failure> {
    LocalNode::run(load_config(&args.file, &args.overrides)?, async |mut local| {
        let mut survey = Survey::new(&local, &[]);
        survey.collect().await;
        // Without an active controller, this node may have the last image of the cluster.
        let running = survey.reports().filter(|report| report.controller.is_some());
        let Some(report) = running.max_by_key(|report| (recovery::losses(report), report.number)) else {
            survey.check_complete()?;
            return Err(Failure::new(
                "no node of controller.quorum.voters has an active controller: start the recovered cluster first",
            ));
        };
        let generation = match &report.generation {
            Some(generation) if has_to_rejoin(&local, generation)? => generation.clone(),
            _ => {
                outputln!("Nothing to do: this node has missed no recovery. Start it.");
                return Ok(());
            }
        };
        summary::print_unknown_replicas(&local, &*survey.image(report.node).await?)?;
        let node = local.config.node;
        let lacks_vote = selection::stores_votes(&generation.kind) && !report.voters.contains_key(&node.0);
        local.enter(NextGeneration::Join(&generation)).await?;
        outputln!("This node is in generation {} on {}. Start it.", generation.number, generation.backend);
        if let Some(endpoint) = local.config.voters.get(&node).filter(|_| lacks_vote) {
            outputln!("Then make it a voter: quorate consensus add-voter {node} {}", quoted(endpoint));
        }
        Ok(())
    })
}

fn has_to_rejoin(local: &LocalNode, generation: &Generation) -> Result<bool, Failure> {
    let is_behind =
        recovery::has_to_rejoin(&local.report(), &local.image, generation).map_err(Failure::new)?;
    Ok(is_behind || local.is_record_damaged)
}
