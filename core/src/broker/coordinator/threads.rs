//! The threads of a coordinator, and the choice of a thread for each shard.

use std::{pin::pin, sync::Arc, time::Duration};

use tokio::sync::oneshot;

use super::steady_clock::SteadyClock;
use crate::{
    broker::node::NodeContext,
    ids::NodeId,
    metadata::configs::keys,
    runtime::{TaskScope, watch},
};

#[derive(Clone, Copy)]
pub(super) enum Coordinator {
    Groups,
    Transactions,
    Shares,
}

/// The threads of one coordinator. Each starts with its first shard.
pub(super) struct Threads {
    node: Arc<NodeContext>,
    coordinator: Coordinator,
    count_max: usize,
    started: Vec<Arc<ShardThread>>,
}

/// The state that the shards of a thread share. A wait takes a lock at every poll, so a shard waits for these and not for
/// those of the node.
pub(super) struct ShardThread {
    /// Stops with the node.
    pub(super) tasks: TaskScope,
    /// Stands still while this thread does.
    pub(super) clock: Arc<SteadyClock>,
    /// Changes after the node's image.
    pub(super) image_changes: watch::Sender<()>,
    /// The time by which the records of a request must be committed.
    pub(super) commit_timeout: Duration,
}

impl Threads {
    pub(super) fn new(node: &Arc<NodeContext>, coordinator: Coordinator) -> Self {
        Self { node: node.clone(), coordinator, count_max: node.coordinator_threads(), started: Vec::new() }
    }

    /// Returns the number of the thread for a new shard. `running` has the thread and the replicas of each other shard.
    ///
    /// A shard keeps its thread. This node leads it when the replicas before it in the assignment are unavailable, so the
    /// shards with the same such replicas are spread evenly: those that it prefers, and those that it takes over together.
    pub(super) fn choose<'a>(
        &self,
        replicas: &[NodeId],
        running: impl Iterator<Item = (usize, &'a [NodeId])>,
    ) -> usize {
        let own = self.node.id();
        let is_before = |node: &&NodeId| **node != own;
        // By thread: the shards that are led together with the new one, and all shards.
        let mut counts = vec![(0, 0); self.count_max.min(self.started.len() + 1)];
        for (thread, others) in running {
            if let Some((together, all)) = counts.get_mut(thread) {
                let before = replicas.iter().take_while(is_before);
                *together += usize::from(before.eq(others.iter().take_while(is_before)));
                *all += 1_usize;
            }
        }
        counts.into_iter().zip(0..).min().map_or(0, |(_, thread)| thread)
    }

    /// Returns a thread, and starts it if necessary. `None` if the node was killed.
    pub(super) async fn get(&mut self, number: usize) -> Option<Arc<ShardThread>> {
        while self.started.len() <= number {
            let thread = self.start(self.started.len()).await.ok()?;
            self.started.push(thread);
        }
        self.started.get(number).cloned()
    }

    fn start(&self, number: usize) -> oneshot::Receiver<Arc<ShardThread>> {
        let (started, thread) = oneshot::channel();
        let run = run(self.node.clone(), self.coordinator, started);
        match self.coordinator {
            // These open no connections, so they need no descriptors.
            Coordinator::Groups => self.node.spawn_disk_thread(&format!("group-coord-{number}"), run),
            Coordinator::Shares => self.node.spawn_disk_thread(&format!("share-coord-{number}"), run),
            Coordinator::Transactions => {
                self.node.runtime.tasks.spawn_thread(&format!("txn-coord-{number}"), run);
            }
        }
        thread
    }
}

/// Runs a thread until the node stops.
async fn run(node: Arc<NodeContext>, coordinator: Coordinator, started: oneshot::Sender<Arc<ShardThread>>) {
    let thread = Arc::new(ShardThread {
        tasks: node.runtime.tasks.child().here(),
        clock: Arc::new(SteadyClock::new(node.runtime.clock.clone())),
        image_changes: watch::Sender::default(),
        commit_timeout: node.value(match coordinator {
            Coordinator::Groups | Coordinator::Transactions => keys::OFFSETS_COMMIT_TIMEOUT_MS,
            Coordinator::Shares => keys::SHARE_COORDINATOR_WRITE_TIMEOUT_MS,
        }),
    });
    let (mut applied, mut ticks) = (node.applied(), pin!(thread.clock.run()));
    // The node may be stopping.
    let _ = started.send(thread.clone());
    loop {
        tokio::select! { biased;
            () = thread.tasks.stopping() => break,
            () = &mut ticks => {}
            Ok(()) = applied.changed() => thread.image_changes.send_replace(()),
        }
    }
    // A shard that loads its partition may wait for followers.
    thread.tasks.kill();
    thread.tasks.stop().await;
}
