use std::sync::LazyLock;

use base64::{Engine, engine::general_purpose::STANDARD};
use proptest::{prelude::*, test_runner::RngSeed};
use prost::Message as _;
use protox::file::File;

use crate::schema::{Message, SchemaKind::Protobuf, testing::*};

const ORDER: &str = r#"syntax = "proto3"; package shop;
    import "google/protobuf/any.proto"; import "google/protobuf/duration.proto"; import "google/protobuf/struct.proto";
    import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto"; import "google/type/money.proto";
    import "google/protobuf/field_mask.proto"; import "confluent/meta.proto"; import "confluent/type/decimal.proto";
    import "validate/validate.proto";
    message Order {
        message Item { string sku = 1; confluent.type.Decimal price = 2 [(confluent.field_meta) = {params: [{key: "a"}]}]; }
        enum State { NEW = 0; PAID = 1; }
        uint64 order_id = 20 [(validate.rules).uint64.gt = 0];
        State state = 1; repeated Item items = 2; map<sint32, string> notes = 3; repeated sint64 counts = 4;
        optional bool gift = 5; oneof payment { string card = 6; google.type.Money cash = 7; }
        google.protobuf.Timestamp at = 8; google.protobuf.Duration took = 9; google.protobuf.Int32Value rank = 10;
        google.protobuf.Struct extra = 11; repeated google.protobuf.Any details = 12; google.protobuf.FieldMask mask = 13;
    }"#;

const FULL_ORDER: &str = r#"{"order_id":18446744073709551615,"state":"PAID","items":[{"sku":"é","price":-12.50}],
    "notes":{"-1":"x"},"counts":[-1,9223372036854775807],"gift":false,"cash":{"currency_code":"EUR","units":3,"nanos":0},
    "at":"2024-10-04T12:30:00.120Z","took":"-0.000001s","rank":0,"extra":{"a":[null,1.5,"x",{"b":true}]},
    "details":[{"@type":"t/shop.Order.Item","sku":"a"},{"@type":"t/google.protobuf.Duration","value":"1s"},
    {"@type":"t/Absent","value":"CAE="}],"mask":"orderId,items.sku","@unknown":"+AEH"}"#;

static ORDERS: LazyLock<Message> = LazyLock::new(|| first(Protobuf, ORDER));

#[test]
fn a_message_keeps_its_values_and_shows_its_defaults() {
    assert_eq!(echo(&ORDERS, FULL_ORDER), compact(FULL_ORDER));
    let defaults = r#"{"order_id":0,"state":"NEW","items":[],"notes":{},"counts":[],"details":[]}"#;
    assert_eq!(decode(&ORDERS, b"").unwrap(), defaults);
    assert!(echo(&ORDERS, r#"{"state":7}"#).contains(r#""state":7"#));
    assert!(
        echo(&ORDERS, r#"{"at":{"seconds":-99999999999}}"#)
            .contains(r#""at":{"seconds":-99999999999,"nanos":0}"#)
    );
}

#[test]
fn negative_zero_and_the_order_of_a_map_are_written() {
    let message =
        first(Protobuf, r#"syntax = "proto3"; message M { double x = 1; map<string, float> m = 2; }"#);
    let json = r#"{"x":-0.0,"m":{"d":-0.0,"a":0.0,"c":1.0,"":2.0}}"#;
    assert_eq!(echo(&message, json), json);
}

#[test]
fn only_the_last_of_equal_keys_of_a_map_is_written() {
    let written = encode(&ORDERS, r#"{"notes":{"1":"a","2":"b","1":"c","1.0":"d"}}"#).unwrap();
    assert_eq!(Ok(written), encode(&ORDERS, r#"{"notes":{"1":"d","2":"b"}}"#));
}

#[test]
fn a_value_that_json_lacks_is_shown_and_not_edited() {
    let schema = r#"syntax = "proto3"; import "google/protobuf/struct.proto"; message M { google.protobuf.Value v = 1; }"#;
    for payload in [&b"\x0a\x00"[..], b"\x0a\x09\x11\0\0\0\0\0\0\xf0\x7f"] {
        assert!(first(Protobuf, schema).read(payload, false).is_ok());
        assert!(first(Protobuf, schema).read(payload, true).unwrap_err().contains("an edit would change it"));
    }
}

#[test]
fn the_standard_json_is_accepted() {
    let standard = r#"{"orderId":"7","state":1,"counts":["1"],"card":null,"at":"1970-01-01T01:00:01+01:00"}"#;
    assert_eq!(encode(&ORDERS, standard).unwrap(), b"\x08\x01\x22\x01\x02\x42\x02\x08\x01\xa0\x01\x07");
}

#[test]
fn repeated_fields_merge_as_the_specification_demands() {
    let datum = ORDERS
        .decode(b"\x20\x02\x22\x02\x04\x06\x32\x01a\x3a\x02\x10\x01\x3a\x02\x18\x02\x08\x01\x08\x00")
        .unwrap();
    let field = |name| datum.get(name).map(ToString::to_string);
    assert_eq!(field("counts").unwrap(), "[1,2,3]");
    assert_eq!(field("cash").unwrap(), r#"{"currency_code":"","units":1,"nanos":2}"#);
    assert_eq!((field("card"), field("state").unwrap()), (None, r#""NEW""#.to_owned()));
}

#[test]
fn an_error_names_the_field() {
    for (json, error) in [
        ("[]", "expected an object, found a list"),
        (
            r#"{"items":[{"skew":""}]}"#,
            "field items[0].skew: shop.Order.Item has no such field; its fields are: sku, price",
        ),
        (r#"{"order_id":-1}"#, "field order_id: expected a uint64, found -1"),
        (r#"{"order_id":1,"orderId":2}"#, "field orderId: it has two values"),
        (r#"{"state":"OLD"}"#, r#"field state: expected one of [NEW, PAID], found "OLD""#),
        (r#"{"card":"","cash":{}}"#, "field cash: the oneof payment already has the field card"),
        (r#"{"notes":{"x":""}}"#, r#"field notes.x: expected an int32, found "x""#),
        (
            r#"{"at":"today"}"#,
            r#"field at: expected a timestamp such as "2024-10-04T12:30:00Z", found "today""#,
        ),
        (
            r#"{"@unknown":"CAE="}"#,
            r#"field @unknown: expected fields that the schema lacks, in base64, found "CAE=""#,
        ),
    ] {
        assert_eq!(echo(&ORDERS, json), error);
    }
    let error = |payload| decode(&ORDERS, payload).unwrap_err();
    assert_eq!(
        error(b"\x12\x00\x12\x02\x08\x01"),
        "field items[1].sku: expected the wire type LEN, found VARINT"
    );
    assert_eq!(error(b"\x32\x01\xff"), "field card: the string is not UTF-8");
    assert_eq!(
        error(b"\x32\xff\xff\xff\xff\x07"),
        "field card: the value is malformed, or the data ends too early"
    );
}

#[test]
fn proto2_has_required_fields_groups_and_extensions() {
    let message = first(
        Protobuf,
        "message M { required int32 id = 1; optional int32 n = 2 [default = 5]; repeated group G = 3 { optional bool b = 4; }
        repeated int32 p = 5 [packed = true, deprecated = true]; extensions 10 to 20; } extend M { optional string x = 10; }",
    );
    let (json, payload) =
        (r#"{"id":0,"g":[{"b":true}],"p":[1],"[x]":"a"}"#, b"\x08\x00\x1b\x20\x01\x1c\x2a\x01\x01\x52\x01a");
    assert_eq!(encode(&message, json).unwrap(), payload);
    assert_eq!(decode(&message, payload).unwrap(), json);
    assert_eq!(decode(&message, b"").unwrap_err(), "field id: it is required, but missing");
    assert_eq!(echo(&message, "{}"), "field id: it is required, but missing");
}

#[test]
fn fields_may_have_the_same_json_name() {
    let message = first(Protobuf, "message M { optional int32 user_id = 1; optional int32 userId = 2; }");
    assert_eq!(encode(&message, r#"{"user_id":3,"userId":4}"#).unwrap(), b"\x08\x03\x10\x04");
}

#[test]
fn map_entries_count_in_indexes_if_the_schema_spells_them_out() {
    let text = "syntax = 'proto3'; package p; enum E { Z = 0; } message A { message In {} }
        message B { map<string, int32> m = 1; message In {} }";
    let descriptor =
        STANDARD.encode(File::from_source("b.proto", text).unwrap().file_descriptor_proto().encode_to_vec());
    let by_registry = text.replace(
        "map<string, int32> m = 1;",
        "repeated MEntry m = 1; message MEntry { option map_entry = true; string key = 1; int32 value = 2; }",
    );
    for (text, indexes) in [(text, [1, 0]), (&descriptor, [1, 1]), (&by_registry, [1, 1])] {
        let schema = parse(Protobuf, text, &[]).unwrap();
        assert_eq!(schema.messages(), ["p.A", "p.A.In", "p.B", "p.B.In"]);
        assert_eq!(schema.message_by_name(Some("B.In")).unwrap().indexes(), indexes);
        for indexes in [indexes, [1, 1]] {
            assert_eq!(schema.message_by_indexes(&indexes).unwrap().name(), "p.B.In");
        }
        assert_eq!(schema.message_by_indexes(&[]).unwrap().indexes(), [0]);
        assert_eq!(
            echo(&schema.message_by_name(Some(".p.B")).unwrap(), r#"{"m":{"a":1}}"#),
            r#"{"m":{"a":1}}"#
        );
        assert!(
            schema.message_by_name(Some("In")).unwrap_err().contains("ambiguous; use one of: p.A.In, p.B.In")
        );
        assert!(
            schema.message_by_name(Some("C")).unwrap_err().contains("no message C; its messages are: p.A,")
        );
        assert_eq!(
            schema.message_by_indexes(&[2]).unwrap_err(),
            "the schema has no message with the indexes [2]"
        );
    }
}

#[test]
fn imports_come_from_references_and_faults_are_explained() {
    let main = "syntax = 'proto3'; import 'a/b.proto';\nmessage M { a.B b = 1; }";
    let imported =
        File::from_source("other.proto", "package a; message B { optional int32 n = 1; }").unwrap();
    let imported = STANDARD.encode(imported.file_descriptor_proto().encode_to_vec());
    let message = parse(Protobuf, main, &[("a/b.proto", &imported)]).unwrap().message_by_name(None).unwrap();
    assert_eq!(decode(&message, b"\x0a\x02\x08\x01").unwrap(), r#"{"b":{"n":1}}"#);
    let long = format!("package {}; message M {{}}", "p".repeat(600));
    for (text, references, reason) in [
        (main, &[][..], "the import \"a/b.proto\" was not found, and so: schema:2:"),
        (main, &[("a/b.proto", "import 'a/b.proto';")], "a/b.proto imports itself"),
        ("\nmessage {", &[], "schema:2:9: expected"),
        ("edition = \"2023\";\nmessage M {}", &[], "only proto2 and proto3 are supported"),
        ("message M { option map_entry = true; }", &[], "needs the fields 1 and 2"),
        (&long, &[], "exceeds the limit of 512 bytes"),
    ] {
        let error = parse(Protobuf, text, references).unwrap_err();
        assert!(error.starts_with("invalid Protobuf schema: ") && error.contains(reason), "{error}");
    }
}

#[test]
fn a_few_bytes_cannot_take_much_memory() {
    let fields: String = (1..1000).map(|number| format!("string field_{number} = {number};")).collect();
    let wide = first(
        Protobuf,
        &format!("syntax = 'proto3'; message M {{ repeated W w = 1; }} message W {{ {fields} }}"),
    );
    assert!(decode(&wide, b"\x0a\x00").is_ok());
    assert!(decode(&wide, &b"\x0a\x00".repeat(50)).unwrap_err().contains("exceeds the limit"));
}

#[test]
fn recursion_ends_at_the_limit_on_a_small_stack() {
    on_small_stack(|| {
        let option = "{a:".repeat(5000) + &"}".repeat(5000);
        let list = first(Protobuf, &format!("message M {{ option (o) = {option}; optional M m = 1; }}"));
        let nested = |levels: usize| {
            (1..levels).fold(Vec::new(), |inner, _| {
                let mut outer = vec![0x0a];
                prost::encoding::encode_varint(inner.len() as u64, &mut outer);
                [outer, inner].concat()
            })
        };
        assert_eq!(encode(&list, &decode(&list, &nested(100)).unwrap()).unwrap(), nested(100));
        assert!(decode(&list, &nested(101)).unwrap_err().ends_with("more than 100 levels deep"));
        assert!(decode(&list, &[0x13; 100_000]).is_err());
        let extra = |levels| format!(r#"{{"extra":{}1.5{}}}"#, r#"{"a":"#.repeat(levels), "}".repeat(levels));
        assert!(echo(&ORDERS, &extra(30)).contains("1.5}}}"));
        assert!(echo(&ORDERS, &extra(99)).contains("more than 30 levels"));
    });
}

#[derive(Clone, PartialEq, prost::Message)]
struct Scalars {
    #[prost(int32, tag = "1")]
    a: i32,
    #[prost(sint32, tag = "2")]
    b: i32,
    #[prost(sfixed32, tag = "3")]
    c: i32,
    #[prost(fixed64, tag = "4")]
    d: u64,
    #[prost(sint64, repeated, tag = "5")]
    e: Vec<i64>,
    #[prost(float, optional, tag = "6")]
    f: Option<f32>,
    #[prost(double, optional, tag = "7")]
    g: Option<f64>,
    #[prost(string, tag = "8")]
    h: String,
    #[prost(bytes, tag = "9")]
    i: Vec<u8>,
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(256) })]

    #[test]
    fn the_bytes_are_those_of_generated_code(a: i32, d: u64, e: Vec<i64>, f: Option<f32>, g: Option<f64>, h: String, i: Vec<u8>) {
        static MESSAGE: LazyLock<Message> = LazyLock::new(|| first(Protobuf, "syntax = 'proto3'; message M {
            int32 a = 1; sint32 b = 2; sfixed32 c = 3; fixed64 d = 4; repeated sint64 e = 5;
            optional float f = 6; optional double g = 7; string h = 8; bytes i = 9; }"));
        let start = format!(r#"{{"a":{a},"b":{a},"c":{a},"d":{d},"e":{}"#, serde_json::to_string(&e).unwrap());
        let payload = Scalars { a, b: a, c: a, d, e, f, g, h, i }.encode_to_vec();
        let json = decode(&MESSAGE, &payload).unwrap();
        prop_assert!(json.starts_with(&start), "{}", json);
        prop_assert_eq!(encode(&MESSAGE, &json).unwrap(), payload);
    }

    #[test]
    fn a_damaged_payload_is_refused_or_stable(payload in mutations(encode(&ORDERS, FULL_ORDER).unwrap())) {
        assert_refused_or_stable(&ORDERS, &payload);
    }
}
