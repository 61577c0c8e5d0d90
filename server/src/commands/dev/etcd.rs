//! The private etcd of `quorate dev --consensus etcd`.

use std::{
    ffi::OsString,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use super::plan::Plan;
use crate::commands::secure::node_config::{KEY_STORE, NODES_CA};

/// The name of its single member.
const MEMBER: &str = "quorate-dev";

/// Finds the etcd binary: `named`, else the one in `path`, the value of PATH.
///
/// # Errors
/// If there is none. The error contains the command to install it.
pub(crate) fn find(named: Option<&Path>, path: Option<&str>) -> Result<PathBuf, String> {
    if let Some(named) = named {
        return if is_program(named) {
            std::path::absolute(named).map_err(|error| format!("{}: {error}", named.display()))
        } else {
            Err(format!("--etcd-binary {}: not an executable file", named.display()))
        };
    }
    let on_path = std::env::split_paths(path.unwrap_or_default()).map(|dir| dir.join("etcd"));
    on_path.into_iter().find(|candidate| is_program(candidate)).ok_or_else(|| {
        "--consensus etcd: etcd not found in PATH. Install it:\n  \
         apt-get install etcd-server        (Debian, Ubuntu)\n  \
         brew install etcd                  (macOS)\n\
         or set --etcd-binary PATH, or use a running etcd with --override \
         consensus.etcd.endpoints=http://HOST:2379"
            .to_owned()
    })
}

fn is_program(path: &Path) -> bool {
    path.metadata().is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
}

/// The command line arguments of etcd.
pub(crate) fn arguments(plan: &Plan) -> Vec<OsString> {
    let (clients, peers) = plan.etcd_ports();
    let (clients, peers) = (plan.etcd_url(clients), plan.etcd_url(peers));
    let mut arguments = vec![OsString::from("--data-dir"), plan.etcd_dir().into()];
    let pairs = [
        ("--name", MEMBER.to_owned()),
        ("--listen-client-urls", clients.clone()),
        ("--advertise-client-urls", clients),
        ("--listen-peer-urls", peers.clone()),
        ("--initial-advertise-peer-urls", peers.clone()),
        ("--initial-cluster", format!("{MEMBER}={peers}")),
        // Old revisions are not needed, and would exhaust the quota.
        ("--auto-compaction-mode", "periodic".to_owned()),
        ("--auto-compaction-retention", "1h".to_owned()),
    ];
    arguments.extend(pairs.into_iter().flat_map(|(flag, value)| [flag.into(), value.into()]));
    // etcd holds the users and the ACLs, so only nodes may connect. It shares the certificate of the first one.
    if let Some(node) = plan.nodes.first().filter(|_| plan.is_secured()) {
        for prefix in ["--", "--peer-"] {
            arguments.push(format!("{prefix}client-cert-auth").into());
            for (flag, name) in
                [("cert-file", KEY_STORE), ("key-file", KEY_STORE), ("trusted-ca-file", NODES_CA)]
            {
                arguments.extend([format!("{prefix}{flag}").into(), node.dir.join(name).into()]);
            }
        }
    }
    arguments
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn the_named_binary_has_precedence_and_the_error_contains_the_install_command() {
        let dir = tempfile::tempdir().unwrap();
        let etcd = dir.path().join("etcd");
        fs::write(&etcd, "#!/bin/sh\n").unwrap();
        let path = dir.path().to_str();
        assert!(find(None, path).unwrap_err().contains("apt-get install etcd-server"));
        assert!(find(Some(&etcd), path).unwrap_err().contains("not an executable file"));
        fs::set_permissions(&etcd, fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(find(None, path).unwrap(), etcd);
        assert_eq!(find(Some(&etcd), None).unwrap(), etcd);
    }
}
