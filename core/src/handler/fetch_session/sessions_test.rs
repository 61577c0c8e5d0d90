//! The sessions of followers with several fetchers, and the locks of a request.

use super::*;
use crate::{
    ids::{BrokerEpoch, NodeId},
    partition::fetcher_id::FetcherId,
};

fn follower(node: i32, epoch: i64, index: usize, count: usize) -> Fetcher {
    Fetcher::Replica { node: NodeId(node), broker_epoch: BrokerEpoch(epoch), id: FetcherId { index, count } }
}

/// Returns the session id of the response.
fn send(
    sessions: &FetchSessions,
    fetcher: Fetcher,
    (session_id, session_epoch): (i32, i32),
    rng: &Rng,
) -> i32 {
    let mut requested = FetchRequest { session_id, session_epoch, ..FetchRequest::default() };
    sessions.open(&mut requested, fetcher, None, 18, rng).map_or(0, CheckedOut::release)
}

#[tokio::test(start_paused = true)]
async fn a_session_replaces_that_of_the_same_fetcher_and_those_of_another_count_or_process() {
    for (opener, survivors) in [
        (follower(2, 7, 2, 3), [true, true]),
        (follower(3, 7, 0, 3), [true, true]),
        (follower(2, 7, 1, 3), [true, false]),
        (follower(2, 7, 2, 4), [false, false]),
        (follower(2, 8, 2, 3), [false, false]),
    ] {
        let (sessions, rng) = (FetchSessions::new(Clock::simulated(0).0, 10), Rng::seeded(1));
        let open = |index| (index, send(&sessions, follower(2, 7, index, 3), (0, 0), &rng));
        let opened = [0, 1].map(open);
        assert_ne!(send(&sessions, opener, (0, 0), &rng), 0);
        let continues = |(index, id)| send(&sessions, follower(2, 7, index, 3), (id, 1), &rng) != 0;
        assert_eq!(opened.map(continues), survivors, "{opener:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_sessions_of_a_follower_take_one_slot_of_the_cache() {
    let (sessions, rng) = (FetchSessions::new(Clock::simulated(0).0, 10), Rng::seeded(1));
    for index in (0..16).chain(0..16) {
        send(&sessions, follower(2, 7, index, 16), (0, 0), &rng);
    }
    assert_eq!((sessions.size().0, sessions.usage.slots.load(Ordering::Relaxed)), (16, 1));
}

/// Deadlocks if the request takes another lock.
#[tokio::test(start_paused = true)]
async fn a_request_locks_the_shard_of_its_session_alone() {
    let (sessions, rng) = (FetchSessions::new(Clock::simulated(0).0, 10), Rng::seeded(1));
    let id = send(&sessions, follower(2, 7, 0, 1), (0, 0), &rng);
    let others = sessions.shards.iter().filter(|shard| !Arc::ptr_eq(shard, sessions.shard(id)));
    let _locks = (others.map(|shard| shard.lock()).collect::<Vec<_>>(), sessions.allocation.lock());
    assert_eq!(send(&sessions, follower(2, 7, 0, 1), (id, 1), &rng), id);
    assert_eq!(send(&sessions, Fetcher::Consumer, (0, -1), &rng), 0);
}
