//! Builds and configures the library of the tests.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use quorate_consensus::runtime::Clock;
use tempfile::TempDir;

/// Builds `fixtures/hostile.c` into a library.
pub(crate) fn build(folder: &TempDir, defines: &[&str]) -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let library = folder.path().join("libfixture.so");
    let mut cc = Command::new("cc");
    // Backends in C11 must compile with the header.
    cc.args(["-std=gnu11", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", "-pthread"]).args(defines);
    if let Some(checks) = std::env::var_os("SANITIZE") {
        cc.arg(format!("-fsanitize={}", checks.display())).env_remove("LD_PRELOAD");
    }
    cc.arg("-I").arg(here.join("include")).arg("-o").arg(&library);
    let out = cc.arg(here.join("tests/fixtures/hostile.c")).output().expect("a C compiler");
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    library
}

/// A configuration of that library. `does` selects its misbehaviour, some of which need a file.
pub(crate) fn config(does: &str, file: &str) -> String {
    format!(
        r#"{{"node":1,"directory_id":"67e55044-10b1-426f-9247-bb680e5fe0c8","folder":"/f","options":{{"does":"{does}","file":"{file}"}}}}"#
    )
}

pub(crate) async fn in_time<F: Future>(future: F) -> F::Output {
    Clock::system().timeout(Duration::from_secs(20), future).await.expect("in time")
}
