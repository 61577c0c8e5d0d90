//! Reads the lines of standard input for `quorate produce`, in bounded memory.

use std::{
    collections::VecDeque,
    io::{self, BufRead, BufReader, Read, stdin},
    sync::Arc,
};

use tokio::sync::{Semaphore, mpsc};

/// The size of a read: the capacity of a pipe on Linux.
const READ_BYTES: usize = 64 << 10;
/// Chunks that were read but not taken yet.
const CHUNKS_MAX: usize = 1024;
/// Their bytes. A longer chunk is queued alone.
const QUEUED_BYTES_MAX: u32 = 4 << 20;
/// The bytes of a line above the limit that are counted for the error. Input without line ends may be endless.
const COUNTED_BYTES_MAX: u64 = 1 << 30;

/// The size above which no record can be written.
#[derive(Clone, Debug)]
pub(crate) struct SizeLimit {
    pub(crate) bytes: u64,
    /// The config that sets it.
    pub(crate) key: &'static str,
}

/// A line without its end, or the message for the user.
type Line = Result<Vec<u8>, String>;
/// The lines that one read has completed. They pass between the threads together.
type Chunk = VecDeque<Line>;

/// The lines of standard input. An error is the last item.
pub(crate) struct Lines {
    receiver: mpsc::Receiver<Chunk>,
    queued_bytes: Arc<Semaphore>,
    current: Chunk,
}

impl Lines {
    /// Reads on a separate thread, as reads of standard input block.
    pub(crate) fn start(limit: SizeLimit) -> io::Result<Self> {
        let (sender, receiver) = mpsc::channel(CHUNKS_MAX);
        let queued_bytes = Arc::new(Semaphore::new(QUEUED_BYTES_MAX as usize));
        let (permits, runtime) = (queued_bytes.clone(), tokio::runtime::Handle::current());
        let body = move || {
            let (mut input, mut count) = (BufReader::with_capacity(READ_BYTES, stdin().lock()), 0);
            loop {
                let chunk = read_chunk(&mut input, &mut count, &limit);
                let Some(is_last) = chunk.back().map(Result::is_err) else { return };
                if let Ok(permit) = runtime.block_on(permits.acquire_many(weight(&chunk))) {
                    permit.forget();
                }
                if sender.blocking_send(chunk).is_err() || is_last {
                    return;
                }
            }
        };
        std::thread::Builder::new().name("stdin".to_owned()).spawn(body)?;
        Ok(Self { receiver, queued_bytes, current: Chunk::new() })
    }

    /// Waits for the next line; `None` at the end of the input.
    pub(crate) async fn next(&mut self) -> Option<Line> {
        if self.current.is_empty() {
            let chunk = self.receiver.recv().await?;
            self.continue_with(chunk);
        }
        self.current.pop_front()
    }

    /// The next line if it has been read already, is no error, and `accepts` returns true for it.
    pub(crate) fn next_if(&mut self, accepts: impl FnOnce(&[u8]) -> bool) -> Option<Vec<u8>> {
        if self.current.is_empty() {
            let chunk = self.receiver.try_recv().ok()?;
            self.continue_with(chunk);
        }
        self.current.pop_front_if(|line| line.as_deref().is_ok_and(accepts))?.ok()
    }

    fn continue_with(&mut self, chunk: Chunk) {
        self.queued_bytes.add_permits(weight(&chunk) as usize);
        self.current = chunk;
    }
}

fn weight(chunk: &Chunk) -> u32 {
    let bytes = chunk.iter().flatten().map(Vec::len).sum::<usize>() + chunk.len() * size_of::<Line>();
    u32::try_from(bytes).unwrap_or(u32::MAX).min(QUEUED_BYTES_MAX)
}

/// Waits for one line, and adds those that need no further read. Empty at the end of the input. `count` is the number of
/// lines so far.
fn read_chunk(input: &mut BufReader<impl Read>, count: &mut u64, limit: &SizeLimit) -> Chunk {
    let mut chunk = Chunk::new();
    while let Some(line) = read_line(input, *count + 1, limit).transpose() {
        *count += 1;
        let is_last = line.is_err() || !input.buffer().contains(&b'\n');
        chunk.push_back(line);
        if is_last {
            break;
        }
    }
    chunk
}

/// Reads a line that ends with LF, CRLF or the input. `None` after the last one.
fn read_line(input: &mut impl BufRead, number: u64, limit: &SizeLimit) -> Result<Option<Vec<u8>>, String> {
    let failed = |error| format!("cannot read standard input: {error}");
    let mut line = Vec::new();
    if input.take(limit.bytes.saturating_add(2)).read_until(b'\n', &mut line).map_err(failed)? == 0 {
        return Ok(None);
    }
    let is_complete = strip_end(&mut line);
    let mut size = line.len() as u64;
    if size <= limit.bytes {
        return Ok(Some(line));
    }
    // Only the last byte is kept, which may be the CR of the line's end.
    let mut is_counted = is_complete;
    while !is_counted && size < COUNTED_BYTES_MAX {
        line = line.last().copied().into_iter().collect();
        let count = input.take(1 << 16).read_until(b'\n', &mut line).map_err(failed)?;
        is_counted = strip_end(&mut line) || count == 0;
        size = size + line.len() as u64 - 1;
    }
    let (SizeLimit { bytes, key }, at_least) = (limit, if is_counted { "" } else { "at least " });
    Err(format!("line {number} has {at_least}{size} bytes, and {key} is {bytes}"))
}

/// Removes LF or CRLF. Returns false if there is none.
fn strip_end(line: &mut Vec<u8>) -> bool {
    let has_end = line.pop_if(|last| *last == b'\n').is_some();
    line.pop_if(|last| has_end && *last == b'\r');
    has_end
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: SizeLimit = SizeLimit { bytes: 3, key: "max" };

    #[test]
    fn lines_end_with_lf_or_crlf() {
        let mut input = &b"abc\r\n\r\n\na\rb\nc\r"[..];
        let lines: Vec<Vec<u8>> = std::iter::from_fn(|| read_line(&mut input, 1, &LIMIT).unwrap()).collect();
        assert_eq!(lines, [&b"abc"[..], b"", b"", b"a\rb", b"c\r"]);
    }

    #[test]
    fn a_chunk_does_not_wait_for_the_rest_of_a_line_and_ends_with_an_error() {
        let reads = b"a\nb\nc".chain(&b"d\nlong\ne\n"[..]);
        let (mut input, mut count) = (BufReader::new(reads), 0);
        assert_eq!(read_chunk(&mut input, &mut count, &LIMIT), [Ok(b"a".to_vec()), Ok(b"b".to_vec())]);
        let error = Err("line 4 has 4 bytes, and max is 3".to_owned());
        assert_eq!(read_chunk(&mut input, &mut count, &LIMIT), [Ok(b"cd".to_vec()), error]);
    }

    #[test]
    fn the_error_has_the_size_of_a_line_above_the_limit() {
        for size in [4, 5, 6, 65_540, 65_541, 200_000] {
            for end in ["", "\nnext", "\r\nnext"] {
                let error = read_line(&mut ("x".repeat(size) + end).as_bytes(), 7, &LIMIT).unwrap_err();
                assert_eq!(error, format!("line 7 has {size} bytes, and max is 3"), "{end:?}");
            }
        }
    }

    #[test]
    fn an_endless_line_is_an_error() {
        let error = read_line(&mut BufReader::new(io::repeat(0)), 1, &LIMIT).unwrap_err();
        assert!(error.starts_with("line 1 has at least 10"), "{error}");
    }
}
