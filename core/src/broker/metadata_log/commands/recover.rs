//! `quorate consensus recover`: continues the newest metadata image of the surviving nodes in a new generation.
//!
//! The command changes only the stopped controller on which it runs, and the registry of the new backend. The other survivors
//! discover the generation when that node starts. A registry collects the runs on several nodes in one generation.

use std::{iter, sync::Arc, time::Duration};

use uuid::Uuid;

use super::{
    node::{CommandError, OpenRegistry, Plan, StoppedNode},
    survey::Survey,
};
use crate::{
    broker::metadata_log::record,
    ids::NodeId,
    metadata::{
        Image,
        generation::{self, Generation},
        recovery::{self, NewLog, RecoveryError},
        report::{Description, NodeReport, Stage},
    },
    runtime::NodeListener,
};

/// After this time without a response, an external store counts as lost.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

impl StoppedNode {
    /// Plans a recovery onto `log`, as the generation with this id. The nodes in `without` are not contacted, and `brokers` are
    /// further inter-broker listeners.
    ///
    /// # Errors
    /// If the log is not lost, or no node has an image.
    pub async fn plan_recovery(
        &self,
        log: &NewLog,
        without: &[i32],
        brokers: &[String],
        id: Uuid,
    ) -> Result<Plan, CommandError> {
        let registry = self.open_registry(&log.backend).await?;
        let mut survey = Survey::new(self, without);
        survey.collect().await;
        brokers.iter().for_each(|endpoint| survey.add(None, NodeListener::InterBroker, endpoint.clone()));
        let waiting = waiting(registry.as_ref()).await?;
        let images =
            [Some(&self.image), self.succession.origin(), waiting.as_ref().map(|(_, origin)| origin)];
        let newest = images.into_iter().flatten().max_by_key(|image| image.index);
        let image = survey.newest_image(newest.unwrap_or(&self.image).clone()).await?;
        let nodes: Vec<_> =
            iter::once(self.describe_for(log, registry.is_some())).chain(survey.nodes()).collect();
        let mut reports = survivors(&nodes, &image)?;
        recovery::check_no_majority(&reports)?;
        survey.check_complete()?;
        survey.check_releases().await?;
        let Some(bootstrap) = image.bootstrap else {
            return Err(CommandError::Refused(
                "no node that responds has metadata: start the surviving nodes with 'quorate server --recovery FILE', name \
                 a surviving broker with --broker HOST:PORT, or use 'quorate consensus restore'"
                    .to_owned(),
            ));
        };
        let remotes = survey.remotes();
        let mut controllers = survey.controllers;
        if let Some((waiting, _)) = &waiting {
            add_participants(&mut reports, waiting, without);
            controllers = waiting.voters.clone().into_iter().chain(controllers).collect();
        }
        if let Some(registry) = &registry {
            registry.check_cluster(bootstrap.cluster)?;
            reports.extend(registry.found.started.as_ref().map(lower_bound));
        }
        let generation =
            recovery::plan_recovery(&reports, &image, NewLog { controllers, ..log.clone() }, id)?;
        self.check_lost(&image, &nodes).await?;
        Ok(Plan { generation, origin: image, nodes, remotes, registry })
    }

    /// A registry shows whether a generation that was prepared for it has started. Any other may have, on other nodes.
    pub(super) fn describe_for(&self, log: &NewLog, has_registry: bool) -> Description {
        let prepared = self.succession.prepared.as_ref().map(|prepared| &prepared.record);
        let prepared = prepared.filter(|prepared| !has_registry || prepared.backend != log.backend);
        self.describe(prepared.or(self.succession.superseded_by.as_ref()))
    }

    /// Fails if an external store has the log of `newest`, or a later one: controllers that this node does not reach may use it.
    async fn check_lost(&self, newest: &Image, nodes: &[Description]) -> Result<(), CommandError> {
        let rank = (generation::losses(newest), newest.bootstrap.map_or(0, |bootstrap| bootstrap.generation));
        let records = nodes.iter().filter_map(|node| node.report.generation.as_ref());
        let later = records
            .filter(|record| record::has_served(record) && record.rank() > rank)
            .chain(newest.barrier());
        let later = later.max_by_key(|record| record.rank());
        let record = later.or(newest.generation.as_deref());
        let Ok(Some(store)) = self.backends.registry(record.map(|record| record.backend.as_str())) else {
            return Ok(());
        };
        let has_log = async {
            let started =
                store.read().await?.started.filter(|started| Some(started.cluster) == cluster(newest));
            // A log that the cluster has left is of no use.
            let has_later = started.is_some_and(|started| started.rank() > rank);
            Ok::<_, String>(has_later || (later.is_none() && store.has_log(newest).await?))
        };
        match self.runtime.clock.timeout(STORE_TIMEOUT, has_log).await {
            Ok(Ok(true)) => Err(still_stored()),
            _ => Ok(()),
        }
    }
}

fn cluster(image: &Image) -> Option<Uuid> {
    image.bootstrap.map(|bootstrap| bootstrap.cluster)
}

fn still_stored() -> CommandError {
    CommandError::Refused(
        "the metadata log is not lost: etcd still has it. Start the nodes. If they report that it is damaged, give all \
         controllers a new consensus.etcd.prefix, and repeat this command"
            .to_owned(),
    )
}

/// Returns the generation that an earlier run has left in the registry, with its origin.
pub(super) async fn waiting(
    registry: Option<&OpenRegistry>,
) -> Result<Option<(Generation, Arc<Image>)>, CommandError> {
    let Some((registry, waiting)) = registry.and_then(|registry| Some((registry, registry.found.waiting()?)))
    else {
        return Ok(None);
    };
    let origin = registry.store.origin(waiting.id).await.map_err(CommandError::Unavailable)?;
    Ok(Some((waiting.clone(), origin)))
}

/// Returns the reports of the nodes that can continue `image`. Those of a rival recovery have other records under the same leader
/// epochs, and count as absent.
fn survivors(nodes: &[Description], image: &Image) -> Result<Vec<NodeReport>, CommandError> {
    let is_rival = |report: &NodeReport| {
        let own = report.generation.as_ref().filter(|own| own.number == report.image_generation);
        own.zip(image.generation.as_deref()).is_some_and(|(own, chosen)| record::have_diverged(own, chosen))
    };
    // An emptied controller may have bootstrapped another cluster, whose index is higher. So the local node decides, or a broker.
    let local = nodes.first().map(|node| node.report.node);
    let mut members: Vec<_> =
        nodes.iter().map(|node| &node.report).filter(|report| !report.cluster.is_empty()).collect();
    members.sort_by_key(|report| (Some(report.node) != local, report.is_controller));
    let mut members = members.into_iter();
    if let Some(foreign) =
        members.next().and_then(|first| members.find(|other| other.cluster != first.cluster))
    {
        return Err(RecoveryError::OtherCluster(foreign.node).into());
    }
    if let Some(local) = nodes.first().filter(|local| is_rival(&local.report)) {
        return Err(CommandError::Refused(format!(
            "this node has run generation {} of another recovery than the node with the newest metadata: run the command \
             there, or leave that node out with --without",
            local.report.number
        )));
    }
    let others = nodes.iter().filter(|node| !is_rival(&node.report) || node.report.controller.is_some());
    Ok(others.map(Description::as_survivor).collect())
}

/// Adds the nodes on which a waiting generation was prepared: they are stopped, and will follow its replacement.
pub(super) fn add_participants(reports: &mut Vec<NodeReport>, waiting: &Generation, without: &[i32]) {
    let Some(loss) = &waiting.loss else { return };
    let (number, losses) = (waiting.number.saturating_sub(1), waiting.losses.saturating_sub(1));
    let replaced = Generation { number, losses, loss: None, ..waiting.clone() };
    reports.push(lower_bound(if loss.is_from_backup { waiting } else { &replaced }));
    // A restore knows no survivors. A recovery that continues its backup does.
    if loss.is_from_backup && loss.survivors.is_empty() {
        return;
    }
    for &node in loss.survivors.iter().chain(waiting.voters.keys()) {
        if !without.contains(&node.0) && reports.iter().all(|report| report.node != node.0) {
            let cluster = if loss.survivors.contains(&node) { waiting.cluster.into() } else { Vec::new() };
            let is_controller = waiting.voters.contains_key(&node);
            reports.push(NodeReport { node: node.0, cluster, is_controller, ..NodeReport::default() });
        }
    }
}

/// Returns a report of no node, which makes a plan exceed the rank of `record`.
pub(super) fn lower_bound(record: &Generation) -> NodeReport {
    let (node, number, generation) = (NodeId::NONE.0, record.number, Some(record.clone()));
    NodeReport { node, number, generation, stage: Stage::Recovery, ..NodeReport::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::generation::Loss;

    #[test]
    fn a_recovery_of_a_restored_backup_keeps_its_participants_and_a_restore_has_none() {
        let participants = |survivors: &[i32]| {
            let survivors = survivors.iter().copied().map(NodeId).collect();
            let loss = Some(Loss { survivors, is_from_backup: true, ..Loss::default() });
            let (voters, mut reports) = ([(NodeId(1), String::new())].into(), Vec::new());
            add_participants(&mut reports, &Generation { loss, voters, ..Generation::default() }, &[]);
            Vec::from_iter(reports.iter().skip(1).map(|report| (report.node, report.is_controller)))
        };
        assert_eq!(participants(&[1, 6]), [(1, true), (6, false)]);
        assert_eq!(participants(&[]), []);
    }
}
