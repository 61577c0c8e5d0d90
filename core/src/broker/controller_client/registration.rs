//! Registers this broker with the active controller.

use bytes::Bytes;
use quorate_protocol::{
    bodies::{
        BrokerId, BrokerRegistrationRequest, BrokerRegistrationResponse,
        broker_registration_request::{Feature, Listener},
        text,
    },
    errors::ErrorCode,
};

use super::{ControllerClient, channel::ControllerChannel};
use crate::{
    broker::{
        controller::broker_registration::{
            TAG_CONTROLLER, TAG_DIRECTORY_EPOCHS, TAG_DURABILITY_CHANGE, TAG_MISSING_DIRECTORIES,
            TAG_PAGE_CACHE_LOST, TAG_SYNC_FAILED, encode_directory_epochs, encode_missing,
        },
        node::NodeContext,
        storage::identity::broker_epoch_file,
    },
    ids::{BrokerEpoch, base64_id},
    metadata::{image::Endpoint, version::FEATURES},
    runtime::{Moment, Runtime},
};

/// Partitions that an error message lists by name.
const LISTED_PARTITIONS_MAX: usize = 5;

/// Registers this process and returns its broker epoch.
///
/// # Errors
/// The registration was rejected or had no response; the message states the reason. A permanent rejection fails the node.
pub(super) async fn register(
    client: &ControllerClient,
    channel: &ControllerChannel,
    runtime: &Runtime,
    deadline: Moment,
) -> Result<BrokerEpoch, String> {
    let node = &client.node;
    let Some(request) = request(client) else { return Err("the cluster id is not known yet".to_owned()) };
    let (response, internal_fields): (BrokerRegistrationResponse, _) = client
        .send_over(channel, runtime, &request, true, deadline)
        .await
        .map_err(|error| error.to_string())?;
    match ErrorCode(response.error_code) {
        ErrorCode::NONE => {
            if let Some(index) = internal_fields.image_index {
                let _ = node.image_at(index, deadline).await;
            }
            clear_reported_losses(client);
            Ok(BrokerEpoch(response.broker_epoch))
        }
        code @ ErrorCode::UNSUPPORTED_VERSION => {
            let reason = format!(
                "the controller rejects the registration of this broker ({code}): the cluster has finalized a feature \
                 version that this release does not support: upgrade this node"
            );
            node.fail(&reason);
            Err(reason)
        }
        code @ (ErrorCode::INCONSISTENT_CLUSTER_ID | ErrorCode::INVALID_REGISTRATION) => {
            let reason = format!(
                "the controller rejects the registration of this broker ({code}): its log directories do not match the \
                 cluster of controller.quorum.voters"
            );
            node.fail(&reason);
            Err(reason)
        }
        ErrorCode::LOG_DIR_NOT_FOUND => {
            let reason = missing_directory(&client.node);
            node.fail(&reason);
            Err(reason)
        }
        ErrorCode::DUPLICATE_BROKER_REGISTRATION => {
            tracing::warn!(
                "another process is registered as node {}, or with one of this node's log directories; if that process has \
                 exited, its session expires soon; otherwise correct node.id or log.dirs",
                node.id()
            );
            Err("another process is registered".to_owned())
        }
        code => Err(format!("the controller rejects the registration of this broker: {code}")),
    }
}

/// The error message for a node whose log directory is missing.
fn missing_directory(node: &NodeContext) -> String {
    let image = node.image();
    let mut dependent = image.dependent_on(node.id()).map(|(_, name)| name);
    let listed: Vec<String> = dependent.by_ref().take(LISTED_PARTITIONS_MAX).collect();
    let more = match dependent.count() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    format!(
        "a log directory with which this node was registered is missing, and no other node may have all records of \
         {}{more}: if a disk is not mounted, mount it and start again; if a log directory is lost, run 'quorate log-dirs \
         accept-loss FILE'",
        listed.join(", ")
    )
}

/// Clears the losses that the registration has reported. Writes on a thread of its own, so that it delays no heartbeat.
fn clear_reported_losses(client: &ControllerClient) {
    let (run, disk) = (client.storage.run.clone(), client.node.runtime.disk.clone());
    client.node.runtime.tasks.spawn_thread("shutdown-state", async move {
        if let Err(error) = run.mark_reported(&*disk) {
            tracing::error!(%error, "the shutdown state was not written after the registration");
        }
    });
}

/// The request; `None` while the cluster id is unknown.
fn request(client: &ControllerClient) -> Option<BrokerRegistrationRequest> {
    let node = &client.node;
    let cluster = node.image().bootstrap?.cluster;
    let previous = &client.storage.run.previous.storage;
    let listener = |endpoint: &Endpoint| {
        Listener::default()
            .with_name(text(endpoint.listener.clone()))
            .with_host(text(endpoint.host.clone()))
            .with_port(endpoint.port)
            .with_security_protocol(i16::try_from(i32::from(endpoint.protocol)).unwrap_or_default())
    };
    let flags = [
        (TAG_PAGE_CACHE_LOST, previous.page_cache_lost),
        (TAG_SYNC_FAILED, previous.sync_failed),
        (TAG_CONTROLLER, node.config.roles.controller),
    ];
    let flags = flags.into_iter().filter(|(_, set)| *set).map(|(tag, _)| (tag, Bytes::from_static(&[1])));
    let (disk, dirs) = (&*node.runtime.disk, &node.config.log_dirs);
    let previous_epoch = broker_epoch_file::oldest(disk, dirs);
    let epochs = broker_epoch_file::by_directory(disk, dirs, &previous.directories);
    let epochs = epochs.map(|epochs| (TAG_DIRECTORY_EPOCHS, encode_directory_epochs(&epochs)));
    let change =
        (TAG_DURABILITY_CHANGE, Bytes::copy_from_slice(&previous.synced_durability_change.0.to_be_bytes()));
    let missing = (TAG_MISSING_DIRECTORIES, encode_missing(&previous.missing_directories));
    Some(
        BrokerRegistrationRequest::default()
            .with_broker_id(BrokerId(node.id().0))
            .with_cluster_id(text(base64_id(cluster)))
            .with_incarnation_id(node.incarnation)
            .with_listeners(client.endpoints.iter().map(listener).collect())
            .with_features(features())
            .with_rack(node.config.rack.clone().map(text))
            .with_log_dirs(previous.directories.iter().map(|directory| directory.0).collect())
            .with_previous_broker_epoch(previous_epoch.unwrap_or(BrokerEpoch::NONE).0)
            .with_unknown_tagged_fields(flags.chain([missing, change]).chain(epochs).collect()),
    )
}

pub(crate) fn features() -> Vec<Feature> {
    let feature = |(name, min, max): &(&str, i16, i16)| {
        Feature::default()
            .with_name(text(*name))
            .with_min_supported_version(*min)
            .with_max_supported_version(*max)
    };
    FEATURES.iter().map(feature).collect()
}
