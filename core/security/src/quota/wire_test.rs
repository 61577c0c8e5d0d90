use proptest::{prelude::*, test_runner::RngSeed};
use quorate_protocol::bodies::{describe_client_quotas_request::ComponentData, text};

use super::*;

/// Parses `user=a client-id`, where a type without a name is the default.
fn parse(words: &str) -> Result<QuotaEntity, InvalidQuota> {
    let part = |word: &str| {
        let (kind, name) = word.split_once('=').map_or((word, None), |(kind, name)| (kind, Some(name)));
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text))
    };
    entity(&words.split_whitespace().map(part).collect::<Vec<_>>())
}

fn op(key: &str, value: f64) -> OpData {
    OpData::default().with_key(text(key)).with_value(value)
}

fn select(components: &[(&str, i8, Option<&str>)], is_strict: bool) -> Result<Vec<&'static str>, ErrorCode> {
    let components = components.iter().map(|(kind, match_type, name)| {
        ComponentData::default()
            .with_entity_type(text(*kind))
            .with_match_type(*match_type)
            .with_match(name.map(text))
    });
    let request =
        DescribeClientQuotasRequest::default().with_components(components.collect()).with_strict(is_strict);
    let filter = Filter::new(&request).map_err(|error| error.code())?;
    let stored = ["user=a", "user", "user=a client-id=c", "client-id=c", "ip=::1"];
    Ok(stored.into_iter().filter(|words| filter.matches(&parse(words).unwrap())).collect())
}

#[test]
fn invalid_entities_are_rejected() {
    assert_eq!(parse(""), Err(InvalidQuota::NoEntity));
    assert_eq!(parse("group=g"), Err(InvalidQuota::EntityType("group".into())));
    assert_eq!(parse("user="), Err(InvalidQuota::EmptyName));
    assert_eq!(parse("ip user"), Err(InvalidQuota::Combination));
    assert_eq!(parse("ip=localhost"), Err(InvalidQuota::Address("localhost".into())));
}

#[test]
fn an_address_has_one_form() {
    assert_eq!(parse("ip=::ffff:127.0.0.1").unwrap(), parse("ip=127.0.0.1").unwrap());
    assert_eq!(parse("ip=[0:0:0:0:0:0:0:1]").unwrap(), parse("ip=::1").unwrap());
}

#[test]
fn keys_and_values_must_fit_the_entity() {
    for (entity, key, value, is_valid) in [
        ("user", "producer_byte_rate", 1e12, true),
        ("user", "producer_byte_rate", 1.5, false),
        ("user", "consumer_byte_rate", 1e19, false),
        ("client-id", "request_percentage", 0.5, true),
        ("client-id", "request_percentage", 0.0, false),
        ("user", "connection_creation_rate", 1.0, false),
        ("ip", "connection_creation_rate", 1.0, true),
        ("ip", "connection_creation_rate", 3e9, false),
        ("ip", "producer_byte_rate", 1.0, false),
    ] {
        assert_eq!(
            changes(&parse(entity).unwrap(), &[op(key, value)]).is_ok(),
            is_valid,
            "{entity} {key} {value}"
        );
    }
    let (user, removal) = (parse("user").unwrap(), |key| op(key, 0.0).with_remove(true));
    let removed = changes(&user, &[removal("unknown"), removal("request_percentage")]);
    assert_eq!(removed, Ok(vec![(QuotaKey::RequestPercentage, None)]));
    assert!(changes(&user, &[op("request_percentage", 1.0), removal("request_percentage")]).is_err());
}

#[test]
fn a_filter_selects_by_name_default_or_type() {
    assert_eq!(select(&[], false).unwrap().len(), 5);
    assert_eq!(select(&[], true), Ok(vec![]));
    assert_eq!(select(&[(USER, MATCH_NAME, Some("a"))], false).unwrap(), ["user=a", "user=a client-id=c"]);
    assert_eq!(select(&[(USER, MATCH_DEFAULT, None)], false).unwrap(), ["user"]);
    assert_eq!(select(&[(USER, MATCH_ANY, None)], true).unwrap(), ["user=a", "user"]);
    assert_eq!(select(&[(IP, MATCH_NAME, Some("0::1"))], true).unwrap(), ["ip=::1"]);
}

#[test]
fn invalid_filters_have_kafkas_codes() {
    let any = |entity_type| (entity_type, MATCH_ANY, None);
    assert_eq!(select(&[any("group")], false), Err(ErrorCode::UNSUPPORTED_VERSION));
    for components in [
        vec![any("")],
        vec![any(USER), any(USER)],
        vec![any(USER), any(IP)],
        vec![(USER, MATCH_NAME, None)],
        vec![(USER, MATCH_DEFAULT, Some("a"))],
        vec![(USER, 3, None)],
    ] {
        assert_eq!(select(&components, false), Err(ErrorCode::INVALID_REQUEST), "{components:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn an_accepted_limit_is_positive(value in proptest::num::f64::ANY) {
        for key in QuotaKey::VALUES {
            prop_assert!(limit(key, value).is_err() || value > 0.0);
        }
    }
}
