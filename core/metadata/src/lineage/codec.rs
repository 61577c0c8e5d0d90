//! Encodes generations and switches as protobuf. Field numbers are persisted: they are explicit and never reused.

use std::collections::BTreeMap;

use prost::Message;
use quorate_consensus::{
    Chain, LogId,
    ids::{Epoch, LogIndex, NodeId},
};
use uuid::Uuid;

use super::{
    generation::{Base, Generation, InvalidGeneration, Loss, Origin, is_backend_name},
    switch::Switch,
};

impl Generation {
    /// Encodes the record, without a checksum.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        GenerationRecord::from(self).encode_to_vec()
    }

    /// Decodes [`Generation::encode`].
    ///
    /// # Errors
    /// [`InvalidGeneration`].
    pub fn decode(bytes: &[u8]) -> Result<Self, InvalidGeneration> {
        GenerationRecord::decode(bytes).ok().and_then(GenerationRecord::generation).ok_or(InvalidGeneration)
    }
}

impl Switch {
    /// Encodes the state, without a checksum.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let record = SwitchRecord {
            target: Some((&self.target).into()),
            source_number: self.source_number,
            source_backend: self.source_backend.clone(),
            mode: self.mode.into(),
            step: self.step.into(),
            timeout_ms: self.timeout_ms,
            reason: self.reason.clone(),
            abandoned: self.abandoned.iter().map(|node| node.0).collect(),
        };
        record.encode_to_vec()
    }

    /// Decodes [`Switch::encode`].
    ///
    /// # Errors
    /// [`InvalidGeneration`].
    pub fn decode(bytes: &[u8]) -> Result<Self, InvalidGeneration> {
        SwitchRecord::decode(bytes).ok().and_then(SwitchRecord::switch).ok_or(InvalidGeneration)
    }
}

#[derive(Clone, PartialEq, Message)]
struct GenerationRecord {
    #[prost(bytes = "vec", tag = "1")]
    cluster: Vec<u8>,
    #[prost(uint64, tag = "2")]
    number: u64,
    #[prost(bytes = "vec", tag = "3")]
    id: Vec<u8>,
    #[prost(string, tag = "4")]
    backend: String,
    #[prost(string, tag = "5")]
    kind: String,
    #[prost(btree_map = "int32, string", tag = "6")]
    voters: BTreeMap<i32, String>,
    #[prost(bytes = "vec", optional, tag = "7")]
    log_id: Option<Vec<u8>>,
    #[prost(message, optional, tag = "8")]
    origin: Option<OriginRecord>,
    #[prost(uint64, tag = "9")]
    base_index: u64,
    #[prost(uint64, tag = "10")]
    base_epoch: u64,
    #[prost(uint64, tag = "11")]
    losses: u64,
    #[prost(message, optional, tag = "12")]
    loss: Option<LossRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct OriginRecord {
    #[prost(bytes = "vec", tag = "1")]
    log_id: Vec<u8>,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint64, tag = "3")]
    epoch: u64,
    #[prost(bytes = "vec", tag = "4")]
    chain: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct LossRecord {
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(uint64, tag = "2")]
    origin: u64,
    #[prost(int32, repeated, tag = "3")]
    survivors: Vec<i32>,
    #[prost(int32, repeated, tag = "4")]
    absent: Vec<i32>,
    #[prost(bool, tag = "5")]
    is_from_backup: bool,
}

#[derive(Clone, PartialEq, Message)]
struct SwitchRecord {
    #[prost(message, optional, tag = "1")]
    target: Option<GenerationRecord>,
    #[prost(uint64, tag = "2")]
    source_number: u64,
    #[prost(string, tag = "3")]
    source_backend: String,
    #[prost(int32, tag = "4")]
    mode: i32,
    #[prost(int32, tag = "5")]
    step: i32,
    #[prost(uint32, tag = "6")]
    timeout_ms: u32,
    #[prost(string, tag = "7")]
    reason: String,
    #[prost(int32, repeated, tag = "8")]
    abandoned: Vec<i32>,
}

impl From<&Generation> for GenerationRecord {
    fn from(generation: &Generation) -> Self {
        Self {
            cluster: generation.cluster.as_bytes().to_vec(),
            number: generation.number,
            id: generation.id.as_bytes().to_vec(),
            backend: generation.backend.clone(),
            kind: generation.kind.clone(),
            voters: generation.voters.iter().map(|(node, address)| (node.0, address.clone())).collect(),
            log_id: generation.log_id.map(|log_id| log_id.0.to_vec()),
            origin: generation.origin.map(|origin| OriginRecord {
                log_id: origin.log_id.0.to_vec(),
                index: origin.index.0,
                epoch: origin.epoch.0,
                chain: origin.chain.0.to_vec(),
            }),
            base_index: generation.base.index,
            base_epoch: generation.base.epoch,
            losses: generation.losses,
            loss: generation.loss.as_ref().map(|loss| LossRecord {
                number: loss.number,
                origin: loss.origin.0,
                survivors: loss.survivors.iter().map(|node| node.0).collect(),
                absent: loss.absent.iter().map(|node| node.0).collect(),
                is_from_backup: loss.is_from_backup,
            }),
        }
    }
}

impl GenerationRecord {
    fn generation(self) -> Option<Generation> {
        let origin = match self.origin {
            Some(origin) => Some(Origin {
                log_id: LogId(origin.log_id.try_into().ok()?),
                index: LogIndex(origin.index),
                epoch: Epoch(origin.epoch),
                chain: Chain(origin.chain.try_into().ok()?),
            }),
            None => None,
        };
        Some(Generation {
            cluster: Uuid::from_slice(&self.cluster).ok()?,
            number: self.number,
            id: Uuid::from_slice(&self.id).ok()?,
            backend: self.backend,
            kind: self.kind,
            voters: self.voters.into_iter().map(|(node, address)| (NodeId(node), address)).collect(),
            log_id: self.log_id.map(TryInto::try_into).transpose().ok()?.map(LogId),
            origin,
            base: Some(Base { index: self.base_index, epoch: self.base_epoch })
                .filter(|base| base.is_in_range())?,
            losses: self.losses,
            loss: self.loss.map(|loss| Loss {
                number: loss.number,
                origin: LogIndex(loss.origin),
                survivors: loss.survivors.into_iter().map(NodeId).collect(),
                absent: loss.absent.into_iter().map(NodeId).collect(),
                is_from_backup: loss.is_from_backup,
            }),
        })
    }
}

impl SwitchRecord {
    fn switch(self) -> Option<Switch> {
        Some(Switch {
            target: self.target?.generation().filter(|target| is_backend_name(&target.backend))?,
            source_number: self.source_number,
            source_backend: self.source_backend,
            mode: self.mode.try_into().ok()?,
            step: self.step.try_into().ok()?,
            timeout_ms: self.timeout_ms,
            reason: self.reason,
            abandoned: self.abandoned.into_iter().map(NodeId).collect(),
        })
    }
}
