//! The table of supported APIs. Dispatch and ApiVersions are both derived from it, so that they cannot differ.

use std::{fmt, ops::RangeInclusive};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ApiKey(pub i16);

macro_rules! keys {
    ($($name:ident = $key:literal,)*) => {
        impl ApiKey {
            $(pub const $name: Self = Self($key);)*

            /// The API's constant name; `None` for a key that no listener supports.
            #[must_use]
            pub const fn name(self) -> Option<&'static str> {
                match self.0 {
                    $($key => Some(stringify!($name)),)*
                    _ => None,
                }
            }
        }
    };
}

keys! {
    PRODUCE = 0,
    FETCH = 1,
    LIST_OFFSETS = 2,
    METADATA = 3,
    OFFSET_COMMIT = 8,
    OFFSET_FETCH = 9,
    FIND_COORDINATOR = 10,
    JOIN_GROUP = 11,
    HEARTBEAT = 12,
    LEAVE_GROUP = 13,
    SYNC_GROUP = 14,
    DESCRIBE_GROUPS = 15,
    LIST_GROUPS = 16,
    API_VERSIONS = 18,
    CREATE_TOPICS = 19,
    DELETE_TOPICS = 20,
    DELETE_RECORDS = 21,
    INIT_PRODUCER_ID = 22,
    OFFSET_FOR_LEADER_EPOCH = 23,
    DESCRIBE_ACLS = 29,
    CREATE_ACLS = 30,
    DELETE_ACLS = 31,
    DESCRIBE_CONFIGS = 32,
    ALTER_CONFIGS = 33,
    ALTER_REPLICA_LOG_DIRS = 34,
    DESCRIBE_LOG_DIRS = 35,
    CREATE_PARTITIONS = 37,
    DELETE_GROUPS = 42,
    ELECT_LEADERS = 43,
    INCREMENTAL_ALTER_CONFIGS = 44,
    ALTER_PARTITION_REASSIGNMENTS = 45,
    LIST_PARTITION_REASSIGNMENTS = 46,
    OFFSET_DELETE = 47,
    DESCRIBE_QUORUM = 55,
    ALTER_PARTITION = 56,
    UPDATE_FEATURES = 57,
    ENVELOPE = 58,
    DESCRIBE_CLUSTER = 60,
    DESCRIBE_PRODUCERS = 61,
    BROKER_REGISTRATION = 62,
    BROKER_HEARTBEAT = 63,
    UNREGISTER_BROKER = 64,
    ALLOCATE_PRODUCER_IDS = 67,
    CONSUMER_GROUP_HEARTBEAT = 68,
    CONSUMER_GROUP_DESCRIBE = 69,
    GET_TELEMETRY_SUBSCRIPTIONS = 71,
    PUSH_TELEMETRY = 72,
    LIST_CONFIG_RESOURCES = 74,
    DESCRIBE_TOPIC_PARTITIONS = 75,
    ADD_RAFT_VOTER = 80,
    REMOVE_RAFT_VOTER = 81,
    UNREGISTER_CONTROLLER = 94,
    HELLO = 32000,
    OBSERVE = 32001,
}

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.write_str(name),
            None => write!(f, "API {}", self.0),
        }
    }
}

impl fmt::Debug for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The purposes of a listener. One listener may have several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListenerPurposes(u8);

impl ListenerPurposes {
    pub const CLIENTS: Self = Self(1);
    /// Replica fetches of other brokers.
    pub const INTER_BROKER: Self = Self(2);
    /// Requests of brokers to the controller, observers of the metadata log, and admin tools (KIP-919).
    pub const CONTROLLER: Self = Self(4);
    /// The listeners of a broker.
    pub const BROKER: Self = Self::CLIENTS.union(Self::INTER_BROKER);
    /// The listeners to which other nodes connect.
    pub const NODES: Self = Self::INTER_BROKER.union(Self::CONTROLLER);
    pub const ALL: Self = Self::BROKER.union(Self::CONTROLLER);

    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    #[must_use]
    pub const fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

/// Declares how a node serves an API. It stands beside the API's handler, of type `H`.
///
/// No field has a default, so that a new one must be decided for every API.
#[derive(Clone, Debug)]
pub struct Declaration<H> {
    /// Also selects the schema of the messages.
    pub key: ApiKey,
    pub versions: RangeInclusive<i16>,
    pub listeners: ListenerPurposes,
    /// A request may begin while earlier requests of this pipeline wait.
    pub pipelining: Pipelining,
    pub startup: StartupWait,
    pub handler: H,
}

impl<H> Declaration<H> {
    /// The same API with another handler.
    pub const fn with_handler<T>(&self, handler: T) -> Declaration<T> {
        let Self { key, listeners, pipelining, startup, .. } = *self;
        let versions = *self.versions.start()..=*self.versions.end();
        Declaration { key, versions, listeners, pipelining, startup, handler }
    }
}

/// The requests that may begin while an earlier one on the same connection has no response yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pipelining {
    /// None. The next request may depend on the effects of this one.
    None,
    /// Produce: records are appended in order before the request waits for replicas.
    Produce,
    /// OffsetCommit: the coordinator has queued the offsets in order before the request waits for replicas.
    OffsetCommit,
    /// Requests to the active controller: their order has no meaning.
    Controller,
}

impl Pipelining {
    /// True if a request that is declared with `next` may begin while this one waits.
    #[must_use]
    pub fn permits(self, next: Self) -> bool {
        self != Self::None && self == next
    }
}

/// The state that a request waits for while the broker joins the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartupWait {
    None,
    /// A current metadata image, because the response describes it.
    Image,
    /// The broker is unfenced, because the request is forwarded and places replicas. A new controller without unfenced
    /// brokers would return an error that is not retriable.
    Unfenced,
}

/// The versions and listeners of an API that is served.
#[derive(Clone, Copy, Debug)]
pub struct Api {
    pub key: ApiKey,
    pub min: i16,
    pub max: i16,
    /// The first flexible version: compact lengths and tagged fields (KIP-482).
    pub flexible: i16,
    pub listeners: ListenerPurposes,
    /// True if ApiVersions returns it.
    pub advertised: bool,
}

const CLIENTS: ListenerPurposes = ListenerPurposes::CLIENTS.union(ListenerPurposes::INTER_BROKER);
const EVERYWHERE: ListenerPurposes = CLIENTS.union(ListenerPurposes::CONTROLLER);
const INTERNAL: ListenerPurposes = ListenerPurposes::INTER_BROKER.union(ListenerPurposes::CONTROLLER);

/// The first flexible version of an API without one.
const NEVER_FLEXIBLE: i16 = i16::MAX;

const fn api(key: ApiKey, versions: (i16, i16), flexible: i16, listeners: ListenerPurposes) -> Api {
    let (min, max) = versions;
    Api { key, min, max, flexible, listeners, advertised: listeners.intersects(ListenerPurposes::CLIENTS) }
}

/// Every supported API, sorted by key.
pub const APIS: &[Api] = &[
    api(ApiKey::PRODUCE, (3, 13), 9, CLIENTS),
    api(ApiKey::FETCH, (4, 18), 12, CLIENTS),
    api(ApiKey::LIST_OFFSETS, (1, 11), 6, CLIENTS),
    api(ApiKey::METADATA, (0, 13), 9, CLIENTS),
    api(ApiKey::OFFSET_COMMIT, (2, 10), 8, CLIENTS),
    api(ApiKey::OFFSET_FETCH, (1, 10), 6, CLIENTS),
    api(ApiKey::FIND_COORDINATOR, (0, 6), 3, CLIENTS),
    api(ApiKey::JOIN_GROUP, (0, 9), 6, CLIENTS),
    api(ApiKey::HEARTBEAT, (0, 4), 4, CLIENTS),
    api(ApiKey::LEAVE_GROUP, (0, 5), 4, CLIENTS),
    api(ApiKey::SYNC_GROUP, (0, 5), 4, CLIENTS),
    api(ApiKey::DESCRIBE_GROUPS, (0, 6), 5, CLIENTS),
    api(ApiKey::LIST_GROUPS, (0, 5), 3, CLIENTS),
    api(ApiKey::API_VERSIONS, (0, 5), 3, EVERYWHERE),
    api(ApiKey::CREATE_TOPICS, (2, 7), 5, CLIENTS),
    api(ApiKey::DELETE_TOPICS, (1, 6), 4, CLIENTS),
    api(ApiKey::DELETE_RECORDS, (0, 2), 2, CLIENTS),
    api(ApiKey::INIT_PRODUCER_ID, (0, 5), 2, CLIENTS),
    api(ApiKey::OFFSET_FOR_LEADER_EPOCH, (2, 4), 4, CLIENTS),
    api(ApiKey::DESCRIBE_ACLS, (1, 3), 2, EVERYWHERE),
    api(ApiKey::CREATE_ACLS, (1, 3), 2, EVERYWHERE),
    api(ApiKey::DELETE_ACLS, (1, 3), 2, EVERYWHERE),
    api(ApiKey::DESCRIBE_CONFIGS, (1, 4), 4, EVERYWHERE),
    api(ApiKey::ALTER_CONFIGS, (0, 2), 2, CLIENTS),
    api(ApiKey::ALTER_REPLICA_LOG_DIRS, (1, 2), 2, CLIENTS),
    api(ApiKey::DESCRIBE_LOG_DIRS, (1, 5), 2, CLIENTS),
    api(ApiKey::CREATE_PARTITIONS, (0, 3), 2, CLIENTS),
    api(ApiKey::DELETE_GROUPS, (0, 3), 2, CLIENTS),
    api(ApiKey::ELECT_LEADERS, (0, 2), 2, CLIENTS),
    api(ApiKey::INCREMENTAL_ALTER_CONFIGS, (0, 1), 1, EVERYWHERE),
    api(ApiKey::ALTER_PARTITION_REASSIGNMENTS, (0, 1), 0, EVERYWHERE),
    api(ApiKey::LIST_PARTITION_REASSIGNMENTS, (0, 0), 0, EVERYWHERE),
    api(ApiKey::OFFSET_DELETE, (0, 0), NEVER_FLEXIBLE, CLIENTS),
    api(ApiKey::DESCRIBE_QUORUM, (0, 2), 0, EVERYWHERE),
    api(ApiKey::ALTER_PARTITION, (2, 3), 0, ListenerPurposes::CONTROLLER),
    api(ApiKey::UPDATE_FEATURES, (0, 2), 0, EVERYWHERE),
    api(ApiKey::ENVELOPE, (0, 0), 0, ListenerPurposes::CONTROLLER),
    api(ApiKey::DESCRIBE_CLUSTER, (0, 2), 0, EVERYWHERE),
    api(ApiKey::DESCRIBE_PRODUCERS, (0, 0), 0, CLIENTS),
    api(ApiKey::BROKER_REGISTRATION, (0, 4), 0, ListenerPurposes::CONTROLLER),
    api(ApiKey::BROKER_HEARTBEAT, (0, 1), 0, ListenerPurposes::CONTROLLER),
    api(ApiKey::UNREGISTER_BROKER, (0, 0), 0, EVERYWHERE),
    api(ApiKey::ALLOCATE_PRODUCER_IDS, (0, 0), 0, ListenerPurposes::CONTROLLER),
    api(ApiKey::CONSUMER_GROUP_HEARTBEAT, (0, 1), 0, CLIENTS),
    api(ApiKey::CONSUMER_GROUP_DESCRIBE, (0, 1), 0, CLIENTS),
    api(ApiKey::GET_TELEMETRY_SUBSCRIPTIONS, (0, 0), 0, CLIENTS),
    api(ApiKey::PUSH_TELEMETRY, (0, 0), 0, CLIENTS),
    api(ApiKey::LIST_CONFIG_RESOURCES, (0, 1), 0, CLIENTS),
    api(ApiKey::DESCRIBE_TOPIC_PARTITIONS, (0, 0), 0, CLIENTS),
    api(ApiKey::ADD_RAFT_VOTER, (0, 1), 0, EVERYWHERE),
    api(ApiKey::REMOVE_RAFT_VOTER, (0, 0), 0, EVERYWHERE),
    api(ApiKey::UNREGISTER_CONTROLLER, (0, 0), 0, EVERYWHERE),
    api(ApiKey::HELLO, (0, 0), 0, INTERNAL),
    api(ApiKey::OBSERVE, (0, 0), 0, ListenerPurposes::CONTROLLER),
];

/// The minimum version of Produce in ApiVersions. With a larger one, librdkafka before 2.11 assumes that the broker
/// supports no compression (KAFKA-18659). A request below the supported minimum closes the connection.
pub const PRODUCE_ADVERTISED_MIN: i16 = 0;

/// The index of an API in [`APIS`].
#[must_use]
pub const fn position(key: ApiKey) -> usize {
    let mut at = 0;
    while APIS[at].key.0 != key.0 {
        at += 1;
    }
    at
}

#[must_use]
pub fn find(key: ApiKey) -> Option<&'static Api> {
    APIS.iter().find(|api| api.key == key)
}

impl Api {
    #[must_use]
    pub const fn serves(&self, version: i16) -> bool {
        version >= self.min && version <= self.max
    }

    /// True if `version` is flexible: compact lengths, tagged fields and request header version 2.
    #[must_use]
    pub const fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible
    }

    /// True if the response header of `version` has tagged fields. ApiVersions never has them, so that a client can
    /// read the response to a version that the broker does not support (KIP-511).
    #[must_use]
    pub const fn has_flexible_response_header(&self, version: i16) -> bool {
        self.is_flexible(version) && self.key.0 != ApiKey::API_VERSIONS.0
    }

    /// The version range that ApiVersions returns.
    #[must_use]
    pub const fn advertised_range(&self) -> (i16, i16) {
        if self.key.0 == ApiKey::PRODUCE.0 {
            (PRODUCE_ADVERTISED_MIN, self.max)
        } else {
            (self.min, self.max)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_no_version_range_is_empty() {
        assert!(APIS.windows(2).all(|pair| pair[0].key < pair[1].key));
        assert!(APIS.iter().all(|api| api.min <= api.max && api.key.name().is_some()));
    }

    #[test]
    fn internal_apis_are_not_advertised() {
        for key in [56, 58, 62, 63, 67, 32000, 32001] {
            assert!(!find(ApiKey(key)).unwrap().advertised);
        }
    }
}
