//! Imports the offsets of the sources' groups. Each broker imports those of the groups that it coordinates.
//!
//! The shards compare the offsets with theirs, so an import has no position that a new coordinator would have to recover.

mod configs;
mod controller;
mod high_watermarks;
mod import;
#[cfg(test)]
mod import_test;
mod shares;
#[cfg(test)]
mod shares_test;
mod source_groups;
mod start_offset;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;

use self::import::Importer;
use crate::{
    broker::{coordinator::groups::GroupShards, replication::Replication, share_state::ShareStateClient},
    metadata::mirror::report::GroupsReport,
    runtime::{Moment, watch},
};

const IMPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after an import that takes longer than the interval.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The time that a request waits for its import: less than the timeout of a client's request.
const REQUEST_WAIT_MAX: Duration = Duration::from_secs(20);
/// Incomplete imports are logged after this time, because each election causes some.
const WARNING_DELAY: Duration = Duration::from_secs(15);

/// Runs a task for each mirror.
pub(super) struct OffsetImports {
    replication: Arc<Replication>,
    groups: Arc<GroupShards>,
    share_state: Arc<ShareStateClient>,
    tasks: Mutex<BTreeMap<Arc<str>, ImportTask>>,
}

/// The task ends when this is dropped.
struct ImportTask {
    source_cluster: String,
    /// The number of requested imports.
    requests: watch::Sender<u64>,
    status: watch::Receiver<Status>,
}

#[derive(Clone, Default)]
struct Status {
    /// The number of requests before the beginning of the last import.
    served: u64,
    report: GroupsReport,
    /// The beginning of the last complete import.
    complete_at: Option<Moment>,
}

impl OffsetImports {
    pub(super) fn new(
        replication: &Arc<Replication>,
        groups: &Arc<GroupShards>,
        share_state: &Arc<ShareStateClient>,
    ) -> Arc<Self> {
        Arc::new(Self {
            replication: replication.clone(),
            groups: groups.clone(),
            share_state: share_state.clone(),
            tasks: Mutex::default(),
        })
    }

    /// Keeps the tasks equal to the mirrors of the image, until the node stops.
    pub(super) async fn run(self: Arc<Self>) {
        let node = &self.replication.node;
        let mut applied = node.applied();
        loop {
            self.update_tasks();
            tokio::select! { biased;
                () = node.runtime.tasks.stopping() => return,
                changed = applied.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Returns the result of the last import.
    pub(super) fn report(&self, mirror: &str) -> GroupsReport {
        let status = self.tasks.lock().get(mirror).map(|task| task.status.borrow().clone());
        self.with_age(status.unwrap_or_default())
    }

    /// Returns the result of an import that begins after the call. Without an error, its records are committed.
    pub(super) async fn import_now(&self, mirror: &str) -> GroupsReport {
        self.update_tasks();
        let requested = self.tasks.lock().get(mirror).map(|task| {
            task.requests.send_modify(|count| *count += 1);
            (*task.requests.borrow(), task.status.clone())
        });
        let node = &self.replication.node;
        let served = async {
            let (number, mut status) = requested?;
            status.wait_for(|status| status.served >= number).await.ok().map(|status| status.clone())
        };
        let error = match node.runtime.clock.timeout(REQUEST_WAIT_MAX, served).await {
            Ok(Some(status)) => return self.with_age(status),
            Ok(None) => format!("node {} is starting or stopping, or lacks the mirror", node.id()),
            Err(_) => format!("the import on node {} takes more than {REQUEST_WAIT_MAX:?}", node.id()),
        };
        let mut report = self.report(mirror);
        report.error = Some(error);
        report
    }

    fn with_age(&self, mut status: Status) -> GroupsReport {
        let age = status.complete_at.map(|at| self.replication.node.runtime.clock.now().since(at));
        status.report.age_ms = age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        status.report
    }

    fn update_tasks(&self) {
        let (node, mut tasks) = (&self.replication.node, self.tasks.lock());
        let image = node.image_arc();
        // The image from the disk may have a mirror that was promoted long ago.
        if !node.was_unfenced() {
            return;
        }
        let mirrors = &image.mirrors.mirrors;
        tasks.retain(|name, task| {
            mirrors.get(name).is_some_and(|now| now.source_cluster == task.source_cluster)
        });
        for (name, mirror) in mirrors {
            tasks.entry(name.clone()).or_insert_with(|| self.start_task(name, &mirror.source_cluster));
        }
    }

    fn start_task(&self, name: &Arc<str>, source_cluster: &str) -> ImportTask {
        let ((requests, requested), (publish, status)) =
            (watch::channel(0), watch::channel(Status::default()));
        let importer = Importer::new(self, name, source_cluster);
        let tasks = self.replication.node.runtime.tasks.clone();
        self.replication.node.runtime.tasks.spawn_thread("offset-import", async move {
            tokio::select! { biased;
                () = tasks.stopping() => {}
                () = import_repeatedly(importer, requested, publish) => {}
            }
        });
        ImportTask { source_cluster: source_cluster.to_owned(), requests, status }
    }
}

async fn import_repeatedly(
    mut importer: Importer,
    mut requests: watch::Receiver<u64>,
    publish: watch::Sender<Status>,
) {
    let clock = importer.replication.node.runtime.clock.clone();
    let (started, mut status, mut has_warned) = (clock.now(), Status::default(), false);
    loop {
        let (begun, requested) = (clock.now(), *requests.borrow_and_update());
        status.report = Box::pin(importer.import(requested > status.served)).await;
        status.served = requested;
        let mirror = &*importer.mirror;
        match &status.report.error {
            None => {
                status.complete_at = Some(begun);
                if std::mem::take(&mut has_warned) {
                    tracing::info!(mirror, "the offsets of all groups are imported again");
                }
            }
            Some(error)
                if !has_warned && begun.since(status.complete_at.unwrap_or(started)) > WARNING_DELAY =>
            {
                has_warned = true;
                tracing::warn!(mirror, "the import of offsets is incomplete: {error}");
            }
            Some(_) => {}
        }
        publish.send_replace(status.clone());
        let pause = begun.plus(IMPORT_INTERVAL).since(clock.now()).max(PAUSE_MIN);
        if let Ok(Err(_)) = clock.timeout(pause, requests.changed()).await {
            return;
        }
    }
}
