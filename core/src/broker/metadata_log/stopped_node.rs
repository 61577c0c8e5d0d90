//! Access to the directories of a stopped node: reads its metadata image, and moves it into the generation that follows a
//! loss. No step deletes records or the old log.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    image_file,
    prepared::{self, Prepared},
    succession,
};
use crate::{
    broker::storage::{
        identity::generation_file, layout::partition_dirs::STRAY, meta_properties::MetaProperties,
    },
    ids::{NodeId, PartitionId},
    log::{parse_partition_dir_name, read_topic_id, renamed_dir_name},
    metadata::{Image, generation::Generation, image::BootstrapMetadata, snapshot},
    runtime::{Runtime, create_dir_durably},
};

/// The generation that a stopped node enters.
#[derive(Clone, Copy)]
pub enum NextGeneration<'a> {
    /// It is prepared: its log will adopt the image, which this node provides, unless the node abandons it at its start.
    Begin(&'a Generation, &'a Arc<Image>),
    /// It runs on other nodes, from which this one reads the metadata.
    Join(&'a Generation),
    /// An earlier release has written its log with the first image, and it has no record.
    Restored(BootstrapMetadata),
}

/// Moves a stopped node into a generation. The change of one file is the decision: an interrupted call leaves the node in
/// one state or the other, and can be repeated.
///
/// # Errors
/// IO errors.
pub async fn enter_generation(
    runtime: &Runtime,
    metadata_dir: &Path,
    dirs: &mut [MetaProperties],
    next: NextGeneration<'_>,
) -> io::Result<()> {
    let disk = runtime.disk.as_ref();
    create_dir_durably(disk, metadata_dir)?;
    match next {
        NextGeneration::Begin(generation, origin) => prepare(runtime, metadata_dir, generation, origin),
        NextGeneration::Join(generation) => {
            set_images_aside(runtime, metadata_dir)?;
            // A prepared generation may have a higher rank than this one.
            succession::remove_prepared(disk, metadata_dir)?;
            generation_file::store(disk, metadata_dir, generation)?;
            succession::remove_all(disk, metadata_dir)?;
            dirs.iter_mut()
                .try_for_each(|dir| dir.enter(disk, generation.cluster, generation.number, &generation.kind))
        }
        NextGeneration::Restored(bootstrap) => enter_without_record(runtime, metadata_dir, dirs, bootstrap),
    }
}

fn prepare(runtime: &Runtime, dir: &Path, generation: &Generation, origin: &Arc<Image>) -> io::Result<()> {
    let (disk, own) = (runtime.disk.as_ref(), newest_image(runtime, dir)?);
    if own.index > origin.index {
        // The images of the new generation replace the file.
        let copy = image_file::path(dir, &own).with_added_extension("replaced");
        prepared::replace_private_file(disk, &copy, &snapshot::encode(Arc::new(own)))?;
    }
    Prepared {
        record: Arc::new(generation.clone()),
        origin: Some(origin.clone()),
        created_ms: runtime.clock.wall_ms(),
    }
    .store(disk, dir)?;
    for name in [generation_file::NAME, succession::SUPERSEDED].map(str::to_owned) {
        let loaded = generation_file::load_from(disk, &dir.join(&name));
        if loaded.is_err_and(|error| error.kind() == io::ErrorKind::InvalidData) {
            set_aside(runtime, dir, [&name].into_iter())?;
        }
    }
    Ok(())
}

fn enter_without_record(
    runtime: &Runtime,
    metadata_dir: &Path,
    dirs: &mut [MetaProperties],
    bootstrap: BootstrapMetadata,
) -> io::Result<()> {
    let disk = runtime.disk.as_ref();
    // A start would return to the generation in the image.
    if newest_image(runtime, metadata_dir)?.generation.is_some() {
        set_images_aside(runtime, metadata_dir)?;
    }
    dirs.iter_mut().try_for_each(|dir| dir.join(disk, bootstrap.cluster, bootstrap.generation))?;
    set_aside(
        runtime,
        metadata_dir,
        disk.list(metadata_dir)?.iter().filter(|name| *name == generation_file::NAME),
    )
}

/// Renames all images, so that the node reads its metadata from the log.
pub(super) fn set_images_aside(runtime: &Runtime, dir: &Path) -> io::Result<()> {
    set_aside(runtime, dir, image_file::names(runtime.disk.as_ref(), dir)?.iter())
}

fn set_aside<'a>(runtime: &Runtime, dir: &Path, names: impl Iterator<Item = &'a String>) -> io::Result<()> {
    for name in names {
        let renamed = format!("{name}.{}.replaced", runtime.rng.uuid().simple());
        runtime.disk.rename(&dir.join(name), &dir.join(renamed))?;
    }
    runtime.disk.sync_dir(dir)
}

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
        for name in unknown_replicas(runtime, directory, node, image)? {
            let stray = directory.join(renamed_dir_name(&name, runtime.rng.uuid(), STRAY));
            disk.rename(&directory.join(name), &stray)?;
            strays.push(stray);
        }
        disk.sync_dir(directory)?;
    }
    Ok(strays)
}

/// Returns the names of the partition directories in a log directory that `image` does not place on this node.
///
/// # Errors
/// IO errors.
pub fn unknown_replicas(
    runtime: &Runtime,
    log_dir: &Path,
    node: NodeId,
    image: &Image,
) -> io::Result<Vec<String>> {
    let disk = runtime.disk.as_ref();
    let mut unknown = Vec::new();
    for name in disk.list(log_dir)? {
        let Some((_, index)) = parse_partition_dir_name(&name) else { continue };
        let Some(topic) = read_topic_id(disk, &log_dir.join(&name))? else { continue };
        if !image.partition(PartitionId { topic, index }).is_some_and(|partition| partition.has_replica(node))
        {
            unknown.push(name);
        }
    }
    unknown.sort_unstable();
    Ok(unknown)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ids::base64_id,
        metadata::{
            recovery::{NewLog, plan_restore},
            testing::TestMetadata,
        },
    };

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

    #[tokio::test]
    async fn a_prepared_backup_replaces_no_image_before_the_node_joins_a_generation() {
        let (runtime, root) = (Runtime::real(), tempfile::tempdir().unwrap());
        let mut metadata = TestMetadata::with_brokers(1, &[]);
        let backup = metadata.image.clone();
        metadata.create("later", &[&[1]], &[]);
        image_file::store(&runtime, root.path(), &metadata.image).await.unwrap();
        let log = NewLog { backend: "raftrs".into(), kind: "raftrs".into(), ..NewLog::default() };
        let generation = plan_restore(&backup, log, [].into(), Some(2)).unwrap();
        for _ in 0..2 {
            let next = NextGeneration::Begin(&generation, &backup);
            enter_generation(&runtime, root.path(), &mut [], next).await.unwrap();
            assert_eq!(newest_image(&runtime, root.path()).unwrap(), *metadata.image);
            assert_eq!(
                Prepared::load(&*runtime.disk, root.path()).unwrap().unwrap().origin,
                Some(backup.clone())
            );
            assert_eq!(generation_file::load(&*runtime.disk, root.path()).unwrap(), None);
        }
        enter_generation(&runtime, root.path(), &mut [], NextGeneration::Join(&generation)).await.unwrap();
        assert_eq!(newest_image(&runtime, root.path()).unwrap(), Image::default());
        assert!(Prepared::load(&*runtime.disk, root.path()).unwrap().is_none());
        assert_eq!(generation_file::load(&*runtime.disk, root.path()).unwrap(), Some(generation));
    }
}
