//! A private copy of `krb5.conf` and of its includes.
//!
//! The library parses its files at each call, so a faulty edit would fail the logins of a running node. The copy also has
//! what only Java reads: the options of the JVM, and a first section after a blank or a BOM.

use std::{
    env,
    fs::{self, File},
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::OnceLock,
};

use rustix::io::{FdFlags, fcntl_setfd};

use crate::memory_file::MemoryFile;

const VARIABLE: &str = "KRB5_CONFIG";
/// Each file keeps a descriptor. The limit also ends a cycle of includes.
const FILES_MAX: usize = 64;
/// Far above the keytab or `krb5.conf` of a large site.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Only a use of Kerberos reports the error.
static COPY: OnceLock<Result<Snapshot, String>> = OnceLock::new();

/// Takes the options `conf`, `realm` and `kdc` of `java.security.krb5`. The library finds its files only through the
/// environment, so the process must have one thread.
pub fn configure(options: &[Option<String>; 3]) {
    if cfg!(target_feature = "crt-static") {
        return;
    }
    COPY.get_or_init(|| match Snapshot::install(options) {
        // The library reads the same files itself, and reports their faults.
        Err(_) if options.iter().all(Option::is_none) => Ok(Snapshot::default()),
        result => result.map_err(|fault| format!("cannot use the Kerberos configuration: {fault}")),
    });
}

pub(crate) fn check() -> Result<(), String> {
    COPY.get().and_then(|copy| copy.as_ref().err()).cloned().map_or(Ok(()), Err)
}

/// Reads a keytab or a part of the configuration. Unlike the library, this waits for no lock.
pub fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    // A pipe would block its reader.
    if !fs::metadata(path)?.is_file() && path != Path::new("/dev/null") {
        return Err(io::Error::other("not a regular file"));
    }
    let mut bytes = Vec::new();
    let length = File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    if length as u64 == FILE_BYTES_MAX { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes) }
}

#[derive(Default)]
struct Snapshot {
    files: Vec<MemoryFile>,
    opened: usize,
}

impl Snapshot {
    fn install([file, realm, kdcs]: &[Option<String>; 3]) -> Result<Self, String> {
        let (mut snapshot, mut paths) = (Self::default(), Vec::new());
        // The first file that has a value decides it.
        if let Some(realm) = realm {
            // Java separates the hosts by colons, and takes no port.
            let hosts = kdcs.iter().flat_map(|list| list.split_terminator(':'));
            let lines =
                hosts.filter(|host| host.parse::<u16>().is_err()).flat_map(|host| ["kdc = ", host, "\n"]);
            let lines = String::from_iter(lines);
            let text = format!("[libdefaults]\ndefault_realm = {realm}\n[realms]\n{realm} = {{\n{lines}}}\n");
            paths.push(snapshot.add(&text)?);
        } else if kdcs.is_some() {
            return Err("-Djava.security.krb5.kdc needs -Djava.security.krb5.realm".to_owned());
        }
        let list = env::var_os(VARIABLE).unwrap_or_else(|| "/etc/krb5.conf".into());
        let sources = match file {
            Some(file) => vec![PathBuf::from(file)],
            None => env::split_paths(&list).filter(|path| path.exists()).collect(),
        };
        for source in sources {
            paths.push(snapshot.copy(&source)?);
        }
        if paths.is_empty() {
            return Ok(snapshot);
        }
        if !fs::read_dir("/proc/self/task").is_ok_and(|threads| threads.count() == 1) {
            return Err(format!("replace the options -Djava.security.krb5.* by the variable {VARIABLE}"));
        }
        // SAFETY: no other thread exists that could read the environment.
        unsafe { env::set_var(VARIABLE, paths.join(":")) };
        Ok(snapshot)
    }

    /// Returns the path of the copy of a file or a directory.
    fn copy(&mut self, path: &Path) -> Result<String, String> {
        self.opened += 1;
        if self.opened > FILES_MAX {
            return Err(format!("{}: more than {FILES_MAX} files are included", path.display()));
        }
        let bytes = if path.is_dir() { includes_of(path) } else { read_file(path) };
        let bytes = bytes.map_err(|error| format!("{}: {error}", path.display()))?;
        let mut text = String::new();
        for line in String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').lines() {
            match line.trim().split_once([' ', '\t']) {
                Some(("include" | "includedir", target)) => {
                    text.extend(["include ", self.copy(Path::new(target.trim()))?.as_str(), "\n"]);
                }
                _ => text.extend([line.trim(), "\n"]),
            }
        }
        self.add(&text)
    }

    fn add(&mut self, text: &str) -> Result<String, String> {
        let file = MemoryFile::new(text.as_bytes())?;
        // A child process inherits the variable, so it needs the descriptor too.
        fcntl_setfd(&file.descriptor, FdFlags::empty()).map_err(|error| error.to_string())?;
        let path = file.path.clone();
        self.files.push(file);
        Ok(path)
    }
}

/// Expands `includedir`, which skips the backups of editors and package managers.
fn includes_of(directory: &Path) -> io::Result<Vec<u8>> {
    let mut lines = Vec::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        let path = directory.join(&name);
        if (is_plain || (name.ends_with(".conf") && !name.starts_with('.'))) && !path.is_dir() {
            lines.push(format!("include {}\n", path.display()));
        }
    }
    lines.sort();
    Ok(lines.concat().into_bytes())
}
