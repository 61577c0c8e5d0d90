//! The observations of the clients of share groups, in the order of their occurrence.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{
    ids::{LeaderEpoch, PartitionId, TopicId},
    runtime::Moment,
};
use uuid::Uuid;

use crate::witness::Served;

/// Offset and leader epoch. After an unclean election, an offset may have another record.
pub(crate) type RecordId = (i64, LeaderEpoch);

#[derive(Default)]
pub(crate) struct ShareHistory {
    /// The events since the last check, with their groups.
    pub(crate) events: Vec<(&'static str, ShareEvent)>,
    /// Group, partition, offset and value of all deliveries.
    pub(crate) delivered: BTreeSet<(&'static str, PartitionId, i64, String)>,
    /// The group whose members must leave, because the operator changes its offsets or moves it.
    pub(crate) paused: Option<&'static str>,
    /// The number of members of each group that may send requests.
    pub(crate) active: BTreeMap<&'static str, u32>,
    /// Start offset and lag in the last DescribeShareGroupOffsets, and the time of that request.
    pub(crate) described: BTreeMap<(&'static str, PartitionId), (i64, i64, Moment)>,
}

/// The types of acknowledgements, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AcknowledgeType {
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

/// A request of a share session, and its response for one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Exchange {
    pub(crate) session: Uuid,
    pub(crate) id: PartitionId,
    pub(crate) sent: Moment,
    pub(crate) received: Moment,
    pub(crate) served: Served,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Delivery {
    pub(crate) record: RecordId,
    pub(crate) count: i16,
}

pub(crate) type Acknowledgements = Vec<(RecordId, AcknowledgeType)>;

#[derive(Debug)]
pub(crate) enum ShareEvent {
    /// A partition without an error in a ShareFetch response, and its acquired records.
    Fetched(Exchange, Vec<Delivery>),
    /// A ShareFetch without a response, which may have acquired records.
    FetchLost(PartitionId, Moment),
    /// A session is about to send acknowledgements.
    Acknowledging(Uuid, PartitionId, Acknowledgements),
    Confirmed(Exchange, Acknowledgements),
    /// The acknowledgements have certainly had no effect.
    Refused(PartitionId, Acknowledgements),
    SessionEnded(Uuid),
    /// The start offset of a partition was altered.
    Reset(PartitionId, i64),
    /// The offsets of a topic were deleted, or the whole group.
    Deleted(Option<TopicId>),
}
