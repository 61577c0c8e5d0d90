use super::*;
use crate::{batch::Batch, builder::BatchBuilder, validate::TimestampType};

const BUDGET: Duration = Duration::from_micros(500);
const COMPRESSED: [Codec; 4] = [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
const RULES: BatchRules = BatchRules {
    now_ms: 1_000,
    timestamps: TimestampType::CreateTime { before_ms_max: i64::MAX, after_ms_max: i64::MAX },
    compression: None,
    requires_key: false,
    batch_bytes_max: 4 << 20,
};

fn zeros(codec: Codec, bytes: usize, rules: BatchRules) -> ProducedBatch {
    let records = BatchBuilder::new(codec.into()).simple(0, None, Some(&vec![0; bytes])).build().unwrap();
    ProducedBatch::new(records.into(), rules)
}

#[test]
fn a_budget_pays_for_the_decompressed_bytes() {
    for codec in COMPRESSED {
        let mut budget = BUDGET;
        let validated = (0..100).take_while(|_| zeros(codec, 50_000, RULES).validate_within(&mut budget));
        assert_eq!(validated.count(), if codec == Codec::Gzip { 2 } else { 9 }, "{codec:?}");
    }
}

#[test]
fn a_small_batch_that_expands_beyond_the_budget_uses_it_up_and_stays_valid() {
    for codec in COMPRESSED {
        let (mut batch, mut budget) = (zeros(codec, 550_000, RULES), BUDGET);
        assert!(!batch.validate_within(&mut budget));
        assert_eq!((budget, batch.needs_codec()), (Duration::ZERO, true), "{codec:?}");
        batch.validate();
        assert_eq!(batch.cost(), Duration::ZERO);
        assert_eq!(batch.finish(0).unwrap().header.count, 1);
    }
}

#[test]
fn a_plain_batch_of_a_megabyte_fits_the_budget_unless_its_records_are_tiny() {
    let fits = |mut batch: ProducedBatch| batch.validate_within(&mut { BUDGET });
    assert!(fits(zeros(Codec::None, 1 << 20, RULES)));
    assert!(!fits(zeros(Codec::None, 3 << 20, RULES)));
    let tiny =
        (0..100_000).fold(BatchBuilder::new(Codec::None.into()), |batch, _| batch.simple(0, None, None));
    assert!(!fits(ProducedBatch::new(tiny.build().unwrap().into(), RULES)));
}

#[test]
fn a_recompression_fits_no_budget_and_is_discarded_if_the_batch_has_grown() {
    for (from, to, has_grown) in [(Codec::Zstd, Codec::None, true), (Codec::None, Codec::Zstd, false)] {
        let mut batch = zeros(from, 1_000, BatchRules { compression: Some(to.into()), ..RULES });
        assert!(!batch.validate_within(&mut Duration::from_secs(1)));
        batch.validate();
        batch.discard_growth();
        assert_eq!(batch.needs_recompression(), has_grown);
        assert_eq!(batch.finish(0).unwrap().header.codec(), Some(to));
    }
}

#[test]
fn log_append_time_is_the_time_of_the_append_and_not_of_the_validation() {
    let mut batch = zeros(Codec::Lz4, 10, BatchRules { timestamps: TimestampType::LogAppendTime, ..RULES });
    batch.validate();
    let validated = batch.finish(5_000).unwrap();
    let (stored, _) = Batch::split_first(&validated.bytes).unwrap();
    assert_eq!((stored.header(), stored.check_crc()), (&validated.header, Ok(())));
    assert_eq!(validated.header.max_timestamp, 5_000);
}
