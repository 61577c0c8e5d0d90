//! A node whose consensus backend is still starting, so that it has no parts.

use async_trait::async_trait;
use quorate_consensus::{ConsensusHandle, Resume, memory::Memory};
use quorate_protocol::{bodies::DescribeQuorumRequest, internal::ConnectionPurpose};

use super::*;
use crate::{
    broker::{
        ForwardError,
        cluster_test::{SimulatedCluster, client_identity, config, storage_state},
    },
    ids::{NodeId, ProducerId},
    metadata::{command::SecurityProtocol, image::Endpoint},
    runtime::{Clock, Rng, TaskScope, simulated::SimulatedDisk},
};

const START_TIME: Duration = Duration::from_secs(10);

struct SlowStart(Clock, Box<Memory>);

#[async_trait]
impl Consensus for SlowStart {
    async fn start(
        self: Box<Self>,
        resume: Resume,
    ) -> Result<Arc<dyn ConsensusHandle>, quorate_consensus::StartError> {
        self.0.sleep(START_TIME).await;
        self.1.start(resume).await
    }
}

async fn starting_node(cluster: &SimulatedCluster) -> Arc<Broker> {
    let (clock, tasks) = (cluster.clock.clone(), TaskScope::single_threaded());
    let disk = Arc::new(SimulatedDisk::new(clock.clone(), Rng::seeded(1)));
    disk.mount("/meta".as_ref()).unwrap();
    let backend = SlowStart(clock.clone(), Box::new(Memory::new(&cluster.consensus, NodeId(1))));
    let runtime =
        Runtime { clock, rng: Rng::seeded(2), disk, network: cluster.network.machine("node1"), tasks };
    let (listener, host) = ("INTERNAL".to_owned(), "node1".to_owned());
    let node = Constructed::new(config(1), runtime, Box::new(backend)).bound(BoundListeners {
        controller: Some((host.clone(), 9093)),
        endpoints: vec![Endpoint { listener, host, port: 9092, protocol: SecurityProtocol::Plaintext }],
    });
    let broker = node.broker().clone();
    broker.runtime.tasks.spawn(async move { drop(node.start(storage_state(1)).await.unwrap()) });
    cluster.clock.sleep(START_TIME / 10).await;
    assert!(broker.consensus().is_none() && broker.log_dirs().is_empty());
    broker
}

#[tokio::test(start_paused = true)]
async fn requests_for_the_controller_wait_for_the_start_until_their_deadlines() {
    let cluster = SimulatedCluster::new(1);
    let broker = starting_node(&cluster).await;
    let (request, client) = (DescribeQuorumRequest::default(), client_identity());
    let forward = |timeout| broker.forward(&request, &client, cluster.clock.now().plus(timeout));
    let (short, long, id) =
        tokio::join!(forward(START_TIME / 2), forward(START_TIME * 2), broker.next_producer_id());
    assert_eq!((short.err(), long.err(), id), (Some(ForwardError::NoController), None, Ok(ProducerId(0))));
}

#[tokio::test(start_paused = true)]
async fn a_starting_node_reports_its_directories_and_records_a_failed_fsync() {
    let cluster = SimulatedCluster::new(1);
    let broker = starting_node(&cluster).await;
    assert_eq!(broker.hello(ConnectionPurpose::Controller).directory, storage_state(1).directories[0]);
    broker.fail_sync("fsync of the votes failed");
    let next = RunFile::open(&*broker.runtime.disk, &broker.config.metadata_dir, true, storage_state(1));
    assert!(next.unwrap().previous.storage.sync_failed && broker.fatal().borrow().is_some());
}
