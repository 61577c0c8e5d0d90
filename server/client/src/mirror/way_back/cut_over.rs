//! The end of a return: fences this cluster, copies the rest, and commits the groups' offsets in the source.

use std::{collections::BTreeMap, time::Duration};

use quorate_metadata::mirror::{MirrorSpec, MirrorState};

use super::{
    claim::Claim,
    copy::Copier,
    groups::{self, Commits, Verdict},
    side::Offsets,
};
use crate::{
    cluster::ClusterClient,
    mirror::{
        Session, Wait,
        reader::{Bound, Reader},
        source,
        status::TopicStatus,
        wording::{ROWS_MAX, counted, some_of, topics_named},
    },
    offsets::Isolation,
    terminal::table::table,
};

/// The writers here stop when a copy takes less than this, so that they wait about as long.
const LAST_COPY_TIME: Duration = Duration::from_secs(2);
/// They also stop if the copy does not gain on them.
const COPIES_MAX: usize = 5;

/// After it, the source has everything, and only its configs and its fence remain to be restored.
pub(super) async fn run(
    session: &mut Session<'_>,
    copier: &mut Copier,
    claim: &mut Claim,
    spec: &MirrorSpec,
    wait_timeout: Duration,
) -> Result<(), String> {
    for _ in 0..COPIES_MAX {
        let begun = session.now();
        copier.catch_up(session, claim).await?;
        if session.now().since(begun) < LAST_COPY_TIME {
            break;
        }
    }
    claim.compare(&session.status().await?)?;
    session.set_state(MirrorState::Returned, &claim.topics).await?;
    session.operator.show(&format!("This cluster refuses writes to {}", topics_named(&copier.names)));
    let wait = session.wait(Some(wait_timeout));
    while let Some(awaited) = Box::pin(activity(session, claim, &copier.names)).await? {
        session.pause(wait, &awaited).await?;
    }
    let commits = Box::pin(groups::commits(session.cluster, &copier.names, Isolation::ReadCommitted)).await?;
    let ends = Box::pin(copy_rest(session, copier, claim, wait)).await?;
    claim.compare(&session.status().await?)?;
    show_ends(session, &ends);
    Box::pin(commit_offsets(session, copier, spec, &commits, &ends)).await
}

/// Names something in this cluster that may still change a log or an offset.
async fn activity(
    session: &mut Session<'_>,
    claim: &mut Claim,
    names: &[String],
) -> Result<Option<String>, String> {
    let status = session.status().await?;
    claim.compare(&status)?;
    if let Some(awaited) = names.iter().filter_map(|name| status.topic(name)).find_map(unsettled) {
        return Ok(Some(awaited));
    }
    let consuming = session.cluster.retry(async |cluster| groups::consuming(cluster, names).await).await?;
    Ok((!consuming.is_empty())
        .then(|| format!("the members of these groups to stop: {}", some_of(consuming))))
}

pub(super) fn unsettled(topic: &TopicStatus) -> Option<String> {
    topic.partitions.iter().find_map(|partition| {
        let awaited = match partition.progress.as_ref().filter(|_| topic.state == MirrorState::Returned) {
            None => "the leader",
            Some(progress) if progress.open_transactions > 0 => "the end of the open transactions",
            Some(progress) if progress.high_watermark < progress.log_end => "the followers",
            Some(_) => return None,
        };
        Some(format!("{awaited} of {}-{}", topic.name, partition.index))
    })
}

/// Returns the ends when the log ends here are the log ends and the high watermarks of the source.
async fn copy_rest(
    session: &mut Session<'_>,
    copier: &mut Copier,
    claim: &mut Claim,
    wait: Wait,
) -> Result<Offsets, String> {
    loop {
        copier.catch_up(session, claim).await?;
        let ours = bound(session.cluster, &copier.names, Bound::LogEnd).await?;
        let mut is_equal = ours == copier.ends();
        for kind in [Bound::HighWatermark, Bound::LogEnd] {
            let theirs = bound(&mut copier.source, &copier.names, kind).await.map_err(source::failed)?;
            is_equal &= ours.iter().all(|(partition, end)| theirs.get(partition) == Some(end));
        }
        if is_equal {
            return Ok(ours);
        }
        session.pause(wait, "equal ends in both clusters").await?;
    }
}

async fn bound(cluster: &mut ClusterClient, topics: &[String], bound: Bound) -> Result<Offsets, String> {
    Reader::open(cluster, topics).await?.offsets(cluster, bound).await
}

async fn commit_offsets(
    session: &mut Session<'_>,
    copier: &mut Copier,
    spec: &MirrorSpec,
    commits: &BTreeMap<String, Commits>,
    ends: &Offsets,
) -> Result<(), String> {
    let (names, mut rows) = (copier.names.clone(), Vec::new());
    for (group, ours) in commits {
        session.check_interrupt()?;
        let examined =
            copier.source.retry(async |source| groups::examine(source, spec, &names, (group, ours)).await);
        match examined.await.map_err(source::failed)? {
            Verdict::Commit => groups::commit(&mut copier.source(), (group, ours), ends).await?,
            Verdict::Leave(warning) => session.operator.warn(&warning),
            Verdict::Blocked(problem) => return Err(problem),
        }
        if rows.len() < ROWS_MAX {
            let theirs = copier
                .source
                .retry(async |source| groups::fetch(source, group, &names, Isolation::ReadUncommitted).await);
            let theirs = theirs.await.map_err(source::failed)?;
            let sum =
                |commits: &Commits| sum(ours.keys().filter_map(|partition| Some(commits.get(partition)?.0)));
            rows.push([group.clone(), ours.len().to_string(), sum(ours), sum(&theirs)]);
        }
    }
    if !rows.is_empty() {
        session.show_lines(&table(["GROUP", "PARTITIONS", "OFFSETS HERE", "IN THE SOURCE"], &rows));
    }
    show_rest(session, commits.len(), "group");
    Ok(())
}

/// `ends` are those of both sides.
fn show_ends(session: &mut Session<'_>, ends: &Offsets) {
    let ends = Vec::from_iter(ends);
    let topics = || ends.chunk_by(|one, next| one.0.0 == next.0.0);
    let rows = topics().take(ROWS_MAX).map(|partitions| {
        let name = partitions.first().map(|((name, _), _)| name.clone()).unwrap_or_default();
        let ends = sum(partitions.iter().map(|(_, end)| **end));
        [name, partitions.len().to_string(), ends.clone(), ends]
    });
    session.show_lines(&table(["TOPIC", "PARTITIONS", "ENDS HERE", "IN THE SOURCE"], &Vec::from_iter(rows)));
    show_rest(session, topics().count(), "topic");
}

fn show_rest(session: &mut Session<'_>, total: usize, noun: &str) {
    if total > ROWS_MAX {
        session.operator.show(&format!("and {}", counted(total - ROWS_MAX, &format!("other {noun}"))));
    }
}

fn sum(offsets: impl Iterator<Item = i64>) -> String {
    offsets.map(i128::from).sum::<i128>().to_string()
}
