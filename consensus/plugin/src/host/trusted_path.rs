//! Checks that no other user can write or replace a library before it is loaded.

use std::{
    fs::{self, Metadata},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use thiserror::Error;

/// The reason why a library is not loaded from a path.
#[derive(Debug, Error)]
pub enum UntrustedPath {
    /// The path depends on the working directory.
    #[error("the path of a library must be absolute")]
    Relative,
    /// The path cannot be resolved or read.
    #[error("{path}: {error}")]
    System {
        /// The file or directory.
        path: String,
        /// The error of the operating system.
        error: io::Error,
    },
    /// A directory, a device or a pipe.
    #[error("{0} is not a regular file")]
    NotAFile(String),
    /// Other users can write the file or directory.
    #[error("{0} may be written by others than its owner: chmod go-w {0}")]
    Writable(String),
    /// Another user owns the file or directory.
    #[error("{path} belongs to the user {owner}, and neither to this process's user {user} nor to root")]
    Owner {
        /// The file or directory.
        path: String,
        /// The user id of the owner.
        owner: u32,
        /// The user id of this process.
        user: u32,
    },
}

const WRITABLE_BY_OTHERS: u32 = 0o022;
const STICKY: u32 = 0o1000;

/// Resolves the symbolic links of `path`, and checks the file and each directory above it.
///
/// # Errors
/// [`UntrustedPath`], with the command that corrects the mode.
pub(super) fn check(path: &Path) -> Result<PathBuf, UntrustedPath> {
    if !path.is_absolute() {
        return Err(UntrustedPath::Relative);
    }
    let system = |path: &Path, error| UntrustedPath::System { path: path.display().to_string(), error };
    let real = fs::canonicalize(path).map_err(|error| system(path, error))?;
    let file = fs::metadata(&real).map_err(|error| system(&real, error))?;
    if !file.is_file() {
        return Err(UntrustedPath::NotAFile(real.display().to_string()));
    }
    check_owner(&real, &file)?;
    check_mode(&real, &file)?;
    for (above, dir) in real.ancestors().skip(1).enumerate() {
        let found = fs::metadata(dir).map_err(|error| system(dir, error))?;
        check_owner(dir, &found)?;
        // In a sticky directory no user can replace the files of another. The library's own directory must not be
        // writable even so, because the library may load further files from it.
        if above == 0 || found.mode() & STICKY == 0 {
            check_mode(dir, &found)?;
        }
    }
    Ok(real)
}

fn check_owner(path: &Path, found: &Metadata) -> Result<(), UntrustedPath> {
    let user = rustix::process::geteuid().as_raw();
    if found.uid() == 0 || found.uid() == user {
        return Ok(());
    }
    Err(UntrustedPath::Owner { path: path.display().to_string(), owner: found.uid(), user })
}

fn check_mode(path: &Path, found: &Metadata) -> Result<(), UntrustedPath> {
    if found.mode() & WRITABLE_BY_OTHERS == 0 {
        return Ok(());
    }
    Err(UntrustedPath::Writable(path.display().to_string()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    fn chmod(path: &Path, mode: u32) {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }

    #[test]
    fn a_file_that_only_its_owner_can_write_is_trusted_also_through_a_link() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("libx.so");
        fs::write(&file, "").unwrap();
        chmod(&file, 0o644);
        let link = dir.path().join("link.so");
        symlink(&file, &link).unwrap();
        assert_eq!(check(&link).unwrap(), fs::canonicalize(&file).unwrap());
    }

    #[test]
    fn a_file_that_others_can_write_or_replace_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let inner = dir.path().join("inner");
        fs::create_dir(&inner).unwrap();
        let file = inner.join("libx.so");
        fs::write(&file, "").unwrap();
        chmod(&file, 0o664);
        assert!(matches!(check(&file), Err(UntrustedPath::Writable(path)) if path.ends_with("libx.so")));
        chmod(&file, 0o644);
        chmod(&inner, 0o1777);
        assert!(matches!(check(&file), Err(UntrustedPath::Writable(path)) if path.ends_with("inner")));
        chmod(&inner, 0o755);
        chmod(dir.path(), 0o777);
        assert!(matches!(check(&file), Err(UntrustedPath::Writable(_))), "the directory above");
        chmod(dir.path(), 0o1777);
        assert!(check(&file).is_ok(), "a sticky directory above");
    }

    #[test]
    fn a_path_that_is_relative_or_not_a_file_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        assert!(matches!(check(Path::new("libx.so")), Err(UntrustedPath::Relative)));
        assert!(matches!(check(dir.path()), Err(UntrustedPath::NotAFile(_))));
        assert!(matches!(check(&dir.path().join("missing.so")), Err(UntrustedPath::System { .. })));
        assert!(matches!(check(Path::new("/dev/null")), Err(UntrustedPath::NotAFile(_))));
    }
}
