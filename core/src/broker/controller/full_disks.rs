//! The replicas on full disks, as the heartbeats report them.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;

use crate::{
    controller::FullReplicas,
    ids::NodeId,
    metadata::{Image, command::ReplicaBitmap},
};

#[derive(Default)]
pub(super) struct FullDisks {
    pub(super) replicas: FullReplicas,
    /// The bitmaps that `replicas` are from. To read one takes a visit of all partitions.
    bitmaps: BTreeMap<NodeId, Bytes>,
    /// Counts the changes of `replicas`.
    pub(super) version: u64,
}

impl FullDisks {
    /// The last report stays while the broker's image has other replicas than the controller's.
    pub(super) fn record(&mut self, image: &Image, node: NodeId, bitmap: Option<&Bytes>) {
        if self.bitmaps.get(&node) == bitmap {
            return;
        }
        match bitmap {
            None => drop((self.bitmaps.remove(&node), self.replicas.remove(&node))),
            Some(bytes) => {
                let decoded = ReplicaBitmap::decode(bytes.clone()).ok();
                let Some(replicas) = decoded.and_then(|bitmap| bitmap.replicas(image, node)) else { return };
                self.bitmaps.insert(node, Bytes::copy_from_slice(bytes));
                self.replicas.insert(node, replicas);
            }
        }
        self.version += 1;
    }
}
