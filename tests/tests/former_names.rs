//! Programs of release 0bdf069 find the consensus port under its former paths and names.
#![expect(deprecated, reason = "the former names are under test")]

use std::sync::Arc;

use quorate_consensus_plugin::Capability;
use quorate_core::{
    consensus::{
        Founding, Leader, MembershipError, NodeId, Running, Status,
        activation::{Applied, Role, Roles},
        guarded, leader_channel,
        memory::MemoryCluster,
    },
    ids::{Epoch, LogIndex},
    runtime::watch,
};

const _: fn(Arc<dyn Running>) -> Arc<dyn quorate_consensus::ConsensusHandle> = |handle| handle;
const _: fn(&MemoryCluster, u32) = MemoryCluster::lose_replies;

#[tokio::test]
async fn roles_and_the_guard_of_an_engine_work() {
    let (announcer, events) = leader_channel();
    let controller = Some((Epoch(3), NodeId(2)));
    let (_progress, applied) = watch::channel(Applied { index: LogIndex(9), controller });
    announcer.announce(Epoch(3), Leader::Other(NodeId(2)));
    let role = Roles::new(events, applied).next().await;
    assert!(role.as_ref().is_some_and(|role| *role != Role::Leaderless), "{role:?}");

    let mut reason = None;
    guarded(async { panic!("expected") }, |text| reason = Some(text)).await;
    assert!(reason.is_some());
}

#[test]
fn former_names_stand_for_the_present_ones() {
    let status = Status { bootstrap: Some(Founding::default()), ..Status::default() };
    assert_eq!(status.awaited(), status.waiting_for());
    assert!(
        matches!(MembershipError::Refused("why".to_owned()), MembershipError::Rejected(reason) if reason == "why")
    );
    assert_eq!(
        [Capability::Founders, Capability::HandOver],
        [Capability::Bootstrap, Capability::LeadershipTransfer]
    );
}
