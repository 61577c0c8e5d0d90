//! The format of printed records.

use std::{
    fs::File,
    io::{self, Write as _, stdout},
    os::fd::AsFd as _,
};

use crate::{
    Error, FailureCause,
    records::StoredRecord,
    terminal::{escape::escaped_bytes, output::record_error},
};

/// The size from which collected lines are printed: the capacity of a pipe on Linux.
pub(in crate::commands) const FULL_BYTES: usize = 64 << 10;

/// Returns standard output without the buffer of `std`, which would report lines as written before they are.
pub(super) fn unbuffered_stdout() -> Result<File, Error> {
    let output = stdout().as_fd().try_clone_to_owned();
    Ok(output.map(File::from).map_err(|error| format!("cannot write to standard output: {error}"))?)
}

/// Empties whole lines into standard output.
pub(in crate::commands) fn print_lines(lines: &mut Vec<u8>) -> Result<(), Error> {
    let written = stdout().write_all(lines);
    lines.clear();
    written.map_err(closed)
}

pub(super) fn closed(error: io::Error) -> Error {
    record_error(error);
    Error::new(FailureCause::OutputClosed, "standard output is closed")
}

/// Appends a value as a line. Unless it `escapes`, as for a terminal, these are its exact bytes.
pub(super) fn append_plain_line(lines: &mut Vec<u8>, value: Option<&[u8]>, escapes: bool) {
    let value = value.unwrap_or_default();
    if escapes {
        lines.extend_from_slice(escaped_bytes(value).as_bytes());
    } else {
        lines.extend_from_slice(value);
    }
    lines.push(b'\n');
}

/// Appends partition, offset, timestamp, headers, key and value, separated by tabs; `-` stands for null or none.
pub(super) fn append_details(
    lines: &mut Vec<u8>,
    partition: i32,
    StoredRecord { offset, timestamp, record }: &StoredRecord<'_>,
    (key, value): (Option<&[u8]>, Option<&[u8]>),
) {
    let field = |bytes: Option<&[u8]>| escaped_bytes(bytes.unwrap_or(b"-"));
    let headers =
        record.headers.map(|header| format!("{}={}", escaped_bytes(header.name), field(header.value)));
    let headers: Vec<String> = headers.collect();
    let headers = if headers.is_empty() { field(None) } else { headers.join(",") };
    let (key, value) = (field(key), field(value));
    let line =
        format!("partition {partition}\toffset {offset}\ttimestamp {timestamp}\t{headers}\t{key}\t{value}\n");
    lines.extend_from_slice(line.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::{
        batch::Batch,
        builder::{BatchBuilder, NewRecord},
        compression::Codec,
        records::{Record, Records},
    };

    fn plain_line(record: &Record<'_>, is_for_terminal: bool) -> Vec<u8> {
        let mut line = Vec::new();
        append_plain_line(&mut line, record.value, is_for_terminal);
        line
    }

    #[test]
    fn a_record_is_printed_with_its_headers_key_and_value() {
        let record = NewRecord {
            timestamp: 7,
            key: None,
            value: Some(b"v\n\xff".to_vec()),
            headers: vec![(b"h".to_vec(), Some(b"1\t".to_vec())), (b"h".to_vec(), None)],
        };
        let batch = BatchBuilder::new(Codec::None.into()).record(&record).build().unwrap();
        let (batch, _) = Batch::split_first(&batch).unwrap();
        let record = Records::of(batch.payload(), 1).next().unwrap().unwrap();
        assert_eq!(plain_line(&record, false), b"v\n\xff\n");
        assert_eq!(plain_line(&record, true), b"v\\n\\xff\n");
        let mut line = Vec::new();
        append_details(
            &mut line,
            2,
            &StoredRecord { offset: 40, timestamp: 7, record },
            (record.key, record.value),
        );
        let text = String::from_utf8(line).unwrap();
        assert_eq!(text, "partition 2\toffset 40\ttimestamp 7\th=1\\t,h=-\t-\tv\\n\\xff\n");
    }
}
