//! Several logs under one prefix, on the model of etcd.

use std::{sync::Arc, time::Duration};

use quorate_consensus::{
    ConsensusHandle as _, NodeId, Resume, Status,
    runtime::{Clock, RealDisk, Rng, Runtime, TaskScope, simulated::SimulatedNetwork},
};
use uuid::Uuid;

use super::{
    link::{Link, ModelStore},
    model::{Model, PlantedBug},
};
use crate::{
    Continuation, EtcdConfig,
    backend::{Handle, start},
};

struct Prefix {
    runtime: Runtime,
    model: Arc<Model>,
}

impl Prefix {
    fn new(seed: u64) -> Self {
        let (clock, rng, tasks) = (Clock::simulated(0).0, Rng::seeded(seed), TaskScope::single_threaded());
        let model = Model::new(clock.clone(), rng.clone(), tasks.clone(), PlantedBug::Nothing);
        let network = SimulatedNetwork::new(clock.clone(), rng.clone(), tasks.clone()).machine("a");
        Self { runtime: Runtime { clock, rng, disk: Arc::new(RealDisk), network, tasks }, model }
    }

    /// Starts a sole controller without state.
    fn start(&self, endpoint: &str, continuation: Option<Continuation>) -> Handle {
        let runtime = Runtime { tasks: self.runtime.tasks.child(), ..self.runtime.clone() };
        let mut config = EtcdConfig::new(NodeId(1), endpoint.to_owned(), Vec::new(), runtime);
        config.voters.insert(NodeId(1), endpoint.to_owned());
        let link = Arc::new(Link { delay_ms: 4.into(), ..Link::default() });
        let store = ModelStore { model: self.model.clone(), link };
        start(&config, continuation, Resume::default(), Arc::new(store))
    }

    async fn outcome(&self, handle: Handle) -> Status {
        self.runtime.clock.sleep(Duration::from_secs(3)).await;
        let status = handle.status();
        handle.shutdown().await;
        status
    }

    async fn run(&self, continuation: Option<Continuation>) -> Status {
        self.outcome(self.start("a:1", continuation)).await
    }
}

fn generation(cluster: Uuid, number: u64) -> Continuation {
    Continuation { cluster, number, id: Uuid::from_u128(9), is_after_loss: false }
}

fn waits(status: &Status) -> bool {
    let mut problems = status.peers.iter().filter_map(|peer| peer.problem.as_ref());
    status.log_id.is_none()
        && status.fatal.is_none()
        && problems.any(|text| text.contains("later generation"))
}

#[tokio::test(start_paused = true)]
async fn a_new_node_creates_no_log_under_the_prefix_of_a_later_generation() {
    let prefix = Prefix::new(1);
    assert!(prefix.run(Some(generation(Uuid::max(), 2))).await.log_id.is_some());
    assert!(waits(&prefix.run(None).await));
    let stranger = prefix.outcome(prefix.start("b:1", None)).await;
    assert!(stranger.fatal.unwrap().contains("in use by another cluster"));
}

#[tokio::test(start_paused = true)]
async fn a_prefix_that_another_cluster_uses_in_any_generation_is_refused() {
    for existing in [None, Some(generation(Uuid::from_u128(1), 5))] {
        let prefix = Prefix::new(1);
        prefix.run(existing).await;
        let keys = prefix.model.with_prefix("/");
        let refused = prefix.run(Some(generation(Uuid::max(), 2))).await;
        assert!(refused.fatal.unwrap().contains("belongs to another cluster"));
        assert_eq!(prefix.model.with_prefix("/"), keys);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_node_reads_the_first_log_until_the_cluster_has_given_up_a_log() {
    let prefix = Prefix::new(1);
    let first = prefix.run(None).await.log_id.unwrap();
    let second = generation(Uuid::from_bytes(first.0), 2);
    assert_ne!(prefix.run(Some(second)).await.log_id.unwrap(), first);
    assert_eq!(prefix.run(None).await.log_id, Some(first));
    prefix.run(Some(Continuation { number: 3, is_after_loss: true, ..second })).await;
    prefix.run(Some(second)).await;
    assert!(waits(&prefix.run(None).await));
}

#[tokio::test(start_paused = true)]
async fn one_of_a_bootstrap_and_a_concurrent_claim_gets_the_prefix() {
    for seed in 0..40 {
        let prefix = Prefix::new(seed);
        let start = async |endpoint, continuation, delay_ms| {
            prefix.runtime.clock.sleep(Duration::from_millis(delay_ms)).await;
            prefix.outcome(prefix.start(endpoint, continuation)).await
        };
        let (_, continued) =
            tokio::join!(start("b:1", None, 20), start("a:1", Some(generation(Uuid::max(), 2)), seed));
        let is_bootstrapped = prefix.model.mod_revision("/quorate/default/1/id") > 0;
        assert_ne!(continued.log_id.is_some(), is_bootstrapped, "seed {seed}");
    }
}
