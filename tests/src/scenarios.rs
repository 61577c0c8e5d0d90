//! The Java programs in `tests/compare`, which play scenarios of requests.

use std::{fs, path::Path, process::Command};

use crate::cluster::installed;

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
    let mut javac = Command::new("javac");
    javac.args(["-proc:none", "-cp", &class_path, "-d"]).arg(classes.path());
    javac.args(files.filter(|file| file.extension().is_some_and(|extension| extension == "java")));
    assert!(javac.status().expect("javac").success());

    let mut java = Command::new("java");
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", &class_path, class]);
    java.args(arguments).current_dir(root).status().expect("java").success()
}
