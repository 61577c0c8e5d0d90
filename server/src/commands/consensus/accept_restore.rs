//! `quorate consensus accept-restore`: compares a node with the log in a restored etcd, and adds it to the generation that
//! continues the newest metadata.

use std::collections::BTreeSet;

use quorate_client::terminal::Printer;
use quorate_consensus_etcd::restore::{LogCheck, Restore, RestoreError, StoredState};
use quorate_core::{
    broker::metadata_log::{
        commands::{Acceptance, Plan},
        stopped_node::{self, NextGeneration},
    },
    metadata::{generation, snapshot::Reader},
};
use serde_json::json;

use super::{
    args::StoppedNodeArgs,
    local_node::{LocalNode, configured_log, load_config, print_lease_wait},
    summary,
};
use crate::{
    backend::{self, selection},
    node,
    process::exit::Failure,
};

/// Runs the command for the node of this configuration.
///
/// # Errors
/// If the node is running, no entries were lost, or etcd or a disk fails. The command can be repeated.
pub(crate) fn run(args: &StoppedNodeArgs, out: &mut Printer) -> Result<(), Failure> {
    let config = load_config(args.file.as_deref(), &args.overrides)?;
    // The command connects to no node.
    LocalNode::run_with(config, |config| Ok(node::runtime(config)), async |local| accept(local, out).await)
}

async fn accept(mut local: LocalNode, out: &mut Printer) -> Result<(), Failure> {
    let (restore, stored) = (open_log(&local)?, stored_state(&local));
    out.set(json!({ "origin": null, "own_index": stored.index.0, "remaining_nodes": [], "stray_dirs": [] }));
    summary::begin_json(out);
    let (has_lost_entries, reason) = match restore.check(&stored).await {
        Ok(LogCheck::Replaced(next)) => {
            return adopt_unrecorded(&mut local, &restore, next.generation, out).await;
        }
        Ok(LogCheck::Complete) => (Ok(false), None),
        Ok(LogCheck::EntriesLost(loss)) => (Ok(true), Some(loss.reason)),
        Err(unavailable @ RestoreError::Unavailable(_)) => return Err(Failure::new(unavailable)),
        Err(error) => (Err(error.to_string()), None),
    };
    let (log, id) = (configured_log(&local.config)?, local.runtime.rng.uuid());
    let acceptance = local.node.plan_acceptance(log, has_lost_entries, id).await?;
    local.node.accept(&acceptance, &mut local.dirs, print_lease_wait).await?;
    match acceptance {
        Acceptance::Prepare(plan) => {
            reason
                .iter()
                .for_each(|reason| outputln!("Found: {}.", reason.split(';').next().unwrap_or_default()));
            print_prepared(&local, &plan, out).await?;
        }
        Acceptance::Join(generation) => {
            let origin = generation.loss.as_ref().map(|loss| loss.origin).unwrap_or_default();
            if stored.index > origin {
                outputln!(
                    "This node had metadata up to index {}, but the new generation is in use already: changes after index \
                     {origin} are lost.",
                    stored.index
                );
            }
            print_action("joined", generation.number, out);
            outputln!("This node has adopted generation {}.", generation.number);
        }
        Acceptance::Nothing(number) => {
            print_action("none", number, out);
            outputln!("Nothing to do: this node takes part in generation {number}.");
        }
        _ if generation::losses(local.node.image()) > 0 => {
            print_action("none", stored.generation, out);
            outputln!(
                "Nothing to do: this node is of generation {}, and etcd contains all its metadata.",
                stored.generation
            );
        }
        _ => {
            return Err(Failure::new(format!(
                "nothing to accept: etcd contains all metadata of this node, up to index {}. If another node reports \
                 that its log was rewound or has diverged, run this command on that node first, then here again",
                stored.index
            )));
        }
    }
    Ok(())
}

fn print_action(action: &str, generation: u64, out: &mut Printer) {
    out.set(json!({ "action": action, "generation": generation }));
}

async fn print_prepared(
    local: &LocalNode,
    Plan { generation, origin, .. }: &Plan,
    out: &mut Printer,
) -> Result<(), Failure> {
    let (number, own) = (generation.number, local.node.image().index);
    print_action("prepared", number, out);
    outputln!("Generation {number} continues from index {}: {}.", origin.index, summary::content(origin));
    if own > origin.index {
        outputln!(
            "This node was started after the restore and has metadata up to index {own}: changes made since the restore are \
             lost."
        );
    }
    summary::print_unknown_logs(&local.config, &local.runtime, &[], origin, out).await?;
    outputln!("This node takes part in generation {number}.");
    let has_run = |node| generation.loss.as_ref().is_some_and(|loss| loss.survivors.contains(node));
    let others = origin.brokers.keys().chain(local.config.voters.keys());
    let others: BTreeSet<_> = others.filter(|node| **node != local.config.node && !has_run(node)).collect();
    out.set(
        json!({ "origin": summary::content_json(origin), "remaining_nodes": summary::node_ids(others.iter().copied()) }),
    );
    if others.is_empty() {
        outputln!("It has run on every node. Start all nodes.");
    } else {
        summary::print_list("Before starting any node, run this command also on the nodes", others);
    }
    summary::print_pause();
    Ok(())
}

/// Returns the connection to the node's log. The configuration must select its backend.
fn open_log(local: &LocalNode) -> Result<Restore, Failure> {
    let (name, record) = (&local.config.consensus.name, local.node.generation());
    if let Some(record) = record.filter(|record| record.backend != *name) {
        let remedy = format!("set {}", selection::consensus_line(record));
        return Err(Failure::Config(selection::problem_of(Some(record), &remedy)));
    }
    let registry = backend::etcd_registry(&local.config, &local.config.consensus, name, &local.runtime);
    let Some(registry) = registry.map_err(Failure::Config)? else {
        return Err(Failure::Config(format!(
            "consensus={name}: accept-restore is for consensus=etcd only; this backend keeps the metadata log on the nodes"
        )));
    };
    match local.dirs.first().filter(|dir| record.is_none() && dir.backend() != "etcd") {
        Some(dir) => Err(Failure::Config(format!(
            "the log directories belong to a cluster with consensus={}",
            dir.backend()
        ))),
        None => registry.log(record).map_err(Failure::Config),
    }
}

/// Returns the position of the node's image in its generation; that of an empty log if the image is of another one.
fn stored_state(local: &LocalNode) -> StoredState {
    let (cluster, image) = (local.dirs.iter().find_map(|dir| dir.cluster), local.node.image());
    // An interrupted run may have updated some of the log directories to the next generation: continue with the others.
    let oldest = local.dirs.iter().map(|dir| dir.generation).min().unwrap_or(1);
    let generation = local.node.generation().map_or(oldest, |record| record.number);
    let is_current = image.bootstrap.is_some_and(|bootstrap| bootstrap.generation == generation);
    let (index, chain) = if is_current { (image.index, image.chain) } else { Default::default() };
    StoredState { node: local.config.node, cluster, generation, index, chain }
}

/// Joins a generation without a record, which the command of release 0.2.0 or earlier has begun while this node was down.
async fn adopt_unrecorded(
    local: &mut LocalNode,
    restore: &Restore,
    number: u64,
    out: &mut Printer,
) -> Result<(), Failure> {
    let mut reader = Reader::new();
    let read = restore.read_snapshot(number, |chunk| reader.push(chunk).map_err(|error| error.to_string()));
    read.await.map_err(Failure::new)?;
    let image = reader.finish().map_err(Failure::new)?;
    let bootstrap = image.bootstrap.filter(|bootstrap| bootstrap.generation == number);
    let bootstrap = bootstrap.ok_or_else(|| Failure::new("the snapshot in etcd is of another generation"))?;
    let LocalNode { config, runtime, dirs, .. } = local;
    for path in
        stopped_node::rename_strays(runtime, &config.log_dirs, config.node, &image).map_err(Failure::new)?
    {
        out.push("stray_dirs", path.display().to_string().into());
        outputln!(
            "Moved {} out of use: the metadata does not assign its partition to this node.",
            path.display()
        );
    }
    let entered = stopped_node::enter_generation(
        runtime,
        &config.metadata_dir,
        dirs,
        NextGeneration::Restored(bootstrap),
    );
    entered.await.map_err(Failure::new)?;
    print_action("joined", number, out);
    outputln!("This node has adopted generation {number}.");
    Ok(())
}
