//! The name of a file or folder shows whether it is compiled only for tests.

use syn::{Attribute, Expr, Item, ItemMod, Lit};

use super::tracked;

/// Returns true if a path has the word `test`, `tests` or `testing`, as `log_test.rs` and `group/tests/script.rs` do.
pub(crate) fn is_test(path: &str) -> bool {
    words(path).any(|word| matches!(word, "test" | "tests" | "testing"))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric())
}

/// Returns true for `cfg(test)`, also with alternatives, and for a feature such as `testing` or `test-cluster`.
fn is_only_for_tests(attributes: &[Attribute]) -> bool {
    let conditions = attributes.iter().filter(|attribute| attribute.path().is_ident("cfg"));
    let mut conditions = conditions.filter_map(|cfg| Some(cfg.meta.require_list().ok()?.tokens.to_string()));
    conditions.any(|condition| is_test(&condition) && !words(&condition).any(|word| word == "not"))
}

/// Returns the `path` of a module, or else its name.
fn place(module: &ItemMod) -> String {
    let path = module.attrs.iter().find(|attribute| attribute.path().is_ident("path"));
    if let Some(Expr::Lit(value)) = path.and_then(|path| Some(&path.meta.require_name_value().ok()?.value))
        && let Lit::Str(path) = &value.lit
    {
        return path.value();
    }
    module.ident.to_string()
}

/// Returns the modules among the items of a production file whose place disagrees with their `cfg`.
fn misnamed(items: &[Item]) -> Vec<String> {
    let mut wrong = Vec::new();
    for item in items {
        let Item::Mod(module) = item else { continue };
        let place = place(module);
        match (is_only_for_tests(&module.attrs), is_test(&place), &module.content) {
            (true, false, _) | (false, true, _) => wrong.push(place),
            (false, false, Some((_, items))) => wrong.extend(misnamed(items)),
            _ => {}
        }
    }
    wrong
}

/// Other rules skip tests, so production code must not have the name of one either.
#[test]
fn a_module_has_the_name_of_a_test_if_and_only_if_it_is_compiled_only_for_tests() {
    let mut wrong = Vec::new();
    for (name, text) in tracked(&[".rs"]).into_iter().filter(|(name, _)| !is_test(name)) {
        let file = syn::parse_file(&text).unwrap_or_else(|error| panic!("{name}: {error}"));
        wrong.extend(misnamed(&file.items).iter().map(|module| format!("{name}: {module}")));
        wrong.extend(is_only_for_tests(&file.attrs).then_some(name));
    }
    assert!(
        wrong.is_empty(),
        "exactly the modules for tests have the word test, tests or testing in their name or path:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn every_form_of_a_module_for_tests_is_seen() {
    let found = |source| misnamed(&syn::parse_file(source).expect("valid Rust").items);
    let wrong = [
        "#[cfg(test)] mod scenarios;",
        "#[cfg(any(test, feature = \"model\"))] pub mod simulation;",
        "#[cfg(feature = \"test-cluster\")] pub mod cluster;",
        "#[cfg(test)] #[path = \"driver.rs\"] mod tests;",
        "mod inner { #[cfg(test)] mod driver {} }",
        "mod testing;",
    ];
    for source in wrong {
        assert_eq!(found(source).len(), 1, "{source}");
    }
    let right = [
        "#[cfg(test)] mod log_test;",
        "#[cfg(test)] #[path = \"testing/mod.rs\"] mod simulation;",
        "#[cfg(not(test))] mod clock;",
        "mod latest;",
    ];
    for source in right {
        assert_eq!(found(source), [""; 0], "{source}");
    }
}
