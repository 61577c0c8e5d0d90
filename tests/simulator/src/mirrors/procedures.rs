//! Runs the procedures of `quorate mirror` with the client library, as the commands do.

use std::{sync::Arc, time::Duration};

use quorate_consensus::runtime::{Rng, Runtime, TaskScope, simulated::SimulatedDisk};
use quorate_core::client::{
    ClusterClient,
    mirror::{self, DifferenceKind, Session, create, failover, promote, resync, way_back},
};
use quorate_metadata::mirror::{MirrorSpec, action::MirrorAction};

use super::{Migration, Site, Sites};
use crate::{invariants::mirrors::halts, node::Shared};

pub(super) const OPERATOR_MACHINE: &str = "operator";

/// The limit of the retries of one request, and that of one wait. Some faults last longer.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Procedure {
    Create,
    Promote,
    Abort,
    Failover,
    Resync,
    /// A resync of the topics that have a halted partition.
    ResyncHalted,
    Return,
    AbortReturn,
    /// Requests a mirror whose name is a path, which the command would reject itself.
    OpenPath,
}

/// The process of one command. It confirms every change.
struct Terminal {
    sites: Arc<Sites>,
    tasks: TaskScope,
    progress: String,
}

impl mirror::Operator for Terminal {
    fn show(&mut self, line: &str) {
        if line.starts_with("error") {
            self.sites.note(line.to_owned());
        }
    }

    fn warn(&mut self, line: &str) {
        self.sites.note(format!("warning: {line}"));
    }

    fn progress(&mut self, text: &str, fraction: Option<f64>) {
        if fraction.is_none() && text.starts_with("waiting") && self.progress != text {
            text.clone_into(&mut self.progress);
            self.sites.note(text.to_owned());
            self.sites.lock().observed.stops_consumers |= text.contains("groups to stop on the source");
        }
    }

    fn confirm(&mut self) -> Result<(), String> {
        Ok(())
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.sites.lock().observed.stops_consumers = false;
        self.tasks.kill();
    }
}

/// Runs a procedure on the mirror in the cluster of `site`. Dropping the future kills its process.
pub(super) async fn run(shared: &Shared, site: Site, procedure: Procedure) -> Result<(), String> {
    let (clock, tasks) = (shared.clock.clone(), TaskScope::single_threaded());
    let mut terminal = Terminal { sites: site.sites.clone(), tasks: tasks.clone(), progress: String::new() };
    let rng = Rng::seeded(shared.seed ^ clock.now().0);
    let disk = Arc::new(SimulatedDisk::new(clock.clone(), rng.clone()));
    let runtime = Runtime { clock, rng, disk, network: site.network(OPERATOR_MACHINE), tasks };
    let mut cluster =
        ClusterClient::new(&shared.topology.bootstrap_servers().join(","), RETRY_TIMEOUT, runtime);
    let session = &mut Session::new(&mut cluster, site.side.other().name(), &mut terminal);
    // The administrators of both clusters keep changing `min.insync.replicas`, ACLs, the retention and the log start offsets.
    session.accepted.extend([DifferenceKind::Replication, DifferenceKind::Records]);
    if matches!(site.sites.migration, Migration::Failback | Migration::Return) {
        session.accepted.extend([DifferenceKind::Access, DifferenceKind::Configs]);
    }
    if site.sites.migration == Migration::RecreatedTopic {
        // A copy whose original is deleted keeps the ACLs that the source revokes.
        session.accepted.extend([DifferenceKind::Access]);
    }
    match procedure {
        Procedure::Create => create_mirror(session, &site.sites).await,
        Procedure::Promote => {
            let mut options = promote::Options::default();
            options.wait_timeout = WAIT_TIMEOUT;
            Box::pin(promote::run(session, &options)).await
        }
        Procedure::Abort => Box::pin(promote::abort(session, &[])).await,
        Procedure::Failover => Box::pin(failover::run(session, &[], WAIT_TIMEOUT)).await,
        Procedure::Resync => Box::pin(resync::run(session, &[], WAIT_TIMEOUT)).await,
        Procedure::ResyncHalted => {
            let image = site.sites.observe().clusters.of(site.side).image.clone();
            let topics: Vec<String> = halts(&image).map(|(topic, ..)| topic.to_owned()).collect();
            if topics.is_empty() {
                return Ok(());
            }
            let resynced = Box::pin(resync::run(session, &topics, WAIT_TIMEOUT)).await;
            // The operator follows the message: a held version has not stored the default of the source.
            if site.sites.is_held && resynced.as_ref().is_err_and(|error| error.contains("repeat 'create'")) {
                create_mirror(session, &site.sites).await?;
            }
            resynced
        }
        Procedure::Return => {
            let mut options = way_back::Options::default();
            options.wait_timeout = WAIT_TIMEOUT;
            Box::pin(way_back::run(session, &options)).await
        }
        Procedure::AbortReturn => Box::pin(way_back::abort(session, &[])).await,
        Procedure::OpenPath => {
            let spec = MirrorSpec::new("../east");
            Box::pin(mirror::alter(session.cluster, "../east", MirrorAction::Put(spec))).await.map(drop)
        }
    }
}

async fn create_mirror(session: &mut Session<'_>, sites: &Sites) -> Result<(), String> {
    session.allows_everyone = sites.is_held.then_some(!sites.copies_access);
    let mut changes = create::Changes::default();
    changes.copies_access = Some(sites.copies_access);
    Box::pin(create::run(session, &changes)).await
}
