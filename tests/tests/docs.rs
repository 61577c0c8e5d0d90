//! The documentation matches the source code.

use std::{fs, path::Path, process::Command};

use quorate_conformance::{Capability, process::ProcessConfig};

fn page(name: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace");
    fs::read_to_string(root.join("docs").join(name)).expect("the page")
}

fn guide() -> String {
    page("writing-a-backend.md")
}

/// The first column of the table under a heading.
fn first_column(page: &str, heading: &str) -> String {
    let (_, rest) = page.split_once(&format!("# {heading}\n")).expect("the heading");
    let section = rest.lines().take_while(|line| !line.starts_with('#'));
    section.filter_map(|line| line.strip_prefix('|')?.split('|').next()).collect()
}

/// Authors of a backend have only the guide and its reference, and not the source code.
#[test]
fn the_reference_contains_every_key_of_the_test_configuration_and_every_capability() {
    assert!(guide().contains("(backend-reference.md)"), "the guide does not link to the reference");
    let reference = page("backend-reference.md");
    let keys = first_column(&reference, "The description");
    let description = serde_json::to_value(ProcessConfig::default()).expect("JSON");
    for key in description.as_object().expect("an object").keys() {
        assert!(keys.contains(&format!("`{key}`")), "the reference does not explain {key}");
    }
    let known = ["Capabilities", "What a backend may lack"].map(|heading| first_column(&reference, heading));
    let known = known.concat();
    for capability in Capability::ALL {
        assert!(known.contains(&format!("`{capability}`")), "the reference does not explain {capability}");
    }
}

/// The manifest depends only on two crates of the workspace, by their paths.
#[test]
fn the_manifest_of_the_guide_resolves_outside_of_the_repository() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace");
    let outside = tempfile::tempdir().expect("a temporary directory");
    let example = root.join("examples/shared-folder-rust");
    let manifest = fs::read_to_string(example.join("Cargo.toml")).expect("the manifest");
    let manifest = manifest.replace("../..", &root.display().to_string());
    fs::write(outside.path().join("Cargo.toml"), manifest).expect("the manifest");
    fs::create_dir(outside.path().join("src")).expect("a temporary directory");
    fs::write(outside.path().join("src/lib.rs"), "").expect("a source");
    // The same versions as in the workspace, so that nothing is downloaded.
    fs::copy(root.join("Cargo.lock"), outside.path().join("Cargo.lock")).expect("the lock file");
    let mut cargo = Command::new(env!("CARGO"));
    let out = cargo.args(["tree", "--offline", "--depth=1"]).current_dir(outside.path()).output();
    let out = out.expect("cargo");
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
}

/// Each code block begins with the name of a file, which must contain it.
#[test]
fn the_code_of_the_guide_is_the_code_of_the_examples() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace");
    let guide = guide();
    let mut compared = 0;
    for block in guide.split("\n```").skip(1).step_by(2) {
        let (head, code) = block.split_once('\n').expect("a first line");
        let (_, file) = head.split_once(' ').expect("every block names its file");
        let text = fs::read_to_string(root.join(file)).unwrap_or_else(|error| panic!("{file}: {error}"));
        assert!(text.contains(code), "{file} does not contain this block of the guide:\n{code}");
        compared += 1;
    }
    assert!(compared >= 8, "only {compared} blocks were compared");
}
