//! Requests that this broker sends to the active controller: registration, heartbeats, producer id blocks, and clients'
//! requests that it forwards.

pub(crate) mod auto_join;
pub(crate) mod channel;
pub(crate) mod deferred_shutdown;
mod disk_reports;
mod fencing_delay;
pub(crate) mod forwarding;
pub(crate) mod heartbeat;
pub(crate) mod lifecycle;
pub(crate) mod producer_id_blocks;
pub(crate) mod producer_ids;
pub(crate) mod registration;
pub(crate) mod send;

use std::sync::Arc;

use self::{channel::ControllerChannel, lifecycle::Lifecycle};
use crate::{
    broker::{controller::ControllerServer, node::NodeContext, storage::Storage},
    metadata::image::Endpoint,
};

/// The client of the active controller, on whichever node that runs.
pub(crate) struct ControllerClient {
    node: Arc<NodeContext>,
    /// Registration and heartbeats report its state.
    storage: Arc<Storage>,
    /// Serves the requests while this node is the active controller.
    local: Arc<ControllerServer>,
    channel: ControllerChannel,
    /// The listeners that this broker registers.
    endpoints: Vec<Endpoint>,
    pub(super) lifecycle: Arc<Lifecycle>,
}

impl ControllerClient {
    pub(super) fn new(
        storage: &Arc<Storage>,
        local: &Arc<ControllerServer>,
        endpoints: Vec<Endpoint>,
        lifecycle: &Arc<Lifecycle>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: storage.node.clone(),
            storage: storage.clone(),
            local: local.clone(),
            channel: ControllerChannel::default(),
            endpoints,
            lifecycle: lifecycle.clone(),
        })
    }
}
