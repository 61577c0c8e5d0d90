//! Collects the lines of a partition's records, so that one system call prints many of them.

use std::io::{self, ErrorKind, Write};

use super::output::FULL_BYTES;

/// `PIPE_BUF`: a pipe takes so many bytes at once or not at all.
const ATOMIC_BYTES: usize = 4 << 10;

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

    /// Writes to an unbuffered `output`, and reports each position that is reached. A pipe that blocks or has several writers
    /// gets no part of a line, unless that is longer than [`ATOMIC_BYTES`].
    pub(super) fn write_whole_lines(
        &self,
        mut output: impl Write,
        mut report: impl FnMut(i64),
    ) -> io::Result<()> {
        let (mut written, mut ends) = (0, self.positions.iter().peekable());
        while let Some((length, position)) = ends.next() {
            if ends.peek().is_none_or(|(next, _)| next - written > ATOMIC_BYTES) {
                output.write_all(self.bytes.get(written..*length).unwrap_or_default())?;
                written = *length;
                report(*position);
            }
        }
        Ok(())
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

    #[test]
    fn a_position_is_reported_after_each_complete_write() {
        let mut lines = LineBuffer::default();
        for (length, position) in [(2000, 1), (2000, 2), (5000, 3), (10, 4)] {
            lines.bytes.extend(vec![0; length]);
            lines.advance_to(position);
        }
        for (space, expected) in [(3999, &[][..]), (8999, &[2]), (9010, &[2, 3, 4])] {
            let mut reported = Vec::new();
            let written = lines.write_whole_lines(vec![0; space].as_mut_slice(), |at| reported.push(at));
            assert_eq!((written.is_ok(), reported.as_slice()), (space == 9010, expected));
        }
    }
}
