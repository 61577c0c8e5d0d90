//! Selects the log directory among the volumes: the one that has the node's data, or else one that outlives the container.

use std::{
    fs,
    io::ErrorKind,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use quorate_core::metadata::configs::{Key, keys};
use rustix::fs::{Access, access};

use super::{
    Definition, VARIABLE, below,
    mounts::{Kind, Mount, Mounts},
};
use crate::config::{endpoints::items, origin::Origin, properties, variables::KAFKA_PREFIX};

const OWN: &str = "/var/lib/quorate";
/// The default of Confluent's image. Our image declares a volume here, at [`OWN`] and at [`TMP`].
const CONFLUENT: &str = "/var/lib/kafka/data";
const TMP: &str = "/tmp";

/// The directories that can hold the data. The volume is at one of them, or above it.
const PLACES: [&str; 7] = [
    OWN,
    CONFLUENT,
    "/bitnami/kafka/data",
    "/kafka/data",
    // For a volume at /var/lib/kafka, whose `data` is hidden by an unnamed one.
    "/var/lib/kafka/quorate",
    "/tmp/kraft-combined-logs",
    "/tmp/kafka-logs",
];

/// Limits the search for Kafka's files in a volume that has other uses.
const NEIGHBOURS_MAX: usize = 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Content {
    Empty,
    /// The inode of `meta.properties` identifies a volume that is mounted twice.
    Quorate {
        node: String,
        inode: (u64, u64),
    },
    Kafka,
    Unreadable,
}

struct Place {
    dir: &'static str,
    mount: Mount,
    content: Content,
}

/// Sets `log.dirs`, or checks its value against the volumes. Returns the node id of existing data.
pub(super) fn set_log_dirs(definition: &mut Definition<'_>) -> Option<String> {
    let (root, mounts) = (definition.root, Mounts::read(definition.root));
    let place =
        |dir| Some(Place { dir, mount: mounts.of(dir)?.clone(), content: content(root, Path::new(dir)) });
    let places: Vec<Place> = PLACES.into_iter().filter_map(place).collect();
    let key: &Key = if definition.is_set(keys::LOG_DIR) && !definition.is_set(keys::LOG_DIRS) {
        keys::LOG_DIR
    } else {
        keys::LOG_DIRS
    };
    let origin = definition.origin(key);
    let dirs = match origin {
        Some(_) => check_configured(root, &definition.text(key), &places),
        None => select(definition, &places).map(str::to_owned),
    };
    let dirs =
        dirs.map_err(|problem| definition.fail(origin.clone().unwrap_or(Origin::Default), problem)).ok()?;
    definition.set_default(key, &dirs);
    let node = items(&dirs).find_map(|dir| match content(root, Path::new(dir)) {
        Content::Quorate { node, .. } => Some(node),
        _ => None,
    });
    let used: Vec<Option<&Mount>> = items(&dirs).map(|dir| mounts.of(dir)).collect();
    let is_unused = |mount: &&Mount| {
        mount.kind == Kind::Persistent
            && mount.point != Path::new(TMP)
            && !used.iter().flatten().any(|used| used.point == mount.point)
    };
    if let Some(unused) = places.iter().map(|place| &place.mount).find(is_unused) {
        let start =
            format!("the volume at {} is not used, because the data is in {dirs}", unused.point.display());
        if !used.iter().all(|mount| mount.is_some_and(|mount| mount.kind == Kind::Persistent)) {
            definition.note(format!(
                "{start}, which is lost with this container: move it, and correct log.dirs if that is set"
            ));
        } else if origin.is_none() {
            definition.note(format!("{start}: set log.dirs to the volume that outlives this container"));
        }
    }
    node
}

fn check_configured(root: &Path, dirs: &str, places: &[Place]) -> Result<String, String> {
    let contents: Vec<(&str, Content)> =
        items(dirs).map(|dir| (dir, content(root, Path::new(dir)))).collect();
    if let Some((dir, _)) = contents.iter().find(|(_, content)| *content == Content::Kafka) {
        return Err(kafka_problem(Path::new(dir)));
    }
    match with_data(places).first().filter(|_| contents.iter().all(|(_, content)| *content == Content::Empty))
    {
        Some(Place { dir, .. }) => Err(format!(
            "{dirs} is empty, and {dir} has the data of a node: set log.dirs to {dir}, or move that data. To start without it, \
             remove its volume"
        )),
        None => Ok(dirs.to_owned()),
    }
}

fn select(definition: &Definition<'_>, places: &[Place]) -> Result<&'static str, String> {
    match with_data(places).as_slice() {
        [] => {}
        [place] => return Ok(place.dir),
        [first, second, ..] => {
            return Err(format!(
                "both {} and {} have the data of a node: set {KAFKA_PREFIX}LOG_DIRS to the one that this node is to use, or \
                 remove the other volume",
                first.dir, second.dir
            ));
        }
    }
    // It may be the node's data, which another user has written.
    if let Some(place) = places.iter().find(|place| place.content == Content::Unreadable) {
        return Err(permission_problem(definition.root, place));
    }
    let is_persistent = |place: &Place| place.mount.kind == Kind::Persistent;
    // On an engine whose unnamed volumes look persistent, the one at /tmp shows the form of their sources.
    let unnamed = places.iter().find(|place| place.mount.point == Path::new(TMP) && is_persistent(place));
    let is_named = |place: &Place| {
        is_persistent(place) && unnamed.is_none_or(|tmp| tmp.mount.depth != place.mount.depth)
    };
    let has = |is_such: &dyn Fn(&str) -> bool| definition.environment.iter().any(|(name, _)| is_such(name));
    let prefers_confluent = places.iter().any(|place| place.dir == CONFLUENT && is_named(place))
        && has(&|name| name.starts_with(KAFKA_PREFIX))
        && !has(&|name| name.starts_with("QUORATE_") && name != VARIABLE);
    let rank = |place: &Place| match place.mount.point.to_str() {
        Some(TMP) => 3,
        Some(OWN) if prefers_confluent => 2,
        Some(CONFLUENT) => 1,
        _ => 0,
    };
    let is_chosen_by_user = |place: &&Place| {
        is_persistent(place)
            || (place.mount.kind == Kind::Temporary && place.mount.point == Path::new(place.dir))
    };
    let candidates =
        places.iter().filter(is_chosen_by_user).map(|place| (place, obstacle(definition.root, place)));
    let order = |(place, obstacle): &(&Place, Option<String>)| {
        (!is_persistent(place), rank(place) == 3, obstacle.is_some(), rank(place))
    };
    candidates.min_by_key(order).map_or(Ok(OWN), |(place, obstacle)| obstacle.map_or(Ok(place.dir), Err))
}

fn with_data(places: &[Place]) -> Vec<&Place> {
    let mut found: Vec<&Place> = Vec::new();
    for place in places.iter().filter(|place| matches!(place.content, Content::Quorate { .. })) {
        if found.iter().all(|other| other.content != place.content) {
            found.push(place);
        }
    }
    found
}

fn content(root: &Path, dir: &Path) -> Content {
    let file = below(root, dir).join("meta.properties");
    let (bytes, metadata) = match fs::read(&file).and_then(|bytes| Ok((bytes, file.metadata()?))) {
        Ok(found) => found,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => return Content::Unreadable,
        Err(_) => return Content::Empty,
    };
    let lines = properties::read(&properties::decode(&bytes)).unwrap_or_default();
    let value = |key: &str| lines.iter().find(|line| line.key == key).map(|line| line.value.clone());
    // The node reports a damaged file when it opens the directory.
    if value("version").is_some() && !lines.iter().any(|line| line.key.starts_with("quorate.")) {
        return Content::Kafka;
    }
    let node = value(keys::NODE_ID.name).unwrap_or_else(|| "1".to_owned());
    Content::Quorate { node, inode: (metadata.dev(), metadata.ino()) }
}

/// The reason why a new node cannot start in a place.
fn obstacle(root: &Path, place: &Place) -> Option<String> {
    let dir = Path::new(place.dir);
    // The image of wurstmeister writes to /kafka/kafka-logs-HOST.
    let parent = dir.parent().filter(|parent| parent.starts_with(&place.mount.point));
    let neighbours = parent.into_iter().flat_map(|parent| {
        let entries = fs::read_dir(below(root, parent)).into_iter().flatten().flatten();
        entries.take(NEIGHBOURS_MAX).map(move |entry| parent.join(entry.file_name()))
    });
    let mut near = [dir].into_iter().chain(parent).map(Path::to_owned).chain(neighbours);
    match near.find(|dir| content(root, dir) == Content::Kafka) {
        Some(dir) => Some(kafka_problem(&dir)),
        None => access(nearest_existing(root, place), Access::WRITE_OK)
            .err()
            .map(|_| permission_problem(root, place)),
    }
}

fn nearest_existing(root: &Path, place: &Place) -> PathBuf {
    let mut dirs = Path::new(place.dir).ancestors().map(|dir| below(root, dir));
    dirs.find(|dir| dir.exists()).unwrap_or_default()
}

fn kafka_problem(dir: &Path) -> String {
    format!(
        "{} has the files of Apache Kafka, which Quorate does not open and has not changed: give this node an empty volume. To \
         keep the records, run Kafka on the old one, and copy them with 'quorate mirror' (docs/migrating-from-kafka.md)",
        dir.display()
    )
}

fn permission_problem(root: &Path, place: &Place) -> String {
    let user = rustix::process::geteuid().as_raw();
    let owner = nearest_existing(root, place).metadata().map_or(0, |metadata| metadata.uid());
    format!(
        "the volume at {} belongs to uid {owner}, and uid {user} cannot keep the data in it: run 'chown -R {user}' on its \
         directory, or run the container with --user {owner}",
        place.mount.point.display()
    )
}
