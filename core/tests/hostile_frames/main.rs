//! The broker answers any request or closes its connection. It must not panic, allocate more than a small multiple of
//! the received bytes, or affect other connections. All cases run in one test, since allocations are counted per
//! process.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test")]

mod amplification;
mod connections;
mod corpus;
mod faults;
mod fuzz;
mod groups;
mod node;
mod records;
mod share_groups;
mod streams_groups;

use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use peak_alloc::PeakAlloc;
use quorate_consensus::runtime::Rng;
use quorate_core::{
    handler::{APIS, find_api},
    protocol::apis::ApiKey,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use node::{FIXED_BYTES, Node, exchange, framed, prefixed, request};

#[global_allocator]
static ALLOCATIONS: PeakAlloc = PeakAlloc;

#[tokio::test(start_paused = true)]
async fn a_hostile_client_does_not_affect_others() {
    faults::watch();
    fuzz::every_api(Node::start).await;
    fuzz::every_api(Node::start_secured).await;
    let node = Node::start().await;
    frames_with_invalid_lengths(&node).await;
    invalid_headers(&node).await;
    invalid_bodies(&node).await;
    arrays_without_elements(&node).await;
    many_elements_and_requests(&node).await;
    records::unknown_topics(&node).await;
    records::duplicate_partitions(&node).await;
    records::fetches_with_maximum_limits(&node).await;
    groups::a_member_that_disconnects_while_it_joins(&node).await;
    groups::commits_without_waiting_for_responses(&node).await;
    amplification::repeated_resources(&node).await;
    amplification::resources_that_do_not_exist(&node).await;
    amplification::a_long_name_with_many_partitions(&node).await;
    share_groups::sessions_and_members_past_their_limits(&node).await;
    share_groups::ranges_beyond_the_acquired_offsets(&node).await;
    share_groups::repeated_and_unknown_partitions(&node).await;
    streams_groups::topologies_past_their_limits(&node).await;
    connections::length_prefixes_without_frames(&node).await;
    connections::requests_without_their_last_byte(&node).await;
    connections::requests_pipelined_after_a_long_poll(&node).await;
    connections::a_client_that_never_reads(&node).await;
    connections::thousands_of_idle_connections(&node).await;
    node.serves().await;
    assert_eq!(faults::first(), None);
    node.tasks.kill();
}

async fn frames_with_invalid_lengths(node: &Node) {
    for start in [
        &(-1i32).to_be_bytes()[..],
        &i32::MIN.to_be_bytes(),
        &i32::MAX.to_be_bytes(),
        &((1i32 << 20) + 1).to_be_bytes(),
        &[0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc, 0x03, 0x03],
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
        b"\0\0\0\0",
        b"\0\0\0\x03abc",
    ] {
        let mut peer = node.connect("PLAINTEXT");
        let before = ALLOCATIONS.current_usage();
        ALLOCATIONS.reset_peak_usage();
        let _ = peer.0.write_all(start).await;
        assert_eq!(peer.receive().await, None, "{start:?}");
        assert!(ALLOCATIONS.peak_usage().saturating_sub(before) < FIXED_BYTES, "{start:?}");
    }
    // The maximum length with few bytes after it: memory is allocated as bytes arrive.
    let mut peer = node.connect("PLAINTEXT");
    let before = ALLOCATIONS.current_usage();
    ALLOCATIONS.reset_peak_usage();
    peer.0.write_all(&(1i32 << 20).to_be_bytes()).await.unwrap();
    peer.0.write_all(&[0; 100]).await.unwrap();
    node.started.broker().runtime.clock.sleep(Duration::from_secs(1)).await;
    assert!(ALLOCATIONS.peak_usage().saturating_sub(before) < 256 << 10);
    // Truncated at every byte.
    let whole = prefixed(&framed(ApiKey::API_VERSIONS, 3, 1, &[2, b'a', 2, b'b', 0]));
    for cut in 0..whole.len() {
        let mut peer = node.connect("PLAINTEXT");
        peer.0.write_all(&whole[..cut]).await.unwrap();
        peer.0.shutdown().await.unwrap();
        assert_eq!(peer.receive().await, None, "truncated at {cut}");
    }
    node.serves().await;
}

async fn invalid_headers(node: &Node) {
    let versions = find_api(ApiKey::API_VERSIONS).unwrap();
    let mut long = framed(ApiKey::METADATA, 1, 9, &[]);
    long.truncate(8);
    long.put_i16(i16::MAX);
    long.extend_from_slice(&[0xff; i16::MAX as usize]);
    long.put_i32(0);
    assert!(
        exchange(node, versions, &long).await.is_some(),
        "a long client id that is not UTF-8 is accepted"
    );
    let mut negative = framed(ApiKey::METADATA, 1, 9, &[]);
    negative.truncate(8);
    negative.put_i16(-2);
    assert_eq!(exchange(node, versions, &negative).await, None);
    for (key, version) in [(-1, 0), (999, 0), (i16::MAX, 0), (3, -1), (3, 99), (0, 2), (1, 3), (58, 0)] {
        let frame = framed(ApiKey(key), version, 9, &[0; 20]);
        assert_eq!(exchange(node, versions, &frame).await, None, "{key} {version}");
    }
    for version in [-1, 6, i16::MIN, i16::MAX] {
        let response = exchange(node, versions, &framed(ApiKey::API_VERSIONS, version, 9, &[0xff; 64])).await;
        assert_eq!(response.unwrap()[..6], [0, 0, 0, 9, 0, 35]);
    }
    // Tagged fields of the header: too many, out of order, longer than the frame.
    for tags in [&[0xff, 0xff, 0xff, 0xff, 0x0f][..], &[2, 5, 0, 1, 0], &[1, 0, 0xff, 0xff, 0xff, 0xff, 0x07]]
    {
        let mut frame = framed(ApiKey::METADATA, 1, 9, &[]);
        frame[2..4].copy_from_slice(&12i16.to_be_bytes());
        frame.extend_from_slice(tags);
        assert_eq!(exchange(node, versions, &frame).await, None);
    }
    node.serves().await;
}

async fn invalid_bodies(node: &Node) {
    let rng = Rng::seeded(5);
    for api in APIS {
        for version in api.min..=api.max {
            for filler in [0x00, 0x01, 0x7f, 0x80, 0xff] {
                for length in [0, 1, 4, 63, 1000] {
                    exchange(node, api, &request(node, api, version, &vec![filler; length])).await;
                }
            }
            for _ in 0..20 {
                let length = usize::try_from(rng.below(200)).unwrap();
                let body: Vec<u8> = (0..length).map(|_| u8::try_from(rng.below(256)).unwrap()).collect();
                exchange(node, api, &request(node, api, version, &body)).await;
            }
        }
    }
    node.serves().await;
}

/// An array length at every position of a short body.
async fn arrays_without_elements(node: &Node) {
    let counts: [&[u8]; 7] = [
        &[0x7f, 0xff, 0xff, 0xff],
        &[0xff, 0xff, 0xff, 0xfe],
        &[0x00, 0xff, 0xff, 0xff],
        &[0x01, 0x00, 0x00, 0x00],
        &[0xff, 0xff, 0xff, 0xff, 0x0f],
        &[0xff, 0xff, 0xff, 0x7f],
        &[0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x01],
    ];
    for api in APIS {
        for version in [api.min, api.max] {
            for at in 0..40 {
                for count in counts {
                    let body = [&vec![0; at][..], count, &[0; 30]].concat();
                    exchange(node, api, &request(node, api, version, &body)).await;
                }
            }
        }
    }
    node.serves().await;
}

async fn many_elements_and_requests(node: &Node) {
    let metadata = find_api(ApiKey::METADATA).unwrap();
    // Empty topic names of two bytes each, more than a request may have.
    let mut names = BytesMut::new();
    names.put_i32(500_000);
    names.put_bytes(0, 1_000_000);
    assert_eq!(exchange(node, metadata, &framed(ApiKey::METADATA, 1, 1, &names)).await, None);
    // The maximum number: the request is answered with bounded memory.
    let mut names = BytesMut::new();
    names.put_i32(100_000);
    names.put_bytes(0, 200_000);
    let mut peer = node.connect("PLAINTEXT");
    let before = ALLOCATIONS.current_usage();
    ALLOCATIONS.reset_peak_usage();
    peer.send(&framed(ApiKey::METADATA, 1, 1, &names)).await;
    assert!(peer.receive().await.is_some());
    assert!(ALLOCATIONS.peak_usage().saturating_sub(before) < 64 << 20);
    // A hundred thousand pipelined requests on one connection, from a client that starts to read late.
    let one = prefixed(&framed(ApiKey::API_VERSIONS, 0, 1, &[]));
    let (read, mut write) = tokio::io::split(node.connect("PLAINTEXT").0);
    let before = ALLOCATIONS.current_usage();
    ALLOCATIONS.reset_peak_usage();
    let send = async {
        for _ in 0..100_000 {
            write.write_all(&one).await.unwrap();
        }
        write
    };
    let receive = async {
        node.started.broker().runtime.clock.sleep(Duration::from_secs(5)).await;
        assert!(
            ALLOCATIONS.peak_usage().saturating_sub(before) < 2 << 20,
            "responses are only built as the client reads"
        );
        let mut read = tokio::io::BufReader::new(read);
        for _ in 0..100_000 {
            let length = read.read_i32().await.unwrap();
            let mut frame = vec![0; usize::try_from(length).unwrap()];
            read.read_exact(&mut frame).await.unwrap();
        }
    };
    tokio::join!(send, receive);
    assert!(ALLOCATIONS.peak_usage().saturating_sub(before) < 4 << 20);
}
