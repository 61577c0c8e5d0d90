use proptest::{collection::vec, option, prelude::*};
use serde_json::Value;

use super::*;
use crate::LineRecord;

fn write(schemas: &Schemas, name: &str, record: &NewRecord) -> String {
    let mut decoder = schemas.decoder("orders", &format(name), &format(name)).unwrap();
    at_once(decode(&mut decoder, record, |record| record.json_line()))
}

fn read_as(name: &str, line: &str) -> Result<Option<LineRecord>, String> {
    at_once(local_files().line_reader("copy", &Format::Auto, &format(name)).read(line.as_bytes()))
}

fn read(line: &str) -> Result<LineRecord, String> {
    let mut reader = Schemas::default().line_reader("copy", &Format::Auto, &Format::Auto);
    at_once(reader.read(line.as_bytes())).map(Option::unwrap)
}

/// Changes a line as `jq -c` 1.6 does: all numbers are doubles, `1.0` is `1`, and the last of equal names counts.
fn through_jq(datum: &crate::Datum) -> String {
    use crate::Datum::{Decimal, Float, Int, List, Object, Uint};
    match datum {
        Float(_) | Int(_) | Uint(_) | Decimal(_) => {
            let number: f64 = datum.to_string().parse().unwrap();
            if (1e-4..1e17).contains(&number.abs()) || number == 0.0 {
                number.to_string()
            } else {
                format!("{number:e}")
            }
        }
        List(items) => format!("[{}]", items.iter().map(through_jq).collect::<Vec<_>>().join(",")),
        Object(fields) => {
            let mut seen = std::collections::BTreeSet::new();
            let unique = fields.iter().filter(|(name, _)| seen.insert(name));
            let member =
                |name: &str| format!("{}:{}", Value::from(name), through_jq(datum.get(name).unwrap()));
            format!("{{{}}}", unique.map(|(name, _)| member(name)).collect::<Vec<_>>().join(","))
        }
        other => other.to_string(),
    }
}

#[test]
fn a_line_has_base64_only_where_its_json_does_not_determine_the_bytes() {
    let headers = vec![("a".into(), Some("1".into())), ("a".into(), None), (vec![0xff], Some(vec![0xfe]))];
    let record = NewRecord { key: Some("k\u{9b}".into()), headers, ..valued(r#"{"n":1.5}"#) };
    let expected = r#"{"topic":"orders","partition":2,"offset":5,"timestamp":1000,"headers":[{"name":"a","value":"1"},
        {"name":"a","value":null},{"name_base64":"/w==","value_base64":"/g=="}],"key":"k\u009b","key_format":"text",
        "value":{"n":1.5},"value_format":"json"}"#;
    assert_eq!(write(&Schemas::default(), "auto", &record), expected.replace([' ', '\n'], ""));
    let line = write(&local_files(), "shop.proto", &valued(framed(9, b"\0\x08\x03")));
    let expected = r#""key":null,"key_format":"null","value":{"items":3},"value_format":"protobuf","value_schema_id":9,
        "value_message":"shop.Cart","value_base64":"AAAAAAkACAM=","value_checksum":""#;
    assert!(line.contains(&expected.replace([' ', '\n'], "")), "{line}");
}

#[test]
fn an_edited_value_is_encoded_again_or_refused() {
    let edited = |name: &str, bytes: &[u8], from: &str, to: &str| {
        let line = write(&local_files(), name, &valued(bytes));
        assert!(line.contains(from), "{line}");
        line.replacen(from, to, 1)
    };
    let value = |line: String| read(&line).map(|line| line.record.value);
    assert_eq!(value(edited("auto", br#"{"n": 1.50}"#, "1.50", "1.51")), Ok(Some(br#"{"n":1.51}"#.into())));
    assert_eq!(value(edited("auto", br#"{"n": 1}"#, r#"{"n":1}"#, "null")), Ok(None));
    assert_eq!(value(edited("auto", b"\xff", "/w==", "/g==")), Ok(Some(vec![0xfe])));
    assert_eq!(value(edited("uuid", &[0; 16], "0000\"", "0001\"")), Ok(Some(1_u128.to_be_bytes().into())));
    let big = 9_007_199_254_740_995_i64;
    let line = edited("int64", &big.to_be_bytes(), "995", "997");
    assert_eq!(value(line), Ok(Some((big + 2).to_be_bytes().into())));

    let line = edited("order.avsc", &framed(9, ORDER_BYTES), "Bern", "Chur");
    assert!(read(&line).unwrap_err().contains("needs its schema 9: use --schema-registry"));
    let line = edited("order.avsc", ORDER_BYTES, "Bern", "Chur");
    assert!(read(&line).unwrap_err().contains("use --value-format"));
    assert_eq!(read_as("order.avsc", &line).unwrap().unwrap().record.value.unwrap(), b"\x0e\x08Chur");
    let undecoded = write(&Schemas::default(), "auto", &valued(b"\xff"));
    assert!(read_as("text", &undecoded).unwrap_err().contains("was not decoded"));
}

#[test]
fn a_line_keeps_its_protobuf_message_in_another_format() {
    let value = |name, line: &str| read_as(name, line).map(|line| line.unwrap().record.value.unwrap());
    let line = r#"{"value":{"city":"Bern"},"value_format":"protobuf","value_message":"shop.Order"}"#;
    assert_eq!(value("shop.proto", line), Ok(b"\x0a\x04Bern".into()));
    assert!(value("shop.proto#Cart", line).unwrap_err().contains("shop.Cart has no such field"));
    assert_eq!(value("order.avsc", &line.replace(r#"{"city""#, r#"{"id":7,"city""#)), Ok(ORDER_BYTES.into()));
}

#[test]
fn a_handwritten_line_needs_only_a_value() {
    let line =
        read("\u{feff}{\"value\": {\"a\": 1}, \"headers\": {\"h\": \"v\", \"n\": 1}, \"other\": 1}\r\n")
            .unwrap();
    let headers = vec![("h".into(), Some("v".into())), ("n".into(), Some("1".into()))];
    assert_eq!(line.record, NewRecord { timestamp: 0, headers, ..valued(r#"{"a":1}"#) });
    assert_eq!((line.partition, line.has_timestamp, line.has_key), (None, false, false));
    assert_eq!(read(r#"{"key":"a","value_base64":"/w"}"#).unwrap().record.value, Some(vec![0xff]));
    assert_eq!(read_as("auto", " \r"), Ok(None));
    for (line, expected) in [
        (r#"{"id":1}"#, "no member \"value\""),
        ("[1]", "expected a JSON object"),
        (r#"{"value":1"#, "invalid JSON"),
        (r#"{"value":1,"partition":-2}"#, "partition: expected a whole number"),
        (r#"{"value":1,"timestamp":"today"}"#, "timestamp: expected a whole number"),
        (r#"{"value":"a","value_base64":"Yg=="}"#, "remove one of the two"),
        (r#"{"value_base64":"?"}"#, "value_base64: expected base64"),
        (r#"{"value":1,"headers":[{"value":"a"}]}"#, "headers: expected objects"),
        (r#"{"value":1,"headers":[{"name":"a","value":"a","value_base64":""}]}"#, "remove one of the two"),
    ] {
        let error = read(line).unwrap_err();
        assert!(error.contains(expected), "{line}: {error}");
    }
}

fn json() -> impl Strategy<Value = String> {
    let scalar = prop_oneof![
        r#"null|true|"([aä\x7f\x{9b}]|\\u00e4|\\/|\\n){0,3}""#,
        r"-?(0|[1-9][0-9]{0,20})(\.[0-9]{1,18})?([eE]-?[0-9])?",
        r"[0-9](\.[05]|\.00001)?",
    ];
    scalar.prop_recursive(3, 8, 3, |inner| {
        let member = ("\"[ab]\"( \n|):", inner.clone()).prop_map(|(name, value)| name + &value);
        prop_oneof![
            (vec(inner, 0..3), ",|,|,\t").prop_map(|(items, comma)| format!("[{}]", items.join(&comma))),
            vec(member, 0..3).prop_map(|members| format!("{{{}}}", members.join(","))),
        ]
    })
}

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        2 => vec(any::<u8>(), 0..10),
        1 => any::<[u8; 8]>().prop_map(Vec::from),
        1 => ".{0,4}".prop_map(Vec::from),
        1 => vec(0..4_u8, 0..6).prop_map(|payload| framed(1, &payload)),
        4 => json().prop_map(Vec::from),
    ]
}

#[test]
fn any_record_is_read_back_exactly_also_after_jq() {
    let (schemas, names) =
        (local_files(), "auto auto json text hex base64 int64 double float uuid order.avsc shop.proto");
    let names = prop::sample::select(names.split(' ').collect::<Vec<_>>());
    let name = prop_oneof![vec(any::<u8>(), 0..3), Just("a".into()), Just("__value_schema_id".into())];
    let record =
        (-1..1_i64 << 50, option::of(bytes()), option::of(bytes()), vec((name, option::of(bytes())), 0..4));
    proptest!(seeded(1000), |(name in names, (timestamp, key, value, headers) in record)| {
        let record = NewRecord { timestamp, key, value, headers };
        let line = write(&schemas, name, &record);
        prop_assert!(!line.contains(char::is_control));
        for line in [through_jq(&crate::Datum::parse(&line).unwrap()), line] {
            let read = read(&line).map(|read| (read.partition, read.has_timestamp, read.record));
            prop_assert_eq!(read, Ok((Some(2), true, record.clone())), "{}", line);
        }
    });
}
