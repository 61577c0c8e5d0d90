//! Reuses the buffers of large frames. The allocator returns such buffers to the kernel, and the page faults of a new one
//! cost more than the copy of its bytes.
//!
//! A thread keeps a handle of each buffer that it has filled, and takes the buffer back once its frame is dropped.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use bytes::BytesMut;
use parking_lot::Mutex;

/// The largest buffer that is kept.
const BUFFER_BYTES_MAX: usize = 32 << 20;
/// Limits the search for a buffer.
const THREAD_BUFFERS_MAX: usize = 32;
/// Limits the buffers of all threads, together with those that were taken back and are not filled yet. These may be larger
/// than the memory permits of their frames.
const TOTAL_BYTES_MAX: usize = 128 << 20;

/// The buffers of a thread, the latest one last. Only [`release`] contends for the lock.
type Buffers = Mutex<Vec<(BytesMut, Reservation)>>;

static TOTAL_BYTES: AtomicUsize = AtomicUsize::new(0);
static THREADS: Mutex<Vec<Weak<Buffers>>> = Mutex::new(Vec::new());

thread_local! {
    static BUFFERS: Arc<Buffers> = register();
}

/// The capacity of a buffer, as a share of [`TOTAL_BYTES_MAX`].
#[derive(Debug)]
pub(super) struct Reservation(usize);

/// Frees the buffers that all threads keep. A process calls this periodically, so that an idle one returns the memory.
pub fn release() {
    let threads: Vec<_> = THREADS.lock().iter().filter_map(Weak::upgrade).collect();
    for buffers in threads {
        let released = std::mem::take(&mut *buffers.lock());
        drop(released);
    }
}

/// The capacity for a frame of `bytes`. Frames of similar sizes have the same one.
pub(super) fn capacity_for(bytes: usize) -> usize {
    if bytes <= BUFFER_BYTES_MAX { bytes.next_power_of_two() } else { bytes }
}

/// Returns an empty buffer for a frame of `bytes`, if this thread has one whose frame was dropped.
pub(super) fn take(bytes: usize) -> Option<(BytesMut, Reservation)> {
    let capacity = capacity_for(bytes);
    BUFFERS.with(|buffers| {
        let mut buffers = buffers.lock();
        let at = (buffers.iter_mut())
            .rposition(|(buffer, reserved)| reserved.0 == capacity && buffer.try_reclaim(capacity))?;
        Some(buffers.remove(at))
    })
}

/// Keeps `rest`, the empty remainder of a buffer from which a frame of `bytes` was split. Older buffers make room for it.
pub(super) fn keep(rest: BytesMut, bytes: usize) {
    let capacity = capacity_for(bytes);
    if capacity > BUFFER_BYTES_MAX {
        return;
    }
    BUFFERS.with(|buffers| {
        let mut buffers = buffers.lock();
        loop {
            match Reservation::of(capacity) {
                Some(reserved) if buffers.len() < THREAD_BUFFERS_MAX => {
                    return buffers.push((rest, reserved));
                }
                _ if buffers.is_empty() => return,
                _ => drop(buffers.remove(0)),
            }
        }
    });
}

fn register() -> Arc<Buffers> {
    let (buffers, mut threads) = (Arc::default(), THREADS.lock());
    threads.retain(|thread| thread.strong_count() > 0);
    threads.push(Arc::downgrade(&buffers));
    buffers
}

impl Reservation {
    fn of(bytes: usize) -> Option<Self> {
        let add = |total: usize| Some(total + bytes).filter(|total| *total <= TOTAL_BYTES_MAX);
        TOTAL_BYTES.try_update(Relaxed, Relaxed, add).ok().map(|_| Self(bytes))
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        TOTAL_BYTES.fetch_sub(self.0, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::FrameReader;

    async fn read(bytes: usize, value: u8) -> BytesMut {
        let input = [&i32::try_from(bytes).unwrap().to_be_bytes()[..], &vec![value; bytes]].concat();
        let frame = FrameReader::new(&input[..], usize::MAX, None).next().await.unwrap().unwrap().bytes;
        assert!(frame == input[4..]);
        frame
    }

    fn kept() -> usize {
        BUFFERS.with(|buffers| buffers.lock().len())
    }

    /// One test, because a release affects all threads.
    #[tokio::test]
    async fn a_buffer_is_reused_after_its_frame_within_limits_and_until_the_release() {
        let first = read(3_000_000, 1).await.freeze();
        let (address, second) = (first.as_ptr(), read(3_000_000, 2).await);
        assert!(first.iter().all(|byte| *byte == 1), "a buffer is not reused while its frame exists");
        drop(first);
        assert_eq!((read(4_000_000, 3).await.as_ptr(), kept()), (address, 2));
        let mut frames = vec![second];
        for _ in 0..2 * THREAD_BUFFERS_MAX {
            frames.push(read(200_000, 4).await);
        }
        assert_eq!(kept(), THREAD_BUFFERS_MAX);
        (0..8).for_each(|_| keep(BytesMut::new(), BUFFER_BYTES_MAX));
        assert!(kept() <= TOTAL_BYTES_MAX / BUFFER_BYTES_MAX);
        release();
        assert_eq!(kept(), 0);
    }
}
