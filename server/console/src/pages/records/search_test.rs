use std::{future::poll_fn, pin::pin};

use proptest::{collection::vec, prelude::*, test_runner::RngSeed};
use quorate_consensus::ids::{LeaderEpoch, Offset};
use quorate_protocol::{batch::Batches, builder::BatchBuilder, compression::Codec};
use quorate_schemas::Schemas;

use super::{
    super::{decode::DECOMPRESSED_BYTES_MAX, query::Query, scan::Direction},
    *,
};
use crate::params::Params;

/// A partition in memory.
#[derive(Default)]
struct Log {
    bytes: Vec<u8>,
    end: i64,
}

impl Log {
    /// Appends a batch of timestamps and values.
    fn append(&mut self, codec: Codec, records: &[(i64, &[u8])]) {
        let batch = BatchBuilder::new(codec.into()).position(Offset(self.end), LeaderEpoch(0));
        let batch = records.iter().fold(batch, |batch, (time, value)| batch.simple(*time, None, Some(value)));
        self.bytes.extend(batch.build().unwrap());
        self.end += records.len() as i64;
    }

    fn fetch(&self, scan: &Scan) -> Vec<(Batch<'_>, Outcome)> {
        let (mut batches, mut bytes) = (Vec::new(), 0);
        for batch in Batches::of(&self.bytes)
            .flatten()
            .filter(|batch| batch.header().next_offset().0 > scan.fetch_offset())
        {
            bytes += batch.bytes().len();
            if bytes > scan.fetch_bytes as usize && !batches.is_empty() {
                break;
            }
            batches.push((batch, Outcome::Committed));
        }
        batches
    }
}

/// The result of a search and of all that continue it.
#[derive(Default)]
struct Pages {
    /// Partition, offset and timestamp.
    rows: Vec<(i32, i64, i64)>,
    count: usize,
    unchecked: i64,
    fetches: usize,
    yields: usize,
}

fn read_all(logs: &[Log], direction: Direction, text: &str, budget_bytes: usize) -> Pages {
    read_filtered(logs, direction, &[("text", text)], (budget_bytes, Duration::MAX))
}

fn read_filtered(
    logs: &[Log],
    direction: Direction,
    fields: &[(&str, &str)],
    (budget_bytes, decoding_max): (usize, Duration),
) -> Pages {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let query = Query::parse(&Params::of(&[fields, &[("topic", "t")]].concat()), 0).unwrap();
    let (schemas, mut pages) = (Schemas::default(), Pages::default());
    let mut unread: Vec<_> = logs.iter().map(|log| 0..log.end).collect();
    while unread.iter().any(|range| !range.is_empty()) {
        let scans =
            unread.iter().zip(0..).map(|(range, partition)| Scan::new(partition, range.clone(), direction));
        let mut search =
            Search::new(scans.collect(), runtime.block_on(query.selector(&schemas)).unwrap(), budget_bytes);
        search.decoding_max = decoding_max;
        while let Some(index) =
            search.next_scan().filter(|_| search.has_budget() && search.selector.fields.busy < decoding_max)
        {
            let batches = logs[index].fetch(&search.scans[index]);
            let mut absorb = pin!(search.absorb(index, batches, &|| false));
            runtime.block_on(poll_fn(|context| {
                let polled = absorb.as_mut().poll(context);
                pages.yields += usize::from(polled.is_pending());
                polled
            }));
            pages.fetches += 1;
            assert!(pages.fetches < 10_000, "the search makes no progress");
        }
        assert!(search.rows().len() <= PAGE_ROWS);
        pages.rows.extend(search.rows().map(|row| (row.partition, row.offset, row.timestamp)));
        pages.count += 1;
        pages.unchecked += search.problems().unchecked;
        unread = search.scans.into_iter().map(|scan| scan.unread).collect();
    }
    pages
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(48) })]

    #[test]
    fn pages_have_each_match_once_and_in_order(
        // Partition, gap before the batch, and for each record a step of the clock and the exponent of its size.
        batches in vec((0..3_usize, 0..3_i64, vec((-3..4_i64, 0..10), 1..80)), 0..12),
        is_forward: bool,
        is_clock_steady: bool,
        budget_bytes in prop_oneof![Just(usize::MAX), 1..30_000_usize],
    ) {
        let (mut logs, mut clocks, mut expected) = (<[Log; 3]>::default(), [10_000; 3], Vec::new());
        for (partition, gap, shapes) in batches {
            logs[partition].end += gap;
            let mut records = Vec::new();
            for ((step, exponent), offset) in shapes.into_iter().zip(logs[partition].end..) {
                clocks[partition] += if is_clock_steady { step.abs() } else { step };
                records.push((clocks[partition], &[b'x'; 512][..1_usize << exponent]));
                expected.extend((exponent > 0).then_some((partition as i32, offset, clocks[partition])));
            }
            logs[partition].append(Codec::None, &records);
        }
        let direction = if is_forward { Direction::Forward } else { Direction::Backward };
        let mut rows = read_all(&logs, direction, "xx", budget_bytes).rows;
        if !is_forward {
            rows.reverse();
        }
        prop_assert!(!is_clock_steady || budget_bytes < usize::MAX || rows.is_sorted_by_key(|row| row.2));
        rows.sort_by_key(|row| row.0);
        expected.sort_by_key(|row| row.0);
        prop_assert_eq!(rows, expected);
    }
}

#[test]
fn a_backward_search_crosses_a_wide_gap_in_few_fetches() {
    let mut log = Log::default();
    for offset in [0, 1, 2, 1 << 40] {
        log.end = offset;
        log.append(Codec::None, &[(0, &vec![b'x'; 300_000])]);
    }
    let pages = read_all(&[log], Direction::Backward, "", usize::MAX);
    assert_eq!(pages.rows, [(0, 1 << 40, 0), (0, 2, 0), (0, 1, 0), (0, 0, 0)]);
    assert!(pages.fetches < 100, "{}", pages.fetches);
}

#[test]
fn a_batch_above_the_limit_is_one_row_and_counts_against_the_budget() {
    let mut log = Log::default();
    for _ in 0..2 {
        log.append(Codec::Zstd, &[(0, b""), (0, &vec![0; DECOMPRESSED_BYTES_MAX])]);
    }
    let pages = read_all(&[log], Direction::Forward, "absent", 1 << 20);
    assert_eq!((pages.rows, pages.count), (vec![(0, 0, 0), (0, 2, 0)], 2));
    assert!(pages.yields > 100);
}

#[test]
fn a_batch_of_many_records_yields() {
    let mut log = Log::default();
    log.append(Codec::None, &[vec![(0, &b""[..]); 20_000], vec![(0, b"last")]].concat());
    let pages = read_all(&[log], Direction::Backward, "last", usize::MAX);
    assert_eq!((pages.rows, pages.yields), (vec![(0, 20_000, 0)], 19));
}

#[test]
fn an_expression_may_end_a_search_inside_a_batch_and_its_errors_are_counted() {
    let values = Vec::from_iter(
        (0..300).map(|n| if n % 100 == 1 { r#"{"n":"text"}"#.to_owned() } else { format!(r#"{{"n":{n}}}"#) }),
    );
    let mut logs = [Log::default()];
    logs[0].append(Codec::None, &Vec::from_iter(values.iter().map(|value| (0, value.as_bytes()))));
    for direction in [Direction::Forward, Direction::Backward] {
        for (decoding_max, searches) in [(Duration::MAX, 2..3), (Duration::from_nanos(1), 6..302)] {
            let pages = read_filtered(
                &logs,
                direction,
                &[("filter", "value.n % 5 == 0")],
                (usize::MAX, decoding_max),
            );
            let mut offsets = Vec::from_iter(pages.rows.iter().map(|row| row.1));
            if direction == Direction::Backward {
                offsets.reverse();
            }
            assert_eq!((offsets, pages.unchecked), (Vec::from_iter((0..300).step_by(5)), 3));
            assert!(searches.contains(&pages.count), "{}", pages.count);
        }
    }
}

#[test]
fn text_is_found_behind_the_escapes_of_json() {
    let mut logs = [Log::default()];
    logs[0].append(Codec::None, &[(0, br#"{"city":"Z\u00fcrich"}"#), (0, br#"{"city":"Gen\u00e8ve"}"#)]);
    assert_eq!(read_all(&logs, Direction::Forward, "ZÜRICH", usize::MAX).rows, [(0, 0, 0)]);
}

#[test]
fn small_batches_share_their_requests_to_the_decoder() {
    let mut log = Log::default();
    (0..2000).for_each(|_| log.append(Codec::None, &[(0, b"{}")]));
    let pages =
        read_filtered(&[log], Direction::Forward, &[("filter", "offset == 7")], (usize::MAX, Duration::MAX));
    assert!(pages.rows == [(0, 7, 0)] && pages.yields < 1000, "{}", pages.yields);
}
