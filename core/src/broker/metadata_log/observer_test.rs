//! Observers, and controller nodes whose backend does not take part in the quorum.

use std::time::Duration;

use crate::{
    broker::{
        ControllerLocation,
        cluster_test::{SimulatedCluster, live},
        metadata_log::image_file,
        storage::identity::observer_file,
    },
    ids::NodeId,
    runtime::simulated::Fault,
};

#[tokio::test(start_paused = true)]
async fn nodes_leave_a_controller_that_is_cut_off_from_the_quorum_and_it_observes_the_others() {
    let mut cluster = SimulatedCluster::of_three().await;
    cluster.start(4).await;
    cluster.until("the observer is in", |image| live(image) == 4).await;
    for cut in 1..=3 {
        // Its connections work: it responds to every request.
        cluster.consensus.cut(NodeId(cut));
        let at = cut % 3 + 1;
        let created = cluster.create(at, &format!("topic-{cut}")).await.unwrap();
        assert_eq!(created.topics[0].error_code, 0, "{created:?}");
        let index = cluster.broker(at).image().index;
        for node in [4, cut] {
            let deadline = cluster.clock.now().plus(Duration::from_secs(10));
            assert!(
                cluster.broker(node).image_at(index, deadline).await.is_ok(),
                "{node} follows, {cut} is cut off"
            );
        }
        cluster.until("all are in", |image| live(image) == 4).await;
        cluster.consensus.heal(NodeId(cut));
        cluster.clock.sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_observer_learns_and_remembers_voters_that_its_file_does_not_name() {
    let mut cluster = SimulatedCluster::of_three().await;
    cluster.start(5).await;
    cluster.until("the observer is in", |image| live(image) == 4).await;
    cluster.kill(1);
    cluster.until("the named voter is fenced", |image| live(image) == 3).await;
    cluster.kill(5);
    cluster.until("the observer is fenced", |image| live(image) == 2).await;
    cluster.start(5).await;
    cluster.until("it finds the others", |image| live(image) == 3).await;
}

#[tokio::test(start_paused = true)]
async fn an_observer_remembers_its_voters_unless_its_file_has_been_changed_to_others_alone() {
    let mut cluster = SimulatedCluster::of_three().await;
    cluster.start(5).await;
    cluster.until("the observer is in", |image| live(image) == 4).await;
    // Its configuration names node 1 alone, which is none of the recorded voters.
    cluster.kill(1);
    cluster.kill(5);
    let file = observer_file::path("/meta/data".as_ref(), None);
    let mut unchanged = observer_file::load(&cluster.disks[&5], &file).unwrap().unwrap();
    unchanged.voters.remove(&NodeId(1));
    for (configured, brokers) in [(unchanged.voters.clone(), 2), (unchanged.configured.clone(), 3)] {
        let observed = observer_file::Observed { configured, ..unchanged.clone() };
        observer_file::store(&cluster.disks[&5], &file, Some(&observed)).unwrap();
        cluster.start(5).await;
        cluster.clock.sleep(Duration::from_secs(30)).await;
        assert_eq!(live(&cluster.broker(2).image()), brokers);
        cluster.kill(5);
    }
}

#[tokio::test(start_paused = true)]
async fn an_observer_soon_finds_the_successor_of_a_controller_that_hangs() {
    // The observer reads from node 1. The failovers vary the controller, the delay the phase of the long poll.
    for (failovers, delay_ms) in (0..2).flat_map(|count| [0, 200, 400].map(|delay_ms| (count, delay_ms))) {
        let mut cluster = SimulatedCluster::of_three().await;
        for _ in 0..failovers {
            let controller = cluster.controller();
            cluster.kill(controller);
            cluster.until("it is fenced", |image| live(image) == 2).await;
            cluster.start(controller).await;
            cluster.until("it is unfenced", |image| live(image) == 3).await;
        }
        cluster.start(4).await;
        cluster.until("the observer is in", |image| live(image) == 4).await;
        cluster.clock.sleep(Duration::from_millis(delay_ms)).await;
        let (hung, epoch) = cluster.consensus.leader().unwrap();
        cluster.consensus.cut(hung);
        cluster.cut(hung.0);
        cluster.network.cut(&format!("node{hung}"), "node4");
        (1..=3).map(NodeId).for_each(|node| cluster.consensus.suspect(node));
        let mut location = cluster.broker(4).controller_location.subscribe();
        let is_next = |at: &_| matches!(at, ControllerLocation::Remote { epoch: now, .. } if *now > epoch);
        let voter = cluster.broker(hung.0 % 3 + 1);
        voter.applied().wait_for(|_| voter.image().epoch > epoch).await.unwrap();
        let found =
            cluster.clock.timeout(Duration::from_millis(600), location.wait_for(is_next)).await.is_ok();
        assert!(found, "node {hung} hangs after {delay_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_cannot_write_the_observer_file_applies_entries_and_stores_no_image() {
    let cluster = SimulatedCluster::of_three().await;
    let (at, cut) = (cluster.controller(), cluster.controller() % 3 + 1);
    let (broker, pause) = (cluster.broker(cut), || cluster.clock.sleep(Duration::from_secs(60)));
    let stored = || image_file::load(&*broker.runtime.disk, &broker.config.metadata_dir).unwrap();
    pause().await;
    cluster.disks[&cut].inject("quorate.observer", Fault::FailWrite, u32::MAX);
    cluster.consensus.cut(NodeId(cut));
    cluster.create(at, "new").await.unwrap();
    pause().await;
    assert!(broker.image().topic("new").is_some());
    assert!(stored().topic("new").is_none());
    cluster.disks[&cut].heal();
    pause().await;
    assert!(stored().topic("new").is_some());
}
