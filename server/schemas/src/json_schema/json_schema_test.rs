use std::sync::LazyLock;

use proptest::{prelude::*, test_runner::RngSeed};
use serde_json::json;

use crate::schema::{Message, SchemaKind::Json, testing::*};

const ORDER: &str = r##"{"title":"Order","type":"object","required":["id"],"additionalProperties":false,
    "definitions":{"item":{"properties":{"price":{"type":"number","minimum":0,"multipleOf":0.01}}}},
    "properties":{"id":{"type":"integer"},"format":{"enum":[{"a":1}]},"mail":{"format":"email","pattern":"^\\w{1,64}$"},
        "secret":{"pattern":"^(?=.*1)"},"note":{"oneOf":[{"type":"null"},{"type":"string","maxLength":3}]},
        "items":{"items":{"$ref":"#/definitions/item","type":"string"}},"next":{"$ref":"#"}}}"##;

const FULL_ORDER: &str = r#"{"mail":"me","id":1,"format":{"a":1},"secret":"x","note":null,"items":[{"price":19.990}],"next":{"id":2}}"#;

const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";

static ORDERS: LazyLock<Message> = LazyLock::new(|| first(Json, ORDER));

#[test]
fn both_directions_validate_and_keep_the_text() {
    assert_eq!(ORDERS.name(), "Order");
    assert_eq!(echo(&ORDERS, FULL_ORDER), FULL_ORDER);
    for (json, error) in [
        ("{}", "missing properties 'id'"),
        (r#"{"id":1,"nxet":1}"#, "additionalProperties 'nxet' not allowed"),
        (r#"{"id":1,"next":{"id":"2"}}"#, "field next.id: expected integer, found string"),
        (r#"{"id":1,"items":[{},{"price":-1}]}"#, "field items[1].price: must be >=0"),
        (r#"{"id":1,"note":"long"}"#, "field note: length must be <=3"),
        (r#"{"id":1,"mail":"-"}"#, "field mail: '-' does not match"),
    ] {
        let refusal = encode(&ORDERS, json).unwrap_err();
        assert!(refusal.starts_with(error), "{refusal}");
        assert_eq!(decode(&ORDERS, json.as_bytes()), Err(refusal));
    }
    assert!(decode(&ORDERS, b"\xff").unwrap_err().starts_with("invalid UTF-8"));
}

#[test]
fn each_draft_has_its_own_rules() {
    for (draft, rules, valid, invalid) in [
        ("draft-04", r#""minimum":1,"exclusiveMinimum":true"#, "2", "1"),
        ("draft-06", r#""const":1"#, "1", "2"),
        ("draft-07", r##""$ref":"#/definitions/a","definitions":{"a":{"minimum":1}},"maximum":1"##, "2", "0"),
        ("draft/2019-09", r##""$ref":"#/$defs/a","$defs":{"a":{"minimum":1}},"maximum":1"##, "1", "2"),
        (
            "draft/2020-12",
            r#""prefixItems":[{"type":"null"}],"unevaluatedItems":false"#,
            "[null]",
            "[null,1]",
        ),
        ("unknown", r#""items":[{"type":"null"}]"#, "[null,1]", "[1]"),
    ] {
        let message =
            first(Json, &format!(r#"{{"$schema":"http://json-schema.org/{draft}/schema#",{rules}}}"#));
        assert_eq!(echo(&message, valid), valid, "{draft}");
        assert!(encode(&message, invalid).is_err(), "{draft}");
    }
    let error = parse(Json, r#"{"properties":{"a":{"type":5}}}"#, &[]).unwrap_err();
    assert!(error.starts_with("invalid JSON Schema: the schema: field properties.a.type: "), "{error}");
}

#[test]
fn a_reference_is_found_by_its_name_or_id_and_never_loaded() {
    let id = r#"{"$id":"urn:shop:id","type":"integer"}"#;
    for (base, reference, name) in [
        ("", "id.json", "id.json"),
        ("https://shop.invalid/v1/order.json", "../types/id.json#", "../types/id.json"),
        ("", "https://shop.invalid/id.json", "https://shop.invalid/id.json"),
        ("", "urn:shop:id", "id"),
    ] {
        let main = format!(r#"{{"$id":"{base}","items":{{"$ref":"{reference}"}}}}"#);
        let message = parse(Json, &main, &[("other.json", "false"), (name, id)])
            .unwrap()
            .message_by_name(None)
            .unwrap();
        assert_eq!(echo(&message, "[1,null]"), "field [1]: expected integer, found null");
    }
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("id.json");
    std::fs::write(&path, id).unwrap();
    for url in [format!("file://{}", path.display()), path.display().to_string()] {
        let error = parse(Json, &format!(r#"{{"$ref":"{url}"}}"#), &[]).unwrap_err();
        assert!(error.contains("is not among the schema's references"), "{error}");
    }
}

#[test]
fn references_cannot_take_exponential_time_or_overflow_the_stack() {
    let chain = |draft: &str, links: usize, link: fn(&str) -> String| {
        let named =
            |n: usize| format!(r#""d{n}":{},"#, link(&format!(r##"{{"$ref":"#/definitions/d{}"}}"##, n + 1)));
        let definitions: String = (0..links).map(named).collect();
        let start =
            format!(r##""$schema":"http://json-schema.org/{draft}/schema","$ref":"#/definitions/d0""##);
        first(Json, &format!(r#"{{{start},"definitions":{{{definitions}"d{links}":true}}}}"#))
    };
    on_small_stack(|| {
        for draft in ["draft-07", "draft/2020-12"] {
            let doubling = chain(draft, 25, |next| format!(r#"{{"allOf":[{next},{next}]}}"#));
            assert!(echo(&doubling, "1").ends_with("exceeds the limit of its steps"), "{draft}");
        }
        assert!(
            echo(&chain("draft-07", 1200, str::to_owned), "1").ends_with("exceeds the limit of its depth")
        );
        assert!(encode(&first(Json, r##"{"$ref":"#"}"##), "1").is_err());
        let optional = first(Json, r##"{"properties":{"next":{"anyOf":[{"$ref":"#"},{"type":"null"}]}}}"##);
        let deep = r#"{"id":1,"next":"#.repeat(98) + r#"{"id":1}"# + &"}".repeat(98);
        assert_eq!(echo(&ORDERS, &deep), deep);
        assert_eq!(echo(&optional, &deep), deep);
    });
    let wide = format!(r#"{{"anyOf":[{}true]}}"#, "true,".repeat(20_000));
    assert!(parse(Json, &wide, &[]).unwrap_err().contains("more than 20000 subschemas"));
}

#[test]
fn no_reference_or_value_avoids_the_limits() {
    for target in ["x/const", "x/%63onst/allOf/0", "x/properties"] {
        let schema =
            format!(r##"{{"$ref":"#/{target}","x":{{"const":{{"allOf":[true]}},"properties":{{}}}}}}"##);
        assert!(parse(Json, &schema, &[]).unwrap_err().ends_with("does not point to a schema"), "{target}");
    }
    let links: String =
        (0..51).map(|n| format!(r##""d{n}":{{"$ref":"#/$defs/d{}/allOf/0"}},"##, n + 1)).collect();
    let chain = format!(r##"{{"$ref":"#/$defs/d0","$defs":{{{links}"d51":{{"allOf":[true]}}}}}}"##);
    assert!(parse(Json, &chain, &[]).unwrap_err().contains("more than 50 $refs"));

    let codes = first(Json, &format!(r#"{{"items":{{"enum":{:?}}}}}"#, Vec::from_iter(1..5000)));
    assert_eq!(echo(&codes, "[4999]"), "[4999]");
    assert!(echo(&codes, &format!("{:?}", [0; 2000])).contains("exceeds the limit"));
    let many_errors = echo(&first(Json, r#"{"items":false}"#), &format!("{:?}", vec![0; 60_000]));
    assert!(many_errors.ends_with("too large to find the field"), "{many_errors}");
}

#[test]
fn an_unsupported_pattern_of_properties_allows_any_name() {
    let schema = r#"{"patternProperties":{"^(?!x-)":{},"^n":{"type":"null"}},"additionalProperties":false}"#;
    let message = first(Json, schema);
    assert_eq!(echo(&message, r#"{"a":1}"#), r#"{"a":1}"#);
    assert_eq!(echo(&message, r#"{"n":1}"#), "field n: expected null, found number");
}

#[test]
fn large_patterns_are_checked_within_the_budget_of_the_schema() {
    for (pattern, valid) in [("^.{1,128}$", "a"), ("^[^<>]{1,200}$", "a"), (r"^\p{L}{2,10}$", "äß")] {
        let message = first(Json, &json!({"pattern": pattern}).to_string());
        assert_eq!(message.schema.unchecked(), None);
        assert!(encode(&message, &json!(valid).to_string()).is_ok(), "{pattern}");
        assert!(encode(&message, r#""""#).unwrap_err().contains("does not match"), "{pattern}");
    }
    // The groups make each pattern take more than a quarter of the budget.
    let large = json!({"pattern": "()".repeat(50) + r"^\D{1,160}$"});
    let message = first(Json, &json!({"items": [large, large, large, large, {"pattern": "^a"}]}).to_string());
    assert!(message.schema.unchecked().unwrap().starts_with("pattern \"()"));
    assert!(encode(&message, r#"["a","a","a","1","a"]"#).is_ok());
    assert!(encode(&message, r#"["1"]"#).is_err());
    assert!(encode(&message, r#"["a","a","a","a","b"]"#).is_err());
}

#[test]
fn an_unchecked_keyword_is_named_and_rejects_no_valid_value() {
    let half = json!({"multipleOf": 0.5});
    for (rules, valid, unchecked) in [
        (json!({"not": {"pattern": "^(?!a)"}}), r#""a""#, r#"not, pattern "^(?!a)""#),
        (json!({"pattern": r"^[\w-.]$"}), r#""a""#, r#"pattern "^[\\w-.]$""#),
        (json!({"oneOf": [{"format": "ipv4"}, {"format": "ipv6"}]}), r#""::1""#, "format, oneOf"),
        (json!({"if": half, "then": false}), "0.3", "if, multipleOf 0.5"),
        (json!({"not": {"patternProperties": {"^(?!a)": false}}}), r#"{"b":1}"#, r#"not, pattern "^(?!a)""#),
        (
            json!({"not": {"$ref": "#/$defs/a~1b"}, "$defs": {"a/b": {"$ref": "#/$defs/c"}, "c": half}}),
            "0.3",
            "multipleOf 0.5, not",
        ),
        (
            json!({"not": {"$ref": "#a"}, "definitions": {"b": {"$id": "#a", "multipleOf": 0.5}}}),
            "0.3",
            "multipleOf 0.5, not",
        ),
        (
            json!({"oneOf": [half, {"minimum": 0}], "items": {"$ref": "#/oneOf/1"}}),
            "0.3",
            "$ref, multipleOf 0.5, oneOf",
        ),
        (
            json!({"$schema": DRAFT_2020, "contains": half, "maxContains": 1}),
            "[0.3,0.5]",
            "maxContains, multipleOf 0.5",
        ),
        (
            json!({"$schema": DRAFT_2020, "if": {"items": half}, "else": {"items": true}, "unevaluatedItems": false}),
            "[0.3]",
            "if, multipleOf 0.5",
        ),
    ] {
        let message = first(Json, &rules.to_string());
        assert_eq!(echo(&message, valid), valid, "{rules}");
        assert_eq!(message.schema.unchecked().unwrap(), unchecked, "{rules}");
    }
    let schema = parse(Json, r#"{"not":{"$ref":"half.json"}}"#, &[("half.json", &half.to_string())]).unwrap();
    assert_eq!(echo(&schema.message_by_name(None).unwrap(), "0.3"), "0.3");
}

#[test]
fn the_rest_of_a_relaxed_schema_is_checked() {
    let rules = json!({"definitions": {"text": {"type": "string"}}, "properties": {
        "price": {"oneOf": [{"type": "null"}, {"type": "number", "multipleOf": 0.01}]},
        "not": {"not": {"$ref": "#/definitions/text"}},
        "one": {"oneOf": [{"minimum": 0}, {"maximum": 0}]},
    }});
    let message = first(Json, &rules.to_string());
    assert!(encode(&message, r#"{"price":19.99,"not":1,"one":1}"#).is_ok());
    for invalid in [r#"{"price":"1"}"#, r#"{"not":"a"}"#, r#"{"one":0}"#] {
        assert!(encode(&message, invalid).is_err(), "{invalid}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(256) })]

    #[test]
    fn a_damaged_payload_is_refused_or_stable(payload in mutations(FULL_ORDER.into())) {
        assert_refused_or_stable(&ORDERS, &payload);
    }
}
