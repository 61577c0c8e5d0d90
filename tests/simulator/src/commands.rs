//! Runs the commands of `quorate consensus` for a loss of the metadata log on a stopped node, as the server does.

use std::{fmt, sync::Arc};

use quorate_consensus::{NodeId, runtime::Runtime};
use quorate_core::{
    broker::{
        bucket::Bucket,
        bucket_restore::{BucketBackup, check_owner_has_stopped},
        metadata_log::commands::{Acceptance, CommandError, Plan, Rejoin, StoppedNode},
        storage::meta_properties::MetaProperties,
    },
    metadata::{
        Image,
        generation::Generation,
        recovery::{self, NewLog},
    },
};

use crate::{
    cluster::SimulatedCluster,
    config::config,
    logs::NodeBackends,
    node::{BACKEND, Shared},
};

#[derive(Clone)]
pub(super) enum Command {
    Recover { without: Vec<i32> },
    Restore { backup: Arc<Image>, without: Vec<i32>, number: Option<u64> },
    RestoreFromBucket,
    AcceptRestore,
    Rejoin,
}

/// The effect of a successful command.
pub(super) enum Outcome {
    Prepared(Box<Generation>),
    /// The node has given up its metadata for the generation with this number.
    Joined(u64),
    Abandoned(u64),
    Nothing,
}

/// The process of one command.
pub(super) struct Terminal {
    shared: Shared,
    bucket: Option<Bucket>,
    runtime: Runtime,
    node: StoppedNode,
    dirs: Vec<MetaProperties>,
}

impl Terminal {
    /// Opens the directories of a node that does not run.
    pub(super) fn open(cluster: &mut SimulatedCluster, node: NodeId) -> Result<Self, CommandError> {
        let shared = cluster.shared.clone();
        let machine = cluster.machines.get_mut(&node).filter(|machine| machine.process.is_none());
        let machine = machine.ok_or_else(|| CommandError::Refused(format!("node {node} is running")))?;
        machine.process_number += 1;
        let runtime = machine.runtime(&shared);
        let dirs = machine.open_dirs(&shared, &runtime).map_err(CommandError::Refused)?;
        let (config, storage) = (config(node, &shared), machine.storage_state(&dirs));
        let backends = Arc::new(NodeBackends {
            logs: shared.logs.clone(),
            node,
            directory: storage.directories.first().copied().unwrap_or_default(),
        });
        let store = shared.tiering.as_ref().map(|tiering| tiering.connect_command(node));
        let bucket = store.map(|store| Bucket::standalone(store, &runtime));
        let node = StoppedNode::open(runtime.clone(), config, backends, storage, BACKEND)?;
        Ok(Self { shared, bucket, runtime, node, dirs })
    }

    /// The operator confirms every plan.
    pub(super) async fn run(mut self, command: &Command) -> Result<Outcome, CommandError> {
        let controllers = self.shared.voters.clone();
        let log = NewLog { backend: BACKEND.to_owned(), kind: BACKEND.to_owned(), controllers };
        match command {
            Command::Recover { without } => {
                self.prepare(self.node.plan_recovery(&log, without, &[], self.runtime.rng.uuid()).await?)
                    .await
            }
            Command::Restore { backup, without, number } => {
                let absent = without.iter().copied().map(NodeId).collect();
                let generation = recovery::plan_restore(backup, log, absent, *number)?;
                self.prepare(self.node.plan_restore(generation, backup.clone(), without).await?).await
            }
            Command::RestoreFromBucket => {
                let bucket =
                    self.bucket.as_ref().ok_or_else(|| CommandError::Refused("no bucket".to_owned()))?;
                check_owner_has_stopped(bucket, &self.runtime).await?;
                let backup = BucketBackup::read(bucket, None).await?;
                let (generation, image) = backup.plan(log, [].into(), None)?;
                backup.repair(bucket, &self.runtime).await?;
                self.prepare(self.node.plan_restore(generation, image, &[]).await?).await
            }
            Command::AcceptRestore => self.accept(log).await,
            Command::Rejoin => {
                let plan = self.node.plan_rejoin().await?;
                self.node.rejoin(&plan, &mut self.dirs).await?;
                Ok(match plan {
                    Rejoin::Join { generation, .. } => Outcome::Joined(generation.number),
                    Rejoin::Abandon(number) => Outcome::Abandoned(number),
                    _ => Outcome::Nothing,
                })
            }
        }
    }

    async fn prepare(&self, plan: Plan) -> Result<Outcome, CommandError> {
        self.node.prepare(&plan, drop).await?;
        Ok(Outcome::Prepared(Box::new(plan.generation)))
    }

    async fn accept(&mut self, log: NewLog) -> Result<Outcome, CommandError> {
        let (image, number) = (self.node.image(), self.node.generation().map_or(1, |record| record.number));
        let has_lost_entries = match image.bootstrap.is_some_and(|own| own.generation == number) {
            true => self.shared.logs.has_entries(image).map(|has_entries| !has_entries),
            false => Ok(false),
        };
        let plan = self.node.plan_acceptance(log, has_lost_entries, self.runtime.rng.uuid()).await?;
        self.node.accept(&plan, &mut self.dirs, drop).await?;
        Ok(match plan {
            Acceptance::Prepare(plan) => Outcome::Prepared(Box::new(plan.generation)),
            Acceptance::Join(generation) => Outcome::Joined(generation.number),
            _ => Outcome::Nothing,
        })
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.runtime.tasks.kill();
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Recover { without } => write!(f, "recover without {without:?}"),
            Self::Restore { backup, without, number } => {
                write!(f, "restore of index {} without {without:?} as generation {number:?}", backup.index)
            }
            Self::RestoreFromBucket => f.write_str("restore from the bucket"),
            Self::AcceptRestore => f.write_str("accept-restore"),
            Self::Rejoin => f.write_str("rejoin"),
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Prepared(generation) => {
                let Generation { number, id, voters, loss, .. } = &**generation;
                write!(f, "generation {number} ({id}) is prepared for {:?}: {loss:?}", voters.keys())
            }
            Self::Joined(number) => write!(f, "the node has joined generation {number}"),
            Self::Abandoned(number) => write!(f, "generation {number} is abandoned"),
            Self::Nothing => f.write_str("nothing to do"),
        }
    }
}
