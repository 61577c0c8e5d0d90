//! Outgoing frames: encoded bytes together with record batches that stay in their buffer or file, so that no record is
//! copied.

use std::{
    fmt,
    io::{self, IoSlice},
    sync::Arc,
};

use bytes::{Buf as _, Bytes, BytesMut};
use quorate_consensus::runtime::{DiskFile, WriteHalf};
use smallvec::SmallVec;
use tokio::io::AsyncWriteExt as _;

/// Smaller file regions are read and written together with the surrounding bytes. Larger ones are sent by `sendfile`,
/// which saves the copy.
const SEND_FILE_MIN_BYTES: usize = 64 << 10;

/// After so many bytes of files, the other connections of the thread have a turn. A fast consumer never fills its socket.
/// This also limits the copies of small regions for a consumer that does not read.
const TURN_BYTES: usize = 256 << 10;

/// Buffers per vectored write.
const SLICES_MAX: usize = 16;

/// A region of a file, whose bytes must not change.
#[derive(Clone)]
pub struct FileRegion {
    pub file: Arc<dyn DiskFile>,
    pub position: u64,
    /// The file must not be shorter.
    pub length: usize,
}

impl fmt::Debug for FileRegion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes at {}", self.length, self.position)
    }
}

impl FileRegion {
    /// Reads the region.
    ///
    /// # Errors
    /// An error of the disk; [`io::ErrorKind::UnexpectedEof`] if the file is too short.
    pub fn read(&self) -> io::Result<Bytes> {
        let mut bytes = vec![0; self.length];
        if self.file.read_at(&mut bytes, self.position)? < self.length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(bytes.into())
    }
}

/// Record batches in buffers or files. Kafka's `TransferableRecords`.
#[derive(Clone, Debug, Default)]
pub struct TransferableRecords(pub SmallVec<[FramePart; 1]>);

impl TransferableRecords {
    /// The size in bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.iter().map(FramePart::len).sum()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|part| part.len() == 0)
    }

    /// Returns all records in one buffer. Copies unless they are in one already.
    pub fn to_bytes(&self) -> io::Result<Bytes> {
        if let [part] = self.0.as_slice() {
            return part.to_bytes();
        }
        let mut all = BytesMut::with_capacity(self.len());
        for part in &self.0 {
            all.extend_from_slice(&part.to_bytes()?);
        }
        Ok(all.freeze())
    }
}

impl From<Bytes> for TransferableRecords {
    fn from(bytes: Bytes) -> Self {
        Self(SmallVec::from_iter([FramePart::Bytes(bytes)]))
    }
}

/// Consecutive bytes of a frame.
#[derive(Clone, Debug)]
pub enum FramePart {
    Bytes(Bytes),
    File(FileRegion),
}

impl FramePart {
    fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::File(region) => region.length,
        }
    }

    fn to_bytes(&self) -> io::Result<Bytes> {
        match self {
            Self::Bytes(bytes) => Ok(bytes.clone()),
            Self::File(region) => region.read(),
        }
    }
}

/// A frame that is built from parts and written with its length prefix.
#[derive(Debug, Default)]
pub struct OutgoingFrame {
    parts: SmallVec<[FramePart; 4]>,
    parts_len: usize,
    /// The bytes after the last part.
    tail: BytesMut,
}

impl OutgoingFrame {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The buffer at the end of the frame.
    pub fn buffer(&mut self) -> &mut BytesMut {
        &mut self.tail
    }

    /// Appends records without copying them.
    pub fn push(&mut self, records: TransferableRecords) {
        if records.is_empty() {
            return;
        }
        self.seal();
        self.parts_len += records.len();
        self.parts.extend(records.0);
    }

    /// The bytes before the first records.
    pub(crate) fn head(&self) -> &[u8] {
        match self.parts.first() {
            None => &self.tail,
            Some(FramePart::Bytes(head)) => head,
            Some(FramePart::File(_)) => &[],
        }
    }

    /// Replaces bytes of [`Self::head`]; `None` if it is too short.
    pub(crate) fn overwrite_head(&mut self, position: usize, bytes: &[u8]) -> Option<()> {
        let range = position..position + bytes.len();
        match self.parts.first_mut() {
            None => self.tail.get_mut(range)?.copy_from_slice(bytes),
            Some(FramePart::Bytes(head)) => {
                let mut copy = head.to_vec();
                copy.get_mut(range)?.copy_from_slice(bytes);
                *head = copy.into();
            }
            Some(FramePart::File(_)) => return None,
        }
        Some(())
    }

    fn seal(&mut self) {
        if !self.tail.is_empty() {
            let tail = self.tail.split().freeze();
            self.parts_len += tail.len();
            self.parts.push(FramePart::Bytes(tail));
        }
    }

    /// The size without the length prefix.
    #[must_use]
    pub fn len(&self) -> usize {
        self.parts_len + self.tail.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the frame without its length prefix, in one buffer.
    pub fn into_bytes(mut self) -> io::Result<Bytes> {
        self.seal();
        TransferableRecords(self.parts.into_iter().collect()).to_bytes()
    }

    /// Writes the frame with its length prefix. Not cancel safe: it may be partly written.
    ///
    /// # Errors
    /// An error of the connection or the disk. The connection must be closed.
    pub async fn write(self, output: &mut WriteHalf) -> io::Result<()> {
        write_frames([self], output).await
    }
}

/// Writes frames, each with its length prefix, in as few system calls as possible. Not cancel safe: they may be partly
/// written.
///
/// # Errors
/// An error of the connection or the disk. The connection must be closed.
pub async fn write_frames(
    frames: impl IntoIterator<Item = OutgoingFrame>,
    output: &mut WriteHalf,
) -> io::Result<()> {
    let (mut ready, mut turn_left) = (SmallVec::new(), TURN_BYTES);
    for mut frame in frames {
        let length = i32::try_from(frame.len()).map_err(|_| io::ErrorKind::InvalidData)?;
        frame.seal();
        ready.push(Bytes::copy_from_slice(&length.to_be_bytes()));
        for part in frame.parts {
            match part {
                FramePart::Bytes(bytes) => ready.push(bytes),
                FramePart::File(region) if region.length < SEND_FILE_MIN_BYTES => {
                    if turn_left < region.length {
                        write_all(output, &mut ready).await?;
                        turn_left = next_turn().await;
                    }
                    turn_left -= region.length;
                    ready.push(region.read()?);
                }
                FramePart::File(region) => {
                    write_all(output, &mut ready).await?;
                    send_region(output, &region, &mut turn_left).await?;
                }
            }
        }
    }
    write_all(output, &mut ready).await
}

/// Sends a region, and yields whenever the `turn_left` bytes of this turn are used up.
async fn send_region(output: &mut WriteHalf, region: &FileRegion, turn_left: &mut usize) -> io::Result<()> {
    let mut sent = 0;
    while sent < region.length {
        if *turn_left == 0 {
            *turn_left = next_turn().await;
        }
        let length = (region.length - sent).min(*turn_left);
        output.send_file(region.file.as_ref(), region.position + sent as u64, length).await?;
        (sent, *turn_left) = (sent + length, *turn_left - length);
    }
    Ok(())
}

/// Yields, and returns the bytes of the next turn.
async fn next_turn() -> usize {
    tokio::task::yield_now().await;
    TURN_BYTES
}

/// Writes all of `ready` in as few system calls as possible, and clears it.
async fn write_all(output: &mut WriteHalf, ready: &mut SmallVec<[Bytes; 4]>) -> io::Result<()> {
    let mut first = 0;
    while let Some(rest) = ready.get_mut(first..).filter(|rest| !rest.is_empty()) {
        let mut written = {
            let slices: SmallVec<[IoSlice<'_>; SLICES_MAX]> =
                rest.iter().take(SLICES_MAX).map(|bytes| IoSlice::new(bytes)).collect();
            output.write_vectored(&slices).await?
        };
        if written == 0 && rest.iter().take(SLICES_MAX).any(|bytes| !bytes.is_empty()) {
            return Err(io::ErrorKind::WriteZero.into());
        }
        for bytes in rest {
            let step = written.min(bytes.len());
            bytes.advance(step);
            written -= step;
            if !bytes.is_empty() {
                break;
            }
            first += 1;
        }
    }
    ready.clear();
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::{Connection, Disk as _, Network as _, Open, RealDisk, RealNetwork};
    use tokio::io::AsyncReadExt as _;

    use super::*;

    /// Sends a frame of bytes, a small and a large file region, and bytes again. Returns the received and the expected
    /// bytes.
    async fn sent_over(near: Connection, mut far: Connection) -> (Vec<u8>, Vec<u8>) {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk.open(&dir.path().join("file"), Open::Write).unwrap();
        let content: Vec<u8> = (0..700_000u32).map(|i| u8::try_from(i % 251).unwrap()).collect();
        file.write_at(&mut [IoSlice::new(&content)], 0).unwrap();
        let region = |position: usize, length| {
            let region = FileRegion { file: file.clone(), position: position as u64, length };
            TransferableRecords(SmallVec::from_iter([FramePart::File(region)]))
        };
        let mut frame = OutgoingFrame::new();
        frame.buffer().extend_from_slice(b"head");
        frame.push(region(5, 100));
        frame.push(region(1000, 600_000));
        frame.push(Bytes::from_static(b"middle").into());
        frame.buffer().extend_from_slice(b"tail");
        let body = [b"head", &content[5..105], &content[1000..601_000], b"middle", b"tail"].concat();
        assert_eq!(frame.len(), body.len());
        let (_read, mut write) = near.into_split();
        let mut received = vec![0; 4 + body.len()];
        let (sent, read) = tokio::join!(frame.write(&mut write), far.read_exact(&mut received));
        sent.unwrap();
        read.unwrap();
        let expected = [&i32::try_from(body.len()).unwrap().to_be_bytes()[..], &body].concat();
        (received, expected)
    }

    #[tokio::test]
    async fn bytes_and_file_regions_are_sent_in_order_over_memory() {
        let (near, far) = tokio::io::duplex(1000);
        let (received, expected) = sent_over(Connection::Memory(near), Connection::Memory(far)).await;
        assert!(received == expected);
    }

    #[tokio::test]
    async fn small_regions_are_copied_only_as_the_peer_reads() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk.open(&dir.path().join("file"), Open::Write).unwrap();
        file.write_at(&mut [IoSlice::new(&[0; 50_000])], 0).unwrap();
        let region = FramePart::File(FileRegion { file: file.clone(), position: 0, length: 50_000 });
        let mut frame = OutgoingFrame::new();
        frame.push(TransferableRecords(SmallVec::from_elem(region, 100)));
        let (near, mut far) = tokio::io::duplex(1000);
        let (_read, mut write) = Connection::Memory(near).into_split();
        let receive = async {
            far.read_i32().await.unwrap();
            // Marks the bytes that are copied from now on.
            file.write_at(&mut [IoSlice::new(&[1; 50_000])], 0).unwrap();
            let mut received = vec![0; 5_000_000];
            far.read_exact(&mut received).await.unwrap();
            received.iter().filter(|byte| **byte == 0).count()
        };
        let (sent, copied_early) = tokio::join!(frame.write(&mut write), receive);
        sent.unwrap();
        assert!(copied_early <= TURN_BYTES, "{copied_early}");
    }

    #[tokio::test]
    async fn bytes_and_file_regions_are_sent_in_order_over_a_socket() {
        let mut listener = RealNetwork.listen("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (near, far) = tokio::join!(RealNetwork.connect(&address), listener.accept());
        let (received, expected) = sent_over(near.unwrap(), far.unwrap().0).await;
        assert!(received == expected);
    }
}
