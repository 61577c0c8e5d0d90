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
            TAG_PAGE_CACHE_LOST, TAG_STORE, TAG_SYNC_FAILED, TAG_WAITS_AFTER_LOSS, encode_directory_epochs,
            encode_missing,
        },
        metadata_log::record::is_emptied,
        node::NodeContext,
        storage::identity::{broker_epoch_file, offline_epochs},
    },
    ids::{BrokerEpoch, base64_id},
    metadata::{configs::keys, cordon, image::Endpoint, version::FEATURES},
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
    let is_current = match internal_fields.image_index {
        Some(index) => node.image_at(index, deadline).await.is_ok(),
        None => false,
    };
    let code = ErrorCode(response.error_code);
    if code != ErrorCode::LOG_DIR_NOT_FOUND {
        *client.lifecycle.unaccepted_loss.lock() = None;
    }
    match code {
        ErrorCode::NONE => {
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
        ErrorCode::LOG_DIR_NOT_FOUND if !is_current && internal_fields.image_index.is_some() => {
            Err("a log directory is missing, and the metadata is not read yet".to_owned())
        }
        ErrorCode::LOG_DIR_NOT_FOUND => Err(handle_loss(client, &response, is_current)),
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

/// Fails a node whose log directory is missing, or lets it wait. Returns the reason. A node that has some of its directories
/// always exits, because only the local command reports their replicas as intact.
fn handle_loss(client: &ControllerClient, response: &BrokerRegistrationResponse, is_current: bool) -> String {
    let node = &client.node;
    let is_empty = is_emptied(&node.config, &client.storage.run.previous.storage, &node.image());
    let waits = is_empty && waits_after_loss(node);
    let command = if waits {
        format!("broker accept-loss {}", node.id())
    } else {
        "log-dirs accept-loss FILE".to_owned()
    };
    let store = response.unknown_tagged_fields.get(&TAG_STORE).filter(|_| is_empty);
    let new_installation = store.map(|store| {
        format!(
            ". If this is a new installation, {0} still has the metadata of an earlier one: stop all nodes, empty their \
             disks again, and set another consensus.{0}.prefix or delete the keys below this one. To continue the earlier \
             installation, mount its disks",
            String::from_utf8_lossy(store)
        )
    });
    let reason = missing_directory(node, &command) + &new_installation.unwrap_or_default();
    if !waits {
        node.fail(&reason);
        return reason;
    }
    if is_current {
        // The operator's command may arrive here, and needs the users and ACLs.
        node.has_caught_up.send_replace(true);
    }
    if client.lifecycle.unaccepted_loss.lock().replace(reason.clone()).as_ref() != Some(&reason) {
        tracing::error!("this broker waits: {reason}");
    }
    reason
}

fn waits_after_loss(node: &NodeContext) -> bool {
    node.value(keys::QUORATE_LOG_LOSS_ACTION) == "wait"
}

fn missing_directory(node: &NodeContext, command: &str) -> String {
    let image = node.image();
    let mut dependent = image.dependent_on(node.id()).map(|(_, name)| name);
    let listed: Vec<String> = dependent.by_ref().take(LISTED_PARTITIONS_MAX).collect();
    let more = match dependent.count() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    format!(
        "a log directory with which this node was registered is missing, and no other node may have all records of \
         {}{more}: if a disk is not mounted, mount it and start again; if a log directory is lost, run 'quorate {command}'",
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
        (TAG_WAITS_AFTER_LOSS, waits_after_loss(node)),
    ];
    let flags = flags.into_iter().filter(|(_, set)| *set).map(|(tag, _)| (tag, Bytes::from_static(&[1])));
    let (disk, (online, ids)) = (&*node.runtime.disk, offline_epochs::online(node, &client.storage.run));
    let previous_epoch = broker_epoch_file::oldest(disk, &online);
    let epochs = broker_epoch_file::by_directory(disk, &online, &ids);
    let epochs = epochs.map(|epochs| (TAG_DIRECTORY_EPOCHS, encode_directory_epochs(&epochs)));
    let change =
        (TAG_DURABILITY_CHANGE, Bytes::copy_from_slice(&previous.synced_durability_change.0.to_be_bytes()));
    let missing = (TAG_MISSING_DIRECTORIES, encode_missing(&previous.missing_directories));
    let log_dirs = cordon::features(&node.config.log_dirs, &node.config.file).into_iter();
    let log_dirs =
        log_dirs.map(|(name, max)| Feature::default().with_name(text(name)).with_max_supported_version(max));
    Some(
        BrokerRegistrationRequest::default()
            .with_broker_id(BrokerId(node.id().0))
            .with_cluster_id(text(base64_id(cluster)))
            .with_incarnation_id(node.incarnation)
            .with_listeners(client.endpoints.iter().map(listener).collect())
            .with_features(features().into_iter().chain(log_dirs).collect())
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
