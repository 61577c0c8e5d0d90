//! `quorate profile`, and the choice of a command's client file.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path, process::Command};

use quorate_tests::{
    cluster::{Cluster, Output, binary},
    command::run,
    security::{ADMIN, password},
};
use serde_json::json;

use super::{TIMEOUT, assert_error, words};
use crate::json_output::documented;

/// Runs `line` in `directory`, as a user whose config directory is `home`. Words in capitals before it are variables.
fn quorate_in(home: &Path, directory: &Path, line: &str) -> Output {
    let (variables, words): (Vec<_>, Vec<_>) =
        words(line).into_iter().partition(|word| word.starts_with("QUORATE_"));
    let mut command = Command::new(binary());
    command
        .args(words)
        .current_dir(directory)
        .env("XDG_CONFIG_HOME", home)
        .env_remove("QUORATE_COMMAND_CONFIG");
    run(command.envs(variables.iter().filter_map(|variable| variable.split_once('='))), "", TIMEOUT)
}

pub(super) fn check(cluster: &Cluster) {
    let (home, files, address) =
        (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), cluster.bootstrap());
    fs::copy(cluster.credentials().authority_file(), files.path().join("ca.pem")).unwrap();
    let secret = password(ADMIN);
    let file = format!(
        "\u{feff}security.protocol=SASL_SSL\r\nsasl.mechanism=PLAIN\r\nsasl.username={ADMIN}\r\nsasl.password={secret}\r\n\
         ssl.ca.location=ca.pem\r\nbasic.auth.user.info=u:{secret}"
    );
    fs::write(files.path().join("admin.conf"), file).unwrap();
    let create = |flags: &str| {
        quorate_in(home.path(), files.path(), &format!("profile create prod --from admin.conf{flags}"))
    };
    let quorate = |line: &str| quorate_in(home.path(), home.path(), line);

    assert_error(&create(""), "add -b");
    let created = documented(&create(&format!(" -b {address} --json")), "profile create");
    assert_eq!(fs::metadata(created["path"].as_str().unwrap()).unwrap().permissions().mode() & 0o777, 0o600);
    assert_error(&create(" -b other:1"), "--replace");
    assert_error(&create(" -b other:1 --replace --set ssl.ca.location=absent.pem"), "absent.pem");
    let named = quorate("topic create named --profile prod");
    assert!(named.ok && named.stderr.is_empty(), "{named:?}");
    let shown = quorate("profile show prod").stdout
        + &documented(&quorate("profile show prod --json"), "profile show").to_string();
    assert!(shown.contains(&address) && shown.contains("(hidden)") && !shown.contains(&secret), "{shown}");

    assert_error(&quorate("profile use typo"), "unknown profile");
    assert_eq!(documented(&quorate("profile use prod --json"), "profile use")["profile"], "prod");
    let listed = documented(&quorate("profile list --json"), "profile list");
    assert_eq!(
        (&listed["profiles"][0]["default"], &listed["profiles"][0]["bootstrap_servers"]),
        (&json!(true), &json!([address]))
    );
    let read = quorate("topic list");
    assert!(read.stdout.contains("named") && read.stderr.is_empty(), "{read:?}");
    assert_error(&quorate("config get typo"), "quorate config list --all --profile prod");
    let deleted = quorate("topic delete named");
    assert!(
        deleted.ok && deleted.stderr == format!("quorate: using profile 'prod' ({address})\n"),
        "{deleted:?}"
    );
    let renewed = quorate("token renew absent");
    assert!(renewed.stderr.starts_with(&deleted.stderr), "{renewed:?}");

    // Only a flag sends the login to a named address.
    for variable in ["", " QUORATE_PROFILE=prod"] {
        assert_error(&quorate(&format!("topic list -b {address}{variable}")), "requires TLS");
    }
    assert!(quorate(&format!("topic list -b {address} --profile prod QUORATE_COMMAND_CONFIG=absent")).ok);
    assert_error(&quorate("topic list QUORATE_PROFILE=typo"), "QUORATE_PROFILE: unknown profile");
    assert_error(&quorate("topic list QUORATE_COMMAND_CONFIG=absent"), "absent: ");
    assert_error(&quorate("topic list QUORATE_COMMAND_CONFIG=absent QUORATE_PROFILE=prod"), "both set");
    assert_error(&quorate("topic list --profile prod --command-config absent"), "either");
    assert_error(&quorate("profile show QUORATE_PROFILE="), "no profile is in use");

    assert_eq!(documented(&quorate("profile delete prod --json"), "profile delete")["default"], true);
    assert_error(&quorate("profile show"), "no profile is in use");
}
