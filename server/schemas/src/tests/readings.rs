//! Inputs that could be read in two ways.

use super::*;
use crate::{Conditions, IsolatedEncoder, Matcher, Part, Verdict};

fn file(name: &str, text: &str) -> Schemas {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join(name), text).unwrap();
    Schemas::default().with_files(&[directory.path().to_owned()]).unwrap()
}

/// Exports a value by an Avro file, replaces a part of its line, and reads that back.
fn edit(schema: &str, value: &[u8], from: &str, to: &str) -> Result<Option<Vec<u8>>, String> {
    let schemas = file("a.avsc", schema);
    let line = at_once(decode(&mut decoder(&schemas, "a.avsc"), &valued(value), |record| record.json_line()));
    assert!(line.contains(from), "{line}");
    let mut reader = schemas.line_reader("copy", &Format::Auto, &format("a.avsc"));
    at_once(reader.read(line.replacen(from, to, 1).as_bytes())).map(|read| read.unwrap().record.value)
}

#[test]
fn bytes_that_fit_with_and_without_an_id_need_a_format_that_decides() {
    let schemas = file("a.avsc", r#""bytes""#);
    let read = |name, bytes: &[u8]| at_once(describe_value(&mut decoder(&schemas, name), bytes));
    assert!(read("a.avsc", &framed(7, b"a")).ends_with("use the format plain:a.avsc or framed:a.avsc"));
    assert_eq!(read("plain:a.avsc", &framed(7, b"a")), r#"avro "AAAAAAdh""#);
    assert_eq!(read("framed:a.avsc", &framed(7, b"a")), r#"avro #7 "YQ==""#);
    assert_eq!(read("a.avsc", &framed(2 << 24, b"a")), r#"avro "AAIAAABh""#);
    assert!(read("framed:a.avsc", b"a").contains("no schema id"));
}

#[test]
fn a_null_of_avro_is_no_tombstone() {
    let optional = r#"["null","string"]"#;
    assert_eq!(edit(optional, b"\0", "", ""), Ok(Some(vec![0])));
    assert!(edit(optional, b"\x02\x02a", r#""a""#, "null").unwrap_err().contains("set value_format"));
    assert_eq!(
        edit(optional, b"\x02\x02a", r#""a","value_format":"avro""#, r#"null,"value_format":"null""#),
        Ok(None)
    );
    assert_eq!(edit(r#""string""#, b"\x02a", r#""a""#, "null"), Ok(None));
}

#[test]
fn numbers_keep_their_branches_and_digits_when_their_list_changes() {
    let list = r#"{"type":"array","items":["int","long"]}"#;
    assert_eq!(edit(list, &[4, 0, 2, 2, 4, 0], "[1,2]", "[2]"), Ok(Some(vec![2, 2, 4, 0])));
    let (large, encoder) =
        ("[9007199254740993,9007199254740992]", crate::schema::testing::first(crate::SchemaKind::Avro, list));
    let bytes = |json| encoder.encode(&crate::Datum::parse(json).unwrap()).unwrap();
    assert!(edit(list, &bytes(large), large, "[9007199254740992]").unwrap_err().contains("after rounding"));
    assert_eq!(edit(list, &bytes(large), large, "[9007199254740993]"), Ok(Some(bytes("[9007199254740993]"))));
}

#[test]
fn an_item_keeps_its_own_numbers_when_it_moves() {
    let list = r#"{"type":"array","items":{"type":"map","values":["int","long"]}}"#;
    let message = crate::schema::testing::first(crate::SchemaKind::Avro, list);
    let bytes = |json| message.encode(&crate::Datum::parse(json).unwrap()).unwrap();
    let stored = bytes(r#"[{"n":0},{"n":{"long":0},"id":9007199254740993}]"#);
    let edited = edit(
        list,
        &stored,
        r#"{"n":0},{"n":0,"id":9007199254740993}"#,
        r#"{"n":0,"id":9007199254740992},{"n":0}"#,
    );
    assert_eq!(edited, Ok(Some(bytes(r#"[{"n":{"long":0},"id":9007199254740993},{"n":0}]"#))));
}

#[test]
fn a_number_gets_only_the_digits_of_its_own_field_back() {
    let restored = |original, edited| {
        let mut edited = crate::Datum::parse(edited).unwrap();
        edited.restore_digits(crate::Datum::parse(original).unwrap()).map(|_| edited.to_string())
    };
    for (original, rounded) in [
        ("[9007199254740993,-75.67861938476562]", "[9007199254740992,-75.67861938476562]"),
        ("[9007199254740993,0.10000000000000000001]", "[9007199254740993,0.1]"),
        (r#"{"a":9007199254740993,"b":9007199254740992}"#, r#"{"a":9007199254740992,"b":9007199254740992}"#),
    ] {
        assert_eq!(restored(original, rounded).as_deref(), Ok(original));
    }
    assert!(restored(r#"{"a":99.999999999999999999,"b":5}"#, r#"{"a":100,"b":100}"#).is_err());
}

#[test]
fn a_text_key_loses_its_partition_if_it_gets_other_bytes() {
    let (schemas, line) =
        (file("a.avsc", r#""string""#), br#"{"partition":3,"key":"k","key_format":"text","value":"v"}"#);
    for (name, partition) in [("auto", Some(3)), ("a.avsc", None)] {
        let mut reader = schemas.line_reader("copy", &format(name), &Format::Auto);
        assert_eq!(at_once(reader.read(line)).unwrap().unwrap().partition, partition);
    }
}

#[test]
fn an_input_in_the_standard_json_of_avro_does_not_change_its_notation() {
    let schemas = file("a.avsc", r#"{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}"#);
    let encoder = at_once(schemas.encoder("t", Part::Value, &format("a.avsc"))).unwrap();
    assert_eq!(encoder.encode(br#""\u0004\u00e2""#), Ok(vec![4, 0xe2]));
    assert!(encoder.encode(br#""09""#).unwrap_err().contains("two readings"));
}

#[test]
fn a_record_that_cannot_be_read_neither_matches_nor_is_skipped() {
    for (expression, text, value) in [
        (Some("!has(value.deleted)"), None, &br#"{"deleted":true,"x":NaN}"#[..]),
        (Some("value.id == 1"), None, b"\n\x0aorder-4711"),
        (Some("value == 'Zürich'"), None, b"Z\xfcrich"),
        (None, Some("Zürich"), b"Z\xfcrich"),
    ] {
        let conditions =
            Conditions { key: None, text: text.map(String::from), expression: expression.map(String::from) };
        let (mut matcher, mut decoder) =
            (Matcher::new(&conditions).unwrap(), decoder(&Schemas::default(), "auto"));
        let verdict = at_once(decode(&mut decoder, &valued(value), |record| matcher.check(record)));
        assert!(matches!(verdict, Verdict::Unreadable(_)), "{expression:?}: {verdict:?}");
    }
}

#[tokio::test]
async fn a_template_fits_its_schema_and_ends_where_that_recurs() {
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"next","type":["null","R"]},{"name":"b","type":"bytes","default":"a"},
        {"name":"days","type":{"type":"array","items":{"type":"int","logicalType":"date"}}}]}"#;
    let protobuf = r#"syntax = "proto3"; message M { M next = 1; repeated bool b = 2; oneof o { string s = 3; int32 i = 4; } }"#;
    let json = r##"{"properties":{"a":{"$ref":"#/definitions/a"},"n":{"type":["null","number"]}},"definitions":{"a":{"enum":["x"]}}}"##;
    for (name, text, expected) in [
        ("a.avsc", avro, r#"{"next":null,"b":"YQ==","days":["1970-01-01"]}"#),
        ("a.proto", protobuf, r#"{"b":[false],"s":""}"#),
        (
            "a.json",
            r#"{"allOf":[{"properties":{"a":{"type":"string"}}}],"properties":{"a":{"allOf":[{"const":"x"}]}}}"#,
            r#"{"a":"x"}"#,
        ),
        ("a.json", json, r#"{"a":"x","n":0}"#),
    ] {
        let encoder = IsolatedEncoder::new(&file(name, text), "t", Part::Value, &format(name)).await.unwrap();
        let (schema, template) = encoder.describe().await.unwrap();
        assert_eq!((&*schema, &*template.replace([' ', '\n'], "")), (text, expected));
        encoder.encode(template, None, None).await.unwrap();
    }
}
