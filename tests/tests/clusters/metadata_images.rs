//! The metadata images that a node writes some time after it has applied their entries.

use std::{path::PathBuf, time::Duration};

use quorate_tests::cluster::{Cluster, http_get, wait_for};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The committed index that a node reports.
pub(crate) fn committed_index(cluster: &mut Cluster, id: u32) -> u64 {
    let (_, page) = http_get(cluster.node(id).http_port(), "/metrics").unwrap();
    let line = page.lines().find_map(|line| line.strip_prefix("quorate_consensus_committed_index "));
    line.unwrap().parse().unwrap()
}

/// The files of metadata images on a node, the oldest first.
pub(crate) fn image_files(cluster: &mut Cluster, id: u32) -> Vec<PathBuf> {
    let names = std::fs::read_dir(cluster.node(id).data()).unwrap();
    let mut paths: Vec<PathBuf> = names.map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.file_name().unwrap().to_string_lossy().starts_with("image-"));
    paths.sort();
    paths
}

/// Waits until a node has written a metadata image with this index.
pub(crate) fn wait_for_image(cluster: &mut Cluster, id: u32, entry: u64) {
    let name = format!("image-{entry:020}");
    wait_for("a newer image", TIMEOUT, || {
        let newest = image_files(cluster, id).pop()?;
        (newest.file_name()?.to_str()? >= name.as_str()).then_some(())
    });
}
