//! Outgoing frames: encoded bytes together with record batches that stay in their buffer or file until they are written.

use std::{fmt, io, sync::Arc};

use bytes::{Buf as _, Bytes, BytesMut};
use quorate_consensus::runtime::{DiskFile, WriteHalf};
use smallvec::SmallVec;
use tokio::io::AsyncWriteExt as _;

/// Smaller parts are copied, and written together with the surrounding bytes. Larger ones are sent from their buffer, or
/// by `sendfile`.
const LARGE_PART_BYTES: usize = 64 << 10;

/// After so many copied or encrypted bytes, the other connections of the thread have a turn. A fast consumer never fills its
/// socket. This also limits the copies of small regions for a consumer that does not read.
const TURN_BYTES: usize = 256 << 10;

/// `sendfile` copies nothing, and sends so many times the bytes in a turn.
const SEND_FILE_FACTOR: usize = 4;

/// The initial capacity of a frame, which fits a Produce or Fetch response for one partition.
const FRAME_BYTES: usize = 128;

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
        self.read_into(&mut bytes)?;
        Ok(bytes.into())
    }

    /// Appends the region to `buffer`.
    ///
    /// # Errors
    /// As [`FileRegion::read`]. The appended bytes are undefined then.
    pub fn append_to(&self, buffer: &mut Vec<u8>) -> io::Result<()> {
        let start = buffer.len();
        buffer.resize(start + self.length, 0);
        self.read_into(buffer.split_at_mut(start).1)
    }

    fn read_into(&self, buffer: &mut [u8]) -> io::Result<()> {
        if self.file.read_at(buffer, self.position)? < self.length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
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
        Self { tail: BytesMut::with_capacity(FRAME_BYTES), ..Self::default() }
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
    let mut writer = FrameWriter { output, buffer: Vec::new(), turn_left: TURN_BYTES };
    for frame in frames {
        let prefix = i32::try_from(frame.len()).map_err(|_| io::ErrorKind::InvalidData)?.to_be_bytes();
        let lengths = frame.parts.iter().map(FramePart::len).chain([prefix.len(), frame.tail.len()]);
        let copied: usize = lengths.filter(|length| *length < LARGE_PART_BYTES).sum();
        writer.buffer.reserve(copied.min(writer.turn_left));
        writer.buffer.extend_from_slice(&prefix);
        for part in frame.parts {
            match part {
                FramePart::Bytes(bytes) => writer.write(&bytes).await?,
                FramePart::File(region) if region.length < LARGE_PART_BYTES => writer.copy(&region).await?,
                FramePart::File(region) => writer.send(&region).await?,
            }
        }
        writer.write(&frame.tail).await?;
    }
    writer.flush(&[]).await
}

/// Collects small parts for one write, and shares its thread with other connections.
struct FrameWriter<'a> {
    output: &'a mut WriteHalf,
    buffer: Vec<u8>,
    turn_left: usize,
}

impl FrameWriter<'_> {
    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.len() >= LARGE_PART_BYTES || self.buffer.len() + bytes.len() > TURN_BYTES {
            return self.flush(bytes).await;
        }
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    async fn copy(&mut self, region: &FileRegion) -> io::Result<()> {
        self.spend(region.length).await?;
        region.append_to(&mut self.buffer)
    }

    async fn send(&mut self, region: &FileRegion) -> io::Result<()> {
        self.flush(&[]).await?;
        let factor = if matches!(self.output, WriteHalf::Tcp(_)) { SEND_FILE_FACTOR } else { 1 };
        for sent in (0..region.length).step_by(TURN_BYTES * factor) {
            let length = (region.length - sent).min(TURN_BYTES * factor);
            self.spend(length / factor).await?;
            self.output.send_file(region.file.as_ref(), region.position + sent as u64, length).await?;
        }
        Ok(())
    }

    /// Takes `bytes` from this turn, or yields and takes them from the next.
    async fn spend(&mut self, bytes: usize) -> io::Result<()> {
        if self.turn_left < bytes {
            self.flush(&[]).await?;
            tokio::task::yield_now().await;
            self.turn_left = TURN_BYTES;
        }
        self.turn_left -= bytes;
        Ok(())
    }

    /// Writes the collected bytes, followed by `last`.
    async fn flush(&mut self, last: &[u8]) -> io::Result<()> {
        if last.is_empty() {
            self.output.write_all(&self.buffer).await?;
        } else {
            self.output.write_all_buf(&mut self.buffer.as_slice().chain(last)).await?;
        }
        self.buffer.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use quorate_consensus::runtime::{Connection, Disk as _, Network as _, Open, RealDisk, RealNetwork};
    use tokio::io::AsyncReadExt as _;

    use super::*;

    /// Sends a frame of bytes, a small and a large file region, and bytes again. Returns the received and the expected
    /// bytes.
    async fn sent_over(near: Connection, mut far: Connection) -> (Vec<u8>, Vec<u8>) {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk.open(&dir.path().join("file"), Open::Write).unwrap();
        let content: Vec<u8> = (0..1_700_000u32).map(|i| u8::try_from(i % 251).unwrap()).collect();
        file.write_at(&mut [IoSlice::new(&content)], 0).unwrap();
        let region = |position: usize, length| {
            let region = FileRegion { file: file.clone(), position: position as u64, length };
            TransferableRecords(SmallVec::from_iter([FramePart::File(region)]))
        };
        let mut frame = OutgoingFrame::new();
        frame.buffer().extend_from_slice(b"head");
        frame.push(region(5, 100));
        frame.push(region(1000, 1_600_000));
        frame.push(Bytes::from_static(b"middle").into());
        for bytes in content[..400_000].chunks(50_000).chain([&content[400_000..]]) {
            frame.push(Bytes::copy_from_slice(bytes).into());
        }
        frame.buffer().extend_from_slice(b"tail");
        let body =
            [b"head", &content[5..105], &content[1000..1_601_000], b"middle", &content, b"tail"].concat();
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
    async fn a_large_region_yields_although_the_peer_has_room() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk.open(&dir.path().join("file"), Open::Write).unwrap();
        file.set_len(1 << 20).unwrap();
        let region = FramePart::File(FileRegion { file, position: 0, length: 1 << 20 });
        let mut frame = OutgoingFrame::new();
        frame.push(TransferableRecords(SmallVec::from_elem(region, 1)));
        let (near, mut far) = tokio::io::duplex(2 << 20);
        let (_read, mut write) = Connection::Memory(near).into_split();
        let mut received = vec![0; 2 << 20];
        tokio::select! { biased;
            _ = frame.write(&mut write) => panic!("written in one turn"),
            first_turn = far.read(&mut received) => assert_eq!(first_turn.unwrap(), 4 + TURN_BYTES),
        }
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
