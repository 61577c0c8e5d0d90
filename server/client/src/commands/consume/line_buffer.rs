//! Collects the lines of a partition's records, so that one system call prints many of them.

use std::io::{self, ErrorKind, Write};

/// The capacity of a pipe on Linux.
const FULL_BYTES: usize = 64 << 10;

/// Lines that are not printed yet. The position of a consumer advances only over printed ones, as a group commits it.
#[derive(Default)]
pub(super) struct LineBuffer {
    pub(super) bytes: Vec<u8>,
    /// Lengths of `bytes`, each with the position that is reached when so many are printed.
    positions: Vec<(usize, i64)>,
}

impl LineBuffer {
    /// Sets the position that follows the bytes so far.
    pub(super) fn advance_to(&mut self, position: i64) {
        self.positions.push((self.bytes.len(), position));
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes.len() >= FULL_BYTES
    }

    /// Empties the buffer into an unbuffered `output`. Advances `position` over the whole lines that were written, also
    /// after an error.
    pub(super) fn flush(&mut self, mut output: impl Write, position: &mut i64) -> io::Result<()> {
        let (mut rest, mut outcome) = (self.bytes.as_slice(), Ok(()));
        while !rest.is_empty() && outcome.is_ok() {
            match output.write(rest) {
                Ok(0) => outcome = Err(ErrorKind::WriteZero.into()),
                Ok(count) => rest = rest.get(count..).unwrap_or_default(),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => outcome = Err(error),
            }
        }
        let written = self.bytes.len() - rest.len();
        if let Some((_, reached)) = self.positions.iter().rfind(|(length, _)| *length <= written) {
            *position = (*position).max(*reached);
        }
        self.bytes.clear();
        self.positions.clear();
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_position_advances_only_over_whole_lines_that_were_written() {
        for (space, expected) in [(0, 5), (3, 5), (4, 6), (7, 6), (8, 9)] {
            let mut lines = LineBuffer::default();
            // The empty one stands for a skipped batch.
            for (line, position) in [("one\n", 6), ("two\n", 7), ("", 9)] {
                lines.bytes.extend_from_slice(line.as_bytes());
                lines.advance_to(position);
            }
            let (mut output, mut position) = (vec![0; space], 5);
            assert_eq!(lines.flush(output.as_mut_slice(), &mut position).is_ok(), space == 8);
            assert_eq!((output.as_slice(), position), (&b"one\ntwo\n"[..space], expected));
        }
    }
}
