//! The volumes of a container, from `/proc/self/mountinfo`.

use std::{
    fs,
    path::{Path, PathBuf},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A named volume, a bind mount or a claim, which the next container gets too.
    Persistent,
    /// A `tmpfs` or an `emptyDir`.
    Temporary,
    /// The engine has created it for this container, usually for a `VOLUME` of the image.
    Unnamed,
    ReadOnly,
}

#[derive(Clone, Debug)]
pub(super) struct Mount {
    pub(super) point: PathBuf,
    pub(super) kind: Kind,
    /// The number of names in the path of its source.
    pub(super) depth: usize,
}

pub(super) struct Mounts(Vec<Mount>);

impl Mounts {
    pub(super) fn read(root: &Path) -> Self {
        let text = fs::read(root.join("proc/self/mountinfo")).unwrap_or_default();
        Self(String::from_utf8_lossy(&text).lines().filter_map(parse).collect())
    }

    /// The mount that contains `path`; `None` if that is the container's own file system.
    pub(super) fn of(&self, path: impl AsRef<Path>) -> Option<&Mount> {
        let above = self.0.iter().filter(|mount| path.as_ref().starts_with(&mount.point));
        // Of equal ones this is the last, which hides the others.
        above.max_by_key(|mount| mount.point.as_os_str().len()).filter(|mount| mount.point.parent().is_some())
    }
}

/// Parses `ID PARENT DEVICE SOURCE POINT OPTIONS … - TYPE …`, where SOURCE is the directory within its file system.
fn parse(line: &str) -> Option<Mount> {
    let (fields, file_system) = line.split_once(" - ")?;
    let mut fields = fields.split(' ').skip(3);
    let (source, point, options) = (fields.next()?, fields.next()?, fields.next()?);
    let kind = match () {
        () if options.split(',').any(|option| option == "ro") => Kind::ReadOnly,
        () if is_unnamed(source) => Kind::Unnamed,
        () if source == "/" && file_system.starts_with("tmpfs ") => Kind::Temporary,
        () if source.contains("/kubernetes.io~empty-dir/") => Kind::Temporary,
        () => Kind::Persistent,
    };
    Some(Mount { point: point.into(), kind, depth: Path::new(source).iter().count() })
}

/// Docker and Podman name such a volume `ID/_data`, containerd `volumes/ID`, and CRI-O `mounts/ID`. An id further up is
/// that of the volume in which a nested engine runs.
fn is_unnamed(source: &str) -> bool {
    let mut names = source.rsplit('/');
    match (names.next(), names.next()) {
        (Some("_data"), Some(id)) | (Some(id), Some("volumes" | "mounts")) => {
            id.len() == 64 && id.bytes().all(|byte| byte.is_ascii_hexdigit())
        }
        _ => false,
    }
}
