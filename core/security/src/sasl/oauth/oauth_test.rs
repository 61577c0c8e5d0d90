use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD as BASE64},
};
use proptest::{
    prelude::*,
    sample::{Index, select},
    test_runner::RngSeed,
};
use ring::{
    hmac,
    rand::SystemRandom,
    signature::{self as algorithms, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _},
};
use serde_json::{Value, json};

use super::{claims::ExpectedClaims, *};
use crate::{Properties, Secret, jaas::Module};

const NOW_MS: i64 = 1_000_000;

fn properties() -> Properties {
    Properties::from_iter([
        (JWKS_URL_KEY, "file:keys"),
        ("sasl.oauthbearer.expected.audience", "a, b"),
        ("sasl.oauthbearer.expected.issuer", "i"),
    ])
}

fn claims() -> Value {
    json!({"sub": "alice", "iss": "i", "aud": "b", "iat": 900, "exp": 2000})
}

fn key() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap()
}

fn jwk() -> Value {
    json!({"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": BASE64.encode(key().public_key())})
}

fn validator(jwk: &Value) -> Validator {
    let validator = Validator::read(&properties(), Module::default()).unwrap();
    let set = json!({"keys": [{"kty": "future"}, 7, jwk]}).to_string();
    validator.keys.store(RefreshRequest::default(), KeySet::parse(set.as_bytes()).unwrap());
    validator
}

fn signed<S: AsRef<[u8]>>(header: Value, sign: impl FnOnce(&[u8]) -> S) -> String {
    let signed = [header, claims()].map(|part| BASE64.encode(part.to_string())).join(".");
    let token = format!("{signed}.{}", BASE64.encode(sign(signed.as_bytes())));
    client_message(&Secret::new(token), &[]).expose().to_owned()
}

fn valid() -> String {
    signed(json!({"alg": "EdDSA", "kid": "k"}), |bytes| key().sign(bytes))
}

/// Returns the end of the session if the claims are valid with this change.
fn expiry_with(name: &str, value: Option<Value>) -> Option<i64> {
    let mut claims = claims();
    claims.as_object_mut().unwrap().remove(name);
    claims.as_object_mut().unwrap().extend(value.map(|value| (name.to_owned(), value)));
    Some(ExpectedClaims::read(&properties()).unwrap().check(&claims, NOW_MS).ok()?.expiry_ms.unwrap())
}

#[test]
fn the_subject_is_the_principal_and_cannot_act_as_another() {
    let user =
        |message: String| validator(&jwk()).verify(&message, NOW_MS).ok().map(|identity| identity.principal);
    assert_eq!(user(valid()).unwrap().name(), "alice");
    assert!(user(valid().replace("n,,", "n,a=alice,\x01host=h")).is_some());
    assert!(user(valid().replace("n,,", "n,a=admin,")).is_none());
    assert!(user(valid().replace("\x01\x01", "\x01auth=Bearer x\x01\x01")).is_none());
}

#[test]
fn ecdsa_tokens_are_verified_also_without_a_key_id() {
    let random = SystemRandom::new();
    for (name, curve, algorithm) in [
        ("ES256", "P-256", &algorithms::ECDSA_P256_SHA256_FIXED_SIGNING),
        ("ES384", "P-384", &algorithms::ECDSA_P384_SHA384_FIXED_SIGNING),
    ] {
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref(), &random).unwrap();
        let point = &key.public_key().as_ref()[1..];
        let (x, y) = point.split_at(point.len() / 2);
        let jwk = json!({"kty": "EC", "crv": curve, "x": BASE64.encode(x), "y": BASE64.encode(y)});
        let message = signed(json!({"alg": name}), |bytes| key.sign(&random, bytes).unwrap());
        validator(&jwk).verify(&message, NOW_MS).unwrap();
    }
}

#[test]
fn a_coordinate_may_have_a_sign_byte_and_lack_its_leading_zero() {
    let (random, algorithm) = (SystemRandom::new(), &algorithms::ECDSA_P256_SHA256_FIXED_SIGNING);
    let generate = || {
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref(), &random).unwrap()
    };
    let key = std::iter::repeat_with(generate).find(|key| key.public_key().as_ref()[1] == 0).unwrap();
    let (x, y) = key.public_key().as_ref()[2..].split_at(31);
    let jwk = json!({"kty": "EC", "crv": "P-256", "x": STANDARD.encode(x), "y": STANDARD.encode([&[0], y].concat())});
    let message = signed(json!({"alg": "ES256"}), |bytes| key.sign(&random, bytes).unwrap());
    validator(&jwk).verify(&message, NOW_MS).unwrap();
}

#[test]
fn fields_without_an_effect_may_have_any_value() {
    let mut jwk = jwk();
    jwk["alg"] = json!("Ed25519");
    let header =
        json!({"alg": "EdDSA", "kid": null, "typ": 1, "jwk": {"kty": "future"}, "x5c": "", "crit": []});
    let padded = signed(header, |bytes| key().sign(bytes)).replace("\x01\x01", "==\x01\x01");
    validator(&jwk).verify(&padded, NOW_MS).unwrap();
}

#[test]
fn a_thumbprint_selects_among_many_keys() {
    let other = json!({"kty": "OKP", "crv": "Ed25519", "x": BASE64.encode([2; 32]), "x5t": "other"});
    let keys = [vec![other; 8], vec![jwk()]].concat();
    let (validator, set) = (validator(&jwk()), json!({"keys": keys}).to_string());
    validator.keys.store(RefreshRequest::default(), KeySet::parse(set.as_bytes()).unwrap());
    let message = signed(json!({"alg": "EdDSA", "x5t": "own"}), |bytes| key().sign(bytes));
    validator.verify(&message, NOW_MS).unwrap();
}

#[test]
fn a_token_cannot_choose_its_algorithm() {
    let public = hmac::Key::new(hmac::HMAC_SHA256, key().public_key().as_ref());
    let symmetric = json!({"kty": "oct", "kid": "k", "k": jwk()["x"]});
    for message in [
        signed(json!({"alg": "none", "kid": "k"}), |_| []),
        signed(json!({"alg": "EdDSA", "kid": "k"}), |_| []),
        signed(json!({"alg": "HS256", "kid": "k"}), |bytes| hmac::sign(&public, bytes)),
        signed(json!({"alg": "EdDSA", "kid": "k", "crit": ["x"]}), |bytes| key().sign(bytes)),
    ] {
        assert!([&jwk(), &symmetric].iter().all(|jwk| validator(jwk).verify(&message, NOW_MS).is_err()));
    }
}

#[test]
fn a_key_with_another_id_or_purpose_is_not_used() {
    assert!(!validator(&jwk()).lacks_key_of(valid().as_bytes()));
    for (name, value) in [("kid", json!("x")), ("use", json!("enc")), ("key_ops", json!(["sign"]))] {
        let mut jwk = jwk();
        jwk[name] = value;
        let validator = validator(&jwk);
        assert!(
            validator.lacks_key_of(valid().as_bytes()) && validator.verify(&valid(), NOW_MS).is_err(),
            "{name}"
        );
    }
}

#[test]
fn claims_are_required_and_times_allow_for_the_clock_skew() {
    assert_eq!(["sub", "iss", "aud", "iat", "exp"].map(|name| expiry_with(name, None)), [None; 5]);
    for (name, value, expiry) in [
        ("aud", json!(["x", "a"]), Some(2_000_000)),
        ("aud", json!("x"), None),
        ("iss", json!("i/"), None),
        ("sub", json!(" "), None),
        ("exp", json!(1000.5), Some(1_000_500)),
        ("exp", json!(971), Some(1_001_000)),
        ("exp", json!(970), None),
        ("nbf", json!(1030), Some(2_000_000)),
        ("nbf", json!(1031), None),
    ] {
        assert_eq!(expiry_with(name, Some(value.clone())), expiry, "{name} {value}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(128) })]

    #[test]
    fn every_change_of_a_message_fails(at: Index, other in "[-.,=_0-9\x01é]?") {
        let (valid, mut message) = (valid(), valid());
        let at = at.index(message.len());
        message.replace_range(at..=at, &other);
        assert_eq!(validator(&jwk()).verify(&message, NOW_MS).is_ok(), message == valid);
    }

    #[test]
    fn a_claim_of_another_type_fails_and_no_number_overflows(
        name in select(&["sub", "iss", "aud", "iat", "exp", "nbf"][..]),
        number: f64,
    ) {
        for value in [json!(null), json!(true), json!([number]), json!({"a": number}), json!("")] {
            let is_absent = name == "nbf" && value.is_null();
            assert_eq!(expiry_with(name, Some(value)).is_some(), is_absent);
        }
        assert!(expiry_with(name, Some(json!(number))).is_none_or(|expiry_ms| expiry_ms > NOW_MS));
    }
}
