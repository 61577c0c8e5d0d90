//! Operations on the bucket of a cluster that has converged, with invariants 77 and 78.

use std::time::Duration;

use quorate_core::{
    metadata::{
        configs::resource_type::{BROKER, TOPIC},
        tiered::ownership::token_text,
    },
    tiered::{keys, ownership::Ownership},
};

use crate::{
    Violation, client,
    cluster::SimulatedCluster,
    expected::partitions,
    faults::{STEP, advance, converge},
    invariants::{ensure, records::leader_progress},
    tiering::NO_NODE,
    topics::ORDERS,
};

/// Time in which a config reaches all nodes, and a change the bucket.
pub(super) const SETTLE_TIME: Duration = Duration::from_millis(2500);

/// The timeout of the last attempt to read an object of unknown size is 74 s.
const REQUEST_TIMEOUT_MAX: Duration = Duration::from_secs(75);

/// A controller that has received a damaged backup of the metadata reads it again after 10 s.
const CONFIRMATION_TIME_MAX: Duration = Duration::from_secs(12);

/// The token of another cluster.
const RIVAL: u64 = 7;

/// Waits until the active controller owns the bucket, and no node waits for a response that an earlier fault has dropped.
/// Before that, a node may read no owner, or upload no backup.
pub(super) async fn await_owner(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let Some(tiering) = cluster.shared.tiering.clone() else { return Ok(()) };
    let deadline = cluster.shared.clock.now().plus(REQUEST_TIMEOUT_MAX);
    while tiering.store.has_unanswered_requests() {
        ensure!(40, cluster.shared.clock.now() < deadline, "a request to the store does not time out");
        advance(cluster, STEP).await?;
    }
    advance(cluster, SETTLE_TIME).await?;
    let deadline = cluster.shared.clock.now().plus(CONFIRMATION_TIME_MAX);
    while stored_owner(cluster).is_none_or(|owner| owner.epoch != cluster.expected.newest().epoch.0) {
        ensure!(40, cluster.shared.clock.now() < deadline, "the active controller does not own the bucket");
        advance(cluster, SETTLE_TIME).await?;
    }
    Ok(())
}

fn stored_owner(cluster: &SimulatedCluster) -> Option<Ownership> {
    Ownership::from_object(&cluster.shared.tiering.as_ref()?.store.object(keys::OWNER)?).ok()
}

/// Returns whether the configs were accepted.
pub(super) async fn configure(
    cluster: &mut SimulatedCluster,
    resource: (i8, &'static str),
    configs: &[(&'static str, &str)],
) -> Result<bool, Violation> {
    let owned = configs.iter().map(|(key, value)| (*key, (*value).to_owned())).collect();
    let result = client::tiering::configure(&cluster.shared, &cluster.history, resource, owned);
    while result.get().is_none() {
        advance(cluster, STEP).await?;
    }
    cluster.note(format!("{resource:?} is configured with {configs:?}: {:?}", result.get()));
    advance(cluster, SETTLE_TIME).await?;
    Ok(result.get() == Some(&true))
}

/// The operator wants to keep all records on the disks, and switches tiering off although only the bucket has some.
pub(crate) async fn switch_off(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let log_starts = |cluster: &SimulatedCluster| {
        let image = cluster.expected.newest();
        let ids = partitions(&image)
            .map(|(id, _)| id)
            .filter(|id| image.topic(ORDERS.name).is_some_and(|topic| topic.id == id.topic));
        Vec::from_iter(ids.map(|id| leader_progress(cluster, id).map(|now| now.log_start)))
    };
    if !configure(
        cluster,
        (TOPIC, ORDERS.name),
        &[("local.retention.ms", "-2"), ("local.retention.bytes", "-2")],
    )
    .await?
    {
        return Ok(());
    }
    let before = log_starts(cluster);
    configure(
        cluster,
        (TOPIC, ORDERS.name),
        &[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")],
    )
    .await?;
    let after = log_starts(cluster);
    ensure!(
        77,
        after == before,
        "the end of tiering has moved the log start offsets from {before:?} to {after:?}"
    );
    Ok(())
}

/// A copy of the cluster becomes the owner, and stops. Then the operator takes the bucket back.
pub(crate) async fn lose_ownership(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let Some(store) = cluster.shared.tiering.as_ref().map(|tiering| tiering.store.clone()) else {
        return Ok(());
    };
    await_owner(cluster).await?;
    let mut owner = stored_owner(cluster).ok_or_else(|| Violation::new(78, "the bucket has no owner"))?;
    (owner.token, owner.losses) = (RIVAL, owner.losses + 1);
    store.insert(keys::OWNER.to_owned(), owner.to_object());
    cluster.note("another cluster owns the bucket");
    advance(cluster, SETTLE_TIME).await?;
    let known = store.changes(0).len();
    // The backup of the metadata is due after this change.
    configure(cluster, (TOPIC, ORDERS.name), &[("segment.jitter.ms", "1")]).await?;
    let written = store
        .changes(known)
        .into_iter()
        .find(|change| change.origin.node != NO_NODE && change.key != keys::CHALLENGE);
    ensure!(
        78,
        written.is_none(),
        "a cluster that is not the owner has changed {:?}",
        written.map(|change| change.key)
    );
    let is_silent = |broker: &quorate_core::broker::Broker| broker.bucket_problem().is_none();
    let silent = cluster
        .machines
        .iter()
        .find(|(_, machine)| machine.process.as_ref().is_some_and(|one| is_silent(&one.broker)));
    ensure!(78, silent.is_none(), "node {:?} does not report the other owner", silent.map(|(node, _)| node));

    configure(cluster, (BROKER, ""), &[("quorate.tiered.take.over", &token_text(RIVAL))]).await?;
    converge(cluster).await?;
    let token = stored_owner(cluster).map(|owner| owner.token);
    ensure!(78, token != Some(RIVAL), "the operator cannot take the bucket back");
    Ok(())
}
