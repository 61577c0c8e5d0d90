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
        edited.restore_digits(&mut crate::Datum::parse(original).unwrap()).map(|_| edited.to_string())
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

/// Exports `json` by a record with `fields`, edits the line, and reads it by a schema with one more field. Returns the exact JSON.
fn evolve(fields: &str, json: &str, from: &str, to: &str) -> Result<String, String> {
    use crate::schema::testing::{encode, first};
    let [old, new] = ["", r#",{"name":"added","type":"int","default":0}"#]
        .map(|added| format!(r#"{{"type":"record","name":"R","fields":[{fields}{added}]}}"#));
    let record = valued(encode(&first(crate::SchemaKind::Avro, &old), json).unwrap());
    let line =
        at_once(decode(&mut decoder(&file("a.avsc", &old), "a.avsc"), &record, |record| record.json_line()));
    assert!(line.contains(from), "{line}");
    let mut reader = file("b.avsc", &new).line_reader("copy", &Format::Auto, &format("b.avsc"));
    let value = at_once(reader.read(line.replacen(from, to, 1).as_bytes()))?.unwrap().record.value.unwrap();
    Ok(first(crate::SchemaKind::Avro, &new).read(&value, true)?.to_string().replace(r#","added":0"#, ""))
}

#[test]
fn without_its_own_schema_a_number_that_fits_two_branches_is_refused() {
    let (fields, small) = (r#"{"name":"n","type":["null","int","long"]}"#, r#"{"n":{"long":1}}"#);
    let error = evolve(fields, small, "", "").unwrap_err();
    assert!(
        error.contains("1 fits the branches int and long") && error.contains("--schema-registry"),
        "{error}"
    );
    assert_eq!(evolve(fields, small, r#"{"n":1}"#, small).unwrap(), small);
    assert_eq!(evolve(fields, small, "value_base64", "removed").unwrap(), r#"{"n":{"int":1}}"#);
    let large = r#"{"n":{"long":5000000000}}"#;
    assert_eq!(evolve(fields, large, "", "").unwrap(), large);
}

#[test]
fn without_its_own_schema_a_decimal_that_may_be_rounded_is_refused() {
    let fields = r#"{"name":"id","type":"long"},
        {"name":"x","type":{"type":"bytes","logicalType":"decimal","precision":30,"scale":20}}"#;
    let json = r#"{"id":9007199254740993,"x":0.10000000000000000001}"#;
    let error = evolve(fields, json, "0.10000000000000000001", "0.1").unwrap_err();
    assert!(error.contains("may have been rounded") && error.contains("--schema-registry"), "{error}");
    assert_eq!(evolve(fields, json, "993", "995"), Ok(json.replace("993", "995")));
    let fields = r#"{"name":"id","type":"long"},{"name":"x","type":"double"}"#;
    assert!(evolve(fields, json, "0.1", "0.2").is_ok());
}

#[test]
fn a_branch_that_a_newer_schema_lacks_changes_no_other_number() {
    let [old, new] = [r#"["int","long"]"#, r#""long""#].map(|kind| {
        let fields = format!(r#"{{"name":"a","type":{kind}}},{{"name":"b","type":["int","long"]}}"#);
        let schemas = file("a.avsc", &format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#));
        at_once(schemas.encoder("t", Part::Value, &format("a.avsc"))).unwrap()
    });
    let edit = |json| {
        new.edited_payload(crate::Datum::parse(json).unwrap(), &old.original(&[0, 2, 2, 4]).unwrap(), false)
    };
    assert!(edit(r#"{"a":1,"b":2}"#).unwrap_err().contains("2 fits the branches int and long"));
    assert_eq!(edit(r#"{"a":1,"b":{"long":2}}"#), Ok(vec![2, 2, 4]));
}

#[test]
fn a_json_key_keeps_its_bytes_as_text() {
    let (schemas, record) =
        (Schemas::default(), NewRecord { key: Some(r#"{"id": 1}"#.into()), ..valued("v") });
    let line = at_once(decode(&mut decoder(&schemas, "auto"), &record, |record| record.json_line()));
    let mut reader = schemas.line_reader("copy", &Format::Text, &Format::Auto);
    let read = at_once(reader.read(line.as_bytes())).unwrap().unwrap();
    assert_eq!((read.partition, read.record), (Some(2), record));
}

#[test]
fn a_filter_compares_the_value_inside_the_wrapper_of_a_union() {
    let schema = r#"{"type":"map","values":["string",{"type":"enum","name":"E","symbols":["A"]}]}"#;
    let mut decoder = decoder(&file("a.avsc", schema), "a.avsc");
    // The only key of the map is also the name of a branch.
    let value = b"\x02\x02E\x02\0\0";
    assert_eq!(at_once(describe_value(&mut decoder, value)), r#"avro {"E":{"E":"A"}}"#);
    for expression in ["value.E == 'A'", "value.E.E == 'A'", "value == {'E': 'A'}", "value != 'A'"] {
        let filter = crate::Filter::parse(expression).unwrap();
        let result = at_once(decode(&mut decoder, &valued(value), |record| filter.matches(record)));
        assert_eq!(result, Ok(true), "{expression}");
    }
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
