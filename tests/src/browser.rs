//! Runs the programs of `tests/console`, which drive Chromium.

use std::{path::Path, process::Command};

use crate::cluster::installed;

/// The line of `server.properties` that enables the console.
pub const ENABLE_CONSOLE: &str = "quorate.console.enable=true\n";

/// Node.js in `tests/console`, with Playwright among its modules.
#[must_use]
pub fn node_js() -> Command {
    let mut node = Command::new("setpriv");
    // As root, Chromium raises its priority above that of the nodes and of all other tests.
    if rustix::process::geteuid().is_root() {
        node.args(["--bounding-set=-sys_nice", "--inh-caps=-sys_nice"]);
    }
    node.arg("node");
    node.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("console"));
    node.env("NODE_PATH", installed("console/node_modules"));
    node
}
