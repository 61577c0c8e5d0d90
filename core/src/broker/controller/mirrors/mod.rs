//! The active controller compares each mirror with its source. It reads sources on other threads, so that heartbeats do not wait.

mod access;
mod refresh;
mod resync;
mod task;
mod written;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::sync::oneshot;

pub(super) use self::task::{Job, Task, Turns};
use super::{ControllerServer, active_controller::ActiveController};
use crate::{
    broker::node::NodeContext,
    ids::LogIndex,
    metadata::{Command, Image},
};

/// From the beginning of one refresh to that of the next.
const REFRESH_INTERVAL: Duration = Duration::from_secs(4);

/// Refreshes the mirrors until this future is dropped.
pub(super) async fn run(server: &Arc<ControllerServer>, controller: &Arc<ActiveController>) {
    let node = &server.node;
    if node.applied().wait_for(|_| !node.image().mirrors.mirrors.is_empty()).await.is_ok() {
        on_own_thread(node, refresh_all(server.clone(), controller.clone()).boxed()).await;
    }
    std::future::pending::<()>().await;
}

async fn refresh_all(server: Arc<ControllerServer>, controller: Arc<ActiveController>) {
    let (mut applied, mut names, mut running) =
        (server.node.applied(), BTreeSet::new(), FuturesUnordered::new());
    loop {
        applied.borrow_and_update();
        for name in server.node.image_arc().mirrors.mirrors.keys() {
            if names.insert(name.to_string()) {
                running.push(refresh_one(Task::new(&server, &controller, name)));
            }
        }
        tokio::select! { biased;
            Some(name) = running.next() => drop(names.remove(&name)),
            changed = applied.changed() => if changed.is_err() { return },
        }
    }
}

/// Refreshes a mirror periodically, and when its spec changes. Returns its name when it is deleted.
async fn refresh_one(task: Task) -> String {
    let (node, clock) = (&task.server.node, &task.server.node.runtime.clock);
    while let Ok(mirror) = task.mirror(&node.image_arc()) {
        let next = clock.now().plus(REFRESH_INTERVAL);
        if let Err(error) = task.refresh(false).await {
            tracing::debug!("mirror {}: the refresh is incomplete: {}", task.name, error.message);
        }
        let mut applied = node.applied();
        let changed =
            applied.wait_for(|_| !task.mirror(&node.image()).is_ok_and(|now| now.spec == mirror.spec));
        if clock.timeout(next.since(clock.now()), changed).await.is_ok_and(|changed| changed.is_err()) {
            clock.sleep_until(next).await;
        }
    }
    task.name
}

/// Runs `work` on a new thread until this future is dropped. Returns `None` if the node stops.
async fn on_own_thread<T: Send + 'static>(node: &NodeContext, work: BoxFuture<'static, T>) -> Option<T> {
    let ((mut sender, result), tasks) = (oneshot::channel(), node.runtime.tasks.clone());
    node.runtime.tasks.spawn_thread("mirror-control", async move {
        let output = tokio::select! { biased;
            () = tasks.stopping() => return,
            () = sender.closed() => return,
            output = work => output,
        };
        // The receiver is gone if the request has timed out.
        let _ = sender.send(output);
    });
    result.await.ok()
}

/// Logs an entry that no client has requested.
pub(super) fn log_change(before: &Image, index: LogIndex, command: &Command) {
    if let Command::AlterMirror(command) = command {
        command.describe(before).iter().for_each(|line| tracing::info!(%index, "{line}"));
    }
}
