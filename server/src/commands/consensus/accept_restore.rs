//! `quorate consensus accept-restore`: recovers the metadata log after etcd was restored from an old backup.
//!
//! The metadata image on a node is more recent than the restored log, and becomes the first snapshot of the log's next
//! generation. The command runs on every node, one after the other. The first run writes its image to etcd. A later run on a
//! node with a more recent image replaces it, unless a node was started with the new generation already. Any other run
//! adopts the image in etcd.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream};
use quorate_consensus::{LogIndex, Snapshot, runtime::Moment};
use quorate_consensus_etcd::restore::{
    EntriesLost, Generation, LogCheck, Restore, RestoreError, StoredState,
};
use quorate_core::{
    broker::metadata_log::stopped_node::{self, NextGeneration},
    metadata::{
        Image, restore,
        snapshot::{self, Chunks, Reader},
    },
};

use super::{
    args::StoppedNodeArgs,
    etcd_log,
    local_node::{LocalNode, load_config},
};
use crate::{config::ServerConfig, node, process::exit::Failure};

/// Longer than the longest lease, one minute. A node that is registered after this time is running.
const LEASE_TIMEOUT: Duration = Duration::from_secs(65);
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Runs the command for the node of this configuration.
///
/// # Errors
/// If the node is running, no entries were lost, or etcd or a disk fails. The command can be repeated.
pub(crate) fn run(args: &StoppedNodeArgs) -> Result<(), Failure> {
    let config = load_config(&args.file, &args.overrides)?;
    // The command connects to no node.
    LocalNode::run_with(
        config,
        |config| Ok(node::runtime(config)),
        async |local| {
            let restore = etcd_log::open(&local, local.generation.as_ref())?;
            let stored = etcd_log::stored_state(&local, &local.image);
            Acceptance { local, restore, stored }.run().await
        },
    )
}

struct Acceptance {
    local: LocalNode,
    restore: Restore,
    stored: StoredState,
}

impl Acceptance {
    async fn run(mut self) -> Result<(), Failure> {
        let deadline = self.local.runtime.clock.now().plus(LEASE_TIMEOUT);
        let mut is_reported = false;
        loop {
            match self.restore.check(&self.stored).await.map_err(failed)? {
                LogCheck::Complete => return self.nothing_to_accept(),
                LogCheck::Replaced(started) => return self.adopt(&started).await,
                LogCheck::EntriesLost(loss) if loss.registered.is_empty() => {
                    self.begin_generation(&loss).await?
                }
                LogCheck::EntriesLost(loss) => {
                    self.wait_for_leases(&loss, deadline, &mut is_reported)?;
                    self.local.runtime.clock.sleep(POLL_INTERVAL).await;
                }
            }
        }
    }

    fn nothing_to_accept(&self) -> Result<(), Failure> {
        let StoredState { generation, index, .. } = self.stored;
        if generation > 1 && self.local.generation.is_none() {
            outputln!(
                "Nothing to do: this node is of generation {generation}, and etcd contains all its metadata."
            );
            return Ok(());
        }
        Err(Failure::new(format!(
            "nothing to accept: etcd contains all metadata of this node, up to index {index}; start the node. If another \
             node reports that its log was rewound or has diverged, run this command on that node first, then here again"
        )))
    }

    /// Waits for the leases of registered nodes, which the restore has renewed. A node whose lease does not expire is running.
    fn wait_for_leases(
        &self,
        loss: &EntriesLost,
        deadline: Moment,
        is_reported: &mut bool,
    ) -> Result<(), Failure> {
        let alive: Vec<String> =
            loss.registered.iter().map(|(node, endpoint)| format!("node {node} at {endpoint}")).collect();
        let alive = alive.join(", ");
        if self.local.runtime.clock.now() >= deadline {
            return Err(Failure::new(format!(
                "still running: {alive}; stop all nodes before running this command"
            )));
        }
        if !std::mem::replace(is_reported, true) {
            outputln!("Waiting for the leases of {alive} to expire. If one of them is running, stop it.");
        }
        Ok(())
    }

    /// Writes this node's metadata image to etcd as the first snapshot of the next generation.
    async fn begin_generation(&self, loss: &EntriesLost) -> Result<(), Failure> {
        let image = if self.stored.index > LogIndex(0) { self.local.image.clone() } else { Arc::default() };
        let adopted = restore::restored_image(&image, loss.generation, loss.highest).map_err(Failure::new)?;
        let adopted = Arc::new(adopted);
        let chunks = stream::iter(Chunks::of(adopted.clone()).map(Ok)).boxed();
        let state = Snapshot { meta: snapshot::meta(&adopted), chunks };
        outputln!("Found: {}.", loss.reason);
        let begun = self
            .restore
            .create_generation(&self.stored, loss, adopted.log_id, state)
            .await
            .map_err(failed)?;
        if begun && let Some(node) = loss.replaces.filter(|node| *node != self.local.config.node) {
            outputln!(
                "The metadata of this node is more recent than that of node {node}, and replaces it: run this command on node {node} again."
            );
        }
        Ok(())
    }

    /// Adopts the generation in etcd on this node.
    async fn adopt(&mut self, started: &Generation) -> Result<(), Failure> {
        let generation = started.generation;
        let mut reader = Reader::new();
        let read = self
            .restore
            .read_snapshot(generation, |chunk| reader.push(chunk).map_err(|error| error.to_string()));
        read.await.map_err(failed)?;
        let image = reader.finish().map_err(Failure::new)?;
        let bootstrap = image.bootstrap.filter(|bootstrap| bootstrap.generation == generation);
        let bootstrap =
            bootstrap.ok_or_else(|| Failure::new("the snapshot in etcd is of another generation"))?;
        report(started, &image);
        let moved = stopped_node::rename_strays(
            &self.local.runtime,
            &self.local.config.log_dirs,
            self.local.config.node,
            &image,
        );
        for path in moved.map_err(Failure::new)? {
            outputln!(
                "Moved {} out of use: the metadata does not assign its partition to this node.",
                path.display()
            );
        }
        self.local.enter(NextGeneration::Restored(bootstrap)).await?;
        outputln!("This node has adopted generation {generation}.");
        let others = other_nodes(&image, &self.local.config);
        if !others.is_empty() {
            outputln!(
                "Run this command on {others} too before starting any node, unless it has run there: more recent \
                 metadata on another node would replace this one's. Then start all nodes."
            );
        }
        Ok(())
    }
}

/// Prints the origin of the new generation, and the loss if this node had more recent metadata.
fn report(started: &Generation, image: &Image) {
    let Generation { generation, node, index, discarded, is_used } = started;
    let partitions: usize = image.topics.values().map(|topic| topic.partitions.len()).sum();
    outputln!(
        "Generation {generation} continues with the metadata of node {node} up to index {index} of the previous \
         generation: {} topics, {partitions} partitions, {} brokers.",
        image.topics.len(),
        image.brokers.len()
    );
    match discarded {
        Some(known) if *is_used => outputln!(
            "This node had metadata up to index {known}, but the new generation is in use already: changes after index \
             {index} are lost."
        ),
        Some(known) => outputln!(
            "This node was started after the restore and has metadata up to index {known}. It is replaced by the metadata \
             of node {node}: changes made since the restore are lost."
        ),
        None => {}
    }
}

/// The other nodes of the cluster, as text.
fn other_nodes(image: &Image, config: &ServerConfig) -> String {
    let nodes = image.brokers.keys().chain(config.voters.keys()).filter(|node| **node != config.node);
    let nodes: std::collections::BTreeSet<i32> = nodes.map(|node| node.0).collect();
    let nodes: Vec<String> = nodes.into_iter().map(|node| node.to_string()).collect();
    match nodes.as_slice() {
        [] => String::new(),
        [one] => format!("node {one}"),
        more => format!("nodes {}", more.join(", ")),
    }
}

fn failed(error: RestoreError) -> Failure {
    Failure::new(error)
}
