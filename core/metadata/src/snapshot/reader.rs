//! Decodes an image chunk by chunk. The bytes come from a disk or from another node: every number is checked, and
//! memory for a record is reserved only as its bytes arrive.

use std::sync::Arc;

use bytes::{Buf as _, BytesMut};
use prost::Message as _;
use quorate_consensus::{
    Chain, LogId,
    ids::{Epoch, LogIndex, NodeId, PartitionId, TopicId},
};
use sha2::{Digest as _, Sha256};

use super::{
    DecodeError, MAGIC, RECORD_BYTES_MAX,
    record::{Body, ConfigsOf, ConfigsRecord, Header, Record, Trailer},
};
use crate::{
    check,
    command::uuid,
    generation::{Generation, InvalidGeneration},
    image::{BootstrapMetadata, Configs, Controller, Image, IsolatedController, Partitions, Topic},
    reassignment::Reassignment,
    switch::Switch,
    version,
};

/// Collects chunks until the image is complete.
#[derive(Default)]
pub struct Reader {
    buffer: BytesMut,
    started: bool,
    image: Option<Image>,
    topic: Option<Topic>,
    records: u64,
    hash: Sha256,
    complete: bool,
}

impl Reader {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Decodes the next bytes, which may end anywhere.
    ///
    /// # Errors
    /// [`DecodeError`]; the reader cannot be used after that.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        self.buffer.extend_from_slice(bytes);
        if !self.started {
            let Some(magic) = self.buffer.get(..MAGIC.len()) else { return Ok(()) };
            if magic != MAGIC {
                return Err(damaged("the magic bytes are missing, or a later build wrote it"));
            }
            self.hash.update(MAGIC);
            self.buffer.advance(MAGIC.len());
            self.started = true;
        }
        while let Some(length) = self.buffer.first_chunk::<4>() {
            let length = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX);
            if length > RECORD_BYTES_MAX {
                return Err(damaged("a record is too long"));
            }
            if self.complete {
                return Err(damaged("bytes follow the trailer"));
            }
            let Some(bytes) = self.buffer.get(4..4 + length) else { return Ok(()) };
            let record = Record::decode(bytes).map_err(|error| damaged(error.to_string()))?;
            let whole = self.buffer.split_to(4 + length);
            self.take(record.body.ok_or_else(|| damaged("a record has an unknown type"))?)?;
            self.hash.update(&whole);
            self.records += 1;
        }
        Ok(())
    }

    /// Returns the image.
    ///
    /// # Errors
    /// [`DecodeError::CutOff`] if bytes are missing; [`DecodeError::Damaged`] if the image violates an invariant.
    pub fn finish(self) -> Result<Image, DecodeError> {
        if !self.complete || !self.buffer.is_empty() {
            return Err(DecodeError::CutOff { records: self.records });
        }
        let image = self.image.ok_or(DecodeError::CutOff { records: self.records })?;
        match check::violation(&image) {
            Some(problem) => Err(damaged(problem)),
            None => Ok(image),
        }
    }

    fn take(&mut self, body: Body) -> Result<(), DecodeError> {
        let image = match (body, &mut self.image) {
            (Body::Header(header), none @ None) => {
                let image = read_header(header).ok_or_else(|| damaged("the header has invalid values"))?;
                // The other records may be of a later build.
                if let Some(found) = version::unsupported_level(&image) {
                    return Err(DecodeError::UnsupportedVersion { found });
                }
                *none = Some(image);
                return Ok(());
            }
            (Body::Header(_), Some(_)) => return Err(damaged("a second header")),
            (_, None) => return Err(damaged("the header is missing")),
            (Body::Partitions(part), Some(_)) => {
                let topic = self.topic.as_mut().ok_or_else(|| damaged("partitions without a topic"))?;
                topic.partitions.extend(part.partitions.into_iter().map(Into::into));
                return Ok(());
            }
            (Body::Configs(ConfigsRecord { of: Some(ConfigsOf::Topic(_)), entries }), Some(_)) => {
                let topic = self.topic.as_mut().ok_or_else(|| damaged("topic configs without a topic"))?;
                let configs = entries.into_iter().map(|config| (config.name, config.value));
                Arc::make_mut(&mut topic.configs).extend(configs);
                return Ok(());
            }
            (other, Some(image)) => (other, image),
        };
        let (body, image) = image;
        match body {
            Body::Broker(record) => {
                let broker = record.broker().ok_or_else(|| damaged("a broker has an invalid listener"))?;
                image.brokers.insert(broker.node, Arc::new(broker));
            }
            Body::Configs(record) => take_configs(image, record)?,
            Body::Topic(record) => {
                end_topic(image, self.topic.take());
                let (id, name) = (TopicId(uuid(record.id)), Arc::from(record.name));
                self.topic = Some(Topic {
                    id,
                    name,
                    partitions: Partitions::default(),
                    configs: Arc::default(),
                    synced_since: record.synced_since.map(LogIndex),
                });
            }
            Body::Reassignment(record) => {
                let id = PartitionId { topic: TopicId(uuid(record.topic)), index: record.partition };
                let [original, target] =
                    [record.original, record.target].map(|nodes| nodes.into_iter().map(NodeId).collect());
                image.reassignments.insert(id, Reassignment { original, target });
            }
            Body::Security(record) => {
                let added = record.add_to(Arc::make_mut(&mut image.security));
                added.ok_or_else(|| damaged("an ACL, a user, a token or a quota is invalid"))?;
            }
            Body::Mirror(record) => {
                let added = record.add_to(Arc::make_mut(&mut image.mirrors));
                added.ok_or_else(|| damaged("an invalid mirror"))?;
            }
            Body::Tiered(record) => {
                let added = record.add_to(Arc::make_mut(&mut image.tiered));
                added.ok_or_else(|| damaged("an invalid state of tiered storage"))?;
            }
            Body::Generation(record) => image.generation = Some(Arc::new(Generation::decode(&record)?)),
            Body::Switch(record) => image.switch = Some(Arc::new(Switch::decode(&record)?)),
            Body::Trailer(trailer) => {
                end_topic(image, self.topic.take());
                self.verify(&trailer)?;
                self.complete = true;
            }
            Body::Header(_) | Body::Partitions(_) | Body::MetadataVersion(_) => {}
        }
        Ok(())
    }

    fn verify(&self, trailer: &Trailer) -> Result<(), DecodeError> {
        let hash = self.hash.clone().finalize();
        if trailer.records == self.records && trailer.sha256 == hash.as_slice() {
            Ok(())
        } else {
            Err(DecodeError::HashDiffers)
        }
    }
}

fn end_topic(image: &mut Image, topic: Option<Topic>) {
    if let Some(topic) = topic {
        image.names.insert(topic.name.clone(), topic.id);
        image.topics.insert(topic.id, Arc::new(topic));
    }
}

fn take_configs(image: &mut Image, record: ConfigsRecord) -> Result<(), DecodeError> {
    let entries: Configs = record.entries.into_iter().map(|config| (config.name, config.value)).collect();
    match record.of {
        Some(ConfigsOf::Cluster(_)) => Arc::make_mut(&mut image.cluster_configs).extend(entries),
        Some(ConfigsOf::Broker(node)) => {
            let configs = image.broker_configs.entry(NodeId(node)).or_default();
            Arc::make_mut(configs).extend(entries);
        }
        Some(ConfigsOf::Group(group)) => {
            let configs = image.group_configs.entry(Arc::from(group)).or_default();
            Arc::make_mut(configs).extend(entries);
        }
        Some(ConfigsOf::ClientMetrics(name)) => {
            let configs = image.client_metrics_configs.entry(Arc::from(name)).or_default();
            Arc::make_mut(configs).extend(entries);
        }
        Some(ConfigsOf::Topic(_)) | None => return Err(damaged("configs without a resource")),
    }
    Ok(())
}

fn read_header(header: Header) -> Option<Image> {
    let bootstrap = match header.bootstrap {
        Some(bootstrap) => Some(BootstrapMetadata {
            cluster: uuid(bootstrap.cluster),
            generation: bootstrap.generation,
            durability: bootstrap.durability.try_into().ok()?,
        }),
        None => None,
    };
    let controller = match header.controller {
        Some(controller) => Some(Controller {
            epoch: Epoch(controller.epoch),
            node: NodeId(controller.node),
            incarnation: uuid(controller.incarnation),
            host: controller.host,
            port: u16::try_from(controller.port).ok()?,
        }),
        None => None,
    };
    Some(Image {
        log_id: LogId(header.log_id.try_into().ok()?),
        index: LogIndex(header.index),
        epoch: Epoch(header.epoch),
        chain: Chain(header.chain.try_into().ok()?),
        bootstrap,
        controller,
        features: header.features.into_iter().map(|(name, level)| (Arc::from(name), level)).collect(),
        next_producer_id: header.next_producer_id,
        unclean_elections: header.unclean_elections,
        isolated_controller: header.isolated_controller.map(|isolated| IsolatedController {
            epoch: Epoch(isolated.epoch),
            reachable: isolated.reachable.into_iter().map(NodeId).collect(),
        }),
        ..Image::default()
    })
}

impl From<InvalidGeneration> for DecodeError {
    fn from(_: InvalidGeneration) -> Self {
        damaged("a generation or a switch has invalid values")
    }
}

fn damaged(what: impl Into<String>) -> DecodeError {
    DecodeError::Damaged(what.into())
}
