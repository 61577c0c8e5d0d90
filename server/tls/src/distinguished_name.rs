//! Distinguished names as Java's `X500Principal.getName()` writes them (RFC 2253). ACLs contain this text.

use x509_parser::{
    asn1_rs::{Any, Class, Tag, ToDer as _},
    x509::{AttributeTypeAndValue, X509Name},
};

const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Returns `None` if a value cannot be encoded.
pub(crate) fn format(name: &X509Name<'_>) -> Option<String> {
    let mut parts = Vec::new();
    for relative_name in name.iter() {
        parts.push(relative_name.iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let (oid, value) = (dotted(attribute.attr_type().as_bytes())?, attribute.attr_value());
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    if let Some((keyword, text)) = keyword.zip(text(value)) {
        return Some(format!("{keyword}={}", escape(&text)));
    }
    let hex: String = value.to_der_vec().ok()?.iter().map(|byte| format!("{byte:02x}")).collect();
    Some(format!("{}=#{hex}", keyword.unwrap_or(&oid)))
}

/// Writes an object identifier. `Oid::to_id_string` is wrong from 2.40 on.
fn dotted(encoded: &[u8]) -> Option<String> {
    let mut numbers = encoded.split_inclusive(|byte| byte & 0x80 == 0).map(|digits| {
        digits
            .iter()
            .try_fold(0_u128, |number, digit| Some(number.checked_mul(128)? | u128::from(digit & 0x7F)))
    });
    let first_two = numbers.next()??;
    let root = (first_two / 40).min(2);
    numbers.try_fold(format!("{root}.{}", first_two - root * 40), |text, number| {
        Some(format!("{text}.{}", number?))
    })
}

/// Decodes a string. Replacing invalid bytes would give different names the same principal.
pub(crate) fn text(value: &Any<'_>) -> Option<String> {
    match value.tag() {
        _ if value.class() != Class::Universal => None,
        Tag::Utf8String
        | Tag::PrintableString
        | Tag::Ia5String
        | Tag::GeneralString
        | Tag::T61String
        | Tag::BmpString => String::from_utf8(value.data.to_vec()).ok(),
        _ => None,
    }
}

fn escape(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(BLANKS).len()..text.trim_end_matches(BLANKS).len();
    let mut escaped = String::new();
    for (at, character) in text.char_indices() {
        match character {
            '\0' => escaped.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(character) || !inner.contains(&at) => {
                escaped.extend(['\\', character])
            }
            _ => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use x509_parser::asn1_rs::FromDer as _;

    use super::*;

    const CN: &[u8] = b"\x55\x04\x03";
    const OU: &[u8] = b"\x55\x04\x0b";
    const EMAIL: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x01";
    const DC: &[u8] = b"\x09\x92\x26\x89\x93\xf2\x2c\x64\x01\x19";
    const UTF8: u8 = 12;
    const IA5: u8 = 22;

    fn element(tag: u8, value: &[u8]) -> Vec<u8> {
        [&[tag, u8::try_from(value.len()).unwrap()], value].concat()
    }

    fn pair(oid: &[u8], tag: u8, value: impl AsRef<[u8]>) -> Vec<u8> {
        element(0x30, &[element(6, oid), element(tag, value.as_ref())].concat())
    }

    fn name(parts: &[Vec<u8>]) -> Option<String> {
        let der = element(0x30, &parts.iter().flat_map(|part| element(0x31, part)).collect::<Vec<_>>());
        format(&X509Name::from_der(&der).ok()?.1)
    }

    #[test]
    fn names_are_written_as_by_java() {
        let both = [pair(CN, UTF8, "a"), pair(OU, UTF8, "b")].concat();
        assert_eq!(name(&[pair(DC, IA5, "org"), both]).unwrap(), "CN=a+OU=b,DC=org");
        for (part, expected) in [
            (pair(EMAIL, IA5, "a@z"), "1.2.840.113549.1.9.1=#160361407a"),
            (pair(CN, UTF8, r#"a,=+<>#;"\/b"#), r#"CN=a\,\=\+\<\>\#\;\"\\/b"#),
            (pair(CN, UTF8, "  Zoë  x "), r"CN=\ \ Zoë  x\ "),
            (pair(CN, UTF8, "a\0b"), r"CN=a\00b"),
            (pair(CN, 18, "12"), "CN=#12023132"),
            (pair(CN, 30, b"\0a\0b"), r"CN=\00a\00b"),
            (pair(b"\x88\x37\x01", UTF8, "a"), "2.999.1=#0c0161"),
        ] {
            assert_eq!(name(&[part]).unwrap(), expected);
        }
    }

    #[test]
    fn invalid_text_is_written_in_hexadecimal() {
        assert_eq!(name(&[pair(CN, UTF8, b"\xff")]).unwrap(), "CN=#0c01ff");
    }

    proptest! {
        #![proptest_config(crate::seeded())]

        #[test]
        fn a_value_can_be_read_back_and_adds_no_attribute(value in r#"[ab0é ,=+<>#;"\\\r\n\x00]{0,12}"#) {
            let text = name(&[pair(CN, UTF8, &value)]).unwrap();
            let (mut characters, mut read) = (text.strip_prefix("CN=").unwrap().chars(), String::new());
            while let Some(character) = characters.next() {
                prop_assert!(!",+=#".contains(character));
                read.push(match character {
                    '\\' if characters.as_str().starts_with("00") => characters.nth(1).map(|_| '\0').unwrap(),
                    '\\' => characters.next().unwrap(),
                    _ => character,
                });
            }
            prop_assert_eq!(read, value);
        }

        #[test]
        fn no_attribute_causes_a_panic(oid: [u8; 3], tag: u8, value: [u8; 5]) {
            name(&[pair(&oid, tag, value), pair(CN, tag, value)]);
        }
    }
}
