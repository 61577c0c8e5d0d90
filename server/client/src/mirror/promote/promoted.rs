//! The topics that a command names, and that an earlier one has promoted.

use std::collections::BTreeSet;

use quorate_metadata::mirror::{MirrorSpec, MirrorState, NoticeKind};

use crate::{
    Error,
    cluster::ClusterClient,
    mirror::{
        comparison::Difference,
        difference_kind::DifferenceKind,
        reader::{self, Bound},
        session::Session,
        source::{self, Listing},
        status::{MirrorStatus, TopicStatus},
        way_back,
    },
};

/// Returns what the source has of the promoted ones among `topics`, and this cluster lacks.
pub(super) async fn differences(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    status: &MirrorStatus,
    topics: &[TopicStatus],
) -> Result<Vec<Difference>, Error> {
    let topics =
        Vec::from_iter(topics.iter().filter(|topic| topic.state.is_writable() && topic.was_promoted()));
    if topics.is_empty() {
        return Ok(Vec::new());
    }
    let read = source::with_retries(source, async |source| {
        let described = source.existing_topics(topics.iter().map(|topic| &topic.name)).await?;
        Ok((reader::offsets(source, &described, Bound::LogEnd).await?, described))
    });
    let (ends, described) = read.await?;
    let (mut differences, mut returning) = (Vec::new(), Vec::new());
    for (topic, found) in described.iter().filter_map(|found| Some((status.topic(&found.name)?, found))) {
        let is_written = found.partitions.iter().any(|partition| {
            let own = topic
                .partitions
                .get(partition.index.unsigned_abs() as usize)
                .filter(|_| topic.follows(found.id));
            let promoted_end =
                own.and_then(|own| own.mirrored.promotion).map_or(0, |promotion| promotion.end);
            ends.get(&(topic.name.clone(), partition.index)).is_some_and(|end| *end > promoted_end)
        });
        let resync = session.command("resync", "--topics TOPIC");
        let text = match topic.state {
            MirrorState::Returning if topic.fence.is_none() => {
                format!(
                    "both clusters may accept writes since a return was aborted: {resync} follows the source again"
                )
            }
            _ if !is_written => continue,
            MirrorState::Returning if topic.follows(found.id) => {
                returning.push(topic.clone());
                continue;
            }
            _ => format!(
                "the source has records after the promotion: stop its producers; {resync} takes those instead of the ones here"
            ),
        };
        differences.push(Difference::new(DifferenceKind::Records, &topic.name, true, text));
    }
    if !returning.is_empty()
        && let Err(problem) = Box::pin(way_back::prove(session, status, returning)).await
    {
        differences.push(Difference::new(DifferenceKind::Records, "", true, problem.message));
    }
    for topic in topics {
        if topic.options.from_ms > 0 {
            let text = "the records before --from are only in the source".to_owned();
            differences.push(Difference::new(DifferenceKind::Records, &topic.name, false, text));
        }
        differences.extend(Difference::of_groups(&topic.name, &topic.options));
    }
    Ok(differences)
}

/// As [`differences`], by the controller's last reading of a source that cannot be reached. It may have been shut down for good.
pub(super) fn noticed(status: &MirrorStatus, topics: &[TopicStatus], problem: &str) -> Vec<Difference> {
    let written = status.notices.iter().filter(|notice| {
        notice.kind() == NoticeKind::SourceWritten && topics.iter().any(|topic| topic.name == notice.topic)
    });
    let written = written
        .map(|notice| Difference::new(DifferenceKind::Records, &notice.topic, true, notice.text.clone()));
    let text = format!("records after the promotion are not compared: {problem}");
    written.chain([Difference::new(DifferenceKind::Records, "", false, text)]).collect()
}

/// Returns the topics of the source that are neither promoted in `status`, nor among `promoted`.
pub(super) fn others(listing: &Listing, status: &MirrorStatus, promoted: &[TopicStatus]) -> Vec<Difference> {
    let earlier = status.topics.iter().filter(|topic| topic.state.is_writable());
    let moved = BTreeSet::from_iter(promoted.iter().chain(earlier).map(|topic| &topic.name));
    let all = MirrorSpec::new("");
    let others = listing.keys().filter(|name| all.selects_topic(name) && !moved.contains(name));
    others
        .map(|name| {
            let text = match status.spec.departed_topics.contains(name) {
                true => "not compared since its deletion here, or its removal from the mirror",
                false => "the applications stay on the source",
            };
            Difference::new(DifferenceKind::Topics, name, false, text.to_owned())
        })
        .collect()
}
