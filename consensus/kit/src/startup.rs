//! The start of a voter: peers, the bootstrap of a new cluster, the recovery of an existing one, and then the engine.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use parking_lot::Mutex;
use quorate_consensus::{
    MembershipError, Resume, StartError, catch_panic, ids::DirectoryId, leader_channel, runtime::Runtime,
};
use tokio::sync::{mpsc, oneshot, watch};

use crate::{
    bootstrap::{Bootstrap, BootstrapConfig, InitialCluster, Phase},
    commands::Command,
    config::{MESSAGE_BYTES, REPLACE_VOTER, VoterConfig},
    handle::Handle,
    proposal_limit::ProposalLimit,
    shared::{EngineStatus, Progress, Shared},
    storage::{MembershipCodec, Recovered, recover},
    transport::{Event, Transport, TransportConfig},
};

/// Commands that wait for the engine.
const COMMANDS_MAX: usize = 64;

/// The engine's side of a voter, see [`start_voter`].
pub struct EngineContext<M> {
    /// The state that the engine shares with its [`Handle`].
    pub shared: Arc<Shared<M>>,
    /// Clock, disk, network and randomness; its tasks end with the voter.
    pub runtime: Runtime,
    /// Messages and failures of peers.
    pub events: mpsc::Receiver<Event>,
    /// Requests of the handle.
    pub commands: mpsc::Receiver<Command>,
    /// The log directory that identifies this node as a voter.
    pub directory_id: DirectoryId,
    dir: PathBuf,
}

/// Reads the state of the bootstrap, checks that the directory belongs to the caller's cluster, and accepts connections
/// of peers.
///
/// # Errors
/// The disk failed, or the directory belongs to another cluster.
pub fn start_voter<M>(
    backend: &'static str,
    config: VoterConfig,
    resume: Resume,
) -> Result<(Handle<M>, EngineContext<M>), StartError> {
    let VoterConfig { node, directory_id, dir, voters, incoming, timings, catch_up_entries, runtime } =
        config;
    let runtime = Runtime { tasks: runtime.tasks.child(), ..runtime };
    // The file on disk keeps its first name.
    let path = dir.join("founding");
    let bootstrap = BootstrapConfig { node, directory_id, voters: voters.clone(), path };
    let bootstrap = Bootstrap::open(bootstrap, &runtime);
    let bootstrap = Arc::new(bootstrap.map_err(|error| StartError::Storage(error.to_string()))?);
    check_cluster(&bootstrap.info().phase, resume, &dir)?;
    let transport = TransportConfig {
        backend,
        node,
        directory_id,
        endpoints: voters.clone(),
        message_bytes: MESSAGE_BYTES,
        timeout: timings.election_max * 2,
    };
    let (transport, events) = Transport::start(transport, bootstrap.clone(), incoming, &runtime);
    let (announcer, _) = leader_channel();
    let shared = Arc::new(Shared {
        backend,
        me: node,
        voters,
        timings,
        catch_up_entries,
        clock: runtime.clock.clone(),
        announcer,
        progress: watch::Sender::new(Progress::default()),
        bootstrap,
        transport,
        storage: OnceLock::new(),
        engine: Mutex::new(EngineStatus::default()),
        fatal: Mutex::new(None),
    });
    let (sender, commands) = mpsc::channel(COMMANDS_MAX);
    let handle = Handle {
        shared: shared.clone(),
        proposal_limit: ProposalLimit::default(),
        commands: sender,
        tasks: runtime.tasks.clone(),
    };
    Ok((handle, EngineContext { shared, runtime, events, commands, directory_id, dir }))
}

/// Checks that the state of the caller and the directory belong to one cluster.
fn check_cluster(phase: &Phase, resume: Resume, dir: &Path) -> Result<(), StartError> {
    let Some(log) = resume.log_id else { return Ok(()) };
    match phase {
        Phase::Complete(cluster) if cluster.log_id == log => Ok(()),
        Phase::Complete(cluster) => Err(StartError::Foreign(format!(
            "the consensus directory {} belongs to the cluster {}, the metadata of this node to {log}: restore both from \
             one backup, or {REPLACE_VOTER}",
            dir.display(),
            cluster.log_id
        ))),
        Phase::Empty | Phase::Prepared(_) => Err(StartError::Foreign(format!(
            "the consensus directory {} belongs to no cluster, but the metadata of this node to the cluster {log}: the \
             votes and entries of this voter are lost, unless the disk of metadata.log.dir is not mounted; mount it, \
             or {REPLACE_VOTER}",
            dir.display()
        ))),
    }
}

impl<M: Clone + Send + 'static> EngineContext<M> {
    /// Spawns the task that runs `engine` on the recovered storage, as soon as the cluster has been bootstrapped. An engine
    /// returns the request that has shut it down; its error, or panic, is fatal for the backend.
    ///
    /// # Errors
    /// The storage of an existing cluster cannot be recovered.
    pub async fn run<E>(
        self,
        resume: Resume,
        codec: &'static MembershipCodec<M>,
        engine: impl FnOnce(Self, Recovered<M>) -> E + Send + 'static,
    ) -> Result<(), StartError>
    where
        E: Future<Output = Result<oneshot::Sender<()>, String>> + Send,
    {
        let recovered = match self.shared.bootstrap.info().phase {
            Phase::Complete(cluster) => Some(self.recover(cluster, resume, codec).await?),
            Phase::Empty | Phase::Prepared(_) => None,
        };
        let (tasks, shared) = (self.runtime.tasks.clone(), self.shared.clone());
        tasks.spawn(async move {
            let run = async {
                if let Err(reason) = self.bootstrap_and_run(recovered, codec, engine).await {
                    shared.fail(reason);
                }
            };
            catch_panic(run, |reason| shared.fail(reason)).await;
        });
        Ok(())
    }

    async fn bootstrap_and_run<E>(
        mut self,
        recovered: Option<Recovered<M>>,
        codec: &MembershipCodec<M>,
        engine: impl FnOnce(Self, Recovered<M>) -> E,
    ) -> Result<(), String>
    where
        E: Future<Output = Result<oneshot::Sender<()>, String>>,
    {
        let recovered = if let Some(recovered) = recovered {
            recovered
        } else {
            let Some(cluster) = self.wait_for_bootstrap().await? else { return Ok(()) };
            let recovered = self.recover(cluster, Resume::default(), codec).await;
            recovered.map_err(|error| error.to_string())?
        };
        let (shared, log) = (self.shared.clone(), recovered.storage.log.clone());
        let shut_down = engine(self, recovered).await?;
        log.close().await.map_err(|error| error.to_string())?;
        shared.stop();
        // The caller may have stopped waiting.
        let _gone = shut_down.send(());
        Ok(())
    }

    /// Recovers the storage of an existing cluster.
    ///
    /// # Errors
    /// See [`recover`].
    pub async fn recover(
        &self,
        cluster: InitialCluster,
        resume: Resume,
        codec: &MembershipCodec<M>,
    ) -> Result<Recovered<M>, StartError> {
        let bootstrap = (&*self.shared.bootstrap, self.shared.catch_up_entries);
        recover((&self.dir, cluster), bootstrap, &self.runtime, resume, codec).await
    }

    /// Refuses commands until the cluster has been bootstrapped. Returns `None` if the backend is shut down before.
    async fn wait_for_bootstrap(&mut self) -> Result<Option<InitialCluster>, String> {
        let bootstrap = self.shared.bootstrap.clone();
        bootstrap.advance().await.map_err(|error| error.to_string())?;
        let mut phase = bootstrap.phase();
        loop {
            if let Some(failure) = bootstrap.failure() {
                return Err(failure.to_string());
            }
            if let Phase::Complete(cluster) = &*phase.borrow_and_update() {
                return Ok(Some(cluster.clone()));
            }
            let command = tokio::select! { biased;
                changed = phase.changed() => {
                    changed.map_err(|_| "the bootstrap of the cluster has ended".to_owned())?;
                    continue;
                }
                command = self.commands.recv() => command,
            };
            // In each case the caller may have stopped waiting.
            match command {
                Some(Command::ChangeMembership { done, .. }) => {
                    let _gone = done.send(Err(MembershipError::NotLeader));
                }
                Some(Command::StepDown { done, .. }) => {
                    let _gone = done.send(());
                }
                Some(Command::Shutdown { done }) => {
                    self.shared.stop();
                    let _gone = done.send(());
                    return Ok(None);
                }
                None => {
                    self.shared.stop();
                    return Ok(None);
                }
            }
        }
    }
}
