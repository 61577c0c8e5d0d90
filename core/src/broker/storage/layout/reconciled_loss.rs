//! The file `reconciled-loss-checkpoint`: the last loss of metadata after which the partition directories were compared with
//! the image. Until then, a directory that the image does not place on this node may belong to lost entries, and is kept.

use std::{io, path::Path};

use crate::{
    metadata::Image,
    runtime::{Disk, read_file, replace_file},
};

const NAME: &str = "reconciled-loss-checkpoint";
/// A version and two numbers.
const FILE_BYTES_MAX: u64 = 64;

/// Returns whether a log directory may have partitions that are missing in `image` because of a loss.
pub(crate) fn is_pending(disk: &dyn Disk, dir: &Path, image: &Image) -> bool {
    content(image).is_some_and(|content| {
        !read_file(disk, &dir.join(NAME), FILE_BYTES_MAX).is_ok_and(|stored| stored == content.as_bytes())
    })
}

/// Records that a log directory has only partitions of `image`.
///
/// # Errors
/// IO errors.
pub(crate) fn store(disk: &dyn Disk, dir: &Path, image: &Image) -> io::Result<()> {
    let content = content(image).filter(|_| is_pending(disk, dir, image));
    content.map_or(Ok(()), |content| replace_file(disk, &dir.join(NAME), content.as_bytes()))
}

fn content(image: &Image) -> Option<String> {
    let loss = image.generation.as_ref()?.loss.as_ref()?;
    Some(format!("0\n{} {}\n", loss.number, loss.origin))
}
