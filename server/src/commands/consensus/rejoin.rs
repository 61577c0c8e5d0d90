//! `quorate consensus rejoin`: returns a node to its cluster, and prints the metadata that it gives up.

use quorate_client::terminal::{Printer, shell::quoted};
use quorate_core::broker::metadata_log::commands::Rejoin;
use serde_json::json;

use super::{
    args::StoppedNodeArgs,
    local_node::{LocalNode, load_config},
    lost_changes, summary,
};
use crate::process::exit::Failure;

/// Runs the command.
///
/// # Errors
/// If no controller of the node's cluster is active. The command can be repeated.
pub(super) fn run(args: &StoppedNodeArgs, out: &mut Printer) -> Result<(), Failure> {
    LocalNode::run(load_config(args.file.as_deref(), &args.overrides)?, async |mut local| {
        let plan = local.node.plan_rejoin().await?;
        out.set(json!({ "generation": null, "backend": null, "lacks_votes": false, "lost_changes": [] }));
        summary::begin_json(out);
        if let Rejoin::Join { generation, image, .. } = &plan
            && image.bootstrap.is_some()
        {
            lost_changes::print(local.node.image(), generation, image, out);
            summary::print_unknown_logs(&local.config, &local.runtime, &[], image, out).await?;
        }
        local.node.rejoin(&plan, &mut local.dirs).await?;
        match plan {
            Rejoin::Join { generation, lacks_vote, .. } => {
                out.set(json!({
                    "action": "joined", "generation": generation.number, "backend": generation.backend, "lacks_votes": lacks_vote,
                }));
                outputln!(
                    "This node is in generation {} on {}. Start it.",
                    generation.number,
                    generation.backend
                );
                let node = local.config.node;
                if let Some(endpoint) = local.config.voters.get(&node).filter(|_| lacks_vote) {
                    outputln!(
                        "Then make it a voter: quorate consensus add-voter {node} {}",
                        quoted(endpoint)
                    );
                }
            }
            Rejoin::Abandon(number) => {
                out.set(json!({ "action": "abandoned", "generation": number }));
                outputln!(
                    "The cluster runs without generation {number}, which was prepared on this node and is now abandoned. Start \
                 this node."
                );
            }
            _ => {
                out.set(json!({ "action": "none" }));
                outputln!("Nothing to do: this node has missed no recovery. Start it.");
            }
        }
        Ok(())
    })
}
