//! Finds the segment files that the paths of a command name, and their partitions.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::segment::base_offset;
use crate::Error;

/// The other files of a partition in a log directory and in the bucket. A pattern of the shell often includes them.
const OTHER_EXTENSIONS: [&str; 8] =
    ["index", "timeindex", "txnindex", "snapshot", "meta", "page", "epochs", "tombstones"];

/// The files of one directory.
pub(super) struct PartitionFiles {
    pub(super) directory: PathBuf,
    /// Ordered by their base offsets.
    pub(super) files: Vec<PathBuf>,
}

impl PartitionFiles {
    /// Topic and partition, as far as the name of the directory has them.
    pub(super) fn partition(&self) -> (Option<&str>, Option<i32>) {
        self.directory.file_name().and_then(|name| name.to_str()).map_or((None, None), parse_directory_name)
    }
}

/// Groups the files by their directories, in the order of `paths`.
pub(super) fn list(paths: &[PathBuf]) -> Result<Vec<PartitionFiles>, Error> {
    let mut partitions = Vec::<PartitionFiles>::new();
    for path in paths {
        let (directory, files) = resolve(path).map_err(|error| format!("{}: {error}", path.display()))?;
        match partitions.iter_mut().find(|partition| partition.directory == directory) {
            Some(partition) => partition.files.extend(files),
            None => partitions.push(PartitionFiles { directory, files }),
        }
    }
    for partition in &mut partitions {
        partition.files.sort_by_cached_key(|path| (base_offset(path), path.clone()));
    }
    Ok(partitions)
}

fn resolve(path: &Path) -> io::Result<(PathBuf, Vec<PathBuf>)> {
    let metadata = fs::metadata(path)?;
    if metadata.is_dir() {
        let mut files = fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
        files.retain(|file| file.extension().is_some_and(|extension| extension == "log") && file.is_file());
        if files.is_empty() {
            return Err(io::Error::other(
                "it has no *.log file; pass the directory of a partition, such as orders-0",
            ));
        }
        return Ok((path.canonicalize()?, files));
    }
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file; save the segment first"));
    }
    if path.extension().is_some_and(|extension| OTHER_EXTENSIONS.iter().any(|other| extension == *other)) {
        return Err(io::Error::other("it has no records; pass a *.log file, or its directory"));
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    Ok((parent.unwrap_or(Path::new(".")).canonicalize()?, vec![path.to_owned()]))
}

/// Parses `orders-7`, `orders-7.ID-stray`, and `7` in the bucket.
fn parse_directory_name(name: &str) -> (Option<&str>, Option<i32>) {
    let renamed = ["-stray", "-delete", "-future"].into_iter().find_map(|suffix| name.strip_suffix(suffix));
    let name = renamed.and_then(|name| name.rsplit_once('.')).map_or(name, |(name, _)| name);
    let (topic, number) = name.rsplit_once('-').map_or((None, name), |(topic, number)| (Some(topic), number));
    let partition = number.parse().ok().filter(|partition: &i32| partition.to_string() == number);
    (topic.filter(|_| partition.is_some()), partition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_directory_has_topic_and_partition() {
        for (name, expected) in [
            ("my-orders.v2-7", (Some("my-orders.v2"), Some(7))),
            ("a.b-0.0123456789abcdef0123456789abcdef-stray", (Some("a.b"), Some(0))),
            ("12", (None, Some(12))),
            ("copy-of-orders", (None, None)),
            ("backup-01", (None, None)),
        ] {
            assert_eq!(parse_directory_name(name), expected, "{name}");
        }
    }
}
