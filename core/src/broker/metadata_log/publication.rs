//! The writes of a running controller to the [registry](super::registry).

use std::{future::pending, time::Duration};

use super::{
    MetadataLog, record,
    registry::{Registered, Registry},
};
use crate::{
    broker::node::ControllerLocation,
    metadata::generation::{self, Generation},
};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const CHANGED: &str = "another node has changed the records of the generations";

/// Publishes the generation whenever this node becomes the active controller. Runs until it is dropped.
pub(super) async fn run(log: &MetadataLog) {
    let mut location = log.node.controller_location();
    loop {
        let is_active = matches!(*location.borrow_and_update(), ControllerLocation::Local { .. });
        let publication = async {
            while is_active && let Err(error) = publish(log).await {
                tracing::debug!(%error, "the record of the generation was not published");
                log.node.runtime.clock.sleep(RETRY_INTERVAL).await;
            }
            pending().await
        };
        tokio::select! { biased;
            // `log` has the sender.
            _ = location.changed() => {}
            () = publication => {}
        }
    }
}

/// Also drops a prepared restore: the log that it would replace is in use.
async fn publish(log: &MetadataLog) -> Result<(), String> {
    let Some(registry) = log.registry().await? else { return Ok(()) };
    let (found, image) = (registry.read().await?, log.node.image_arc());
    let Some(bootstrap) = image.bootstrap else { return Ok(()) };
    let own = image.generation.as_deref();
    let is_replaced = found.started.as_ref().is_some_and(|started| {
        started.rank() > (generation::losses(&image), bootstrap.generation)
            || own.is_some_and(|own| record::are_rivals(own, started))
    });
    let next = Registered { started: own.cloned().or(found.started.clone()), prepared: None, ..found };
    if is_replaced
        || found.recovery_of(&image).is_some()
        || found.is_foreign(bootstrap.cluster)
        || next == found
    {
        return Ok(());
    }
    registry.write(&next, None).await?.then_some(()).ok_or_else(|| CHANGED.to_owned())
}

/// Marks the prepared generation as started, after which it cannot be replaced or abandoned.
pub(super) async fn claim(
    registry: &dyn Registry,
    found: &Registered,
    own: &Generation,
) -> Result<(), String> {
    let Some(waiting) = found.waiting().filter(|waiting| waiting.id == own.id) else { return Ok(()) };
    if let Some(leader) = registry.leader(found.started.as_ref()).await? {
        return Err(format!("node {leader} leads the old log"));
    }
    let next = Registered { started: Some(waiting.clone()), ..found.clone() };
    registry.write(&next, None).await?.then_some(()).ok_or_else(|| CHANGED.to_owned())
}
