//! Production code names a config key by its constant, so that the name and the default of a key are in one place.

use std::collections::BTreeSet;

use quorate_core::metadata::configs;

use super::{is_test, production, tracked};

const DECLARATIONS: &str = "core/metadata/src/configs/keys/";
const CLIENT_DECLARATIONS: &str = "core/security/src/client_keys.rs";

/// The files that spell the name of a key. An entry may be removed, and none added.
const EXCEPTIONS: &[&str] = &[
    // A backend does not depend on the crate of the keys.
    "consensus-etcd/src/config.rs",
    // `node.id` is a field of a stored format here.
    "core/src/broker/storage/identity/meta_properties.rs",
];

/// The names of the keys that have a constant. Those without a dot, such as `listeners`, are also ordinary words.
fn declared_names() -> BTreeSet<String> {
    let keys = configs::broker_keys().chain(configs::topic_keys()).chain(configs::group_keys());
    let with_effect = keys.map(|key| key.name).filter(|name| configs::ignored_reason(name).is_none());
    let (_, of_clients) = tracked(&[CLIENT_DECLARATIONS]).pop().expect(CLIENT_DECLARATIONS);
    let names = with_effect.filter(|name| name.contains('.')).map(str::to_owned);
    names.chain(of_clients.lines().flat_map(between_quotes).map(str::to_owned)).collect()
}

/// The texts between two consecutive quotes in a line of code, which include its string literals.
fn between_quotes(line: &str) -> impl Iterator<Item = &str> {
    let quoted = line.split_once('"').and_then(|(_, rest)| rest.rsplit_once('"'));
    let in_code = quoted.filter(|_| !line.trim_start().starts_with("//"));
    in_code.into_iter().flat_map(|(texts, _)| texts.split('"'))
}

fn is_checked(path: &str) -> bool {
    !is_test(path) && !path.starts_with(DECLARATIONS) && path != CLIENT_DECLARATIONS
}

#[test]
fn production_code_names_a_key_by_its_constant() {
    let names = declared_names();
    assert!(names.contains("ssl.client.auth") && names.contains("security.protocol"), "{names:?}");
    let (mut wrong, mut unused_exceptions) = (Vec::new(), EXCEPTIONS.to_vec());
    for (path, text) in tracked(&[".rs"]).into_iter().filter(|(path, _)| is_checked(path)) {
        for (at, line) in production(&text).lines().enumerate() {
            let Some(name) = between_quotes(line).find(|text| names.contains(*text)) else { continue };
            unused_exceptions.retain(|exception| *exception != path);
            if !EXCEPTIONS.contains(&path.as_str()) {
                wrong.push(format!("{path}:{}: use the constant of {name}", at + 1));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(unused_exceptions.is_empty(), "remove from EXCEPTIONS: {unused_exceptions:?}");
}
