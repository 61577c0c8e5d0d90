//! `quorate consensus restore`: continues the image of a backup in a new generation. It runs on every controller, and each
//! computes the same record.

use std::{iter, sync::Arc};

use super::{
    node::{CommandError, OpenRegistry, Plan, StoppedNode},
    recover::lower_bound,
    survey::Survey,
};
use crate::metadata::{
    Image, generation::Generation, recovery, report::NodeReport, tiered::ownership::is_drill,
};

impl StoppedNode {
    /// Checks that the [restored generation](recovery::plan_restore) can replace that of each node. Other controllers may have
    /// started it already. This one must not have: it would keep its later entries.
    ///
    /// # Errors
    /// If the cluster runs, or has used the generation's number.
    pub async fn plan_restore(
        &self,
        generation: Generation,
        backup: Arc<Image>,
        without: &[i32],
    ) -> Result<Plan, CommandError> {
        if !is_drill(&backup) {
            self.check_is_no_drill()?;
        } else if self.needs_consent(&generation) {
            let message = "a drill needs empty directories, and those of this node have data: give it directories of its own";
            return Err(CommandError::Refused(message.to_owned()));
        }
        let mut survey = Survey::new(self, without);
        survey.collect().await;
        survey.check_complete()?;
        survey.check_releases().await?;
        let is_other = |report: &NodeReport| !is_in(report.generation.as_ref(), &generation);
        survey.wait_for_election(is_other).await;
        let own = self.describe(self.succession.record());
        let nodes: Vec<_> = iter::once(own).chain(survey.nodes()).collect();
        let reports = nodes.iter().map(|node| node.report.clone()).filter(is_other);
        let entered =
            Some(self.settled()).filter(|own| is_other(own) || own.image_generation >= generation.number);
        reports.chain(entered).try_for_each(|report| recovery::check_replaces(&generation, &report))?;
        let registry = self.open_registry(&generation.backend).await?;
        if let Some(registry) = &registry {
            registry.check_cluster(generation.cluster)?;
            if is_drill(&backup) {
                check_is_unused(registry, &generation).await?;
            }
            let started = registry.found.started.as_ref().map(lower_bound).filter(is_other);
            if let Some(NodeReport { number, .. }) =
                started.filter(|started| started.number >= generation.number)
            {
                return Err(CommandError::Refused(format!(
                    "{} has another generation {number}: use the same backup, backend, voters and options on every \
                     controller. To restore again, add --generation {} on all of them",
                    generation.backend,
                    number.saturating_add(1)
                )));
            }
        }
        Ok(Plan { generation, origin: backup, nodes, remotes: survey.remotes(), registry })
    }

    /// The logs of a drill have test records at offsets of the real ones.
    pub(super) fn check_is_no_drill(&self) -> Result<(), CommandError> {
        if is_drill(self.image()) {
            let message = "this node has the data of a drill: empty the directories of all its nodes, and repeat this command";
            return Err(CommandError::Refused(message.to_owned()));
        }
        Ok(())
    }

    /// Returns whether `generation` would replace data of this node, and is not prepared on it yet.
    #[must_use]
    pub fn needs_consent(&self, generation: &Generation) -> bool {
        let latest = self.succession.record().or(self.record.as_ref());
        !self.settled().cluster.is_empty() && !is_in(latest.map(AsRef::as_ref), generation)
    }
}

/// A drill in the store of the original would replace its log.
async fn check_is_unused(
    OpenRegistry { store, found }: &OpenRegistry,
    drill: &Generation,
) -> Result<(), CommandError> {
    let is_used = match &found.started {
        Some(started) => started.id != drill.id,
        None => store.has_log(&Image::default()).await.map_err(CommandError::Unavailable)?,
    };
    if is_used {
        return Err(CommandError::Refused(format!(
            "a drill needs a metadata log of its own, and {} has another one. Leave that cluster running, and give the drill an \
             unused store, as with consensus.etcd.prefix",
            drill.backend
        )));
    }
    Ok(())
}

fn is_in(record: Option<&Generation>, generation: &Generation) -> bool {
    record.is_some_and(|own| Generation { log_id: None, ..own.clone() } == *generation)
}
