//! Compares copies, and those that a mirror will create, with the source.

use quorate_metadata::{
    command::NoOp,
    mirror::{action::MirrorAction, report::CheckReport},
    security::Acl,
};

use super::{
    Comparison, Difference, Stage,
    description::{Access, Topic},
    is_error,
};
use crate::{
    Error,
    cluster::ClusterClient,
    mirror::{session::Session, status::MirrorStatus},
};

/// A config or an ACL of the source may have changed since the controller has copied it.
const ATTEMPTS_MAX: usize = 3;

/// The parts of this cluster that the comparison leaves out.
#[derive(Clone, Copy, Default)]
pub(in crate::mirror) struct Omissions<'a> {
    /// ACLs of this cluster that the command deletes.
    pub(in crate::mirror) acls: &'a [Acl],
    /// Groups that keep their offsets here.
    pub(in crate::mirror) groups: &'a [String],
}

/// Returns the differences of the copies `names`, unless one stops the command.
pub(in crate::mirror) async fn require(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    names: &[String],
    stage: Stage,
    omissions: Omissions<'_>,
) -> Result<Vec<Difference>, Error> {
    let mut attempts = 1..ATTEMPTS_MAX;
    loop {
        let status = session.try_status().await?;
        let mut comparison =
            Box::pin(Comparison::read(session, Some(source), (&status, names), stage)).await?;
        omissions.groups.iter().for_each(|group| comparison.omit_offsets(group, |_| true));
        comparison
            .ours
            .access
            .iter_mut()
            .for_each(|ours| ours.acls.retain(|acl| !omissions.acls.contains(acl)));
        let differences = comparison.differences();
        if !differences.iter().any(|difference| is_error(session, difference))
            || attempts.next().is_none()
            || session.try_alter(MirrorAction::Refresh(NoOp {})).await.is_err()
        {
            return super::require(session, &differences).map(|()| differences);
        }
    }
}

/// Returns the differences that new copies of the topics `names` will have. `report` is that of a node on the source.
pub(in crate::mirror) async fn preview(
    session: &mut Session<'_>,
    source: Option<&mut ClusterClient>,
    (status, names): (&MirrorStatus, &[String]),
    report: &CheckReport,
) -> Result<Vec<Difference>, Error> {
    let mut comparison = Box::pin(Comparison::read(session, source, (status, names), Stage::Planned)).await?;
    let Comparison { ours, theirs, .. } = &mut comparison;
    let brokers = session.cluster.with_retries(ClusterClient::brokers).await?.len();
    for (name, original) in &theirs.topics {
        let requested =
            usize::try_from(status.spec.options(name).replication_factor).ok().filter(|factor| *factor > 0);
        ours.topics.insert(
            name.clone(),
            Topic { replicas: requested.unwrap_or(original.replicas.min(brokers)), ..original.clone() },
        );
    }
    theirs.access = theirs.access.take().or(report.lacks_authorizer.then_some(Access::OPEN));
    if let Some(access) =
        ours.access.as_mut().filter(|access| status.spec.copies_access && access.has_authorizer)
    {
        match &theirs.access {
            // The controller is about to remove those of earlier waves that the source has revoked, and then compares each topic.
            Some(copied) if !status.topics.is_empty() && status.copies().next().is_none() => {
                access.acls.clone_from(&copied.acls)
            }
            Some(copied) => access.acls.extend(copied.acls.iter().cloned()),
            None => ours.access = None,
        }
    }
    Ok(comparison.differences())
}
