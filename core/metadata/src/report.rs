//! A node's report of its place in the generations of the metadata log, for other nodes and for the operator.
//!
//! Nodes of different releases exchange it, so the numbers of the fields are never reused.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::{Enumeration, Message};
use quorate_consensus::ids::NodeId;

use super::{Image, generation::Generation, switch::Switch};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeReport {
    pub node: i32,
    /// The cluster id; empty if the node has none yet.
    pub cluster: Vec<u8>,
    /// The number of the generation that the node is in.
    pub number: u64,
    /// The record of that generation, if it has one.
    pub generation: Option<Generation>,
    pub stage: Stage,
    /// The reason why the stage is not [`Stage::Running`], or a fault of the generation that needs the operator.
    pub problem: Option<String>,
    /// The generation of the node's image, which is an earlier one until the adoption; 0 without an image.
    pub image_generation: u64,
    /// The index of the image.
    pub index: u64,
    /// The epoch of the image.
    pub epoch: u64,
    /// The active controller, if the node has one now.
    pub controller: Option<i32>,
    /// The time since the backend's last contact with a quorum.
    pub quorum_contact_ms: Option<u64>,
    /// The node has the role of a controller.
    pub is_controller: bool,
    /// The name of the backend that the node runs.
    pub backend: String,
    pub target: Option<TargetReport>,
    /// The latest switch in the image.
    pub switch: Option<Switch>,
    /// From the active controller: the reasons why the switch is not prepared yet.
    pub waiting_for: Vec<String>,
    /// The current voters with their controller listeners, as far as the backend reports them.
    pub voters: BTreeMap<i32, String>,
}

/// The state of a node in its generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Stage {
    /// The node has just started, and requests the generations of the controllers.
    Discovering = 0,
    /// The node was started with `--recovery`, and has found no active controller.
    Recovery = 1,
    /// The node has not read the first image of the log yet.
    Adopting = 2,
    Running = 3,
}

/// The backend that a controller runs beside the current one while a switch prepares.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TargetReport {
    /// The number of the target's generation.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// Empty until the target has a log.
    #[prost(bytes = "vec", tag = "2")]
    pub log_id: Vec<u8>,
    /// The node has read the rehearsal, its disk accepts writes, and the target has a leader.
    #[prost(bool, tag = "3")]
    pub is_ready: bool,
    #[prost(bool, tag = "4")]
    pub is_leader: bool,
    /// The time since the target's last contact with a quorum.
    #[prost(uint64, optional, tag = "5")]
    pub quorum_contact_ms: Option<u64>,
    /// The reason why the node is not ready yet.
    #[prost(string, optional, tag = "6")]
    pub waiting_for: Option<String>,
    /// A problem that waiting does not solve: it cancels the switch.
    #[prost(string, optional, tag = "7")]
    pub failure: Option<String>,
    /// The id of the target's generation.
    #[prost(bytes = "vec", tag = "8")]
    pub id: Vec<u8>,
}

/// The data that a node lacks, although its image suggests otherwise: an emptied node reads the image from the others.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Holdings {
    /// The node has no votes and entries of its generation, because it has lost them or its backend keeps none there.
    #[prost(bool, tag = "18")]
    pub lacks_votes: bool,
    /// The node is a broker that has none of its registered log directories.
    #[prost(bool, tag = "19")]
    pub lacks_records: bool,
}

/// The response of a node to a recovery: the fields of both parts in one message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Description {
    pub report: NodeReport,
    pub holdings: Holdings,
}

impl Holdings {
    #[must_use]
    pub fn new(lacks_votes: bool, lacks_records: bool) -> Self {
        Self { lacks_votes, lacks_records }
    }
}

impl Description {
    #[must_use]
    pub fn new(report: NodeReport, holdings: Holdings) -> Self {
        Self { report, holdings }
    }

    /// Returns the report as a [recovery](super::recovery) counts it: a node without votes is no part of a majority, and one
    /// without records is empty.
    #[must_use]
    pub fn as_survivor(&self) -> NodeReport {
        let mut report = self.report.clone();
        if self.holdings.lacks_votes {
            report.stage = Stage::Recovery;
        }
        if self.holdings.lacks_records {
            report.cluster.clear();
        }
        report
    }

    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        [&*self.report.to_bytes(), &self.holdings.encode_to_vec()].concat().into()
    }

    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Some(Self { report: NodeReport::from_bytes(bytes)?, holdings: Holdings::decode(bytes).ok()? })
    }
}

impl NodeReport {
    /// Returns the part of a report that follows from the node's image.
    #[must_use]
    pub fn of(node: NodeId, image: &Image) -> Self {
        let number = image.bootstrap.map_or(0, |bootstrap| bootstrap.generation);
        Self {
            node: node.0,
            cluster: image
                .bootstrap
                .map(|bootstrap| bootstrap.cluster.as_bytes().to_vec())
                .unwrap_or_default(),
            number,
            generation: image.generation.as_deref().cloned(),
            image_generation: number,
            index: image.index.0,
            epoch: image.epoch.0,
            switch: image.switch.as_deref().cloned(),
            ..Self::default()
        }
    }

    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let record = ReportRecord {
            node: self.node,
            cluster: self.cluster.clone(),
            number: self.number,
            generation: self.generation.as_ref().map(Generation::encode),
            stage: self.stage.into(),
            problem: self.problem.clone(),
            image_generation: self.image_generation,
            index: self.index,
            epoch: self.epoch,
            controller: self.controller,
            quorum_contact_ms: self.quorum_contact_ms,
            is_controller: self.is_controller,
            backend: self.backend.clone(),
            target: self.target.clone(),
            switch: self.switch.as_ref().map(Switch::encode),
            waiting_for: self.waiting_for.clone(),
            voters: self.voters.clone(),
        };
        record.encode_to_vec().into()
    }

    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let record = ReportRecord::decode(bytes).ok()?;
        Some(Self {
            node: record.node,
            cluster: record.cluster,
            number: record.number,
            generation: record.generation.as_deref().map(Generation::decode).transpose().ok()?,
            stage: record.stage.try_into().unwrap_or_default(),
            problem: record.problem,
            image_generation: record.image_generation,
            index: record.index,
            epoch: record.epoch,
            controller: record.controller,
            quorum_contact_ms: record.quorum_contact_ms,
            is_controller: record.is_controller,
            backend: record.backend,
            target: record.target,
            switch: record.switch.as_deref().map(Switch::decode).transpose().ok()?,
            waiting_for: record.waiting_for,
            voters: record.voters,
        })
    }
}

/// The numbers 18 and 19 are those of [`Holdings`].
#[derive(Clone, PartialEq, Message)]
struct ReportRecord {
    #[prost(int32, tag = "1")]
    node: i32,
    #[prost(bytes = "vec", tag = "2")]
    cluster: Vec<u8>,
    #[prost(uint64, tag = "3")]
    number: u64,
    #[prost(bytes = "vec", optional, tag = "4")]
    generation: Option<Vec<u8>>,
    #[prost(enumeration = "Stage", tag = "5")]
    stage: i32,
    #[prost(string, optional, tag = "6")]
    problem: Option<String>,
    #[prost(uint64, tag = "7")]
    image_generation: u64,
    #[prost(uint64, tag = "8")]
    index: u64,
    #[prost(uint64, tag = "9")]
    epoch: u64,
    #[prost(int32, optional, tag = "10")]
    controller: Option<i32>,
    #[prost(uint64, optional, tag = "11")]
    quorum_contact_ms: Option<u64>,
    #[prost(bool, tag = "12")]
    is_controller: bool,
    #[prost(string, tag = "13")]
    backend: String,
    #[prost(message, optional, tag = "14")]
    target: Option<TargetReport>,
    #[prost(bytes = "vec", optional, tag = "15")]
    switch: Option<Vec<u8>>,
    #[prost(string, repeated, tag = "16")]
    waiting_for: Vec<String>,
    #[prost(btree_map = "int32, string", tag = "17")]
    voters: BTreeMap<i32, String>,
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

    use super::*;

    #[test]
    fn a_report_survives_its_encoding_and_no_changed_byte_panics() {
        let target = Generation { number: 3, backend: "etcd".to_owned(), ..Generation::default() };
        let report = NodeReport {
            node: 1,
            cluster: vec![2; 16],
            number: 3,
            generation: Some(target.clone()),
            stage: Stage::Adopting,
            problem: Some("the disk is full".to_owned()),
            image_generation: 4,
            index: 5,
            epoch: 6,
            controller: Some(0),
            quorum_contact_ms: Some(0),
            is_controller: true,
            backend: "raftrs".to_owned(),
            target: Some(TargetReport { number: 7, ..TargetReport::default() }),
            switch: Some(Switch { target, ..Switch::default() }),
            waiting_for: vec!["node 2".to_owned()],
            voters: [(0, "h:1".to_owned())].into(),
        };
        let described = Description::new(report.clone(), Holdings::new(false, true));
        let (bytes, rng) = (described.to_bytes(), Rng::seeded(1));
        assert_eq!(Description::from_bytes(&bytes), Some(described));
        assert_eq!(NodeReport::from_bytes(&bytes), Some(report));
        for _ in 0..5000 {
            let ([at, value, ..], mut changed) = (rng.uuid().into_bytes(), bytes.to_vec());
            changed[usize::from(at) % bytes.len()] = value;
            let Some(decoded) = NodeReport::from_bytes(&changed) else { continue };
            assert_eq!(NodeReport::from_bytes(&decoded.to_bytes()), Some(decoded));
        }
    }
}
