//! The steps of the Helm chart that would be shell scripts, if the image had a shell.
//!
//! The chart requests them in private variables and not with flags, because it also runs the images of earlier releases.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use serde::Deserialize;

use super::args::Command;
use crate::process::exit::Failure;

/// A [`Hook`] as JSON.
const HOOK_VARIABLE: &str = "_QUORATE_HOOK";
/// A node does not start while this file exists, so that `kubectl exec` can run the commands for a stopped node.
const STOP_FILE_VARIABLE: &str = "_QUORATE_STOP_FILE";
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Runs the requested steps, and returns whether the command is skipped.
pub(super) fn skips(command: &Command) -> Result<bool, Failure> {
    if let Some(file) = std::env::var_os(STOP_FILE_VARIABLE)
        && matches!(command, Command::Server(args) if !args.check)
    {
        wait_for_removal(Path::new(&file));
    }
    let Some(json) = std::env::var_os(HOOK_VARIABLE) else { return Ok(false) };
    let hook: Hook = serde_json::from_slice(json.as_encoded_bytes())
        .map_err(|error| Failure::Config(format!("{HOOK_VARIABLE}: {error}")))?;
    hook.skips()
}

/// Fails the startup probe while the node is stopped. Otherwise its command prints the version, as in earlier releases.
pub(super) fn startup_probe() -> Result<(), Failure> {
    let is_probe = std::env::args_os().skip(1).eq(["--version", "unless-stopped"]);
    if is_probe && std::env::var_os(STOP_FILE_VARIABLE).is_some_and(|file| Path::new(&file).exists()) {
        return Err(Failure::Failed("this node is in the chart's value recovery.stopped".to_owned()));
    }
    Ok(())
}

fn wait_for_removal(file: &Path) {
    if file.exists() {
        errorln!("quorate: this node starts when you remove it from the chart's value recovery.stopped");
    }
    while file.exists() {
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// A Job that runs before the manifests are applied. `helm template` has rendered it without access to the installation.
#[derive(Deserialize)]
struct Hook {
    /// The mounted ConfigMap of the installation, with a file `POD.properties` for each node. It is empty before the first one.
    installed: PathBuf,
    /// The pods of the new manifests. Each name ends with the node id.
    pods: Vec<String>,
    /// Files that the command needs, and that the first installation may create.
    requires: Vec<PathBuf>,
}

impl Hook {
    fn skips(&self) -> Result<bool, Failure> {
        let installed = self
            .installed_pods()
            .map_err(|error| Failure::Failed(format!("{}: {error}", self.installed.display())))?;
        for old in &installed {
            if let Some(node) = node_of(old)
                && let Some(new) = self.pods.iter().find(|new| node_of(new) == Some(node) && *new != old)
            {
                return Err(Failure::Failed(format!(
                    "node {node} has its volume in the pod {old}, and would start empty as {new}: keep the names of the \
                     cluster and its pools, or give a new pool other ids"
                )));
            }
        }
        let missing = self.requires.iter().find(|file| installed.is_empty() && !file.exists());
        if let Some(file) = missing {
            outputln!("skipped before the first installation: {} does not exist yet", file.display());
        }
        Ok(missing.is_some())
    }

    fn installed_pods(&self) -> io::Result<Vec<String>> {
        let mut pods = Vec::new();
        for entry in fs::read_dir(&self.installed)? {
            let name = entry?.file_name();
            let pod = name.to_str().and_then(|name| name.strip_suffix(".properties"));
            pods.extend(pod.filter(|pod| node_of(pod).is_some()).map(str::to_owned));
        }
        pods.sort();
        Ok(pods)
    }
}

fn node_of(pod: &str) -> Option<u32> {
    pod.rsplit_once('-')?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(files: &[&str], pods: &[&str], required: &str) -> Result<bool, String> {
        let directory = tempfile::tempdir().unwrap();
        for file in files {
            fs::write(directory.path().join(file), "").unwrap();
        }
        let hook = Hook {
            installed: directory.path().to_owned(),
            pods: pods.iter().map(|pod| (*pod).to_owned()).collect(),
            requires: vec![directory.path().join(required)],
        };
        hook.skips().map_err(|failure| failure.to_string())
    }

    #[test]
    fn a_missing_file_skips_a_hook_only_before_the_first_installation() {
        assert_eq!(outcome(&["..data"], &["q-1"], "ca.crt"), Ok(true));
        assert_eq!(outcome(&["ca.crt"], &["q-1"], "ca.crt"), Ok(false));
        assert_eq!(outcome(&["q-1.properties"], &["q-1"], "ca.crt"), Ok(false));
    }

    #[test]
    fn a_node_may_be_added_or_removed_but_not_renamed() {
        let files = ["client.properties", "q-1.properties", "q-1.stopped", "q-a-1-10.properties"];
        assert_eq!(outcome(&files, &["q-1", "q-b-110"], "client.properties"), Ok(false));
        let error = outcome(&files, &["q-1", "q-b-10"], "client.properties").unwrap_err();
        assert!(error.starts_with("node 10 has its volume in the pod q-a-1-10,"), "{error}");
    }

    #[test]
    fn an_unreadable_installation_is_not_taken_for_a_new_one() {
        let hook = Hook { installed: "/dev/null".into(), pods: Vec::new(), requires: Vec::new() };
        assert!(hook.skips().is_err());
    }
}
