//! `quorate consensus backup`.

use std::path::Path;

use crate::{
    backup::{self, cluster_id},
    cluster::ClusterClient,
    terminal::plural::plural,
};

pub(super) async fn run(path: &Path, mut cluster: ClusterClient) -> Result<(), String> {
    let name = path.display();
    // A rename would replace the device or the link itself.
    if path.symlink_metadata().is_ok_and(|existing| !existing.is_file()) {
        return Err(format!("cannot write {name}: it is not a regular file"));
    }
    let file = cluster.retry(backup::take).await?;
    file.store(&cluster.runtime, path).map_err(|error| format!("cannot write {name}: {error}"))?;
    let image = &file.backup.image;
    outputln!(
        "wrote {name}: cluster {}, generation {}, index {}, {}, {}, {} bytes",
        cluster_id(&file.backup),
        image.bootstrap.map_or(0, |bootstrap| bootstrap.generation),
        image.index,
        plural(image.topics.len(), "topic"),
        plural(image.topics.values().map(|topic| topic.partitions.len()).sum::<usize>(), "partition"),
        file.content.len()
    );
    outputln!("The file contains credentials: keep it private.");
    Ok(())
}
