use super::*;
use crate::schemas::{self, notation::layout};

const FLAG: Layout = layout! { flag: bool };
const NAME: Layout = layout! { name: string };
const NAME_AND_INDEX: Layout = layout! { name: string, index: int32 };
const DATA: Layout = layout! { data: bytes };
const TOPICS: Layout = layout! { topics: [{ name: string }] };
const TWO_ARRAYS: Layout = layout! { topics: [{ name: string }], codes: [int16] };

#[test]
fn array_lengths_that_exceed_the_message_are_rejected() {
    // These messages make a naive decoder allocate hundreds of gigabytes.
    let metadata = schemas::request(ApiKey::METADATA).unwrap();
    assert_eq!(check(metadata, &[0x7f, 0xff, 0xff, 0xff], 1, false), Err(Malformed::CountTooLarge));
    assert_eq!(check(metadata, &[0xff, 0xff, 0xff, 0xff, 0x0f], 12, true), Err(Malformed::CountTooLarge));
    let create = schemas::request(ApiKey::CREATE_TOPICS).unwrap();
    assert_eq!(check(create, &[0x01, 0, 0, 0], 2, false), Err(Malformed::CountTooLarge));
    assert_eq!(check(metadata, &[0xff, 0xff, 0xff, 0xfe], 1, false), Err(Malformed::NegativeLength));
    assert_eq!(
        check(metadata, &[0xff, 0xff, 0xff, 0xff], 1, false),
        Ok(()),
        "a null array requests all topics"
    );
}

#[test]
fn the_number_of_elements_in_a_message_is_limited() {
    let many = |count: usize| {
        let mut bytes = i32::try_from(count).unwrap().to_be_bytes().to_vec();
        bytes.resize(4 + 2 * count, 0);
        bytes
    };
    assert_eq!(check(TOPICS, &many(ELEMENTS_MAX), 0, false), Ok(()));
    assert_eq!(check(TOPICS, &many(ELEMENTS_MAX + 1), 0, false), Err(Malformed::TooManyElements));
    let half = many(ELEMENTS_MAX / 2 + 1);
    assert_eq!(check(TWO_ARRAYS, &[&half[..], &half].concat(), 0, false), Err(Malformed::TooManyElements));
}

#[test]
fn tagged_fields_count_as_elements_and_must_ascend() {
    assert_eq!(check(FLAG, &[1, 2, 0, 0, 5, 1, 9], 0, true), Ok(()));
    assert_eq!(check(FLAG, &[1, 2, 5, 0, 0, 0], 0, true), Err(Malformed::TagOrder));
    assert_eq!(check(FLAG, &[1, 2, 5, 0, 5, 0], 0, true), Err(Malformed::TagOrder));
    let mut many = vec![1, 0xff, 0xff, 0xff, 0xff, 0x0f];
    for tag in 0..200_000u32 {
        many.extend([0x80, 0x80, 0x80].iter().zip(tag.to_le_bytes()).map(|(high, low)| high | (low & 0x7f)));
        many.extend([u8::try_from(tag >> 21).unwrap(), 0]);
    }
    assert!(check(FLAG, &many, 0, true).is_err());
}

#[test]
fn a_known_tagged_field_is_checked_and_must_match_its_length() {
    let schema = const {
        layout! { flag: bool, #[tag = 0] directories(1..): [uuid] }
    };
    let mut bytes = vec![1, 1, 0, 17, 2];
    bytes.extend([7; 16]);
    bytes.push(0);
    assert_eq!(check(schema, &bytes[..21], 1, true), Ok(()));
    assert_eq!(check(schema, &bytes[..21], 0, true), Err(Malformed::Version));
    bytes[3] = 18;
    assert_eq!(check(schema, &bytes, 1, true), Err(Malformed::TagLength));
    assert_eq!(
        check(schema, &[1, 1, 0, 5, 0xff, 0xff, 0xff, 0xff, 0x0f], 1, true),
        Err(Malformed::CountTooLarge)
    );
}

#[test]
fn strings_must_be_utf8_and_trailing_bytes_are_ignored() {
    assert_eq!(check(NAME, &[0, 3, b'a', b'b'], 0, false), Err(Malformed::Truncated));
    assert_eq!(check(NAME, &[0xff, 0xfe], 0, false), Err(Malformed::NegativeLength));
    assert_eq!(check(NAME, &[0, 1, 0xff], 0, false), Err(Malformed::NotUtf8));
    assert_eq!(check(DATA, &[0xff, 0xff, 0xff, 0xfb], 0, false), Err(Malformed::NegativeLength));
    assert_eq!(check(NAME_AND_INDEX, &[0, 0, 0, 0, 0, 1, 9], 0, false), Ok(()));
    assert_eq!(check(NAME, &[0x80, 0x80, 0x80, 0x80, 0x80, 0x01], 0, true), Err(Malformed::Varint));
}

#[test]
fn fields_depend_on_the_version() {
    let schema = const {
        layout! { added(4..): bool, temporary(8..=10): int16, removed(..=2): int32 }
    };
    assert_eq!(check(schema, &[0; 4], 0, false), Ok(()));
    assert_eq!(check(schema, &[], 3, false), Ok(()));
    assert_eq!(check(schema, &[0; 1], 4, false), Ok(()));
    assert_eq!(check(schema, &[0; 3], 8, false), Ok(()));
    assert_eq!(check(schema, &[0; 1], 11, false), Ok(()));
}

#[test]
fn a_compact_string_has_the_limit_of_a_classic_one() {
    let string = |length: [u8; 3], bytes| [&length[..], &vec![b'.'; bytes], &[0]].concat();
    assert_eq!(check(NAME, &string([0x80, 0x80, 2], 32_767), 0, true), Ok(()));
    assert_eq!(check(NAME, &string([0x81, 0x80, 2], 32_768), 0, true), Err(Malformed::StringTooLong));
}
