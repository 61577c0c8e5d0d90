//! Closes the files that hold the metadata, and with it the hashes of passwords, to other users of the machine. The metadata
//! directory itself keeps its mode, because it is usually a log directory too.

use std::{io, path::Path};

use super::image_file;
use crate::{broker::storage::identity::log_dirs::CONSENSUS_DIR, runtime::Disk};

/// Restricts the existing image files and the directory of the backends. A failure does not stop the node: a mounted volume
/// may belong to another user, or have no modes.
pub(crate) fn restrict(disk: &dyn Disk, metadata_dir: &Path) {
    let images = image_file::names(disk, metadata_dir).unwrap_or_default();
    for name in images.iter().map(String::as_str).chain([image_file::TEMPORARY, CONSENSUS_DIR]) {
        let path = metadata_dir.join(name);
        if let Err(error) = disk.make_private(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            let path = path.display();
            tracing::warn!(%path, %error, "other users can read the metadata with its password hashes: run 'chmod go=' on the path");
        }
    }
}
