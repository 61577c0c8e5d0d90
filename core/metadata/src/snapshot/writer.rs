//! Encodes an image chunk by chunk.

use std::{ops::Bound, sync::Arc};

use bytes::{BufMut as _, Bytes, BytesMut};
use prost::Message as _;
use quorate_consensus::ids::{NodeId, PartitionId, TopicId};
use sha2::{Digest as _, Sha256};

use super::{
    CONFIGS_PER_RECORD, MAGIC, PARTITIONS_PER_RECORD, SNAPSHOT_CHUNK_BYTES,
    mirrors::{self, MirrorRecords},
    record::{
        Body, BootstrapRecord, BrokerRecord, ConfigsOf, ConfigsRecord, ControllerRecord, Header,
        IsolatedControllerRecord, PartitionsRecord, ReassignmentRecord, Record, TopicRecord, Trailer,
    },
    security::{self, SecurityRecords},
    tiered::{self, TieredRecords},
};
use crate::{
    command::ConfigEntry,
    image::{Configs, Image, Topic},
    version::{self, MetadataVersion},
};

/// Iterates over the chunks of an encoded image.
pub struct Chunks {
    image: Arc<Image>,
    next: Stage,
    security: SecurityRecords,
    mirrors: MirrorRecords,
    tiered: TieredRecords,
    pending: BytesMut,
    records: u64,
    hash: Sha256,
}

/// The next part to encode.
enum Stage {
    Header,
    Group(Bound<Arc<str>>),
    Broker(Bound<NodeId>),
    Topic(Bound<TopicId>),
    Partitions(Arc<Topic>, usize),
    Reassignment(Bound<PartitionId>),
    Security,
    Mirrors,
    Tiered,
    Trailer,
    End,
}

impl Chunks {
    #[must_use]
    pub fn of(image: Arc<Image>) -> Self {
        let security = security::records(&image.security);
        let mirrors = mirrors::records(&image.mirrors);
        let tiered = tiered::records(&image.tiered);
        let mut chunks = Self {
            image,
            next: Stage::Header,
            security,
            mirrors,
            tiered,
            pending: BytesMut::new(),
            records: 0,
            hash: Sha256::new(),
        };
        chunks.hash.update(MAGIC);
        chunks.pending.put_slice(MAGIC);
        chunks
    }

    /// Encodes the next few records.
    fn advance(&mut self) {
        let image = self.image.clone();
        self.next = match &self.next {
            Stage::Header => {
                self.push_header(&image);
                self.push_configs(ConfigsOf::Cluster(true), &image.cluster_configs);
                for (node, configs) in &image.broker_configs {
                    self.push_configs(ConfigsOf::Broker(node.0), configs);
                }
                for (name, configs) in &image.client_metrics_configs {
                    self.push_configs(ConfigsOf::ClientMetrics(name.to_string()), configs);
                }
                Stage::Group(Bound::Unbounded)
            }
            Stage::Group(after) => {
                match image.group_configs.range((after.clone(), Bound::Unbounded)).next() {
                    Some((group, configs)) => {
                        self.push_configs(ConfigsOf::Group(group.to_string()), configs);
                        Stage::Group(Bound::Excluded(group.clone()))
                    }
                    None => Stage::Broker(Bound::Unbounded),
                }
            }
            Stage::Broker(after) => match image.brokers.range((*after, Bound::Unbounded)).next() {
                Some((node, broker)) => {
                    self.push(Body::Broker(BrokerRecord::from(broker.as_ref())));
                    Stage::Broker(Bound::Excluded(*node))
                }
                None => Stage::Topic(Bound::Unbounded),
            },
            Stage::Topic(after) => match image.topics.range((*after, Bound::Unbounded)).next() {
                Some((id, topic)) => {
                    let (name, synced_since) =
                        (topic.name.to_string(), topic.synced_since.map(|index| index.0));
                    self.push(Body::Topic(TopicRecord { id: Some(id.0.into()), name, synced_since }));
                    self.push_configs(ConfigsOf::Topic(true), &topic.configs);
                    Stage::Partitions(topic.clone(), 0)
                }
                None => Stage::Reassignment(Bound::Unbounded),
            },
            Stage::Partitions(topic, from) => {
                let (topic, from) = (topic.clone(), *from);
                let part = topic.partitions.iter().skip(from).take(PARTITIONS_PER_RECORD);
                let partitions = part.map(Into::into).collect();
                self.push(Body::Partitions(PartitionsRecord { partitions }));
                let next = from + PARTITIONS_PER_RECORD;
                if next < topic.partitions.len() {
                    Stage::Partitions(topic, next)
                } else {
                    Stage::Topic(Bound::Excluded(topic.id))
                }
            }
            Stage::Reassignment(after) => self.push_reassignment(&image, *after),
            Stage::Security => self.push_security(),
            Stage::Mirrors => self.push_mirror(),
            Stage::Tiered => self.push_tiered(),
            Stage::Trailer => {
                let sha256 = self.hash.clone().finalize().to_vec();
                self.push(Body::Trailer(Trailer { records: self.records, sha256 }));
                Stage::End
            }
            Stage::End => Stage::End,
        };
    }

    fn push_header(&mut self, image: &Image) {
        self.push(Body::Header(header(image)));
        let version = version::of(image);
        if version >= MetadataVersion::LostLogs {
            self.push(Body::MetadataVersion(version.level()));
        }
        if let Some(generation) = &image.generation {
            self.push(Body::Generation(generation.encode()));
        }
        if let Some(switch) = &image.switch {
            self.push(Body::Switch(switch.encode()));
        }
    }

    fn push_reassignment(&mut self, image: &Image, after: Bound<PartitionId>) -> Stage {
        let Some((id, reassignment)) = image.reassignments.range((after, Bound::Unbounded)).next() else {
            return Stage::Security;
        };
        self.push(Body::Reassignment(ReassignmentRecord {
            topic: Some(id.topic.0.into()),
            partition: id.index,
            original: reassignment.original.iter().map(|node| node.0).collect(),
            target: reassignment.target.iter().map(|node| node.0).collect(),
        }));
        Stage::Reassignment(Bound::Excluded(*id))
    }

    fn push_security(&mut self) -> Stage {
        let Some(record) = self.security.next() else { return Stage::Mirrors };
        self.push(Body::Security(record));
        Stage::Security
    }

    fn push_mirror(&mut self) -> Stage {
        let Some(record) = self.mirrors.next() else { return Stage::Tiered };
        self.push(Body::Mirror(record));
        Stage::Mirrors
    }

    fn push_tiered(&mut self) -> Stage {
        let Some(record) = self.tiered.next() else { return Stage::Trailer };
        self.push(Body::Tiered(record));
        Stage::Tiered
    }

    fn push_configs(&mut self, of: ConfigsOf, configs: &Configs) {
        let entries: Vec<ConfigEntry> = configs
            .iter()
            .map(|(name, value)| ConfigEntry { name: name.clone(), value: value.clone() })
            .collect();
        for part in entries.chunks(CONFIGS_PER_RECORD) {
            self.push(Body::Configs(ConfigsRecord { of: Some(of.clone()), entries: part.to_vec() }));
        }
    }

    fn push(&mut self, body: Body) {
        let record = Record { body: Some(body) }.encode_to_vec();
        let length = u32::try_from(record.len()).unwrap_or(u32::MAX).to_be_bytes();
        for part in [&length[..], &record] {
            self.hash.update(part);
            self.pending.put_slice(part);
        }
        self.records += 1;
    }
}

impl Iterator for Chunks {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        while self.pending.len() < SNAPSHOT_CHUNK_BYTES && !matches!(self.next, Stage::End) {
            self.advance();
        }
        let length = self.pending.len().min(SNAPSHOT_CHUNK_BYTES);
        (length > 0).then(|| self.pending.split_to(length).freeze())
    }
}

fn header(image: &Image) -> Header {
    Header {
        log_id: image.log_id.0.to_vec(),
        index: image.index.0,
        epoch: image.epoch.0,
        chain: image.chain.0.to_vec(),
        bootstrap: image.bootstrap.map(|bootstrap| BootstrapRecord {
            cluster: Some(bootstrap.cluster.into()),
            generation: bootstrap.generation,
            durability: bootstrap.durability.into(),
        }),
        controller: image.controller.as_ref().map(|controller| ControllerRecord {
            epoch: controller.epoch.0,
            node: controller.node.0,
            incarnation: Some(controller.incarnation.into()),
            host: controller.host.clone(),
            port: u32::from(controller.port),
        }),
        features: image.features.iter().map(|(name, level)| (name.to_string(), *level)).collect(),
        next_producer_id: image.next_producer_id,
        unclean_elections: image.unclean_elections,
        isolated_controller: image.isolated_controller.as_ref().map(|isolated| IsolatedControllerRecord {
            epoch: isolated.epoch.0,
            reachable: isolated.reachable.iter().map(|node| node.0).collect(),
        }),
    }
}
