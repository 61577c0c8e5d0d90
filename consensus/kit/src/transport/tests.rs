use std::{collections::BTreeMap, net::SocketAddr, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use quorate_consensus::{
    Chain, SnapshotMeta,
    ids::{DirectoryId, Epoch, LogIndex, NodeId},
    runtime::{
        Clock, Connection, Rng, Runtime, TaskScope,
        simulated::{SimulatedDisk, SimulatedNetwork},
    },
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::{mpsc, oneshot},
};
use uuid::Uuid;

use super::{Event, PREAMBLE, Transport, TransportConfig, frame::put_frame};
use crate::{
    bootstrap::{Bootstrap, BootstrapConfig, NodeInfo, Phase},
    snapshot::Snapshots,
};

const SECOND: Duration = Duration::from_secs(1);
const MESSAGE_BYTES_MAX: usize = 64 << 10;

/// Creates nodes in one simulated network.
struct Network {
    clock: Clock,
    network: SimulatedNetwork,
}

struct Node {
    runtime: Runtime,
    bootstrap: Arc<Bootstrap>,
    transport: Transport,
    events: mpsc::Receiver<Event>,
}

impl Network {
    fn new() -> Self {
        let (clock, _wall) = Clock::simulated(0);
        let tasks = TaskScope::single_threaded();
        Self { network: SimulatedNetwork::new(clock.clone(), Rng::seeded(3), tasks), clock }
    }

    fn runtime(&self, node: i32) -> Runtime {
        let disk = SimulatedDisk::new(self.clock.clone(), Rng::seeded(4));
        disk.mount(Path::new("/data")).unwrap();
        Runtime {
            clock: self.clock.clone(),
            rng: Rng::seeded(u64::try_from(node).unwrap()),
            disk: Arc::new(disk),
            network: self.network.machine(&format!("n{node}")),
            tasks: TaskScope::single_threaded(),
        }
    }

    fn incoming(runtime: &Runtime) -> mpsc::Receiver<(Connection, SocketAddr)> {
        let mut listener = runtime.network.listen("0.0.0.0:9000".parse().unwrap()).unwrap();
        let (sender, incoming) = mpsc::channel(8);
        runtime.tasks.spawn(async move {
            while let Ok(accepted) = listener.accept().await {
                if sender.send(accepted).await.is_err() {
                    return;
                }
            }
        });
        incoming
    }

    fn node(&self, node: i32, listed: &[i32], backend: &'static str) -> Node {
        let runtime = self.runtime(node);
        let incoming = Self::incoming(&runtime);
        let directory_id = DirectoryId(Uuid::from_u128(u128::try_from(node).unwrap() + 1));
        let voters: BTreeMap<NodeId, String> =
            listed.iter().map(|node| (NodeId(*node), format!("n{node}:9000"))).collect();
        let path = "/data/raft/bootstrap".into();
        let config = BootstrapConfig { node: NodeId(node), directory_id, voters: voters.clone(), path };
        let bootstrap = Arc::new(Bootstrap::open(config, &runtime).unwrap());
        let config = TransportConfig {
            backend,
            node: NodeId(node),
            directory_id,
            endpoints: voters,
            message_bytes: MESSAGE_BYTES_MAX,
            timeout: SECOND,
        };
        let (transport, events) = Transport::start(config, bootstrap.clone(), incoming, &runtime);
        Node { runtime, bootstrap, transport, events }
    }

    /// Returns three connected nodes of one cluster.
    async fn cluster(&self) -> [Node; 3] {
        let nodes = [0, 1, 2].map(|node| self.node(node, &[0, 1, 2], "test"));
        for node in &nodes {
            let mut phase = node.bootstrap.phase();
            let completed = phase.wait_for(|phase| matches!(phase, Phase::Complete(_)));
            let _phase = self.clock.timeout(5 * SECOND, completed).await.unwrap().unwrap();
        }
        for node in &nodes {
            node.transport.set_members(&node.bootstrap.initial_cluster().unwrap().1, LogIndex(0));
        }
        self.clock.sleep(SECOND / 2).await;
        nodes
    }
}

impl Node {
    async fn request_info(&self, node: NodeId, endpoint: &str) -> Result<NodeInfo, String> {
        let (reply, response) = oneshot::channel();
        self.transport.request_info(node, endpoint.to_owned(), reply);
        response.await.unwrap()
    }

    async fn message(&mut self, timeout: Duration) -> Option<(NodeId, Bytes)> {
        let clock = self.runtime.clock.clone();
        loop {
            match clock.timeout(timeout, self.events.recv()).await.ok()?? {
                Event::Message { from, body } => return Some((from, body)),
                _ => continue,
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn messages_arrive_in_order_with_their_sender() {
    let network = Network::new();
    let [first, second, mut third] = network.cluster().await;
    for number in 0..50_u8 {
        assert!(first.transport.send(NodeId(2), Bytes::from(vec![number; 1000])));
    }
    for number in 0..50_u8 {
        assert_eq!(third.message(SECOND).await, Some((NodeId(0), Bytes::from(vec![number; 1000]))));
    }
    assert!(!second.transport.send(NodeId(9), Bytes::new()), "not a member");
    assert!(second.transport.problems().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_response_to_an_unknown_member_uses_the_connection_that_it_has_opened() {
    let network = Network::new();
    let [mut first, _second, third] = network.cluster().await;
    let mut members = third.bootstrap.initial_cluster().unwrap().1;
    members.voters.remove(&NodeId(0));
    third.transport.set_members(&members, LogIndex(0));
    assert!(third.transport.send(NodeId(0), Bytes::from_static(b"response")));
    assert_eq!(first.message(SECOND).await, Some((NodeId(2), Bytes::from_static(b"response"))));
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_the_disks_never_connects_to_the_voters_of_its_original() {
    let network = Network::new();
    let ([copy, _second, _third], original) = (network.cluster().await, network.runtime(9));
    let mut connections = Network::incoming(&original);
    let mut membership = copy.bootstrap.initial_cluster().unwrap().1;
    membership.voters.values_mut().for_each(|member| member.endpoint = "n9:9000".to_owned());
    // The second time, the log has the new endpoint of one voter.
    for own in ["n9:9000", "n0:9000"] {
        membership.voters.get_mut(&NodeId(0)).unwrap().endpoint = own.to_owned();
        copy.transport.set_members(&Default::default(), LogIndex(1));
        copy.transport.set_members(&membership, LogIndex(2));
        network.clock.sleep(5 * SECOND).await;
        assert!(connections.try_recv().is_err() && copy.transport.problems().is_empty(), "{own}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_voters_of_a_copy_move_without_a_connection() {
    let network = Network::new();
    let mut membership = network.cluster().await[0].bootstrap.initial_cluster().unwrap().1;
    let copy = network.node(7, &[1, 2, 7], "test").transport;
    let own = membership.voters.remove(&NodeId(0)).unwrap();
    membership.voters.insert(NodeId(7), own);
    copy.set_members(&membership, LogIndex(1));
    assert_eq!(copy.moved_voter(), None, "only this node has another endpoint");
    membership.voters.values_mut().for_each(|member| member.endpoint = "original:9000".to_owned());
    for node in [1, 2, 7] {
        copy.set_members(&membership, LogIndex(2));
        assert_eq!(copy.moved_voter(), Some((NodeId(node), format!("n{node}:9000"))));
        membership.voters.get_mut(&NodeId(node)).unwrap().endpoint = format!("n{node}:9000");
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_accepts_connections_and_never_responds_delays_no_other_peer() {
    let network = Network::new();
    let [first, second, mut third] = network.cluster().await;
    second.runtime.tasks.kill();
    network.network.kill("n1");
    let silent = network.runtime(1);
    let mut accepted_connections = Vec::new();
    let mut incoming = Network::incoming(&silent);
    silent.tasks.spawn(async move {
        while let Some(accepted) = incoming.recv().await {
            accepted_connections.push(accepted);
        }
    });
    let mut rejected = 0;
    for _ in 0..200 {
        for _ in 0..50 {
            rejected +=
                u32::from(!first.transport.send(NodeId(1), Bytes::from(vec![1; MESSAGE_BYTES_MAX / 2])));
        }
        let before = network.clock.now();
        assert!(first.transport.send(NodeId(2), Bytes::from_static(b"in time")));
        let arrived = third.message(SECOND).await;
        assert_eq!(arrived, Some((NodeId(0), Bytes::from_static(b"in time"))));
        assert!(network.clock.now().since(before) < SECOND / 20);
        network.clock.sleep(SECOND / 100).await;
    }
    assert!(rejected > 100, "its queue is bounded");
    let problem = first.transport.problems().remove(&NodeId(1)).unwrap();
    assert!(problem.contains("no response within") || problem.contains("closed"), "{problem}");
}

#[tokio::test(start_paused = true)]
async fn nodes_of_another_cluster_backend_or_id_are_rejected() {
    let network = Network::new();
    let [first, ..] = network.cluster().await;
    let rejection = network.node(7, &[7], "test").request_info(NodeId(1), "n0:9000").await.unwrap_err();
    assert!(rejection.contains("this is node 0, not node 1"), "{rejection}");
    let rejection = network.node(8, &[8], "other").request_info(NodeId(0), "n0:9000").await.unwrap_err();
    assert!(rejection.contains("this cluster uses the backend test, not other"), "{rejection}");
    // A node of another cluster, whose membership contains node 0.
    let stranger = network.node(9, &[9], "test");
    stranger.bootstrap.advance().await.unwrap();
    let mut members = stranger.bootstrap.initial_cluster().unwrap().1;
    members.voters.extend(first.bootstrap.initial_cluster().unwrap().1.voters);
    stranger.transport.set_members(&members, LogIndex(0));
    network.clock.sleep(SECOND).await;
    let problem = stranger.transport.problems().remove(&NodeId(0)).unwrap();
    assert!(problem.contains("the consensus directory of node 9 belongs to the cluster"), "{problem}");
}

#[tokio::test(start_paused = true)]
async fn a_connection_with_malformed_bytes_is_closed_and_affects_no_other() {
    let network = Network::new();
    let [first, _second, mut third] = network.cluster().await;
    let attacker = network.runtime(66);
    let mut huge = PREAMBLE.to_vec();
    huge.extend_from_slice(&u32::MAX.to_le_bytes());
    huge.extend_from_slice(&[0; 100]);
    let mut malformed = PREAMBLE.to_vec();
    put_frame(&mut malformed, &[0xff; 40]);
    let mut incomplete = PREAMBLE.to_vec();
    incomplete.truncate(2);
    for bytes in [b"GET / HTTP/1.1\r\n\r\n".to_vec(), huge, malformed, incomplete] {
        let mut connection = attacker.network.connect("n2:9000").await.unwrap();
        connection.write_all(&bytes).await.unwrap();
        let mut response = Vec::new();
        let ended = network.clock.timeout(3 * SECOND, connection.read_to_end(&mut response)).await;
        assert!(ended.is_ok() && response.is_empty(), "closed without a response: {response:?}");
    }
    // Many connections without a handshake block a peer for at most its timeout.
    let mut idle = Vec::new();
    for _ in 0..200 {
        idle.push(network.clock.timeout(SECOND / 100, attacker.network.connect("n2:9000")).await);
    }
    assert!(first.transport.send(NodeId(2), Bytes::from_static(b"still here")));
    assert_eq!(third.message(SECOND).await.unwrap().1, "still here");
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_too_long_is_lost_and_the_next_one_arrives() {
    let network = Network::new();
    let [first, _second, mut third] = network.cluster().await;
    assert!(first.transport.send(NodeId(2), Bytes::from(vec![0; MESSAGE_BYTES_MAX + 1])));
    assert_eq!(third.message(SECOND).await, None);
    assert!(first.transport.send(NodeId(2), Bytes::from_static(b"next")));
    assert_eq!(third.message(SECOND).await.unwrap().1, "next");
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_does_not_delay_messages() {
    let network = Network::new();
    let [first, _second, mut third] = network.cluster().await;
    let log = first.bootstrap.initial_cluster().unwrap().0;
    let open = |node: &Node| Snapshots::open("/data/snapshots".into(), log, &node.runtime).unwrap();
    let (from, to) = (open(&first), Arc::new(open(&third)));
    let chunk = vec![5; 1 << 20];
    let meta = SnapshotMeta { index: LogIndex(9), epoch: Epoch(2), chain: Chain([1; 16]), bytes: 20 << 20 };
    let mut writer = from.begin(meta, Bytes::from_static(b"voters")).unwrap();
    for _ in 0..20 {
        writer.push(&chunk).unwrap();
    }
    let file = from.publish(writer.finish().unwrap()).await.unwrap();
    first.transport.send_snapshot(NodeId(2), Bytes::from_static(b"too early"), file.clone());
    network.clock.sleep(SECOND).await;
    third.transport.set_snapshots(to.clone());
    first.transport.send_snapshot(NodeId(2), Bytes::from_static(b"head"), file);
    assert!(first.transport.send(NodeId(2), Bytes::from_static(b"meanwhile")));
    assert_eq!(third.message(SECOND).await.unwrap().1, "meanwhile");
    let Some(Event::Snapshot { from, body, membership, staged, installed }) = third.events.recv().await
    else {
        panic!("no snapshot")
    };
    assert_eq!(
        (from, body.as_ref(), membership.as_ref()),
        (NodeId(0), b"head".as_slice(), b"voters".as_slice())
    );
    assert_eq!(staged.meta(), meta);
    let saved = to.publish(staged).await.unwrap();
    let read: Vec<Bytes> = saved.chunks().try_collect().await.unwrap();
    assert!(read.len() == 20 && read.iter().all(|read| *read == chunk));
    installed.send(true).unwrap();
    let mut first = first;
    let mut results = Vec::new();
    while results.len() < 2 {
        if let Some(Event::SnapshotSent { to: NodeId(2), installed }) = first.events.recv().await {
            results.push(installed);
        }
    }
    assert_eq!(results, [false, true]);
}
