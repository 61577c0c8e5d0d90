//! Refuses to start in a directory whose disk is not mounted. The system declares such disks, and the node remembers them in
//! a file on another one. An empty directory on a mounted disk is a new one.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use quorate_consensus::runtime::{RealDisk, replace_file};

use crate::{config::ServerConfig, process::exit::Failure};

const MOUNTED: &str = "/proc/self/mountinfo";
const FSTAB: &str = "/etc/fstab";
const MOUNT_UNITS: &str = "/etc/systemd/system";

/// The files of which a directory in use has one.
const IDENTITIES: [&str; 2] = ["meta.properties", "quorate.life"];

/// The content of these does not outlast the machine's run.
const VOLATILE: [&str; 2] = ["tmpfs", "ramfs"];

/// The mount point of each directory.
type Remembered = BTreeMap<PathBuf, PathBuf>;

/// A mount point in the system's configuration.
#[derive(Debug, PartialEq, Eq)]
struct Declared {
    point: PathBuf,
    file: PathBuf,
    /// The directory that is bound there.
    bound: Option<PathBuf>,
    /// The system does not mount it by itself, so a directory below may be in use without it.
    is_optional: bool,
}

/// The mounts of this machine, and those that its node has had.
pub(super) struct Mounts {
    /// The directories of the node, each without symbolic links.
    dirs: Vec<PathBuf>,
    /// Each mount point with the type of its file system.
    mounted: Vec<(PathBuf, String)>,
    /// The files that may remember mount points, the preferred one first.
    memories: Vec<PathBuf>,
}

impl Mounts {
    /// `file` is the configuration, and `state_dir` the directory that a service manager provides.
    pub(super) fn read(config: &ServerConfig, file: Option<&Path>, state_dir: Option<&Path>) -> Self {
        let dirs =
            Vec::from_iter(config.log_dirs.iter().chain([&config.metadata_dir]).map(|dir| resolve(dir)));
        // This triggers an automatic mount.
        dirs.iter().for_each(|dir| _ = is_in_use(dir));
        let beside = file
            .and_then(|file| std::path::absolute(file).ok())
            .map(|file| file.with_added_extension("mounts"));
        let memories = beside.into_iter().chain(state_dir.map(|dir| dir.join("quorate.mounts"))).collect();
        Self { dirs, mounted: parse_mounted(&read(MOUNTED)), memories }
    }

    /// # Errors
    /// If a directory is at or below a mount point that lacks its disk.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let declared = parse_fstab(&read(FSTAB));
        let units = fs::read_dir(MOUNT_UNITS).into_iter().flatten().flatten().map(|entry| entry.path());
        let units = units.filter(|unit| unit.extension().is_some_and(|kind| kind == "mount"));
        let units = units.filter_map(|unit| {
            Some(Declared {
                point: resolve(&parse_unit(&read(&unit))?),
                file: unit,
                bound: None,
                is_optional: false,
            })
        });
        let declared = Vec::from_iter(declared.into_iter().chain(units));
        self.problem(&declared).map_or(Ok(()), |problem| Err(Failure::new(problem)))
    }

    fn problem(&self, declared: &[Declared]) -> Option<String> {
        let is_absent =
            |point: &Path| point != "/" && self.mounted.iter().all(|(mounted, _)| mounted != point);
        self.dirs.iter().filter(|_| !self.mounted.is_empty()).find_map(|dir| {
            let remembered = self.memories.iter().filter_map(|file| Some((load(file).remove(dir)?, file.clone())));
            let bound = declared.iter().find_map(|one| Some(one.bound.as_ref()?.join(dir.strip_prefix(&one.point).ok()?)));
            let is_above = |one: &&Declared| [dir].into_iter().chain(&bound).any(|path| path.starts_with(&one.point));
            let expected = declared.iter().filter(is_above).filter(|one| !(one.is_optional && is_in_use(dir)));
            let expected = expected.map(|one| (one.point.clone(), one.file.clone()));
            let (point, source) = expected.chain(remembered).find(|(point, _)| is_absent(point))?;
            Some(format!(
                "{} lacks its disk: nothing is mounted at {}, although {source} lists a disk there. Mount the disk, and start \
                 again. To start without it, remove that entry from {source}",
                dir.display(),
                point.display(),
                source = source.display()
            ))
        })
    }

    /// Stores the mount points of the directories, after [`Mounts::check`]. A node without a writable place on another disk relies on the system's
    /// declarations alone.
    pub(super) fn remember(&self) {
        let mut is_stored = false;
        for file in &self.memories {
            let (before, own) = (load(file), self.mount_of(&resolve(file)));
            let mut points = before.clone();
            for dir in &self.dirs {
                match self.mount_of(dir).filter(|point| !is_stored && *point != "/" && Some(*point) != own) {
                    Some(point) => points.insert(dir.clone(), point.to_owned()),
                    None => points.remove(dir),
                };
            }
            let lines = Vec::from_iter(
                points.iter().map(|(dir, point)| format!("{} {}\n", escape(dir), escape(point))),
            );
            let is_current =
                points == before || replace_file(&RealDisk, file, lines.concat().as_bytes()).is_ok();
            is_stored |= is_current && !points.is_empty();
        }
    }

    fn mount_of(&self, path: &Path) -> Option<&Path> {
        let above = self.mounted.iter().filter(|(point, _)| path.starts_with(point));
        let (point, kind) = above.max_by_key(|(point, _)| point.components().count())?;
        (!VOLATILE.contains(&kind.as_str())).then_some(point)
    }
}

/// An error is no evidence of an empty directory.
fn is_in_use(dir: &Path) -> bool {
    IDENTITIES.iter().any(|name| dir.join(name).try_exists().unwrap_or(true))
}

fn read(file: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

/// Returns the absolute path without the symbolic links of the part that exists.
fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolved = path.ancestors().find_map(|above| {
        let rest = path.strip_prefix(above).ok()?.components();
        Some(above.canonicalize().ok()?.components().chain(rest).collect())
    });
    resolved.unwrap_or(path)
}

fn load(file: &Path) -> Remembered {
    rows(&read(file)).filter_map(|row| Some((unescape(row.first()?), unescape(row.get(1)?)))).collect()
}

fn parse_fstab(text: &str) -> Vec<Declared> {
    let declared = rows(text).filter_map(|row| {
        let (source, point) = (unescape(row.first()?), unescape(row.get(1)?));
        let has = |option| row.get(3).is_some_and(|options| options.split(',').any(|one| one == option));
        let is_disk = point.is_absolute() && source != point && row.get(2) != Some(&"autofs");
        is_disk.then(|| Declared {
            point: resolve(&point),
            file: FSTAB.into(),
            bound: (has("bind") || has("rbind")).then(|| resolve(&source)),
            is_optional: has("noauto"),
        })
    });
    declared.collect()
}

/// Parses `mountinfo`. A directory that is bound onto itself, as systemd does with each one that a service may write, is no disk.
fn parse_mounted(text: &str) -> Vec<(PathBuf, String)> {
    let rows = Vec::from_iter(rows(text));
    let mounts = BTreeMap::from_iter(rows.iter().filter_map(|row| {
        let [id, parent, device, root, point, rest @ ..] = &row[..] else { return None };
        let kind = rest.iter().skip_while(|field| **field != "-").nth(1)?;
        // The options of the file system tell the subvolumes of one device apart.
        Some((*id, (*parent, (*device, *rest.last()?), unescape(root), unescape(point), *kind)))
    }));
    let disks = mounts.iter().filter(|(id, (parent, device, root, point, kind))| {
        let is_bound = mounts.get(parent).is_some_and(|(_, below, parent_root, parent_point, _)| {
            parent != *id
                && below == device
                && point.strip_prefix(parent_point).is_ok_and(|rest| parent_root.join(rest) == *root)
        });
        !is_bound && *kind != "autofs"
    });
    disks.map(|(_, (.., point, kind))| (point.clone(), (*kind).to_owned())).collect()
}

fn parse_unit(text: &str) -> Option<PathBuf> {
    let values =
        text.lines().filter_map(|line| line.split_once('=').filter(|(key, _)| key.trim() == "Where"));
    values.map(|(_, point)| PathBuf::from(point.trim())).rfind(|point| point.is_absolute())
}

fn rows(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines()
        .filter(|line| !line.trim_start().starts_with('#'))
        .map(|line| line.split_ascii_whitespace().collect())
}

const ESCAPES: [(&str, &str); 5] =
    [("\\", "\\134"), (" ", "\\040"), ("\t", "\\011"), ("\n", "\\012"), ("\r", "\\015")];

fn escape(path: &Path) -> String {
    ESCAPES.iter().fold(path.display().to_string(), |text, (plain, escaped)| text.replace(plain, escaped))
}

fn unescape(field: &str) -> PathBuf {
    ESCAPES.iter().rfold(field.to_owned(), |text, (plain, escaped)| text.replace(escaped, plain)).into()
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

    use super::*;

    #[test]
    fn an_empty_directory_needs_the_disk_that_it_has_had() {
        let root = tempfile::tempdir().unwrap();
        let (point, memory) = (root.path().join("a disk"), root.path().join("server.properties.mounts"));
        let (dir, system) = (point.join("data"), (PathBuf::from("/"), "ext4".to_owned()));
        let mounted = vec![system.clone(), (point.clone(), "xfs".to_owned())];
        let with_disk = Mounts { dirs: vec![dir.clone()], mounted, memories: vec![memory.clone()] };
        let without =
            Mounts { dirs: vec![dir.clone()], mounted: vec![system], memories: vec![memory.clone()] };
        assert_eq!(without.problem(&[]), None, "the first start");
        assert!(
            without.problem(&parse_fstab(&format!("UUID=1 {} xfs", escape(&point)))).unwrap().contains(FSTAB)
        );
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("meta.properties"), "").unwrap();
        with_disk.remember();
        assert!(without.problem(&[]).is_some(), "old files are below the mount point");
        fs::remove_dir_all(&dir).unwrap();
        assert_eq!(with_disk.problem(&[]), None, "erased on purpose");
        assert!(without.problem(&[]).unwrap().contains(memory.to_str().unwrap()));
    }

    #[test]
    fn declarations_are_read_as_the_system_does() {
        let table = "# /dev/sda /old ext4\r\n\nUUID=1\t/mnt/a\\040b/ xfs nofail 0 2\r\n/swap none swap\nsystemd-1 /auto autofs\n";
        let table = parse_fstab(&format!("{table}/var /var none bind,nodev\n"));
        assert_eq!(Vec::from_iter(table.iter().map(|one| one.point.as_path())), [Path::new("/mnt/a b")]);
        assert_eq!(parse_unit("[Mount]\n#Where=/old\nWhere = /mnt/a\r\n"), Some("/mnt/a".into()));
    }

    #[test]
    fn a_directory_that_is_bound_onto_itself_is_no_disk() {
        let table = "1 1 8:1 / / rw - ext4 sda1 rw\n2 1 8:1 /mnt/a /mnt/a rw shared:1 - ext4 sda1 rw\n\
                     3 1 8:17 / /mnt/b rw - xfs sdb1 rw\n4 3 8:17 / /mnt/b rw - xfs sdb1 rw\n5 1 8:1 /srv /data rw - ext4 sda1 rw\n";
        let points = Vec::from_iter(parse_mounted(table).into_iter().map(|(point, _)| point));
        assert_eq!(points, ["/", "/mnt/b", "/data"].map(PathBuf::from));
    }

    #[test]
    fn every_path_is_read_back_from_a_table() {
        let (rng, parts) = (Rng::seeded(1), ["a", "\\", " ", "\t", "\n", "\r", "040", "134", "#", "é"]);
        for _ in 0..1000 {
            let name = String::from_iter((0..8).map(|_| parts[rng.below(parts.len() as u64) as usize]));
            let path = Path::new("/").join(name);
            assert_eq!(parse_fstab(&format!("disk {} xfs\n", escape(&path)))[0].point, path);
        }
    }
}
