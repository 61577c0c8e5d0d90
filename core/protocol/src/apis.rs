//! The keys of APIs, and the declarations of those that a node serves. `schemas` defines the constants of the keys.

use std::{fmt, ops::RangeInclusive};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ApiKey(pub i16);

impl ApiKey {
    /// False for Quorate's own APIs. ApiVersions omits them by default, so that Kafka's clients and tools see no unknown key.
    #[must_use]
    pub const fn is_of_kafka(self) -> bool {
        self.0 < Self::HELLO.0
    }

    /// False for ApiVersions, so that a client can read the response to a version that the broker does not support (KIP-511).
    pub(crate) const fn has_response_header_tags(self) -> bool {
        self.0 != Self::API_VERSIONS.0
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
    /// Also selects the schema, which has the layouts of the messages and the error codes that are counted.
    pub key: ApiKey,
    pub versions: RangeInclusive<i16>,
    pub listeners: ListenerPurposes,
    pub permission: Permission,
    /// A request may begin while earlier requests of this pipeline wait.
    pub pipelining: Pipelining,
    pub startup: StartupWait,
    pub handler: H,
}

impl<H> Declaration<H> {
    /// The same API with another handler.
    pub const fn with_handler<T>(&self, handler: T) -> Declaration<T> {
        let Self { key, listeners, permission, pipelining, startup, .. } = *self;
        let versions = *self.versions.start()..=*self.versions.end();
        Declaration { key, versions, listeners, permission, pipelining, startup, handler }
    }
}

/// The permission that a request needs on a node with an authorizer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// None. The handler has access to no resource.
    Open,
    /// An operation on the cluster, which is checked before the handler runs.
    Cluster(ClusterOperation),
    /// Operations on the resources that the request names, which the handler checks. The text is for the manual.
    Resources(&'static str),
}

/// The operations on the cluster that guard a whole API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterOperation {
    Describe,
    Alter,
    DescribeConfigs,
    AlterConfigs,
    ClusterAction,
}

impl fmt::Display for Permission {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Open => formatter.write_str("none"),
            Self::Cluster(operation) => write!(formatter, "{operation:?} on the cluster"),
            Self::Resources(text) => formatter.write_str(text),
        }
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

/// The minimum version of Produce in ApiVersions. With a larger one, librdkafka before 2.11 assumes that the broker
/// supports no compression (KAFKA-18659). A request below the supported minimum closes the connection.
pub const PRODUCE_ADVERTISED_MIN: i16 = 0;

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

    /// True if the response header of `version` has tagged fields.
    #[must_use]
    pub const fn has_flexible_response_header(&self, version: i16) -> bool {
        self.is_flexible(version) && self.key.has_response_header_tags()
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
