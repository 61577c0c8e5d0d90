//! BrokerRegistration (KIP-631): a process registers as a broker and receives its broker epoch.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{BrokerRegistrationRequest, BrokerRegistrationResponse, broker_registration_request::Listener},
    errors::ErrorCode,
};
use uuid::Uuid;

use super::{
    accept_loss,
    broker_request::{BrokerRequest, BrokerRequestHandler},
    controllers::is_external,
    request::{ControllerResponse, Peer, RequestContext, ServeError, not_sender, unexpected_result},
};
use crate::{
    controller::{DirectoryEpoch, MissingDirectories, RegistrationPlan, RequestError, plan_registration},
    ids::{BrokerEpoch, DirectoryId, LogIndex, NodeId, PartitionId, TopicId},
    metadata::{
        CommandOutput, Image,
        configs::keys,
        image::{Endpoint, ProcessRoles},
    },
};

pub(super) const API: Declaration<BrokerRequestHandler> = Declaration {
    key: ApiKey::BROKER_REGISTRATION,
    versions: 0..=4,
    listeners: ListenerPurposes::CONTROLLER,
    permission: Permission::Cluster(ClusterOperation::ClusterAction),
    pipelining: Pipelining::Controller,
    startup: StartupWait::None,
    handler: BrokerRequestHandler::of::<BrokerRegistrationRequest>(),
};

/// Tagged field of the request: 1 if a power cut or a crash of the kernel has lost the page cache.
pub(crate) const TAG_PAGE_CACHE_LOST: i32 = 10_000;
/// Tagged field of the request: 1 if an fsync failed in a process of this node before.
pub(crate) const TAG_SYNC_FAILED: i32 = 10_001;
/// Tagged field of the request: 1 if the node is also a controller.
pub(crate) const TAG_CONTROLLER: i32 = 10_002;
/// Tagged field of the request: state of the log directories that the broker misses, see [`encode_missing`].
pub(crate) const TAG_MISSING_DIRECTORIES: i32 = 10_004;
/// Tagged field of the request, if the broker epochs of the log directories differ: see [`encode_directory_epochs`].
pub(crate) const TAG_DIRECTORY_EPOCHS: i32 = 10_005;
/// Tagged field of the request: the last change to `synced` after which the broker has synced its logs, as an UINT64.
pub(crate) const TAG_DURABILITY_CHANGE: i32 = 10_006;
/// Tagged field of the request: 1 if the broker waits after LOG_DIR_NOT_FOUND, see [`accept_loss`].
pub(crate) const TAG_WAITS_AFTER_LOSS: i32 = 10_010;
/// Tagged field of a response with LOG_DIR_NOT_FOUND: the name of the external store that has the metadata, as text.
pub(crate) const TAG_STORE: i32 = 10_010;

const MAY_RETURN: u8 = 1;
const LOST: u8 = 2;
/// A topic id and a partition index.
const PARTITION_BYTES: usize = 16 + 4;

impl BrokerRequest for BrokerRegistrationRequest {
    async fn serve(
        context: &RequestContext<'_>,
        peer: &Peer,
        request: Self,
    ) -> Result<ControllerResponse<Self::Response>, ServeError> {
        match register(context, peer, &request).await {
            Ok((index, epoch)) => {
                let response = BrokerRegistrationResponse::default().with_broker_epoch(epoch.0);
                Ok(ControllerResponse { body: response, index: Some(index) })
            }
            Err(error) => {
                let is_loss = error.code == ErrorCode::LOG_DIR_NOT_FOUND;
                // A waiting broker repeats its request, and logs the reason itself.
                if !is_loss || !waits_after_loss(&request) {
                    tracing::warn!(node = %peer.node, reason = %error.message, "broker registration rejected");
                }
                Ok(if is_loss { rejection_of_loss(context) } else { Self::failed(error.code) })
            }
        }
    }

    fn error_response(error: ErrorCode) -> Self::Response {
        BrokerRegistrationResponse::default().with_error_code(error.0).with_broker_epoch(-1)
    }
}

fn waits_after_loss(request: &BrokerRegistrationRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&TAG_WAITS_AFTER_LOSS)
}

/// The broker finds the lost partitions in the image of the response's index.
fn rejection_of_loss(context: &RequestContext<'_>) -> ControllerResponse<BrokerRegistrationResponse> {
    let status = context.server.log.consensus.status();
    let store = is_external(&status).then(|| (TAG_STORE, Bytes::from_static(status.backend.as_bytes())));
    let body = BrokerRegistrationRequest::error_response(ErrorCode::LOG_DIR_NOT_FOUND);
    let body = body.with_unknown_tagged_fields(store.into_iter().collect());
    ControllerResponse { body, index: Some(context.server.node.image().index) }
}

async fn register(
    context: &RequestContext<'_>,
    peer: &Peer,
    request: &BrokerRegistrationRequest,
) -> Result<(LogIndex, BrokerEpoch), RequestError> {
    if request.broker_id.0 != peer.node.0 || request.incarnation_id != peer.incarnation {
        return Err(not_sender());
    }
    let mut plan = registration_plan(request)?;
    accept_loss::admit(context, &mut plan, waits_after_loss(request))?;
    let command = plan_registration(&context.image, &plan)?;
    let registered = |image: &Image| {
        let broker = image.brokers.get(&peer.node).filter(|broker| broker.incarnation == peer.incarnation)?;
        Some(CommandOutput::Registered(broker.epoch))
    };
    let (index, accepted) = context.commit(&command, registered).await?;
    let CommandOutput::Registered(epoch) = accepted else { return Err(unexpected_result()) };
    let oldest_epoch = plan.oldest_epoch(&context.image);
    if context.image.brokers.get(&peer.node).is_some_and(|prior| prior.has_served_after(oldest_epoch)) {
        tracing::warn!(
            "broker {} has registered with an older state of a log directory, such as a backup: the replicas in it are \
             not eligible as leaders until they have caught up",
            peer.node
        );
    }
    let now = context.server.node.runtime.clock.now();
    context.controller.liveness.lock().registered(peer.node, epoch, now);
    let settled = now.plus(context.server.node.value(keys::QUORATE_SHUTDOWN_SETTLE_MS));
    context.controller.deferred_shutdowns.lock().registered(peer.node, settled);
    context.controller.wake.notify_one();
    Ok((index, epoch))
}

fn registration_plan(request: &BrokerRegistrationRequest) -> Result<RegistrationPlan, RequestError> {
    let endpoint = |listener: &Listener| {
        Some(Endpoint {
            listener: listener.name.to_string(),
            host: listener.host.to_string(),
            port: listener.port,
            protocol: i32::from(listener.security_protocol).try_into().ok()?,
        })
    };
    let endpoints: Option<Vec<Endpoint>> = request.listeners.iter().map(endpoint).collect();
    let endpoints = endpoints.ok_or_else(|| {
        RequestError::new(ErrorCode::INVALID_REGISTRATION, "A listener has an unknown security protocol.")
    })?;
    let level = |number: i16| u32::try_from(number).unwrap_or_default();
    let features = request.features.iter();
    let features = features
        .map(|f| (f.name.to_string(), level(f.min_supported_version), level(f.max_supported_version)));
    let flag = |tag: i32| request.unknown_tagged_fields.get(&tag).is_some_and(|bytes| **bytes == [1]);
    let directory_epochs = request.unknown_tagged_fields.get(&TAG_DIRECTORY_EPOCHS);
    let change = request.unknown_tagged_fields.get(&TAG_DURABILITY_CHANGE);
    let change = change.and_then(|bytes| <[u8; 8]>::try_from(&**bytes).ok());
    Ok(RegistrationPlan {
        node: NodeId(request.broker_id.0),
        cluster: request.cluster_id.to_string(),
        incarnation: request.incarnation_id,
        directories: request.log_dirs.iter().map(|id| DirectoryId(*id)).collect(),
        endpoints,
        rack: request.rack.as_ref().map(ToString::to_string),
        roles: ProcessRoles { broker: true, controller: flag(TAG_CONTROLLER) },
        features: features.collect(),
        previous_epoch: Some(BrokerEpoch(request.previous_broker_epoch)).filter(|epoch| epoch.0 >= 0),
        directory_epochs: directory_epochs
            .and_then(|bytes| decode_directory_epochs(bytes))
            .unwrap_or_default(),
        page_cache_lost: flag(TAG_PAGE_CACHE_LOST),
        synced_durability_change: LogIndex(change.map_or(0, u64::from_be_bytes)),
        sync_failed: flag(TAG_SYNC_FAILED),
        missing_directories: decode_missing(request.unknown_tagged_fields.get(&TAG_MISSING_DIRECTORIES)),
    })
}

/// Encodes [`TAG_MISSING_DIRECTORIES`]: a byte for the variant, then the intact replicas.
pub(crate) fn encode_missing(missing: &MissingDirectories) -> Bytes {
    let MissingDirectories::Lost { intact } = missing else { return Bytes::from_static(&[MAY_RETURN]) };
    let mut bytes = BytesMut::with_capacity(1 + intact.len() * PARTITION_BYTES);
    bytes.put_u8(LOST);
    encode_partitions(&mut bytes, intact);
    bytes.freeze()
}

/// Decodes [`TAG_MISSING_DIRECTORIES`]. Earlier releases do not send the field: their missing directories are lost.
fn decode_missing(value: Option<&Bytes>) -> MissingDirectories {
    match value.and_then(|bytes| bytes.split_first()) {
        Some((&MAY_RETURN, _)) => MissingDirectories::MayReturn,
        other => {
            let partitions = other.map_or(&[][..], |(_, partitions)| partitions);
            MissingDirectories::Lost { intact: decode_partitions(partitions) }
        }
    }
}

/// Encodes [`TAG_DIRECTORY_EPOCHS`]: for each directory its id, its epoch or -1, the number of its replicas, and these.
pub(crate) fn encode_directory_epochs(directories: &[DirectoryEpoch]) -> Bytes {
    let mut bytes = BytesMut::new();
    for DirectoryEpoch { directory, epoch, replicas } in directories {
        bytes.put_slice(directory.0.as_bytes());
        bytes.put_i64(epoch.unwrap_or(BrokerEpoch::NONE).0);
        bytes.put_u32(u32::try_from(replicas.len()).unwrap_or(u32::MAX));
        encode_partitions(&mut bytes, replicas);
    }
    bytes.freeze()
}

fn decode_directory_epochs(mut bytes: &[u8]) -> Option<Vec<DirectoryEpoch>> {
    let mut directories = Vec::new();
    while !bytes.is_empty() {
        let directory = DirectoryId(Uuid::from_u128(bytes.try_get_u128().ok()?));
        let epoch = Some(BrokerEpoch(bytes.try_get_i64().ok()?)).filter(|epoch| epoch.0 >= 0);
        let count = usize::try_from(bytes.try_get_u32().ok()?).ok()?;
        let (replicas, rest) = bytes.split_at_checked(count.checked_mul(PARTITION_BYTES)?)?;
        directories.push(DirectoryEpoch { directory, epoch, replicas: decode_partitions(replicas) });
        bytes = rest;
    }
    Some(directories)
}

fn encode_partitions(bytes: &mut BytesMut, partitions: &[PartitionId]) {
    for partition in partitions {
        bytes.put_slice(partition.topic.0.as_bytes());
        bytes.put_i32(partition.index);
    }
}

fn decode_partitions(bytes: &[u8]) -> Vec<PartitionId> {
    let partition = |mut bytes: &[u8]| PartitionId {
        topic: TopicId(Uuid::from_u128(bytes.get_u128())),
        index: bytes.get_i32(),
    };
    bytes.as_chunks::<PARTITION_BYTES>().0.iter().map(|bytes| partition(bytes)).collect()
}
