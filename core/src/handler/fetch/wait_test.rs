//! The end of a wait during which partitions change.

use std::{pin::pin, time::Duration};

use futures_util::FutureExt as _;
use quorate_protocol::fetch::{FetchPartition, FetchRequest};

use crate::{
    handler::testing::{Bench, Peer, batch},
    ids::Offset,
    metadata::image::DurabilityLevel,
    partition::replica::Acks,
};

const VERSION: i16 = 18;

#[tokio::test(start_paused = true)]
async fn max_wait_ends_a_fetch_whose_partition_changes_before_every_tick_of_the_timers() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let partitions = vec![FetchPartition::new(bench.named(true), 0, Offset(0), 1 << 20)];
    let request = FetchRequest { max_wait_ms: 20, min_bytes: 1 << 20, partitions, ..FetchRequest::default() };
    peer.send_fetch(&request, VERSION).await;
    let mut response = pin!(peer.fetched(VERSION));
    let mut waited_ms = 0;
    while waited_ms < 100 && response.as_mut().now_or_never().is_none() {
        bench.replica.append_as_leader(&batch(1), Acks::Leader).unwrap();
        // The time stays between two ticks, as real time does.
        tokio::time::advance(Duration::from_micros(1001)).await;
        waited_ms += 1;
    }
    assert!((20..30).contains(&waited_ms), "{waited_ms} ms");
}
