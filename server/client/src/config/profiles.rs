//! Profiles: named client files in the user's config directory, one of which may be the default.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, ErrorKind, Read as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use quorate_security::properties_file;

use super::{file::create_private, providers::environment};

/// The environment variable that selects a profile instead of the default one. If it is empty, it selects none.
pub const PROFILE_VARIABLE: &str = "QUORATE_PROFILE";

const NAME_LENGTH_MAX: usize = 64;
const ENDING: &str = ".properties";
/// The file with the name of the default profile.
const DEFAULT_FILE: &str = "default-profile";

/// The origin of the name of a profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    Flag,
    Variable,
    Default,
}

/// Returns true if a command without any flags may use a profile instead of the local broker.
pub fn has_implicit_profile() -> bool {
    !matches!(implicit_profile(), Ok(None))
}

/// Returns the profile of the environment, or else the default one.
pub(crate) fn implicit_profile() -> Result<Option<(String, Selection)>, String> {
    if let Some(name) = variable(PROFILE_VARIABLE) {
        return Ok((!name.is_empty()).then_some((name, Selection::Variable)));
    }
    let Ok(profiles) = Profiles::of_user() else { return Ok(None) };
    Ok(profiles.default_name()?.map(|name| (name, Selection::Default)))
}

pub(crate) fn variable(name: &str) -> Option<String> {
    environment().into_iter().find(|(variable, _)| variable == name).map(|(_, value)| value)
}

/// Accepts the names that are safe as a file's name and in a command line.
pub(crate) fn parse_name(name: &str) -> Result<String, String> {
    let is_valid = name.len() <= NAME_LENGTH_MAX
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    if is_valid {
        return Ok(name.to_owned());
    }
    Err(format!(
        "the name of a profile has up to {NAME_LENGTH_MAX} letters, digits, '.', '_' or '-', and begins with a letter or digit"
    ))
}

/// The profiles of one user.
pub(crate) struct Profiles {
    directory: PathBuf,
}

impl Profiles {
    /// Follows the XDG Base Directory Specification, which ignores relative paths.
    pub(crate) fn of_user() -> Result<Self, String> {
        let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let base = absolute("XDG_CONFIG_HOME").or_else(|| Some(absolute("HOME")?.join(".config")));
        let base =
            base.ok_or("profiles need a directory: set HOME or XDG_CONFIG_HOME to an absolute path")?;
        Ok(Self { directory: base.join("quorate") })
    }

    pub(crate) fn path(&self, name: &str) -> Result<PathBuf, String> {
        Ok(self.directory.join("profiles").join(parse_name(name)? + ENDING))
    }

    /// As [`Profiles::path`], for a profile that must exist.
    pub(crate) fn find(&self, name: &str) -> Result<PathBuf, String> {
        let path = self.path(name)?;
        match fs::symlink_metadata(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Err(format!("unknown profile '{name}'; 'quorate profile list' lists all profiles"))
            }
            _ => Ok(path),
        }
    }

    /// Returns all names in order.
    pub(crate) fn names(&self) -> Result<Vec<String>, String> {
        let directory = self.directory.join("profiles");
        let entries = match fs::read_dir(&directory).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            entries => entries.map_err(|error| failed("read", &directory, &error))?,
        };
        let name = |entry: &fs::DirEntry| parse_name(entry.file_name().to_str()?.strip_suffix(ENDING)?).ok();
        let mut names = Vec::from_iter(entries.iter().filter_map(name));
        names.sort();
        Ok(names)
    }

    /// Creates or replaces a profile.
    pub(crate) fn write(&self, name: &str, text: &str) -> Result<(), String> {
        replace(&self.path(name)?, text)
    }

    /// Returns whether the profile was the default one.
    pub(crate) fn delete(&self, name: &str) -> Result<bool, String> {
        let (path, was_default) = (self.find(name)?, self.is_default(name));
        // First, so that an interruption leaves no default without its profile.
        if was_default {
            self.set_default(None)?;
        }
        fs::remove_file(&path).map_err(|error| failed("delete", &path, &error)).map(|()| was_default)
    }

    pub(crate) fn is_default(&self, name: &str) -> bool {
        self.default_name().is_ok_and(|default| default.as_deref() == Some(name))
    }

    fn default_name(&self) -> Result<Option<String>, String> {
        let (path, mut bytes) = (self.directory.join(DEFAULT_FILE), Vec::new());
        // Also false in the home of another user, which a service may have inherited.
        if !path.exists() {
            return Ok(None);
        }
        let read =
            File::open(&path).and_then(|file| file.take(4 * NAME_LENGTH_MAX as u64).read_to_end(&mut bytes));
        read.map_err(|error| failed("read", &path, &error))?;
        match properties_file::decode(&bytes).trim() {
            "" => Ok(None),
            name => parse_name(name).map(Some).map_err(|problem| format!("{}: {problem}", path.display())),
        }
    }

    pub(crate) fn set_default(&self, name: Option<&str>) -> Result<(), String> {
        let path = self.directory.join(DEFAULT_FILE);
        match name {
            Some(name) => self.find(name).and_then(|_| replace(&path, &format!("{name}\n"))),
            None => match fs::remove_file(&path) {
                Err(error) if error.kind() != ErrorKind::NotFound => Err(failed("delete", &path, &error)),
                _ => Ok(()),
            },
        }
    }
}

/// Writes a file that only its owner can read. A reader or a crash finds the old content or the new one.
fn replace(path: &Path, text: &str) -> Result<(), String> {
    let directory = path.parent().unwrap_or(path);
    let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    created.map_err(|error| failed("create", directory, &error))?;
    let temporary = directory.join(format!(".{}.tmp", std::process::id()));
    // A process with the same id may have left it.
    drop(fs::remove_file(&temporary));
    let written = create_private(&temporary, text).and_then(|()| {
        let renamed = fs::rename(&temporary, path).and_then(|()| File::open(directory)?.sync_all());
        renamed.map_err(|error| failed("write", path, &error))
    });
    written.inspect_err(|_| drop(fs::remove_file(&temporary)))
}

fn failed(verb: &str, path: &Path, error: &io::Error) -> String {
    format!("cannot {verb} {}: {error}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_in_the_directory() {
        for invalid in ["", ".", "..", "../a", "a/b", "-a", ".a", "a b", "ä", &"a".repeat(65)] {
            assert!(parse_name(invalid).is_err(), "{invalid}");
        }
        assert!(parse_name("eu-1.prod_2").is_ok());
    }

    #[test]
    fn the_default_is_read_as_an_editor_saves_it_and_ends_with_its_profile() {
        let directory = tempfile::tempdir().unwrap();
        let profiles = Profiles { directory: directory.path().join("quorate") };
        assert_eq!((profiles.names(), profiles.default_name()), (Ok(Vec::new()), Ok(None)));
        assert!(profiles.set_default(Some("a")).is_err());
        ["b", "a", "a"].iter().for_each(|name| profiles.write(name, "").unwrap());
        assert_eq!(profiles.names().unwrap(), ["a", "b"]);
        fs::write(profiles.directory.join(DEFAULT_FILE), "\u{feff}a \r\n").unwrap();
        assert_eq!([profiles.delete("b"), profiles.delete("a")], [Ok(false), Ok(true)]);
        assert_eq!(profiles.default_name(), Ok(None));
        assert_eq!(fs::read_dir(profiles.directory.join("profiles")).unwrap().count(), 0);
    }
}
