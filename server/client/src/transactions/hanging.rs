//! Aborts the transactions of a topic that no coordinator will end.

use super::{
    list::missing_coordinator,
    partitions::{OpenTransaction, Owner, abort_hanging, open_in},
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
    terminal::shell::quoted,
};

/// Aborts the hanging transactions of a topic or of one partition, reports each to `on_abort`, and returns their number. Fails
/// if transactions are open and none is hanging.
pub async fn abort_each_hanging(
    cluster: &mut ClusterClient,
    topic: &str,
    partition: Option<i32>,
    mut on_abort: impl FnMut(&OpenTransaction),
) -> Result<usize, Error> {
    let mut aborted = 0;
    // Each attempt reads the open transactions again, because a repeated marker could end a later one.
    let first_owner = cluster.with_retries(async |cluster| {
        let mut first_owner = None;
        for (open, owner) in open_in(cluster, topic, partition).await? {
            match owner {
                Owner::Id { .. } | Owner::Hidden => first_owner = first_owner.or(Some(owner)),
                Owner::Unknown => return Err(AttemptError::Retriable(missing_coordinator())),
                Owner::Hanging => {
                    abort_hanging(cluster, topic, &open).await?;
                    aborted += 1;
                    on_abort(&open);
                }
            }
        }
        Ok(first_owner)
    });
    let first_owner = first_owner.await?;
    match first_owner.filter(|_| aborted == 0) {
        None => Ok(aborted),
        Some(Owner::Id { id, .. }) => Err(format!(
            "no transaction is hanging; to abort the first open one in all its partitions: quorate transaction abort {}{}",
            if id.starts_with('-') { "-- " } else { "" },
            quoted(&id)
        ).into()),
        Some(_) => {
            Err("no transaction is hanging; the first open one has an id that this user may not describe"
                .to_owned().into())
        }
    }
}
