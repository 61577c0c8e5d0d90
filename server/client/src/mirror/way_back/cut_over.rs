//! The end of a return: fences this cluster, copies the rest, and commits the groups' offsets in the source.

use std::{collections::BTreeMap, time::Duration};

use quorate_metadata::mirror::MirrorState;

use super::{
    claim::Claim,
    copy::Copier,
    groups::{self, Returned},
    share_groups,
    side::Offsets,
};
use crate::{
    Error,
    cluster::ClusterClient,
    groups::positions,
    mirror::{
        Session, Wait, comparison, group_configs,
        offset_tables::{offset_of, show_ends, show_offsets},
        reader::{Bound, Reader},
        source,
        status::MirrorStatus,
        stop,
        wording::{some_of, topics_named},
    },
    offsets::Isolation,
};

/// The writers here stop when a copy takes less than this, so that they wait about as long.
const LAST_COPY_TIME: Duration = Duration::from_secs(2);
/// They also stop if the copy does not gain on them.
const COPIES_MAX: usize = 5;

/// After it, the source has everything, and only its configs and its fence remain to be restored. Returns the groups that keep
/// their offsets there, each with a topic.
pub(super) async fn run(
    session: &mut Session<'_>,
    copier: &mut Copier,
    claim: &mut Claim,
    status: &MirrorStatus,
    wait_timeout: Duration,
) -> Result<Vec<(String, String)>, Error> {
    for _ in 0..COPIES_MAX {
        let begun = session.now();
        copier.catch_up(session, claim).await?;
        if session.now().since(begun) < LAST_COPY_TIME {
            break;
        }
    }
    claim.compare(&session.try_status().await?)?;
    session.try_set_state(MirrorState::Returned, &claim.topics).await?;
    session.operator.show(&format!("this cluster refuses writes to {}", topics_named(&copier.names)));
    let wait = session.wait(Some(wait_timeout));
    while let Some(awaited) = Box::pin(activity(session, claim, &copier.names)).await? {
        session.try_pause(wait, &awaited).await?;
    }
    let commits = Box::pin(groups::commits(session.cluster, &copier.names, Isolation::ReadCommitted)).await?;
    let ends = Box::pin(copy_rest(session, copier, claim, wait)).await?;
    claim.compare(&session.try_status().await?)?;
    show_ends(session, ends.iter().map(|(partition, end)| (partition.clone(), *end, *end)));
    Box::pin(commit_offsets(session, copier, status, &commits, &ends)).await
}

/// Names something in this cluster that may still change a log or an offset.
async fn activity(
    session: &mut Session<'_>,
    claim: &mut Claim,
    names: &[String],
) -> Result<Option<String>, Error> {
    let status = session.try_status().await?;
    claim.compare(&status)?;
    let topics = Vec::from_iter(names.iter().filter_map(|name| status.topic(name)).cloned());
    let unsettled = stop::unsettled(&topics);
    if !unsettled.is_empty() {
        return Ok(Some(some_of(unsettled)));
    }
    let consuming =
        session.cluster.with_retries(async |cluster| groups::consuming(cluster, names).await).await?;
    Ok((!consuming.is_empty())
        .then(|| format!("the members of these groups to stop here: {}", some_of(consuming))))
}

/// Returns the ends when the log ends here are the log ends and the high watermarks of the source.
async fn copy_rest(
    session: &mut Session<'_>,
    copier: &mut Copier,
    claim: &mut Claim,
    wait: Wait,
) -> Result<Offsets, Error> {
    loop {
        copier.catch_up(session, claim).await?;
        let ours = bound(session.cluster, &copier.names, Bound::LogEnd).await?;
        let mut is_equal = ours == copier.ends();
        for kind in [Bound::HighWatermark, Bound::LogEnd] {
            let theirs = bound(&mut copier.source, &copier.names, kind).await.map_err(source::attributed)?;
            is_equal &= ours.iter().all(|(partition, end)| theirs.get(partition) == Some(end));
        }
        if is_equal {
            return Ok(ours);
        }
        session.try_pause(wait, "equal ends in both clusters").await?;
    }
}

async fn bound(cluster: &mut ClusterClient, topics: &[String], bound: Bound) -> Result<Offsets, Error> {
    Reader::try_open(cluster, topics).await?.try_offsets(cluster, bound).await
}

async fn commit_offsets(
    session: &mut Session<'_>,
    copier: &mut Copier,
    status: &MirrorStatus,
    commits: &BTreeMap<String, Returned>,
    ends: &Offsets,
) -> Result<Vec<(String, String)>, Error> {
    let (names, mut left) = (copier.names.clone(), Vec::new());
    let listed = source::with_retries(&mut copier.source, groups::of_source).await?;
    for (group, ours) in commits {
        session.check_interrupt()?;
        let examined = source::with_retries(&mut copier.source, async |source| {
            groups::examine(source, (status, &listed), &names, (group, ours)).await
        });
        let treatment = examined.await?;
        comparison::require(session, &treatment.differences)?;
        let commits = (group.as_str(), &treatment.commits);
        match ours.is_share_group {
            _ if treatment.commits.is_empty() => {}
            true => Box::pin(share_groups::commit(&mut copier.source, commits, ends)).await?,
            false => Box::pin(groups::commit(&mut copier.source(), commits, ends)).await?,
        }
        if treatment.merges_configs {
            Box::pin(merge_configs(session, &mut copier.source, status, group)).await;
        }
        left.extend(treatment.kept.into_iter().map(|topic| (group.clone(), topic)));
    }
    let is_returned = |group: &str| commits.contains_key(group);
    let theirs =
        source::with_retries(&mut copier.source, async |source| positions(source, &is_returned).await);
    let theirs = &theirs.await?;
    let offsets = commits.iter().flat_map(|(group, ours)| {
        ours.commits
            .iter()
            .map(move |(key, (offset, _))| (group, key, offset_of(theirs, group, key), *offset))
    });
    show_offsets(session, offsets);
    Ok(left)
}

async fn merge_configs(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    status: &MirrorStatus,
    group: &str,
) {
    let altered = match group_configs::changes(session.cluster, source, status, group).await {
        Ok(merged) if merged.changes.is_empty() => Ok(()),
        Ok(merged) => group_configs::alter(source, group, &merged.changes).await,
        Err(problem) => Err(problem),
    };
    // The writers wait, and the operator can set the configs afterwards.
    if let Err(problem) = altered {
        session.operator.warn(&format!("group '{group}' keeps its configs in the source: {problem}"));
    }
}
