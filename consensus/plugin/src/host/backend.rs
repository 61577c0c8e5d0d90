//! A node of a library before its start, as the port's [`Consensus`].

use std::sync::Arc;

use async_trait::async_trait;
use quorate_consensus::{Consensus, ConsensusHandle, Resume, StartError, runtime::TaskScope};

use super::{
    leader_poll, node::CreatedNode, node_state::NodeState, running::PluginHandle, table::LibraryInfo,
};

/// A configured node.
pub(super) struct PluginConsensus {
    pub(super) node: CreatedNode,
    pub(super) library: Arc<LibraryInfo>,
}

#[async_trait]
impl Consensus for PluginConsensus {
    async fn start(self: Box<Self>, resume: Resume) -> Result<Arc<dyn ConsensusHandle>, StartError> {
        let Self { node, library } = *self;
        let state = NodeState::new(node.into_node()?, library);
        let tasks = TaskScope::threaded();
        tasks.spawn(leader_poll::detect_blocked_entries(Arc::downgrade(&state), state.stopped.clone()));
        // If the start fails or is cancelled, dropping this destroys the node.
        let running = PluginHandle::new(state.clone(), tasks.clone());
        let result = state.node.start(resume).reply_within(state.library.timeouts.start).await;
        state.check_start(result)?;
        tasks.spawn(leader_poll::poll_leaders(Arc::downgrade(&state)));
        Ok(Arc::new(running))
    }
}
