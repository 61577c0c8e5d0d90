//! JSON and Base64 as identity providers write them. Kafka's parsers accept more than the RFCs permit.

use base64::{
    Engine as _, alphabet,
    engine::general_purpose::{GeneralPurpose, NO_PAD},
};
use serde_json::{Deserializer, Value};

const BASE64: GeneralPurpose =
    GeneralPurpose::new(&alphabet::URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));

/// Parses the first JSON value. It may have a byte order mark, invalid UTF-8, trailing commas and line breaks in strings.
#[must_use]
pub fn parse_json(bytes: &[u8]) -> Option<Value> {
    let strict = to_strict_json(String::from_utf8_lossy(bytes).trim_start_matches('\u{feff}'));
    Deserializer::from_str(&strict).into_iter().next()?.ok()
}

/// Decodes both alphabets, with or without padding and line breaks.
pub(super) fn decode_base64(text: &str) -> Option<Vec<u8>> {
    BASE64.decode(to_url_safe(text)).ok()
}

pub(super) fn to_url_safe(base64: &str) -> String {
    let compact: String = base64.split_ascii_whitespace().collect();
    compact.trim_end_matches('=').replace('+', "-").replace('/', "_")
}

fn to_strict_json(text: &str) -> String {
    let (mut strict, mut is_in_string, mut is_escaped) = (String::with_capacity(text.len()), false, false);
    for character in text.chars() {
        match character {
            _ if is_escaped => is_escaped = false,
            '"' => is_in_string = !is_in_string,
            '\\' => is_escaped = is_in_string,
            ..' ' if is_in_string => {
                strict += &format!("\\u{:04x}", u32::from(character));
                continue;
            }
            '}' | ']' if !is_in_string => strict.truncate(strict.trim_end().trim_end_matches(',').len()),
            _ => {}
        }
        strict.push(character);
    }
    strict
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
    use proptest::{prelude::*, test_runner::RngSeed};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_file_that_was_written_by_hand_equals_the_clean_one() {
        let edited = "\u{feff}{\r\n\"keys\": [{\"n\": \"AQ\nAB\",}, \r\n],\r\n}\r\n\0";
        assert_eq!(parse_json(edited.as_bytes()), Some(json!({"keys": [{"n": "AQ\nAB"}]})));
        assert_eq!(parse_json(b"[\"caf\xe9\"]"), Some(json!(["caf\u{fffd}"])));
        assert_eq!([&b""[..], b"<html>", b"{\"keys\": ["].map(parse_json), [None, None, None]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(128) })]

        #[test]
        fn valid_json_keeps_its_value(key in r#"[\\",\]} \na]{0,8}"#, text in r#"[\\",\]} \té]{0,8}"#) {
            let value = json!({key: [text, {}, [1, text]]});
            prop_assert_eq!(parse_json(format!("{value:#}").as_bytes()), Some(value));
        }

        #[test]
        fn both_alphabets_are_decoded(bytes: Vec<u8>) {
            for encoded in [STANDARD.encode(&bytes) + "\r\n", URL_SAFE_NO_PAD.encode(&bytes)] {
                prop_assert_eq!(decode_base64(&encoded), Some(bytes.clone()));
            }
        }
    }
}
