//! The active controller's part of tiered storage: it claims and owns the bucket, keeps a backup of the metadata in it, and removes or
//! restores the objects of deleted topics. Leaders upload and read without it.

mod backup;
mod claim;
mod context;
mod lost_epochs;
mod ownership;
mod removal;
pub(super) mod restore_topic;

use std::sync::Arc;

use self::context::Context;
use super::ControllerServer;
use crate::{
    ids::Epoch,
    metadata::version::{self, MetadataVersion},
};

/// Runs until this future is dropped.
pub(super) async fn run(server: &Arc<ControllerServer>, epoch: Epoch) {
    let node = &*server.node;
    if let Some(bucket) = node.bucket() {
        let mut applied = node.applied();
        let _ = applied.wait_for(|_| version::of(&node.image()) >= MetadataVersion::TieredStorage).await;
        let context = Context { server, node, bucket, epoch };
        let tasks = async {
            tokio::join!(
                biased;
                claim::run(&context),
                ownership::run(&context),
                lost_epochs::run(&context),
                backup::run(&context),
                removal::run(&context)
            );
        };
        Box::pin(tasks).await;
    }
    std::future::pending().await
}
