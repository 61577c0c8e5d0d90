use proptest::{prelude::*, test_runner::RngSeed};

use super::*;

#[test]
fn numbers_keep_their_digits_and_fields_their_order() {
    let text =
        r#"{"z":1,"a":[-2,"3.5 \" \\",12.50,0.1,1e3,-0,18446744073709551615,18446744073709551616],"m":1.5}"#;
    let datum = Datum::parse(text).unwrap();
    assert_eq!(datum.to_string(), text);
    let items = datum.get("a").unwrap().as_list().unwrap();
    assert_eq!(items[2..4], [Datum::Decimal("12.50".into()), Datum::Float(0.1)]);
    assert_eq!(items[6], Datum::Uint(u64::MAX));
    assert_eq!(format!("{:#}", Datum::parse("[1.50]").unwrap()), "[\n  1.50\n]");
}

#[test]
fn every_datum_is_written_as_valid_json() {
    let odd = [f64::NAN, f64::INFINITY, f64::NEG_INFINITY].map(Datum::Float);
    assert_eq!(Datum::List(odd.to_vec()).to_string(), r#"["NaN","Infinity","-Infinity"]"#);
    assert_eq!(Datum::Decimal("1,".into()).to_string(), r#""1,""#);
}

#[test]
fn invalid_deep_and_large_json_is_refused() {
    assert_eq!(
        Datum::parse("{\"a\":1} x").unwrap_err(),
        "invalid JSON: trailing characters at line 1 column 9"
    );
    let nested = |levels| "[".repeat(levels) + &"]".repeat(levels);
    assert!(Datum::parse(&nested(100)).is_ok());
    assert!(Datum::parse(&nested(101)).unwrap_err().contains("more than 100 levels"));
    let mut budget = Budget::largest();
    assert!(budget.spend(63 << 20).is_ok() && budget.spend(1 << 20).is_err());
}

#[test]
fn decimals_have_their_scale() {
    let text = |bytes: &[u8], scale| Datum::decimal(bytes, scale).unwrap().to_string();
    assert_eq!([text(&[], 0), text(&[0xff], 3), text(&[0x04, 0xe2], 2)], ["0", "-0.001", "12.50"]);
    assert_eq!([text(&[5], -2), text(&[5], i64::MIN)], ["5e2", "5e9223372036854775808"]);
    assert!(Datum::decimal(&[1; 417], 0).is_err());
    assert_eq!(Datum::Decimal("1e999999999".into()).to_integer::<i64>(), None);
    assert_eq!(Datum::Decimal("12.0e1".into()).to_integer::<i64>(), Some(120));
    assert_eq!(Datum::Float(1.5).to_integer::<i64>(), None);
    assert_eq!(Datum::Float(1e39).to_float::<f32>(), None);
}

#[test]
fn times_are_neither_rounded_nor_guessed() {
    let millis = Temporal::Timestamp(TimeUnit::Millis);
    assert_eq!(millis.format(-1).unwrap(), "1969-12-31T23:59:59.999Z");
    assert_eq!(millis.parse("1970-01-01T02:00:01+02:00"), Some(1000));
    assert_eq!(millis.format(i64::MAX), None);
    assert_eq!([millis.parse("1970-01-01T00:00:00.0001Z"), millis.parse("1970-01-01T00:00:00")], [None; 2]);
    assert_eq!(Temporal::LocalTimestamp(TimeUnit::Millis).parse("1970-01-01T00:00:00Z"), None);
    assert_eq!(Temporal::Date.parse("24-01-02"), None);
}

fn datums() -> impl Strategy<Value = Datum> {
    let scalars = prop_oneof![
        Just(Datum::Null),
        any::<i64>().prop_map(Datum::Int),
        any::<u64>().prop_map(Datum::unsigned),
        any::<f64>().prop_map(Datum::Float),
        (0..1000).prop_map(|number| Datum::Decimal(format!("{number}.10"))),
        "[-1.e\"\\\\é\n]{0,6}".prop_map(Datum::Text),
    ];
    scalars.prop_recursive(3, 20, 4, |inner| {
        let fields = prop::collection::vec(("[1\"\\\\]{0,3}".prop_map(Arc::from), inner.clone()), 0..4);
        prop_oneof![prop::collection::vec(inner, 0..4).prop_map(Datum::List), fields.prop_map(Datum::Object)]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(128) })]

    #[test]
    fn a_datum_survives_its_json(datum in datums()) {
        prop_assert_eq!(Datum::parse(&datum.to_string()), Ok(datum));
    }

    #[test]
    fn a_decimal_survives_its_text(bytes in prop::collection::vec(any::<u8>(), 1..20), scale in -3..50_i64) {
        let exact = Exact::of(&Datum::decimal(&bytes, scale).unwrap()).unwrap();
        prop_assert_eq!((exact.unscaled, exact.scale), (num_bigint::BigInt::from_signed_bytes_be(&bytes), scale));
    }

    #[test]
    fn a_time_survives_its_text(number in any::<i64>(), shift in 0..63) {
        let number = number >> shift;
        let units = [TimeUnit::Millis, TimeUnit::Micros, TimeUnit::Nanos];
        let kinds = [Temporal::Time, Temporal::Timestamp, Temporal::LocalTimestamp].map(|kind| units.map(kind));
        for kind in kinds.into_iter().flatten().chain([Temporal::Date]) {
            if let Some(text) = kind.format(number) {
                prop_assert_eq!(kind.parse(&text), Some(number), "{}", text);
            }
        }
    }
}
