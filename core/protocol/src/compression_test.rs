use std::io::{Read as _, Write as _};

use lz4_flex::frame::{BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use proptest::{prelude::*, test_runner::RngSeed};

use super::*;

const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

fn compressed(codec: Codec, plain: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    compress(codec.into(), plain, &mut bytes).unwrap();
    bytes
}

fn decompressed(codec: Codec, bytes: &[u8], cap: u64) -> Result<Vec<u8>, CompressionError> {
    let mut plain = Vec::new();
    Decompressor::new(codec, bytes, cap)?.read_to_end(&mut plain)?;
    Ok(plain)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn compression_round_trips(plain in prop::collection::vec(any::<u8>(), 0..100_000), repeats in 1..4_usize) {
        let plain = plain.repeat(repeats);
        for codec in CODECS {
            prop_assert_eq!(&decompressed(codec, &compressed(codec, &plain), 1 << 20).unwrap(), &plain);
        }
    }

    #[test]
    fn arbitrary_bytes_are_refused_or_read_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..2_000)) {
        for codec in CODECS {
            let _ = decompressed(codec, &bytes, 1 << 20);
        }
    }

    #[test]
    fn damaged_streams_end(
        plain in prop::collection::vec(0..4_u8, 1..5_000),
        at in any::<prop::sample::Index>(),
        to in any::<u8>(),
    ) {
        for codec in CODECS {
            let mut bytes = compressed(codec, &plain);
            let at = at.index(bytes.len());
            bytes[at] = to;
            let _ = decompressed(codec, &bytes, 1 << 20);
        }
    }
}

#[test]
fn a_truncated_stream_is_an_error() {
    let plain: Vec<u8> = (0..1_000_u32).flat_map(|number| number.to_be_bytes()).collect();
    for codec in [Codec::Gzip, Codec::Lz4, Codec::Zstd] {
        let bytes = compressed(codec, &plain);
        for cut in 1..bytes.len() {
            assert!(decompressed(codec, &bytes[..cut], 1 << 20).is_err(), "{codec:?} truncated at {cut}");
        }
    }
}

#[test]
fn a_decompression_bomb_of_two_gibibytes_is_rejected_at_the_limit() {
    let zeros = vec![0; 16 << 20];
    for codec in [Codec::Gzip, Codec::Lz4, Codec::Zstd] {
        // Concatenated frames or members are one stream, which makes a large bomb cheap to build.
        let bytes = compressed(codec, &zeros);
        let bomb = if codec == Codec::Lz4 { bytes } else { bytes.repeat(128) };
        assert_eq!(
            decompressed(codec, &bomb, 8 << 20),
            Err(CompressionError::TooLarge(8 << 20)),
            "{codec:?}"
        );
    }
    let mut decompressor = Decompressor::new(Codec::Snappy, &[], 10).unwrap();
    assert_eq!(decompressor.fill(&mut [0; 10]), Ok(0));
    let snappy = compressed(Codec::Snappy, &zeros);
    assert!(matches!(decompressed(Codec::Snappy, &snappy, 8 << 20), Err(CompressionError::TooLarge(_))));
}

#[test]
fn a_snappy_block_with_an_impossible_length_is_rejected() {
    // A varint of 4 GiB and one literal byte: seven bytes that make a naive reader allocate four gibibytes.
    let claim = [0xff, 0xff, 0xff, 0xff, 0x0f, 0x00, 0x61];
    let error = decompressed(Codec::Snappy, &claim, u64::MAX).unwrap_err();
    assert!(matches!(error, CompressionError::Corrupt(_)), "{error}");
    let mut framed = XERIAL_MAGIC.to_vec();
    framed.extend_from_slice(&[0, 0, 0, 1, 0, 0, 0, 1]);
    framed.extend_from_slice(&i32::MAX.to_be_bytes());
    assert!(decompressed(Codec::Snappy, &framed, 1 << 20).is_err());
}

#[test]
fn empty_snappy_blocks_make_progress() {
    let mut bytes = XERIAL_MAGIC.to_vec();
    bytes.extend_from_slice(&[0, 0, 0, 1, 0, 0, 0, 1]);
    for _ in 0..10_000 {
        // An empty block, encoded as one byte.
        bytes.extend_from_slice(&[0, 0, 0, 1, 0]);
    }
    assert_eq!(decompressed(Codec::Snappy, &bytes, 1 << 20).unwrap(), []);
}

#[test]
fn raw_snappy_is_decompressed_like_framed_snappy() {
    let plain = b"one block, as franz-go writes it".repeat(50);
    let raw = snap::raw::Encoder::new().compress_vec(&plain).unwrap();
    assert_eq!(decompressed(Codec::Snappy, &raw, 1 << 20).unwrap(), plain);
}

#[test]
fn a_zstd_window_above_kafkas_maximum_is_rejected() {
    let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 1).unwrap();
    encoder.window_log(31).unwrap();
    encoder.write_all(&vec![7; 1 << 16]).unwrap();
    // Flushed before the end, so that the frame has to contain its window size.
    encoder.flush().unwrap();
    encoder.write_all(b"more").unwrap();
    let bytes = encoder.finish().unwrap();
    assert!(matches!(decompressed(Codec::Zstd, &bytes, 1 << 20), Err(CompressionError::Corrupt(_))));
}

#[test]
fn lz4_frames_that_clients_do_not_read_are_refused() {
    let plain = b"dependent".repeat(20_000);
    let info = FrameInfo::new().block_mode(lz4_flex::frame::BlockMode::Linked);
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(&plain).unwrap();
    assert!(decompressed(Codec::Lz4, &encoder.finish().unwrap(), 1 << 20).is_err());

    let mut wrong_header_checksum = compressed(Codec::Lz4, &plain);
    wrong_header_checksum[6] ^= 0xff;
    assert!(decompressed(Codec::Lz4, &wrong_header_checksum, 1 << 20).is_err());

    let mut trailing = compressed(Codec::Lz4, &plain);
    trailing.push(0);
    assert!(decompressed(Codec::Lz4, &trailing, 1 << 20).is_err());
}

/// A frame with a block for each part. The bits of `options` select the optional fields and the block size.
fn lz4_frame(parts: &[Vec<u8>], options: u8) -> Vec<u8> {
    let sizes = [BlockSize::Max64KB, BlockSize::Max256KB, BlockSize::Max1MB, BlockSize::Max4MB];
    let info = FrameInfo::new()
        .block_checksums(options & 1 != 0)
        .content_checksum(options & 2 != 0)
        .content_size((options & 4 != 0).then(|| parts.concat().len() as u64))
        .block_size(sizes[usize::from(options >> 3)]);
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    for part in parts {
        encoder.write_all(part).and_then(|()| encoder.flush()).unwrap();
    }
    encoder.finish().unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

    /// All streams of the test share a context, so most follow one that has failed.
    #[test]
    fn a_reused_zstd_context_reads_damaged_frames_as_a_new_one_does(
        parts in prop::collection::vec(prop::collection::vec(0..3_u8, 0..100), 1..3),
        bit in 0..8_u8,
    ) {
        let frames: Vec<u8> = parts.iter().flat_map(|part| compressed(Codec::Zstd, part)).collect();
        for at in 0..frames.len() {
            let mut damaged = frames.clone();
            damaged[at] ^= 1 << bit;
            prop_assert_eq!(decompressed(Codec::Zstd, &damaged, 1 << 20).ok(), zstd::decode_all(&damaged[..]).ok());
            prop_assert_eq!(decompressed(Codec::Zstd, &frames, 1 << 20), Ok(parts.concat()));
        }
    }

    #[test]
    fn lz4_frames_are_read_with_all_options_and_no_damage_passes_that_the_library_rejects(
        parts in prop::collection::vec(prop::collection::vec(0..3_u8, 1..100), 1..5),
        options in 0..32_u8,
        bit in 0..8_u8,
    ) {
        let frame = lz4_frame(&parts, options);
        prop_assert_eq!(decompressed(Codec::Lz4, &frame, 1 << 20), Ok(parts.concat()));
        for at in 0..frame.len() {
            prop_assert!(decompressed(Codec::Lz4, &frame[..at], 1 << 20).is_err());
            let mut damaged = frame.clone();
            damaged[at] ^= 1 << bit;
            if let Ok(read) = decompressed(Codec::Lz4, &damaged, 1 << 20) {
                let mut expected = Vec::new();
                prop_assert!(FrameDecoder::new(&damaged[..]).read_to_end(&mut expected).is_ok(), "{at}");
                prop_assert_eq!(read, expected);
            }
        }
    }
}

#[test]
fn the_limit_is_exact_and_the_largest_lz4_block_is_read() {
    let plain = vec![0; 4 << 20];
    let others = CODECS.map(|codec| (codec, compressed(codec, &plain)));
    for (codec, bytes) in
        others.into_iter().chain([(Codec::Lz4, lz4_frame(std::slice::from_ref(&plain), 24))])
    {
        let cap = plain.len() as u64;
        assert!(decompressed(codec, &bytes, cap).unwrap() == plain, "{codec:?}");
        assert_eq!(decompressed(codec, &bytes, cap - 1), Err(CompressionError::TooLarge(cap - 1)));
    }
}

#[test]
fn an_abandoned_stream_leaves_nothing_to_the_next_one_of_its_thread() {
    for codec in CODECS {
        let earlier = compressed(codec, &b"earlier".repeat(10_000));
        Decompressor::new(codec, &earlier, 1 << 20).unwrap().fill(&mut [0; 10]).unwrap();
        assert_eq!(decompressed(codec, &compressed(codec, b"next"), 100).unwrap(), b"next", "{codec:?}");
    }
    // A match at offset 0 would keep the bytes that the buffer has.
    let header = &compressed(Codec::Lz4, b"a")[..7];
    let block = |offset| [header, &[6, 0, 0, 0, 0x14, b'a', offset, 0, 0x10, b'b'], &[0; 4]].concat();
    assert_eq!(decompressed(Codec::Lz4, &block(1), 100).unwrap(), b"aaaaaaaaab");
    assert!(decompressed(Codec::Lz4, &block(0), 100).is_err());
}

#[test]
fn an_lz4_frame_of_any_size_has_the_header_that_kafka_writes() {
    for size in [0, 1, 64 << 10, 200_000] {
        assert_eq!(
            compressed(Codec::Lz4, &vec![7; size])[..7],
            [0x04, 0x22, 0x4D, 0x18, 0x60, 0x40, 0x82],
            "{size}"
        );
    }
}

#[test]
fn levels_out_of_range_are_clamped() {
    for codec in CODECS {
        for level in [i32::MIN, -1, 0, 9, 22, i32::MAX] {
            let mut bytes = Vec::new();
            compress(Compression { codec, level: Some(level) }, b"level", &mut bytes).unwrap();
            assert_eq!(decompressed(codec, &bytes, 100).unwrap(), b"level", "{codec:?} {level}");
        }
    }
}

#[test]
fn recompression_preserves_the_records_and_stops_at_its_limit() {
    let plain: Vec<u8> = (0..100_000_u32).flat_map(|number| (number / 3).to_be_bytes()).collect();
    for from in CODECS {
        let bytes = compressed(from, &plain);
        for to in CODECS {
            let mut again = b"head".to_vec();
            let source = Decompressor::new(from, &bytes, 1 << 20).unwrap();
            recompress(source, to.into(), &mut again, 1 << 20).unwrap();
            assert_eq!(decompressed(to, &again[4..], 1 << 20).unwrap(), plain);

            let source = Decompressor::new(from, &bytes, 1 << 20).unwrap();
            let result = recompress(source, to.into(), &mut Vec::new(), 100);
            assert_eq!(result, Err(CompressionError::TooLarge(100)), "{from:?} to {to:?}");
        }
    }
}
