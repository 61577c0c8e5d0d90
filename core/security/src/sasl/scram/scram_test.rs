use base64::{Engine as _, engine::general_purpose::STANDARD};
use proptest::{prelude::*, sample::Index, test_runner::RngSeed};
use quorate_metadata::security::{
    ScramMechanism::{Sha256, Sha512},
    SecretBytes, SecurityMetadata,
};

use super::{
    messages::{ClientFirst, ServerFirst},
    *,
};
use crate::Secret;

// The example of RFC 7677, section 3.
const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";
const PROOF: &str = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
const SERVER_FINAL: &str = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

/// Has one iteration, for speed.
fn metadata(salt: &[u8]) -> SecurityMetadata {
    let mut metadata = SecurityMetadata::default();
    let salted = salted_password(Sha256, "pencil", salt, 1);
    metadata.users.set("user", Sha256, Some(credential(Sha256, &salted, salt, 1)));
    metadata
}

/// Completes `without_proof` with the right proof, lets `change` alter the message, and returns the server's result.
fn verify(bare: &str, without_proof: &str, change: impl FnOnce(&mut String)) -> Result<(), String> {
    let metadata = metadata(b"salt");
    let challenge = Challenge::new(Sha256, &format!("n,,{bare}"), "S", &metadata).unwrap();
    let key = keys::client_key(Sha256, &salted_password(Sha256, "pencil", b"salt", 1));
    let auth_message = format!("{bare},{},{without_proof}", challenge.message());
    let proof = keys::mask(Sha256, &keys::hash(Sha256, &key), &auth_message, &key);
    let mut message = format!("{without_proof},p={}", STANDARD.encode(proof));
    change(&mut message);
    challenge.verify(&message, &metadata, None, 0).map(drop).map_err(|failure| failure.reason)
}

#[test]
fn both_sides_send_the_messages_of_rfc_7677() {
    let (salt, mut metadata) = (STANDARD.decode(SALT).unwrap(), SecurityMetadata::default());
    let salted = salted_password(Sha256, "pencil", &salt, 4096);
    metadata.users.set("user", Sha256, Some(credential(Sha256, &salted, &salt, 4096)));
    let client = Client::new(Sha256, "user", false, CLIENT_NONCE);
    let challenge = Challenge::new(Sha256, &client.first_message(), SERVER_NONCE, &metadata).unwrap();
    assert_eq!(challenge.message(), format!("r={CLIENT_NONCE}{SERVER_NONCE},s={SALT},i=4096"));
    let (last, signature) = client.final_message(challenge.message(), &Secret::new("pencil")).unwrap();
    assert_eq!(last, format!("c=biws,r={CLIENT_NONCE}{SERVER_NONCE},p={PROOF}"));
    let (server_final, identity) = challenge.verify(&last, &metadata, None, 0).unwrap();
    assert_eq!((server_final.as_str(), identity.principal.as_str()), (SERVER_FINAL, "User:user"));
    assert_eq!(signature.verify(SERVER_FINAL), Ok(()));
}

#[test]
fn a_right_proof_needs_the_whole_nonce_and_the_header() {
    for accepted in ["c=biws,r=CS", "c=biws,r=CCS", "c=biws,r=CS,x=1"] {
        assert_eq!(verify("n=user,r=C,other=1", accepted, |_| {}), Ok(()), "{accepted}");
    }
    for refused in ["c=biws,r=C", "c=biws,r=S", "c=biws,r=CT", "c=biws,r=XCS", "c=biws,r=CSX", "c=eSws,r=CS"]
    {
        assert!(verify("n=user,r=C", refused, |_| {}).is_err(), "{refused}");
    }
    let lengthen = |message: &mut String| message.replace_range(message.len() - 1.., "A");
    assert!(verify("n=user,r=C", "c=biws,r=CS", lengthen).is_err());
}

#[test]
fn malformed_first_messages_and_foreign_authorization_ids_fail() {
    let begins = |first: &str| Challenge::new(Sha256, first, "S", &metadata(b"salt")).is_ok();
    assert!(begins("n,a=user,n=user,r=C") && begins("y,,n=user,r=C"));
    let long = format!("n,,n=user,r={}", "C".repeat(5000));
    for first in [
        "n,a=admin,n=user,r=C",
        "p=tls-unique,,n=user,r=C",
        "n,,m=x,n=user,r=C",
        "n,,n=,r=C",
        "n,,n=a=b,r=C",
        "n,,n=a\0,r=C",
        "n,,n=user,r=",
        &long,
    ] {
        assert!(!begins(first), "{first}");
    }
}

#[test]
fn an_unknown_user_gets_a_stable_salt_like_a_real_one_and_fails_at_the_end() {
    let salt = |user: &str, secret: u8| {
        let metadata = SecurityMetadata { secret: SecretBytes::new(vec![secret]), ..metadata(b"java0salt") };
        let challenge = Challenge::new(Sha256, &format!("n,,n={user},r=C"), "S", &metadata).unwrap();
        let ServerFirst { salt, iterations, .. } = ServerFirst::parse(challenge.message()).unwrap();
        assert!(iterations == 1 && salt.len() == 9 && salt.iter().all(u8::is_ascii_alphanumeric));
        salt
    };
    assert!(salt("a", 1) == salt("a", 1) && salt("a", 1) != salt("b", 1) && salt("a", 1) != salt("a", 2));
    assert!(verify("n=other,r=C", "c=biws,r=CS", |_| {}).unwrap_err().contains("unknown user"));
}

#[test]
fn a_client_refuses_a_server_that_weakens_the_exchange() {
    let error = |first| Client::new(Sha512, "u", false, "C").final_message(first, &Secret::new("p")).err();
    assert_eq!(error("r=C,s=AAAA,i=4096"), Some(InvalidServer::Nonce));
    assert_eq!(error("r=XS,s=AAAA,i=4096"), Some(InvalidServer::Nonce));
    assert_eq!(error("r=CS,s=AAAA,i=1"), Some(InvalidServer::Iterations(1)));
    assert_eq!(error("r=CS,s=AAAA,i=16385"), Some(InvalidServer::Iterations(16385)));
}

#[test]
fn a_password_is_verified_without_an_exchange() {
    let pairs = [("user", "pencil"), ("user", "pen"), ("other", "pencil")];
    assert_eq!(
        pairs.map(|(user, password)| verify_password(&metadata(b"s"), user, password)),
        [true, false, false]
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn every_name_is_read_back(user in "(=2C|=3D|[=,]|,tokenauth=true|\\PC){1,8}", is_token: bool) {
        let first = ClientFirst::parse(&Client::new(Sha256, &user, is_token, "C").first_message()).unwrap();
        assert_eq!((first.user, first.is_token), (user, is_token));
    }

    #[test]
    fn every_change_of_the_final_message_fails(at: Index, other in "[ -~\0é]?") {
        let mut is_same = false;
        let result = verify("n=user,r=C", "c=biws,r=CS", |message| {
            let at = at.index(message.len());
            is_same = message[at..=at] == other;
            message.replace_range(at..=at, &other);
        });
        assert_eq!(result.is_ok(), is_same);
    }
}
