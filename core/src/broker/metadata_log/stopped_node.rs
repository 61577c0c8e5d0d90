//! Access to the directories of a stopped node: reads its metadata image, and renames the partition directories that a
//! restored metadata log does not contain.

use std::{
    io,
    path::{Path, PathBuf},
};

use super::image_file;
use crate::{
    broker::storage::layout::partition_dirs::STRAY,
    ids::{NodeId, PartitionId},
    log::{parse_partition_dir_name, read_topic_id, renamed_dir_name},
    metadata::Image,
    runtime::Runtime,
};

/// Reads the newest durable image; the default image if there is none.
///
/// # Errors
/// IO errors.
pub fn newest_image(runtime: &Runtime, metadata_dir: &Path) -> io::Result<Image> {
    match image_file::load(runtime.disk.as_ref(), metadata_dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Image::default()),
        loaded => loaded,
    }
}

/// Renames the partition directories that `image` does not place on this node to `…-stray`, and returns the new names.
/// A running node deletes such directories, but a restored image may lack topics that exist.
///
/// # Errors
/// IO errors. Directories that were renamed before stay renamed.
pub fn rename_strays(
    runtime: &Runtime,
    log_dirs: &[PathBuf],
    node: NodeId,
    image: &Image,
) -> io::Result<Vec<PathBuf>> {
    let disk = runtime.disk.as_ref();
    let mut strays = Vec::new();
    for directory in log_dirs {
        let before = strays.len();
        for name in disk.list(directory)? {
            let path = directory.join(&name);
            let Some((_, index)) = parse_partition_dir_name(&name) else { continue };
            let Some(topic) = read_topic_id(disk, &path)? else { continue };
            let placed = image.partition(PartitionId { topic, index });
            if placed.is_some_and(|partition| partition.has_replica(node)) {
                continue;
            }
            let stray = directory.join(renamed_dir_name(&name, runtime.rng.uuid(), STRAY));
            disk.rename(&path, &stray)?;
            strays.push(stray);
        }
        if strays.len() > before {
            disk.sync_dir(directory)?;
        }
    }
    Ok(strays)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ids::base64_id, metadata::testing::TestMetadata};

    #[tokio::test]
    async fn only_directories_that_the_image_does_not_place_here_become_strays() {
        let mut metadata = TestMetadata::with_brokers(2, &[]);
        let known = metadata.create("known", &[&[1, 2], &[2]], &[]);
        let root = tempfile::tempdir().unwrap();
        let create = |name: &str, id: uuid::Uuid| {
            let path = root.path().join(name);
            std::fs::create_dir(&path).unwrap();
            let metadata = format!("version: 0\ntopic_id: {}\n", base64_id(id));
            std::fs::write(path.join("partition.metadata"), metadata).unwrap();
        };
        create("known-0", known.0);
        create("known-1", known.0);
        create("later-0", uuid::Uuid::from_u128(9));
        std::fs::create_dir(root.path().join("consensus")).unwrap();
        let runtime = Runtime::real();
        let log_dirs = [root.path().to_owned()];
        let strays = rename_strays(&runtime, &log_dirs, NodeId(1), &metadata.image).unwrap();
        assert_eq!(strays.len(), 2, "an unknown topic, and a partition on another node: {strays:?}");
        assert!(strays.iter().all(|path| path.join("partition.metadata").exists()));
        assert!(strays.iter().all(|path| {
            let name = path.file_name().unwrap().to_str().unwrap();
            name.ends_with(STRAY) && parse_partition_dir_name(name).is_none()
        }));
        assert!(root.path().join("known-0").exists() && root.path().join("consensus").exists());
        assert_eq!(
            rename_strays(&runtime, &log_dirs, NodeId(1), &metadata.image).unwrap(),
            Vec::<PathBuf>::new()
        );
    }

    #[tokio::test]
    async fn a_missing_metadata_directory_has_the_default_image() {
        let root = tempfile::tempdir().unwrap();
        let image = newest_image(&Runtime::real(), &root.path().join("none")).unwrap();
        assert_eq!(image, Image::default());
    }
}
