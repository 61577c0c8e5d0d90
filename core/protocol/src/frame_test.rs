use std::time::Duration;

use futures_util::FutureExt as _;
use proptest::{prelude::*, test_runner::RngSeed};
use quorate_consensus::runtime::Clock;
use tokio::{
    io::{AsyncWriteExt as _, DuplexStream},
    time::Instant,
};

use super::*;

fn framed(bodies: &[&[u8]]) -> Vec<u8> {
    let frame = |body: &&[u8]| [&i32::try_from(body.len()).unwrap().to_be_bytes()[..], body].concat();
    bodies.iter().flat_map(frame).collect()
}

async fn read_all(input: &[u8], max: usize) -> (Vec<Vec<u8>>, Result<(), FrameError>) {
    let mut reader = FrameReader::new(input, max, None);
    let mut frames = Vec::new();
    loop {
        match reader.next().await {
            Ok(Some(frame)) => frames.push(frame.bytes.to_vec()),
            Ok(None) => return (frames, Ok(())),
            Err(error) => return (frames, Err(error)),
        }
    }
}

#[tokio::test]
async fn frames_of_any_size_are_read_in_order() {
    let large = vec![7; 300_000];
    let (frames, end) = read_all(&framed(&[b"one", b"", &large, b"two"]), 1 << 20).await;
    assert_eq!(frames, [b"one".to_vec(), vec![], large, b"two".to_vec()]);
    assert!(end.is_ok());
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(16) })]

    /// The connections of all cases share the buffers of this thread.
    #[test]
    fn a_reused_buffer_yields_exactly_the_bytes_of_its_frame(
        frames in prop::collection::vec(
            (any::<u8>(), prop_oneof![0..100_usize, 60_000..140_000_usize, 1_000_000..2_500_000_usize]),
            1..8,
        ),
    ) {
        let sent: Vec<_> = frames.into_iter().map(|(value, bytes)| vec![value; bytes]).collect();
        let input = framed(&sent.iter().map(Vec::as_slice).collect::<Vec<_>>());
        let (received, end) = read_all(&input, LARGE).now_or_never().unwrap();
        prop_assert!(received == sent && end.is_ok());
    }
}

#[tokio::test]
async fn frames_are_read_when_every_byte_arrives_alone() {
    let (mut sender, receiver) = tokio::io::duplex(1);
    let bytes = framed(&[b"hello", b"world"]);
    let mut reader = FrameReader::new(receiver, 100, None);
    let send = async {
        tokio::io::AsyncWriteExt::write_all(&mut sender, &bytes).await.unwrap();
        drop(sender);
    };
    let read = async {
        assert_eq!(&reader.next().await.unwrap().unwrap().bytes[..], b"hello");
        assert_eq!(&reader.next().await.unwrap().unwrap().bytes[..], b"world");
        assert!(reader.next().await.unwrap().is_none());
    };
    tokio::join!(send, read);
}

#[tokio::test]
async fn invalid_lengths_are_rejected_before_more_bytes_are_read() {
    for length in [-1, i32::MIN, 101, i32::MAX, 0x1603_0100] {
        let (frames, end) = read_all(&length.to_be_bytes(), 100).await;
        assert!(frames.is_empty());
        assert!(matches!(end, Err(FrameError::Length { .. })), "{length}");
    }
    let (_, end) = read_all(b"GET / HTTP/1.1\r\n", 100 << 20).await;
    assert!(end.unwrap_err().to_string().contains("HTTP"));
}

#[tokio::test]
async fn a_connection_that_ends_inside_a_frame_is_an_error() {
    let bytes = framed(&[b"four"]);
    for cut in 1..bytes.len() {
        let (_, end) = read_all(&bytes[..cut], 100).await;
        assert!(matches!(end, Err(FrameError::Truncated)), "truncated at {cut}");
    }
}

#[tokio::test]
async fn one_read_takes_all_that_has_arrived_of_a_large_frame() {
    let bytes = framed(&[&vec![7; 1_000_000], b"next"]);
    let mut reader = FrameReader::new(&bytes[..], LARGE, Some(short_memory()));
    assert!(reader.readable().await.unwrap());
    reader.grow(PREFIX_BYTES + 1_000_000).await.unwrap();
    assert_eq!(reader.received().len(), 1_000_000);
}

const LARGE: usize = 3 * GROWTH_MIN_BYTES;

/// Memory for one large frame, and a third of it for small ones.
fn short_memory() -> MemoryPool {
    MemoryPool::new(LARGE / 3 * 4, Clock::system())
}

/// A reader with a memory pool, and the other end of its connection.
fn connected(memory: &MemoryPool) -> (FrameReader<DuplexStream>, DuplexStream) {
    let (far, near) = tokio::io::duplex(3 * LARGE);
    (FrameReader::new(near, LARGE, Some(memory.clone())), far)
}

#[tokio::test]
async fn a_frame_waits_for_memory_and_releases_it() {
    // One large frame may exceed the pool.
    for (length, fit) in [(SMALL_BYTES, LARGE / 3 / SMALL_BYTES), (LARGE, 2)] {
        let memory = short_memory();
        let bytes = framed(&vec![&vec![1; length][..]; fit + 1]);
        let mut reader = FrameReader::new(&bytes[..], LARGE, Some(memory.clone()));
        let mut held = Vec::new();
        for _ in 0..fit {
            held.push(reader.next().await.unwrap());
        }
        let mut last = Box::pin(reader.next());
        assert!(futures_util::poll!(&mut last).is_pending(), "{length}");
        assert!(memory.is_exhausted());
        held.swap_remove(0);
        assert_eq!(last.await.unwrap().unwrap().bytes.len(), length);
    }
}

#[tokio::test(start_paused = true)]
async fn a_length_prefix_alone_allocates_no_memory() {
    let memory = short_memory();
    let mut silent = Vec::new();
    for _ in 0..10 {
        let (mut reader, mut far) = connected(&memory);
        far.write_i32(i32::try_from(LARGE).unwrap()).await.unwrap();
        assert!(reader.next().now_or_never().is_none());
        silent.push((reader, far));
    }
    let (mut reader, mut far) = connected(&memory);
    far.write_all(&framed(&[&[1; LARGE]])).await.unwrap();
    assert_eq!(reader.next().now_or_never().unwrap().unwrap().unwrap().bytes.len(), LARGE);
}

#[tokio::test(start_paused = true)]
async fn partly_read_frames_do_not_deadlock() {
    let memory = short_memory();
    let whole = framed(&[&[1; LARGE]]);
    let (half, rest) = whole.split_at(LARGE / 2);
    let mut read = Vec::new();
    let mut ends = Vec::new();
    for _ in 0..10 {
        let (mut reader, mut far) = connected(&memory);
        far.write_all(half).await.unwrap();
        assert!(reader.next().now_or_never().is_none());
        read.push(async move { reader.next().await.unwrap().unwrap().bytes.len() });
        ends.push(far);
    }
    for far in &mut ends {
        far.write_all(rest).await.unwrap();
    }
    assert_eq!(futures_util::future::join_all(read).await, [LARGE; 10]);
}

#[tokio::test(start_paused = true)]
async fn a_partly_read_frame_times_out_only_while_the_pool_is_exhausted() {
    let memory = short_memory();
    let whole = framed(&[&[1; LARGE]]);
    let (mut stalled, mut far) = connected(&memory);
    far.write_all(&whole[..2 * SMALL_BYTES]).await.unwrap();
    let clock = Clock::system();
    let minute = Duration::from_secs(60);
    assert!(clock.timeout(minute, stalled.next()).await.is_err(), "no other frame waits for memory");
    let (mut other, mut other_far) = connected(&memory);
    other_far.write_all(&framed(&[&[2; LARGE], &[3; LARGE]])).await.unwrap();
    let held = other.next().await.unwrap();
    let begun = Instant::now();
    // A few bytes now and then do not prevent the timeout.
    let trickle = async {
        while far.write_all(&[1]).await.is_ok() {
            clock.sleep(Duration::from_secs(1)).await;
        }
    };
    tokio::select! { biased;
        read = stalled.next() => assert!(matches!(read, Err(FrameError::Stalled))),
        _ = other.next() => unreachable!("the pool is exhausted"),
        () = trickle => unreachable!("the reader stays open"),
    }
    assert!(begun.elapsed() < Duration::from_secs(10));
    drop((stalled, held));
    assert_eq!(other.next().await.unwrap().unwrap().bytes.len(), LARGE);
}
