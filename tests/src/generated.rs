//! Files of the repository that are generated from the code.

use std::{env, fs, path::Path};

/// Compares the file at `path`, relative to the root of the repository, with `content`. With `UPDATE_DOCS=1` in the
/// environment it writes the file instead.
///
/// # Panics
/// If the file differs, or cannot be written.
pub fn assert_current(path: &str, content: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    if env::var_os("UPDATE_DOCS").is_some() {
        return fs::write(&file, content).expect(path);
    }
    let stored = fs::read_to_string(&file).unwrap_or_default();
    let difference = stored.lines().zip(content.lines()).find(|(stored, generated)| stored != generated);
    assert!(stored == content, "{path} is out of date: run this test with UPDATE_DOCS=1\n{difference:#?}");
}
