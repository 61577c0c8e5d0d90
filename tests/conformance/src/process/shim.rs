//! The library that is preloaded into a node (`shim/shim.c`): its control file, and the simulation of power
//! failures.

use std::{
    fs::{self, File},
    io,
    net::Ipv4Addr,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    process::Command,
};

/// The compiled library; empty on systems other than Linux.
const LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/shim.so"));

/// The cells of the control file, in their order.
#[derive(Clone, Copy, Debug)]
pub(super) enum Control {
    Loaded,
    FailSyncs,
    SyncDelayUs,
    Full,
    Shadow,
    LoseSyncs,
    WallAheadNs,
    Rate,
    RateFromNs,
}

const CELLS: usize = 9;
const CELL_BYTES: usize = 8;

/// Controls the preloaded library of one node.
pub(super) struct Shim {
    library: PathBuf,
    control: File,
    control_path: PathBuf,
    /// The directory of the backend, to which disk faults are limited.
    folder: PathBuf,
    shadow: PathBuf,
}

impl Shim {
    pub(super) fn is_built() -> bool {
        !LIBRARY.is_empty()
    }

    /// Writes the library and its files to `node_folder`, which must be on the file system of `folder`.
    pub(super) fn prepare(node_folder: &Path, folder: &Path) -> io::Result<Self> {
        let (library, control_path) = (node_folder.join("shim.so"), node_folder.join("shim.control"));
        fs::write(&library, LIBRARY)?;
        fs::write(&control_path, [0; CELLS * CELL_BYTES])?;
        let control = File::options().read(true).write(true).open(&control_path)?;
        let shadow = node_folder.join("durable");
        let shim = Self { library, control, control_path, folder: folder.to_owned(), shadow };
        shim.clear_copies()?;
        Ok(shim)
    }

    /// Preloads the library into a program that is started next. Its connections have the source address
    /// `source`.
    pub(super) fn preload(&self, command: &mut Command, source: Ipv4Addr) {
        command.env("QUORATE_SHIM_SOURCE", source.to_string());
        command.env("LD_PRELOAD", &self.library);
        command.env("QUORATE_SHIM_CONTROL", &self.control_path);
        command.env("QUORATE_SHIM_FOLDER", &self.folder);
        command.env("QUORATE_SHIM_SHADOW", &self.shadow);
    }

    pub(super) fn set(&self, control: Control, value: i64) -> io::Result<()> {
        self.control.write_all_at(&value.to_ne_bytes(), (control as usize * CELL_BYTES) as u64)
    }

    pub(super) fn get(&self, control: Control) -> io::Result<i64> {
        let mut value = [0; CELL_BYTES];
        self.control.read_exact_at(&mut value, (control as usize * CELL_BYTES) as u64)?;
        Ok(i64::from_ne_bytes(value))
    }

    fn clear_copies(&self) -> io::Result<()> {
        if self.shadow.exists() {
            fs::remove_dir_all(&self.shadow)?;
        }
        ["d", "f", "k"].into_iter().try_for_each(|kind| fs::create_dir_all(self.shadow.join(kind)))
    }

    /// Records the content of the directory as synced, and makes the library record each fsync from now on.
    pub(super) fn start_copying_syncs(&self) -> io::Result<()> {
        self.clear_copies()?;
        if self.folder.is_dir() {
            self.seed(&self.folder)?;
        }
        self.set(Control::Shadow, 1)
    }

    fn seed(&self, folder: &Path) -> io::Result<()> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let inode = entry.metadata()?.ino().to_string();
            let is_folder = entry.file_type()?.is_dir();
            if is_folder {
                self.seed(&entry.path())?;
            } else {
                fs::copy(entry.path(), self.shadow.join("f").join(&inode))?;
                fs::hard_link(entry.path(), self.shadow.join("k").join(&inode))?;
            }
            entries.extend_from_slice(format!("{}{inode}/", if is_folder { 'd' } else { 'f' }).as_bytes());
            entries.extend_from_slice(entry.file_name().as_encoded_bytes());
            entries.push(0);
        }
        let inode = fs::metadata(folder)?.ino().to_string();
        fs::write(self.shadow.join("d").join(inode), entries)
    }

    /// Reduces the directory to its synced content. The process must have ended.
    pub(super) fn lose_power(&self) -> io::Result<()> {
        if !self.folder.is_dir() {
            return self.start_copying_syncs();
        }
        let restored = self.folder.with_extension("restored");
        self.restore(fs::metadata(&self.folder)?.ino(), &restored)?;
        fs::remove_dir_all(&self.folder)?;
        fs::rename(&restored, &self.folder)?;
        self.start_copying_syncs()
    }

    fn restore(&self, inode: u64, to: &Path) -> io::Result<()> {
        fs::create_dir(to)?;
        // The entries of a directory that was never synced are lost.
        let listed = read_if_there(&self.shadow.join("d").join(inode.to_string()))?.unwrap_or_default();
        for entry in listed.split(|byte| *byte == 0).filter(|entry| !entry.is_empty()) {
            let text = std::str::from_utf8(entry).map_err(io::Error::other)?;
            let (kind, rest) = text.split_at_checked(1).ok_or(io::ErrorKind::InvalidData)?;
            let (inode, name) = rest.split_once('/').ok_or(io::ErrorKind::InvalidData)?;
            let inode: u64 = inode.parse().map_err(io::Error::other)?;
            if kind == "d" {
                self.restore(inode, &to.join(name))?;
            } else {
                // A file that was never synced is empty.
                let bytes = self.shadow.join("f").join(inode.to_string());
                match bytes.exists() {
                    true => fs::copy(bytes, to.join(name)).map(drop)?,
                    false => File::create(to.join(name)).map(drop)?,
                }
            }
        }
        Ok(())
    }
}

fn read_if_there(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
