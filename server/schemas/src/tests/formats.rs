use proptest::prelude::*;

use super::*;
use crate::{Part, TextSearch};

fn encode(schemas: &Schemas, name: &str, text: &str) -> Result<Vec<u8>, String> {
    at_once(schemas.encoder("orders", Part::Value, &format(name)))?.encode(text.as_bytes())
}

#[test]
fn a_format_is_displayed_as_it_is_written() {
    let names = "auto int64 uuid registry registry#a.B id:7 id:7#B subject:a subject:a@2#B subject::.eu:a/b \
        subject:a@b@latest subject:a#b@latest a.avsc dir#1/a.proto#x.Y a#b.proto a.proto#x.json";
    for name in names.split(' ') {
        assert_eq!(format(name).to_string(), name);
    }
    assert_eq!(format("a#b.proto").file(), Some("a#b.proto"));
    assert_eq!(format("subject:a@latest"), format("subject:a"));
    for name in [
        "",
        "avro",
        "id:0",
        "id:x",
        "subject:",
        "subject:..",
        "subject:a@0",
        "subject:a@",
        "text#A",
        "a.avsc#",
    ] {
        assert!(name.parse::<Format>().unwrap_err().starts_with("invalid format"), "{name}");
    }
}

#[test]
fn formats_without_a_schema_have_the_bytes_of_kafkas_serializers() {
    let (schemas, uuid) = (Schemas::default(), "00112233-4455-6677-8899-aabbccddeeff");
    for (name, text, bytes) in [
        ("int16", "-2", &b"\xff\xfe"[..]),
        ("int32", "258", b"\0\0\x01\x02"),
        ("int64", "9007199254740993", b"\0\x20\0\0\0\0\0\x01"),
        ("float", "0.1", b"\x3d\xcc\xcc\xcd"),
        ("double", "-Infinity", b"\xff\xf0\0\0\0\0\0\0"),
        ("hex", "00ff", b"\0\xff"),
        ("base64", "AP8=", b"\0\xff"),
        ("uuid", uuid, uuid.as_bytes()),
        ("json", "17", b"17"),
        ("text", " {} ", b" {} "),
    ] {
        assert_eq!(encode(&schemas, name, text).unwrap(), bytes, "{name}");
        assert_eq!(at_once(describe_value(&mut decoder(&schemas, name), bytes)), format!("{name} {text}"));
    }
    let binary = encode(&schemas, "hex", &format!("0x{}\r", uuid.replace('-', " "))).unwrap();
    assert_eq!(at_once(describe_value(&mut decoder(&schemas, "uuid"), &binary)), format!("uuid {uuid}"));
    for (name, text) in
        [("int16", "32768"), ("int64", "1.5"), ("float", "1e39"), ("hex", "f"), ("uuid", "1"), ("json", "{")]
    {
        assert!(encode(&schemas, name, text).is_err(), "{name}");
    }
}

#[test]
fn a_value_that_does_not_fit_falls_back_with_the_reason() {
    for (name, bytes, expected) in [
        ("auto", &b" {\"a\": 1.50}"[..], "json {\"a\":1.50}"),
        ("auto", b"17", "text 17"),
        ("auto", b"[INFO]", "text [INFO]"),
        ("auto", b"\0\0\0\0\0\0\0\x01", "bytes"),
        ("auto", b"\0\0\0\0\x07ab", "bytes #7 ! no schema registry is configured"),
        ("auto", b"\0\x7f\0\0\x07ab", "bytes"),
        ("auto", b"\x01seventeen bytes\xff", "bytes"),
        ("json", b"\0\0\0\0\x07{}", "json #7 {}"),
        ("int64", b"abc", "text abc ! int64 has 8 bytes, not 3"),
        ("text", b"a\xff", "bytes ! invalid UTF-8 at byte 1"),
    ] {
        assert_eq!(at_once(describe_value(&mut decoder(&Schemas::default(), name), bytes)), expected);
    }
}

#[test]
fn a_file_decodes_with_and_without_the_prefix_and_encodes_without_it() {
    let schemas = local_files();
    let names: Vec<_> = schemas.file_formats().iter().map(Format::to_string).collect();
    assert_eq!(
        names,
        ["order.avsc", "shop.proto#shop.Cart", "shop.proto#shop.Order", "shop.proto#shop.Order.Line"]
    );
    for (name, bytes, expected) in [
        ("order.avsc", ORDER_BYTES.to_vec(), format!("avro {ORDER_JSON}")),
        ("order.avsc", framed(9, ORDER_BYTES), format!("avro #9 {ORDER_JSON}")),
        ("order.avsc", b"\0\x08Bern".to_vec(), r#"avro {"id":0,"city":"Bern"}"#.into()),
        ("shop.proto", b"\x08\x03".to_vec(), r#"protobuf {"items":3}"#.into()),
        ("shop.proto#Line", b"\x08\x03".to_vec(), r#"protobuf {"count":3}"#.into()),
        ("shop.proto", framed(9, b"\x04\x02\0\x08\x03"), r#"protobuf #9 {"count":3}"#.into()),
        ("shop.proto#Line", framed(9, b"\0\x08\x03"), r#"protobuf #9 {"count":3}"#.into()),
    ] {
        assert_eq!(at_once(describe_value(&mut decoder(&schemas, name), &bytes)), expected);
    }
    let cut = at_once(describe_value(&mut decoder(&schemas, "order.avsc"), &framed(9, b"\x0e\x08Be")));
    assert!(cut.starts_with("bytes #9 ! the bytes do not fit the schema: field city"), "{cut}");
    assert_eq!(encode(&schemas, "order.avsc", &format!("\u{feff}{ORDER_JSON}\r\n")).unwrap(), ORDER_BYTES);
}

#[test]
fn a_format_opens_no_file_and_no_registry_by_itself() {
    let file = tempfile::Builder::new().suffix(".avsc").tempfile().unwrap();
    std::fs::write(file.path(), "\"string\"").unwrap();
    let path = file.path().to_str().unwrap();
    for (name, expected) in [(path, "not one of the schema files"), ("id:1", "needs a schema registry")] {
        assert!(
            local_files().decoder("orders", &Format::Auto, &format(name)).err().unwrap().contains(expected)
        );
        assert!(encode(&local_files(), name, "1").unwrap_err().contains(expected));
    }
    let schemas = Schemas::default().with_file(path).unwrap();
    assert_eq!(["12", "\"12\""].map(|text| encode(&schemas, path, text).unwrap()), [b"\x0412"; 2]);
}

#[test]
fn a_search_ignores_case_and_sees_the_decoded_text() {
    let long = "Ä".repeat(5_000);
    let header = NewRecord { headers: vec![("Trace".into(), Some("AB-1".into()))], ..NewRecord::default() };
    for (name, record, text, expected) in [
        ("auto", valued("ZÜRICH"), "zür", true),
        ("auto", valued("abc"), "a.c", false),
        ("auto", valued(r#"{"city":"Z\u00fcrich"}"#), "ZÜR", true),
        ("auto", valued(b"\xffError\0"), "error", true),
        ("auto", valued(long.as_str()), &long.to_lowercase(), true),
        ("auto", header, "ab-1", true),
        ("order.avsc", valued(ORDER_BYTES), r#""ID":7"#, true),
        ("int16", valued("AB"), "16706", true),
        ("int16", valued("AB"), "AB", false),
    ] {
        let mut decoder = decoder(&local_files(), name);
        let found = at_once(decode(&mut decoder, &record, |record| TextSearch::new(text).matches(record)));
        assert_eq!(found, expected, "{text}");
    }
}

proptest! {
    #![proptest_config(seeded(500))]

    #[test]
    fn a_parsed_format_survives_its_display(name in "(subject:|id:|registry|)[a1@#.:]{0,6}(latest|\\.avsc|)(#[a.]{0,2}|)") {
        if let Ok(parsed) = name.parse::<Format>() {
            prop_assert_eq!(parsed.to_string().parse(), Ok(parsed));
        }
    }
}
