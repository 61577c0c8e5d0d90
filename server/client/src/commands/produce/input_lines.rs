//! Reads the lines of standard input for `quorate produce`, in bounded memory.

use std::{
    io::{self, BufRead, Read as _, stdin},
    sync::Arc,
};

use tokio::sync::{Semaphore, mpsc};

/// Lines that were read but not taken yet.
const LINES_MAX: usize = 1024;
/// Their bytes. A longer line is queued alone.
const QUEUED_BYTES_MAX: u32 = 4 << 20;
/// The bytes of a line above the limit that are counted for the error. Input without line ends may be endless.
const COUNTED_BYTES_MAX: u64 = 1 << 30;

/// The size above which no record can be written.
#[derive(Clone, Debug)]
pub(super) struct SizeLimit {
    pub(super) bytes: u64,
    /// The config that sets it.
    pub(super) key: &'static str,
}

/// The lines of standard input without their ends. An error is the last item.
pub(super) struct Lines {
    receiver: mpsc::Receiver<Result<Vec<u8>, String>>,
    queued_bytes: Arc<Semaphore>,
}

impl Lines {
    /// Reads on a separate thread, as reads of standard input block.
    pub(super) fn start(limit: SizeLimit) -> io::Result<Self> {
        let (sender, receiver) = mpsc::channel(LINES_MAX);
        let queued_bytes = Arc::new(Semaphore::new(QUEUED_BYTES_MAX as usize));
        let (permits, runtime) = (queued_bytes.clone(), tokio::runtime::Handle::current());
        let body = move || {
            let mut input = stdin().lock();
            for number in 1.. {
                let Some(line) = read_line(&mut input, number, &limit).transpose() else { return };
                let is_last = line.is_err();
                if let Ok(permit) = runtime.block_on(permits.acquire_many(weight(&line))) {
                    permit.forget();
                }
                if sender.blocking_send(line).is_err() || is_last {
                    return;
                }
            }
        };
        std::thread::Builder::new().name("stdin".to_owned()).spawn(body)?;
        Ok(Self { receiver, queued_bytes })
    }

    /// Waits for the next line; `None` at the end of the input.
    pub(super) async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        self.receiver.recv().await.inspect(|line| self.queued_bytes.add_permits(weight(line) as usize))
    }

    /// The next line if it has been read already.
    pub(super) fn try_next(&mut self) -> Option<Result<Vec<u8>, String>> {
        self.receiver.try_recv().ok().inspect(|line| self.queued_bytes.add_permits(weight(line) as usize))
    }
}

fn weight(line: &Result<Vec<u8>, String>) -> u32 {
    u32::try_from(line.as_ref().map_or(0, Vec::len)).unwrap_or(u32::MAX).min(QUEUED_BYTES_MAX)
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
        let error = read_line(&mut io::BufReader::new(io::repeat(0)), 1, &LIMIT).unwrap_err();
        assert!(error.starts_with("line 1 has at least 10"), "{error}");
    }
}
