//! The Java programs in `tests/compare`, which play scenarios of requests.

use std::{fs, path::Path};

use crate::cluster::{installed, program};

/// The settings that the scenarios need.
pub const PROPERTIES: &str = include_str!("../compare/server.properties");

/// Compiles the programs and runs one. Returns whether it succeeded.
///
/// # Panics
/// If they cannot be compiled.
#[must_use]
pub fn run(class: &str, arguments: impl IntoIterator<Item = String>) -> bool {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let classes = tempfile::tempdir().expect("a temporary directory");
    let class_path = format!("{}:{}/*", classes.path().display(), installed("java/jars").display());
    let files = fs::read_dir(root.join("tests/compare")).expect("the programs");
    let files = files.map(|file| file.expect("a directory entry").path());
    let mut javac = program("javac");
    javac.args(["-proc:none", "-cp", &class_path, "-d"]).arg(classes.path());
    javac.args(files.filter(|file| file.extension().is_some_and(|extension| extension == "java")));
    assert!(javac.status().expect("javac").success());

    let mut java = program("java");
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", &class_path, class]);
    java.args(arguments).current_dir(root).status().expect("java").success()
}

#[cfg(test)]
mod tests {
    use quorate_core::handler::APIS;

    use super::*;

    /// The advertised APIs without a scenario in `directory` whose second line begins with `next_line`.
    fn missing_apis(directory: &str, next_line: &str) -> Vec<String> {
        let files = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(directory)).unwrap();
        let text: String =
            files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap().to_lowercase()).collect();
        let names = APIS.iter().filter(|api| api.advertised).map(|api| api.key.to_string());
        let start = |name: &str| format!("- api: {}\n{next_line}", name.replace('_', "").to_lowercase());
        names.filter(|name| !text.contains(&start(name))).collect()
    }

    #[test]
    fn every_api_is_compared_on_an_open_cluster() {
        assert_eq!(missing_apis("compare/scenarios", ""), [""; 0]);
    }

    #[test]
    fn every_api_is_compared_with_and_without_its_permissions() {
        assert_eq!(missing_apis("compare/secured", "  needs: ["), [""; 0]);
    }
}
