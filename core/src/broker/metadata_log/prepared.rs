//! A generation that a recovery or a restore has prepared, and the rules by which it starts.
//!
//! A prepared generation replaces nothing: the node keeps its record, its image and its old log, and only does not run that log.
//! It starts the new backend once no other node objects, and the adoption of the first image is the step into the generation.
//! Until then the node can abandon it.
//!
//! Each node reports its prepared generation before it requests the reports of the others. So of two rivals that can reach each
//! other, at least one finds the other, and neither starts before the one with the lower priority is abandoned.

use std::{io, io::IoSlice, path::Path, sync::Arc};

use uuid::Uuid;

use super::{record, registry::Registered};
use crate::{
    metadata::{
        Image, backup,
        generation::Generation,
        recovery::{self, RecoveryError},
        report::{Description, NodeReport, Stage},
        snapshot,
    },
    runtime::{Disk, read_file},
};

/// The file in the metadata directory: a CRC-32C, the time of creation in 8 bytes, the length of the record in 4 bytes, the record, and the origin if the node
/// has it.
pub(super) const NAME: &str = "quorate.generation.prepared";

#[derive(Clone)]
pub(crate) struct Prepared {
    pub(super) record: Arc<Generation>,
    /// `None` on a voter that has found the generation on another node.
    pub(super) origin: Option<Arc<Image>>,
    /// The time at which this node has got it, in ms since the Unix epoch.
    pub(super) created_ms: i64,
}

impl Prepared {
    /// Reads the file; `None` if it does not exist. A damaged file is [`io::ErrorKind::InvalidData`].
    pub(super) fn load(disk: &dyn Disk, metadata_dir: &Path) -> io::Result<Option<Self>> {
        let path = metadata_dir.join(NAME);
        let bytes = match read_file(disk, &path, 2 * backup::FILE_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read?,
        };
        Self::decode(&bytes).map(Some).ok_or_else(|| {
            let message = format!("{} is damaged: remove it, and repeat the recovery", path.display());
            io::Error::new(io::ErrorKind::InvalidData, message)
        })
    }

    /// Replaces the file atomically and durably.
    pub(super) fn store(&self, disk: &dyn Disk, metadata_dir: &Path) -> io::Result<()> {
        replace_private_file(disk, &metadata_dir.join(NAME), &self.encode())
    }

    fn encode(&self) -> Vec<u8> {
        let (record, origin) = (self.record.encode(), self.origin.clone().map(snapshot::encode));
        let length = u32::try_from(record.len()).unwrap_or(u32::MAX).to_be_bytes();
        let body = [self.created_ms.to_be_bytes().as_slice(), &length, &record, &origin.unwrap_or_default()]
            .concat();
        [crc_fast::crc32_iscsi(&body).to_be_bytes().as_slice(), &body].concat()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (crc, body) = bytes.split_first_chunk()?;
        let (created, rest) =
            body.split_first_chunk().filter(|_| *crc == crc_fast::crc32_iscsi(body).to_be_bytes())?;
        let (length, rest) = rest.split_first_chunk()?;
        let (record, origin) = rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
        let origin = if origin.is_empty() { None } else { Some(Arc::new(snapshot::decode(origin).ok()?)) };
        Some(Self {
            record: Arc::new(Generation::decode(record).ok()?),
            origin,
            created_ms: i64::from_be_bytes(*created),
        })
    }
}

/// As [`replace_file`](crate::runtime::replace_file), for an image: it has the hashes of passwords.
pub(super) fn replace_private_file(disk: &dyn Disk, path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = path.with_added_extension("tmp");
    if disk.exists(&temporary)? {
        disk.remove_file(&temporary)?;
    }
    let file = disk.create_private(&temporary)?;
    file.write_at(&mut [IoSlice::new(content)], 0)?;
    file.sync_now()?;
    disk.rename(&temporary, path)?;
    path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))
}

/// The decision about a prepared generation, with its reason.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Start,
    Wait(String),
    Abandon(String),
}

/// Decides from the state of the other controllers, and from the registry if the generation's backend has one.
pub(super) fn judge(own: &Generation, nodes: &[Description], registered: Option<&Registered>) -> Verdict {
    let is_own = |record: &Generation| record::descends(record, own);
    if has_begun(own, nodes, registered) {
        return Verdict::Start;
    }
    if registered.is_some_and(|registered| !registered.prepared.as_ref().is_some_and(is_own)) {
        return Verdict::Abandon(format!(
            "{} holds the result of a later run of the command, or none",
            own.backend
        ));
    }
    let others = nodes.iter().filter(|Description { report, .. }| match &report.generation {
        Some(record) => record.cluster == own.cluster && !is_own(record),
        None => report.cluster == own.cluster.as_bytes(),
    });
    let objections = others.clone().filter_map(|node| objection(own, &node.report, registered.is_some()));
    let (abandon, wait): (Vec<_>, Vec<_>) = objections.partition(|one| matches!(one, Verdict::Abandon(_)));
    abandon.into_iter().chain(majority(own, others)).chain(wait).next().unwrap_or(Verdict::Start)
}

/// Whether the generation has served on another node, or is claimed in the registry.
pub(super) fn has_begun(own: &Generation, nodes: &[Description], registered: Option<&Registered>) -> bool {
    let served =
        nodes.iter().filter_map(|node| node.report.generation.as_ref()).filter(|one| record::has_served(one));
    let claimed = registered.and_then(|registered| registered.started.as_ref());
    served.chain(claimed).any(|record| record::descends(record, own))
}

/// Orders rivals. One that was planned with knowledge of the other has the higher rank.
pub(super) fn priority(record: &Generation) -> ((u64, u64), u64, Uuid) {
    (record.rank(), record.origin.map_or(0, |origin| origin.index.0), record.id)
}

/// `is_registered`: the registry decides between the generations on the backend of `own`.
fn objection(own: &Generation, report: &NodeReport, is_registered: bool) -> Option<Verdict> {
    let NodeReport { node, number, index, .. } = report;
    let (_, origin, _) = priority(own);
    let rival = report.generation.as_ref().filter(|record| !record::has_served(record));
    let reason = if let Some(controller) = report.controller {
        let reason = format!("generation {number} is running, with the active controller {controller}");
        // Another node may not have detected its failure yet.
        if controller != *node {
            return Some(Verdict::Wait(reason));
        }
        reason
    } else if let Some(rival) = rival {
        let reason = format!("node {node} has prepared another generation {number}");
        let is_decided_by_registry = is_registered && rival.backend == own.backend;
        if is_decided_by_registry || priority(rival) < priority(own) {
            return Some(Verdict::Wait(reason));
        }
        reason
    } else if recovery::losses(report) >= own.losses {
        format!("node {node} has run generation {number} of another recovery or restore")
    } else if !is_restore(own) && *index > origin {
        format!("node {node} has newer metadata, up to index {index}")
    } else {
        return (report.stage == Stage::Discovering)
            .then(|| Verdict::Wait(format!("node {node} is starting")));
    };
    Some(Verdict::Abandon(reason))
}

/// A restore replaces a log that may be intact, and a recovery does not.
fn majority<'a>(own: &Generation, others: impl Iterator<Item = &'a Description>) -> Option<Verdict> {
    let settled = others.filter(|node| node.report.generation.as_ref().is_none_or(record::has_served));
    let reports: Vec<NodeReport> = settled.map(Description::as_survivor).collect();
    match recovery::check_no_majority(&reports) {
        Err(RecoveryError::MajorityRemains(voters)) if !is_restore(own) => {
            Some(Verdict::Abandon(format!("the voters {voters:?} have the old log, and are a majority")))
        }
        _ => None,
    }
}

fn is_restore(record: &Generation) -> bool {
    record.loss.as_ref().is_some_and(|loss| loss.is_from_backup)
}

#[cfg(test)]
#[path = "prepared_test.rs"]
mod tests;
