use proptest::prelude::*;

use super::*;
use crate::Filter;

const VALUE: &str = r#"{"id":7,"total":12.50,"big":18446744073709551615,"city":"Zürich","note":null,"a-b":1,
    "at":"2026-01-31T12:00:00Z","items":[{"sku":"a","count":2},{"sku":"b","count":1.5,"gift":null}]}"#;

fn evaluate(expression: &str, record: &NewRecord) -> Result<bool, String> {
    let filter = Filter::parse(expression)?;
    at_once(decode(&mut decoder(&Schemas::default(), "auto"), record, |record| filter.matches(record)))
}

fn order() -> NewRecord {
    let headers =
        vec![("via".into(), Some("a".into())), ("via".into(), Some("b".into())), ("none".into(), None)];
    NewRecord { key: Some("k-1".into()), headers, ..valued(VALUE) }
}

#[test]
fn a_filter_sees_all_parts_of_a_record_and_mixes_numbers() {
    for expression in [
        "key == 'k-1' && partition == 2 && offset == 5 && timestamp == 1000",
        "value.total == 12.5 && value.total > 12 && value.id < 7.5 && value.id == 7u && value.big > 1",
        "value.total * 2 == 25 && value.id / 2 == 3 && value.id - 0.5 == 6.5 && value.id % 2 == 1",
        "value.city + '!' == 'Zürich!' && value.city.lowerAscii().startsWith('zü') && size(value.items) == 2",
        "value.city.matches('(?i)^ZÜ\\\\w{4}$') && !matches(key, '^1')",
        "value.items[1].sku == 'b' && value['a-b'] == 1 && value.`a-b` == 1 && value.items[offset - 5].count == 2",
        "value.items.exists(value, value.count < 2) && value.items.map(i, i.sku) == ['a', 'b']",
        "value.items.filter(i, has(i.gift)) == [] && value.items.exists_one(i, i.sku in {'a': 1})",
        "has(value.id) && !has(value.note) && !has(value.no.such) && value.note == null && 'note' in value",
        "headers.via == 'b' && headers['none'] == null && 'none' in headers && headers.all(name, name != '')",
        "timestamp < timestamp('1970-01-02') && timestamp(value.at) == timestamp('2026-01-31T13:00:00+01:00')",
        "value.missing == 1 || type(value.id) == int",
    ] {
        assert_eq!(evaluate(expression, &order()), Ok(true), "{expression}");
        assert_eq!(evaluate(&format!("!({expression})"), &order()), Ok(false), "{expression}");
    }
}

#[test]
fn a_record_without_the_field_does_not_match() {
    let expressions = "value.missing > 1|value.missing != 1|value.note > 1|value.note.a == 1|value.note.contains('a')|\
        value.note * 2 > 1|value.note|!value.note|value.note.matches('a')|value.items[9].sku == 'a'|headers.other == ''|\
        value.items.all(i, i.gift.size > 1)|value.note.exists(i, true)|1 in value.note|value.note ? true : true";
    for expression in expressions.split('|') {
        for record in [order(), valued("text"), NewRecord::default()] {
            assert_eq!(evaluate(expression, &record), Ok(false), "{expression}");
        }
    }
}

#[test]
fn wrong_types_and_undecoded_values_are_reported() {
    assert!(evaluate("value.n > 1", &valued(b"\xff")).unwrap_err().contains("the value is not decoded"));
    assert!(evaluate("value.city > 1", &order()).unwrap_err().contains("(string, int)"));
    assert!(evaluate("value.city", &order()).unwrap_err().contains("not in true or false"));
    let undecoded = valued(framed(7, b"ab"));
    let error = evaluate("value.id == 1", &undecoded).unwrap_err();
    assert_eq!(error, "the value is not decoded: no schema registry is configured");
    assert_eq!(evaluate("offset == 0 && value.id == 1", &undecoded), Ok(false));
}

#[test]
fn an_invalid_filter_is_refused_with_its_position() {
    for (expression, expected) in [
        ("value.id = 7", "character 10: use == to compare"),
        ("key == 'ä' and offset > 1", "character 12: use && and ||"),
        ("value.id >", "character 11: the expression is incomplete"),
        ("key == 'ä' &&\n value.id ) 1", "character 25: syntax error at: ) 1"),
        ("", "character 1: the expression is incomplete"),
        ("'ä' == paid", "character 8: unknown variable 'paid'"),
        ("value.items.all(i, true) && i == 1", "character 29: unknown variable 'i'"),
        ("key.replace('', key) == ''", "unknown function 'replace'"),
        ("contains(key, 'a')", "write text.contains(…)"),
        ("key.matches('(')", "invalid regular expression: unclosed group"),
        ("key.matches(value)", "must be a text in quotes"),
        ("key.matches('(a{1000}){1000}')", "invalid regular expression"),
        (&format!("{}1{}", "(".repeat(900), ")".repeat(900)), "nested"),
        (&format!("{}1", "1+".repeat(1000)), "nested"),
        (&format!("{}true", "!".repeat(3000)), "longer than 2048 bytes"),
        (&format!("key.matches(r'(?i){}')", r"\p{Any}".repeat(250)), "more than 8 classes"),
        (&format!("key.matches(r'(?si){}\\S{}')", "[a".repeat(99), "]".repeat(99)), "more than 8 classes"),
        (&["key.matches('a')"; 9].join("||"), "more than 8 regular expressions"),
    ] {
        let error = Filter::parse(expression).unwrap_err();
        assert!(error.contains(expected), "{expression}: {error}");
    }
}

#[test]
fn the_deepest_filters_fit_the_stack_of_a_thread() {
    for (open, close) in
        [("(", ")"), ("[", "]"), ("1+", ""), ("dyn(", ")"), ("[1].map(a,", ")"), ("{1:", "}"), ("", ".a")]
    {
        let nested = |depth| format!("{}value{} == 0", open.repeat(depth), close.repeat(depth));
        let deepest = (1..30).rfind(|depth| Filter::parse(&nested(*depth)).is_ok()).unwrap();
        assert!((5..29).contains(&deepest), "{open}: {deepest}");
        assert_ne!(evaluate(&nested(deepest), &valued("{}")), Ok(true));
    }
}

#[test]
fn time_and_memory_are_limited() {
    let (large, list) = (valued("ab".repeat(400_000)), format!("{:?}", [0; 100]));
    let is_limit = |error: String| {
        error.contains("MiB of strings") || error.contains("ms for a record") || error.contains("budget")
    };
    for expression in [
        format!("size([value]{}) == 1 || true", ".map(a, a + a + a + a + a + a)".repeat(8)),
        format!("size([value]{}) == 1 || true", ".map(a, [a, a, a, a, a, a, a])".repeat(8)),
        format!("size({list}.map(a, {{1: value}})) > 0"),
        format!("{list}.all(a, {list}.all(b, {list}.all(c, true)))"),
    ] {
        assert!(is_limit(evaluate(&expression, &large).unwrap_err()), "{expression}");
    }
    assert!(
        evaluate("value.matches('a[ab]{900}c')", &large).unwrap_err().contains("this pattern takes at most")
    );
    assert_eq!(evaluate("value.matches('^a\\\\w')", &large), Ok(true));
}

proptest! {
    #![proptest_config(seeded(300))]

    #[test]
    fn any_text_is_a_filter_or_an_error_of_one_line(
        text in r#"(value|key|\.id|\.map\(a,|has\(|\.matches\(|a|1|'ä'|[-+*?:!.,()\[\]{}'"\\`\n]|==|&&| in ){0,9}"#
    ) {
        if let Err(error) = evaluate(&text, &order()) {
            prop_assert!(error.contains("filter") && !error.contains(char::is_control), "{error}");
        }
    }
}
