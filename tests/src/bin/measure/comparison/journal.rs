//! A file system with a journal for the logs of a node: an ext4 image on a loop device with direct I/O.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

/// Mounts in a namespace that ends with the node, which also releases the loop device. The tables of the file system are
/// written at once, not in the background during a round.
const SCRIPT: &str = r#"#!/usr/bin/env -S unshare --mount sh
set -e
trap 'echo "cannot mount a file system with a journal, which needs root and loop devices"' EXIT
at=$(dirname "$0")
mkdir "$at/data"
fallocate --length 6G "$at/image"
mkfs.ext4 -q -O has_journal -T largefile -E nodiscard,lazy_itable_init=0,lazy_journal_init=0 "$at/image"
mount -o loop "$at/image" "$at/data"
losetup --direct-io=on "$(findmnt -no SOURCE "$at/data")"
rmdir "$at/data/lost+found"
exec "$at/binary" "$@"
"#;

/// Returns a program that mounts a new file system on `data` in `directory`, and then becomes `binary`.
pub(super) fn launcher(directory: &Path, binary: &Path) -> PathBuf {
    let script = directory.join("with-journal");
    let binary = binary.canonicalize().expect("the binary");
    std::os::unix::fs::symlink(binary, directory.join("binary")).expect("a link to the binary");
    fs::write(&script, SCRIPT).expect("the script");
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).expect("the script");
    script
}
