use std::sync::LazyLock;

use apache_avro::{reader::datum::GenericDatumReader, types::Value, writer::datum::GenericDatumWriter};
use proptest::{prelude::*, test_runner::RngSeed};

use crate::schema::{Message, SchemaKind::Avro, testing::*};

const ORDER: &str = r#"{"type":"record","name":"Order","namespace":"shop","fields":[
    {"name":"id","type":"long","aliases":["number"]},
    {"name":"note","type":["null",{"type":"string","avro.java.string":"String"}],"default":null},
    {"name":"state","type":{"type":"enum","name":"State","symbols":["NEW","PAID"]},"default":"NEW"},
    {"name":"items","default":[],"type":{"type":"array","items":{"type":"record","name":"Item","fields":[
        {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}},
        {"name":"weight","type":"float","default":"NaN"}]}}},
    {"name":"tags","type":{"type":"map","values":["boolean","int","double"]},"default":{"a":1}},
    {"name":"raw","type":"bytes","default":"\u00ff"},
    {"name":"at","type":{"type":"long","logicalType":"timestamp-micros"},"default":0},
    {"name":"next","type":["null","Order"]}]}"#;

const FULL_ORDER: &str = r#"{"id":-9223372036854775808,"note":"é","state":"PAID",
    "items":[{"price":-12.50,"weight":0.1},{"price":0.00,"weight":"-Infinity"}],"tags":{"z":true,"a":1.5},"raw":"AP8=",
    "at":"2024-10-04T12:30:00.000001Z","next":{"id":2,"note":null,"state":"NEW","items":[],"tags":{},"raw":"",
    "at":"1970-01-01T00:00:00.000000Z","next":null}}"#;

static ORDERS: LazyLock<Message> = LazyLock::new(|| first(Avro, ORDER));

fn record_of(kind: &str) -> Message {
    first(Avro, &format!(r#"{{"type":"record","name":"R","fields":[{{"name":"f","type":{kind}}}]}}"#))
}

#[test]
fn a_record_keeps_its_values_and_gets_its_defaults() {
    assert_eq!(ORDERS.name(), "shop.Order");
    assert_eq!(echo(&ORDERS, FULL_ORDER), compact(FULL_ORDER));
    let defaults = r#"{"id":1,"note":null,"state":"NEW","items":[{"price":3.00,"weight":"NaN"}],"tags":{"a":1},
        "raw":"/w==","at":"1970-01-01T00:00:00.000000Z","next":null}"#;
    assert_eq!(echo(&ORDERS, r#"{"number":1,"items":[{"price":"3"}]}"#), compact(defaults));
}

#[test]
fn logical_types_have_the_bytes_of_the_specification() {
    let fixed = |size| format!(r#""fixed","name":"F","size":{size}"#);
    let uuid = r#""01010101-0101-0101-0101-010101010101""#;
    let cases: [(&str, &str, &str, &[u8]); 14] = [
        (r#""int""#, "date", r#""1969-12-31""#, &[1]),
        (r#""int""#, "time-millis", r#""00:00:00.001""#, &[2]),
        (r#""int""#, "time-millis", "-1", &[1]),
        (r#""long""#, "time-micros", r#""00:00:00.000001""#, &[2]),
        (r#""long""#, "timestamp-millis", r#""1969-12-31T23:59:59.999Z""#, &[1]),
        (r#""long""#, "timestamp-nanos", r#""1970-01-01T00:00:00.000000001Z""#, &[2]),
        (r#""long""#, "local-timestamp-micros", r#""1970-01-01T00:00:00.000001""#, &[2]),
        (r#""long""#, "unheard-of", "1", &[2]),
        (r#""bytes","precision":4,"scale":2"#, "decimal", "1.28", &[4, 0, 0x80]),
        (r#""bytes""#, "decimal", r#""AQ==""#, &[2, 1]),
        (r#""bytes""#, "big-decimal", "-0.001", &[6, 2, 0xff, 6]),
        (&(fixed(3) + r#","precision":6,"scale":1"#), "decimal", "-0.2", &[0xff, 0xff, 0xfe]),
        (&fixed(16), "uuid", uuid, &[1; 16]),
        (
            &fixed(12),
            "duration",
            r#"{"months":1,"days":2,"milliseconds":256}"#,
            &[1, 0, 0, 0, 2, 0, 0, 0, 0, 1, 0, 0],
        ),
    ];
    for (kind, logical, value, payload) in cases {
        let message = record_of(&format!(r#"{{"type":{kind},"logicalType":"{logical}"}}"#));
        let json = format!(r#"{{"f":{value}}}"#);
        assert_eq!(encode(&message, &json).as_deref(), Ok(payload), "{logical}");
        assert_eq!(decode(&message, payload), Ok(json));
    }
    let wide = record_of(r#"{"type":"bytes","logicalType":"decimal","precision":38,"scale":9}"#);
    let json = r#"{"f":-12345678901234567890123456789.123456780}"#;
    assert_eq!(echo(&wide, json), json);
}

#[test]
fn an_error_names_the_field() {
    for (json, error) in [
        (r#"{}"#, "field id: it is missing, and has no default"),
        (r#"{"id":1,"number":2}"#, "field number: it has two values"),
        (r#"{"id":1.5}"#, "field id: expected a long, found 1.5"),
        (r#"{"id":1,"note":5}"#, "field note: expected one of [null, string], found 5"),
        (r#"{"id":1,"state":"OLD"}"#, r#"field state: expected one of [NEW, PAID], found "OLD""#),
        (
            r#"{"id":1,"next":{"id":2,"noet":""}}"#,
            "field next.noet: shop.Order has no such field; its fields are: id, note,",
        ),
        (
            r#"{"id":1,"items":[{"price":1},{"price":1.005}]}"#,
            "field items[1].price: expected a decimal of precision 6 and",
        ),
        (r#"{"id":1,"items":[{"price":10000}]}"#, "field items[0].price: expected a decimal"),
        (r#"{"id":1,"items":[{"price":"12,50"}]}"#, "field items[0].price: expected a decimal"),
        (
            r#"{"id":1,"at":"today"}"#,
            r#"field at: expected a timestamp such as "2024-10-04T12:30:00.000000Z""#,
        ),
    ] {
        assert!(echo(&ORDERS, json).starts_with(error), "{json}: {}", echo(&ORDERS, json));
    }
    assert_eq!(decode(&ORDERS, &[2, 4]).unwrap_err(), "field note: the union has no index 2");
    assert_eq!(
        decode(&ORDERS, &[2, 0, 0, 2, 2, 1]).unwrap_err(),
        "field items[0].weight: the data ends too early"
    );
    assert_eq!(decode(&first(Avro, r#""int""#), &[2, 0, 0]).unwrap_err(), "2 bytes are left after the value");
}

#[test]
fn a_union_takes_the_branch_that_loses_least_or_the_named_one() {
    let union = first(
        Avro,
        r#"["null","float","double","int","long","bytes",{"type":"enum","name":"E","symbols":["A"]},"string",
        {"type":"map","values":"int"},{"type":"record","name":"a.Pay","fields":[{"name":"n","type":"int"}]},
        {"type":"record","name":"a.Refund","fields":[{"name":"n","type":"int"},{"name":"m","type":"int","default":0}]}]"#,
    );
    for (json, branch) in [
        ("null", 0),
        (r#"{"float":0.1}"#, 1),
        ("0.1", 2),
        ("1", 3),
        ("4294967296", 4),
        (r#"{"long":1}"#, 4),
        (r#"{"bytes":"abcd"}"#, 5),
        (r#""A""#, 6),
        (r#""abcd""#, 7),
        (r#"{"x":1}"#, 8),
        (r#"{"n":1}"#, 9),
        (r#"{"n":1,"m":2}"#, 10),
        (r#"{"a.Refund":{"n":1}}"#, 10),
        (r#"{"Refund":{"n":1}}"#, 10),
    ] {
        assert_eq!(encode(&union, json).unwrap()[0], branch * 2, "{json}");
    }
}

#[test]
fn a_decoded_union_is_encoded_as_the_same_branch() {
    let union = first(
        Avro,
        r#"[{"type":"record","name":"a.Paid","fields":[{"name":"n","type":"int"}]},
        {"type":"record","name":"a.Refunded","fields":[{"name":"n","type":"int"}]},
        {"type":"record","name":"a.Other","fields":[{"name":"m","type":"int"}]},
        {"type":"enum","name":"E","symbols":["A"]},"bytes","string",{"type":"int","logicalType":"date"}]"#,
    );
    let cases: [(&[u8], &str); 7] = [
        (&[0, 2], r#"{"@type":"a.Paid","n":1}"#),
        (&[2, 2], r#"{"@type":"a.Refunded","n":1}"#),
        (&[4, 2], r#"{"m":1}"#),
        (&[6, 0], r#""A""#),
        (&[8, 2, 0xff], r#"{"bytes":"/w=="}"#),
        (&[10, 2, b'B'], r#""B""#),
        (&[12, 0], r#"{"int":"1970-01-01"}"#),
    ];
    for (payload, json) in cases {
        assert_eq!(decode(&union, payload).as_deref(), Ok(json));
        assert_eq!(encode(&union, json).as_deref(), Ok(payload), "{json}");
    }
    assert_eq!(echo(&union, r#"{"@type":"a.Refunded","n":"x"}"#), r#"field n: expected an int, found "x""#);
}

#[test]
fn the_standard_json_is_accepted_where_it_is_the_only_reading() {
    let same =
        |standard, natural| assert_eq!(encode(&ORDERS, standard).unwrap(), encode(&ORDERS, natural).unwrap());
    let ambiguous = r#"{"id":1,"note":{"string":"x"},"items":[{"price":"1"}],"raw":"abcd","at":1}"#;
    assert_eq!(
        ORDERS.encode_from(
            &crate::Datum::parse(ambiguous).unwrap(),
            Some(super::Notation::Standard),
            &Default::default()
        ),
        encode(&ORDERS, r#"{"id":1,"note":"x","items":[{"price":0.49}],"raw":"YWJjZA==","at":1}"#)
    );
    for json in [ambiguous, r#"{"id":1,"raw":"a b"}"#, r#"{"id":1,"items":[{"price":"£1"}]}"#] {
        assert!(encode(&ORDERS, json).unwrap_err().contains("--avro-json"), "{json}");
    }
    same(r#"{"id":1,"items":[{"price":"\u0004\u00e2"}]}"#, r#"{"id":1,"items":[{"price":12.5}]}"#);
    same(r#"{"id":1,"note":{"string":""},"raw":"a b"}"#, r#"{"id":1,"note":"","raw":"YS\nBi"}"#);
    same(
        r#"{"id":1,"note":{"string":""},"items":[{"price":"12.50"}]}"#,
        r#"{"id":1,"note":"","items":[{"price":12.5}]}"#,
    );
}

#[test]
fn top_level_primitives_are_as_confluent_writes_them() {
    assert_eq!(encode(&first(Avro, r#""string""#), r#""a""#).unwrap(), b"\x02a");
    assert_eq!(encode(&first(Avro, r#""null""#), "null").unwrap(), b"");
    for schema in [r#""bytes""#, r#"{"type":"bytes"}"#] {
        assert_eq!(encode(&first(Avro, schema), r#""YWI=""#).unwrap(), b"ab");
        assert_eq!(decode(&first(Avro, schema), b"ab").unwrap(), r#""YWI=""#);
    }
    let blocks_with_sizes = [3, 4, 2, 4, 2, 6, 0];
    assert_eq!(
        decode(&first(Avro, r#"{"type":"array","items":"int"}"#), &blocks_with_sizes).unwrap(),
        "[1,2,3]"
    );
}

#[test]
fn references_may_form_a_union_and_repeat_a_type() {
    let event = |name| {
        format!(
            r#"{{"type":"record","name":"a.{name}","fields":[
            {{"name":"{name}","type":{{"type":"fixed","name":"b.Id","size":1}}}},{{"name":"g","type":"Global"}}]}}"#
        )
    };
    let global = r#"{"type":"enum","name":"Global","symbols":["G"]}"#;
    let references = [("Global", global), ("a.In", &event("In")), ("a.Out", &event("Out"))];
    let union = parse(Avro, r#"["a.In","a.Out"]"#, &references).unwrap().message_by_indexes(&[0]).unwrap();
    assert_eq!(decode(&union, &[2, 1, 0]).unwrap(), r#"{"Out":"AQ==","g":"G"}"#);
    assert_eq!(
        parse(Avro, r#"["a.In"]"#, &[]).unwrap_err(),
        "invalid Avro schema: the type a.In is not defined"
    );
}

#[test]
fn schemas_that_only_java_accepts_are_usable() {
    let message = first(
        Avro,
        r#"{"type":"error","name":"1st-try","namespace":"db-1.public","doc":null,"aliases":["a b"],"fields":[
        {"name":"größe$","type":"string","default":null,"doc":null},
        {"name":"e","type":{"type":"enum","name":"E","symbols":["in-use"],"default":"gone","logicalType":"uuid"}},
        {"name":"u","type":["null","int"],"default":7},
        {"name":"n","type":{"type":"long","logicalType":null},"default":1},
        {"name":"again","type":{"type":"E"},"default":"in-use"}]}"#,
    );
    let json = r#"{"größe$":"","e":"in-use"}"#;
    assert_eq!(echo(&message, json), r#"{"größe$":"","e":"in-use","u":7,"n":1,"again":"in-use"}"#);
    assert_eq!(echo(&message, "{}"), "field größe$: it is missing, and its default does not fit its type");
    for invalid in ["", "5", "{}", r#"["int","int"]"#, r#"{"type":"fixed","name":"F","size":-1}"#] {
        assert!(parse(Avro, invalid, &[]).unwrap_err().starts_with("invalid Avro schema: "), "{invalid}");
    }
}

#[test]
fn a_few_bytes_cannot_take_much_memory_or_time() {
    let huge = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f];
    let error = |schema: &str, payload: &[u8]| decode(&first(Avro, schema), payload).unwrap_err();
    for items in [
        r#""null""#,
        r#"{"type":"record","name":"R","fields":[]}"#,
        r#"{"type":"fixed","name":"F","size":0}"#,
    ] {
        let error = error(&format!(r#"{{"type":"array","items":{items}}}"#), &huge);
        assert!(error.ends_with("exceeds the limit of 521 KiB in memory"), "{error}");
    }
    assert_eq!(error(r#""string""#, &huge), "the data ends too early");
    assert_eq!(error(r#"{"type":"fixed","name":"F","size":4000000000}"#, &huge), "the data ends too early");
    let doubling = (1..30).fold(r#"{"type":"record","name":"R0","fields":[]}"#.to_owned(), |inner, level| {
        format!(
            r#"{{"type":"record","name":"R{level}","fields":[{{"name":"a","type":{inner},"default":{{}}}},
            {{"name":"b","type":"R{}","default":{{}}}}]}}"#,
            level - 1
        )
    });
    assert!(error(&doubling, &[]).contains("exceeds the limit"));
    assert!(echo(&first(Avro, &doubling), "{}").contains("exceeds the limit"));
}

#[test]
fn nested_unions_cannot_take_exponential_time() {
    let twins = r#"{"type":"record","name":"A","fields":[{"name":"f","type":["A",
        {"type":"record","name":"B","fields":[{"name":"f","type":["A","B"]}]}]}]}"#;
    let json = r#"{"f":"#.repeat(60) + "1" + &"}".repeat(60);
    assert!(encode(&first(Avro, twins), &json).is_err());
}

#[test]
fn recursion_ends_at_the_limit_on_a_small_stack() {
    on_small_stack(|| {
        let list = record_of(r#"["null","R"]"#);
        let payload = |levels: usize| [vec![2; levels - 1], vec![0]].concat();
        let json = decode(&list, &payload(100)).unwrap();
        assert_eq!(encode(&list, &json).unwrap(), payload(100));
        let error = decode(&list, &payload(100_000)).unwrap_err();
        assert_eq!(error, "field f.f.f.f.f.f.….f.f.f.f.f.f: the value is nested more than 100 levels deep");
        assert!(decode(&record_of(r#""R""#), &[]).unwrap_err().contains("100 levels"));
        let link = |n: usize| {
            format!(r#"{{"type":"record","name":"T{n}","fields":[{{"name":"f","type":"T{}"}}]}}"#, n + 1)
        };
        let chain = format!("[{}]", (0..1000).map(link).collect::<Vec<_>>().join(","));
        assert!(parse(Avro, &chain, &[]).unwrap_err().contains("nested too deeply"));
    });
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(256) })]

    #[test]
    fn the_bytes_are_those_of_the_crate(long: i64, int: i32, float: f32, double: f64, text: Option<String>, list: Vec<bool>) {
        const SCHEMA: &str = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"long"},{"name":"b","type":"int"},
            {"name":"c","type":"float"},{"name":"d","type":"double"},{"name":"e","type":["null","string"]},
            {"name":"f","type":{"type":"array","items":"boolean"}}]}"#;
        static BOTH: LazyLock<(Message, apache_avro::Schema)> =
            LazyLock::new(|| (first(Avro, SCHEMA), apache_avro::Schema::parse_str(SCHEMA).unwrap()));
        let (message, schema) = &*BOTH;
        let json = serde_json::to_string(&(long, int, float, double, &text, &list)).unwrap();
        let list = Value::Array(list.into_iter().map(Value::Boolean).collect());
        let values = [long.into(), int.into(), float.into(), double.into(), text.into(), list];
        let record = Value::Record(["a", "b", "c", "d", "e", "f"].map(String::from).into_iter().zip(values).collect());
        let payload = GenericDatumWriter::builder(schema).build().unwrap().write_value_to_vec(record.clone()).unwrap();
        let datum = message.decode(&payload).unwrap();
        let fields: Vec<_> = datum.as_object().unwrap().iter().map(|(_, value)| value.clone()).collect();
        let parsed = |json: &str| serde_json::from_str::<serde_json::Value>(json).unwrap();
        prop_assert_eq!(parsed(&serde_json::to_string(&fields).unwrap()), parsed(&json));
        let ours = encode(message, &datum.to_string()).unwrap();
        prop_assert_eq!(GenericDatumReader::builder(schema).build().unwrap().read_value(&mut &ours[..]).unwrap(), record);
        prop_assert_eq!(ours, payload);
    }

    #[test]
    fn a_damaged_payload_is_refused_or_stable(payload in mutations(encode(&ORDERS, FULL_ORDER).unwrap())) {
        assert_refused_or_stable(&ORDERS, &payload);
    }

    #[test]
    fn a_damaged_schema_causes_no_panic(text in mutations(compact(ORDER).into_bytes())) {
        let error = parse(Avro, &String::from_utf8_lossy(&text), &[]).err().unwrap_or_default();
        prop_assert!(!error.contains("internal error"), "{}", error);
    }
}

#[test]
fn an_input_in_the_standard_notation_is_not_misread_without_a_message() {
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#;
    let fields =
        format!(r#"[{{"name":"u","type":["null","int","string"]}},{{"name":"a","type":{decimal}}}]"#);
    let message = first(Avro, &format!(r#"{{"type":"record","name":"R","fields":{fields}}}"#));
    let precedents = super::Precedents::default();
    let next = |json| message.encode_from(&crate::Datum::parse(json).unwrap(), None, &precedents);
    assert!(next(r#"{"u":{"int":1},"a":"09"}"#).unwrap_err().contains("two readings"));
    assert_eq!(
        decode(&message, &next(r#"{"u":null,"a":"25"}"#).unwrap()).unwrap(),
        r#"{"u":null,"a":25.00}"#
    );
    assert!(next(r#"{"u":null,"a":"\u0004\u00e2"}"#).unwrap_err().contains("earlier lines were misread"));
}
