//! Reads and repairs the directories of a node that is not running.

use std::sync::Arc;

use quorate_core::{
    broker::{config::BrokerConfig, metadata_log::stopped_node, storage::log_dirs},
    metadata::{
        restore,
        snapshot::{self, Chunks, Reader},
    },
    runtime::Runtime,
};

/// Checks a node that had one partition, and moves it to the next generation.
pub(crate) fn check(runtime: &Runtime, config: &BrokerConfig) {
    let (_locks, mut dirs) = crate::node::open_dirs(runtime, config).unwrap();
    let image = Arc::new(stopped_node::newest_image(runtime, &config.metadata_dir).unwrap());
    let bootstrap = image.bootstrap.unwrap();
    assert_eq!((&dirs[0].dir, dirs[0].cluster), (&config.log_dirs[0], Some(bootstrap.cluster)));
    let replicas = log_dirs::replicas(runtime, &config.log_dirs).unwrap();
    assert_eq!(replicas.len(), 1);
    assert!(image.dependent_on(config.node).map(|(partition, _)| partition).eq(replicas));

    assert!(log_dirs::lacks_votes(runtime, &config.metadata_dir).is_ok());
    let directories = (config.log_dirs.as_slice(), config.metadata_dir.as_path());
    let kept = log_dirs::accept_loss(runtime, directories, config.node, &config.backend).unwrap();
    assert_eq!(kept[0].directory, dirs[0].directory);

    let generation = bootstrap.generation + 1;
    let restored = Arc::new(restore::restored_image(&image, generation, Default::default()).unwrap());
    let mut reader = Reader::new();
    Chunks::of(restored.clone()).for_each(|chunk| reader.push(&chunk).unwrap());
    let read = Arc::new(reader.finish().unwrap());
    assert_eq!(
        (snapshot::meta(&read), read.log_id, read.chain),
        (snapshot::meta(&restored), restored.log_id, restored.chain)
    );
    assert!(stopped_node::rename_strays(runtime, &config.log_dirs, config.node, &read).unwrap().is_empty());
    dirs[0].join(runtime.disk.as_ref(), bootstrap.cluster, generation).unwrap();
}
