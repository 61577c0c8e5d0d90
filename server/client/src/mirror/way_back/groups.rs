//! The groups that consume the returned topics, and the commit of their offsets in the source.

use std::collections::BTreeMap;

use quorate_metadata::configs::keys::OFFSET_METADATA_MAX_BYTES;
use quorate_protocol::{
    apis::ApiKey,
    bodies::{StrBytes, list_groups_response::ListedGroup, text},
    errors::ErrorCode,
    offset_commit::{OffsetCommitPartition, OffsetCommitRequest},
    offset_fetch::{OffsetFetchGroup, OffsetFetchRequest},
    topics::TopicRef,
};

use super::{
    share_groups,
    side::{Offsets, Side},
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT},
    groups::{self, coordinator, describe_group},
    mirror::{
        comparison::{Difference, read_settings},
        difference_kind::DifferenceKind,
        group_configs,
        promoted_groups::checksums,
        status::MirrorStatus,
    },
    offsets::{Isolation, TopicPartition},
};

/// Offsets with their metadata, in which Kafka Streams keeps the time of a partition.
pub(super) type Commits = BTreeMap<TopicPartition, (i64, Option<StrBytes>)>;

/// A group of this cluster with its offsets in the returned topics.
pub(super) struct Returned {
    pub(super) is_share_group: bool,
    /// It is a share group or a streams group.
    pub(super) has_configs: bool,
    pub(super) commits: Commits,
}

pub(super) struct SourceGroups {
    groups: BTreeMap<String, ListedGroup>,
    /// `offset.metadata.max.bytes`, if the login may read it.
    metadata_max: Option<usize>,
}

/// The treatment of a group in the source.
#[derive(Default)]
pub(super) struct Treatment {
    pub(super) commits: Commits,
    /// The topics in which it keeps its offsets there.
    pub(super) kept: Vec<String>,
    pub(super) merges_configs: bool,
    pub(super) differences: Vec<Difference>,
}

/// The treatment of its offsets in one topic.
#[derive(Debug, PartialEq)]
pub(super) enum Verdict {
    Commit,
    /// The commit replaces offsets that have changed in the source too. With the warning.
    Replace(String),
    /// With the warning.
    Leave(String),
    /// With the error.
    Blocked(String),
}

/// Returns the offsets that groups have in `topics` in this cluster.
pub(super) async fn commits(
    cluster: &mut ClusterClient,
    topics: &[String],
    isolation: Isolation,
) -> Result<BTreeMap<String, Returned>, Error> {
    let mut all = BTreeMap::new();
    for (group, listed) in cluster.with_retries(list).await?.groups {
        let is_share_group = is_share_group(&listed);
        let fetched = cluster.with_retries(async |cluster| match is_share_group {
            true => share_groups::fetch(cluster, &group, topics).await,
            false => fetch(cluster, &group, topics, isolation).await,
        });
        let commits = Box::pin(fetched).await?;
        let has_configs = group_configs::moves_with(&listed);
        all.extend(
            (!commits.is_empty()).then_some((group, Returned { is_share_group, has_configs, commits })),
        );
    }
    Ok(all)
}

/// Returns the groups of this cluster whose members may still commit offsets of `topics`.
pub(super) async fn consuming(
    cluster: &mut ClusterClient,
    topics: &[String],
) -> Result<Vec<String>, AttemptError> {
    let mut groups = Box::pin(groups::positions(cluster, &|_| true)).await?;
    groups.retain(|_, group| group.consumes(&|topic| topics.binary_search(topic).is_ok()));
    Ok(groups.into_keys().collect())
}

/// Looks at a group in the source, whose groups are `listed`.
pub(super) async fn examine(
    source: &mut ClusterClient,
    (status, listed): (&MirrorStatus, &SourceGroups),
    topics: &[String],
    (group, ours): (&str, &Returned),
) -> Result<Treatment, AttemptError> {
    let own = by_topic(&ours.commits);
    let was_mirrored =
        |topic: &str| status.topic(topic).is_none_or(|topic| topic.options.selects_group(group));
    let is_selected = own.keys().any(|topic| was_mirrored(topic));
    let leave = |is_loss, text| Treatment {
        kept: own.keys().map(ToString::to_string).collect(),
        differences: vec![Difference::new(DifferenceKind::Offsets, "", is_loss, text)],
        ..Treatment::default()
    };
    if listed.groups.get(group).is_some_and(|theirs| is_share_group(theirs) != ours.is_share_group) {
        let conflict = format!("group '{group}' is a share group in only one of the clusters");
        return match is_selected {
            true => Err(AttemptError::Fatal(format!(
                "{conflict}: delete it in one of them, and repeat the command"
            ))),
            false => Ok(leave(false, format!("{conflict}, and keeps its own offsets in the source"))),
        };
    }
    let theirs = if !ours.is_share_group {
        fetch(source, group, topics, Isolation::ReadUncommitted).await?
    } else if Box::pin(groups::serves_share_offsets(source, group)).await? {
        share_groups::fetch(source, group, topics).await?
    } else {
        let reason = "the source needs Kafka 4.1 or later, with the feature share.version";
        return Ok(leave(true, format!("share group '{group}' is not returned, because {reason}")));
    };
    let is_active = describe_group(source, group).await?.is_some_and(|group| !group.members.is_empty());
    let (mut theirs, mut treatment) = (by_topic(&theirs), Treatment::default());
    for (topic, ours) in own {
        let theirs = theirs.remove(topic).unwrap_or_default();
        let verdict = match verdict(group, (&ours, &theirs), is_active, was_mirrored(topic)) {
            Verdict::Commit => merge(status, (group, topic), [&ours, &theirs]),
            other => other,
        };
        if let Verdict::Replace(text) | Verdict::Leave(text) = &verdict {
            treatment.differences.push(Difference::new(DifferenceKind::Offsets, topic, false, text.clone()));
        }
        match verdict {
            Verdict::Commit | Verdict::Replace(_) => treatment.commits.extend(ours),
            Verdict::Leave(_) => treatment.kept.push(topic.to_owned()),
            Verdict::Blocked(problem) => return Err(AttemptError::Fatal(problem)),
        }
    }
    treatment.merges_configs = ours.has_configs && (is_selected || !treatment.commits.is_empty());
    treatment
        .differences
        .extend(listed.metadata_max.and_then(|max| drop_long_metadata(group, &mut treatment.commits, max)));
    Ok(treatment)
}

/// Kafka counts the characters of a Java string.
fn drop_long_metadata(group: &str, commits: &mut Commits, max: usize) -> Option<Difference> {
    let long = commits
        .values_mut()
        .filter_map(|(_, metadata)| metadata.take_if(|text| text.encode_utf16().count() > max));
    let key = OFFSET_METADATA_MAX_BYTES.name;
    let text =
        format!("offsets of group '{group}' lose their metadata, because {key} is {max} in the source");
    (long.count() > 0).then(|| Difference::new(DifferenceKind::Offsets, "", true, text))
}

fn by_topic(commits: &Commits) -> BTreeMap<&str, Commits> {
    let mut topics = BTreeMap::<&str, Commits>::new();
    for (partition, commit) in commits {
        topics.entry(&partition.0).or_default().insert(partition.clone(), commit.clone());
    }
    topics
}

/// Merges offsets against those of the promotion. Offsets that the source lacks may have expired, and are restored.
pub(super) fn merge(
    status: &MirrorStatus,
    (group, topic): (&str, &str),
    both @ [ours, theirs]: [&Commits; 2],
) -> Verdict {
    let [here, there] =
        both.map(|commits| checksums(commits.iter().map(|(key, (offset, _))| (key, offset))).remove(topic));
    let promoted =
        status.topic(topic).and_then(|topic| Some(topic.promoted_groups.get(group)?.offsets_checksum));
    if promoted.is_none() || [None, here, promoted].contains(&there) {
        Verdict::Commit
    } else if here != promoted || ours.keys().any(|partition| !theirs.contains_key(partition)) {
        Verdict::Replace(format!(
            "the offsets of group '{group}' have changed in the source since the promotion, and those of this cluster replace them"
        ))
    } else {
        Verdict::Leave(format!(
            "group '{group}' keeps its offsets in the source, because they have changed only there since the promotion"
        ))
    }
}

fn is_share_group(group: &ListedGroup) -> bool {
    group.group_type.eq_ignore_ascii_case("share")
}

pub(super) fn verdict(
    group: &str,
    (ours, theirs): (&Commits, &Commits),
    is_active: bool,
    was_mirrored: bool,
) -> Verdict {
    let is_behind = ours
        .iter()
        .any(|(partition, (offset, _))| theirs.get(partition).is_none_or(|(other, _)| other < offset));
    let differs = theirs
        .iter()
        .any(|(partition, (offset, _))| ours.get(partition).is_none_or(|(other, _)| other != offset));
    if !was_mirrored && differs {
        Verdict::Leave(format!(
            "group '{group}' keeps its own offsets in the source, because the mirror does not select it"
        ))
    } else if is_active && is_behind {
        Verdict::Blocked(format!(
            "group '{group}' has members in the source, so its offsets cannot be committed there: stop them, and repeat \
             the command"
        ))
    } else if is_active {
        Verdict::Leave(format!(
            "group '{group}' has members in the source, and keeps its offsets there: none is below ours"
        ))
    } else {
        Verdict::Commit
    }
}

/// Commits without leader epochs: those of this cluster are above the source's, and a consumer would wait for them.
/// No offset exceeds `ends`, so that a group skips no later record.
pub(super) async fn commit(
    source: &mut Side<'_>,
    (group, commits): (&str, &Commits),
    ends: &Offsets,
) -> Result<(), Error> {
    let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for (partition, (offset, metadata)) in commits {
        let Some(end) = ends.get(partition) else { continue };
        let (index, offset, metadata) = (partition.1, *offset.min(end), metadata.clone());
        topics.entry(&partition.0).or_default().push(OffsetCommitPartition {
            index,
            offset,
            leader_epoch: -1,
            metadata,
        });
    }
    let (described, subject) = (&*source.topics, format!("group '{group}' in the source"));
    let committed = source.cluster.with_retries(async |cluster| {
        let client = coordinator(cluster, group).await?.client;
        let topics = described.iter().filter_map(|topic| {
            let partitions = topics.get(topic.name.as_str())?.clone();
            Some((client.topic_ref(ApiKey::OFFSET_COMMIT, &topic.name, topic.id), partitions))
        });
        let request = OffsetCommitRequest {
            group: text(group),
            generation: -1,
            member: StrBytes::new(),
            instance: None,
            retention_ms: -1,
            topics: topics.collect(),
        };
        let response =
            cluster.check_result(&client, client.commit_offsets(&request, REQUEST_TIMEOUT).await)?;
        response.topics.iter().flat_map(|(_, partitions)| partitions).try_for_each(
            |(_, error)| match *error {
                ErrorCode::UNKNOWN_MEMBER_ID => Err(AttemptError::Fatal(format!(
                    "{subject} has members: stop them, and repeat the command"
                ))),
                error => AttemptError::check(error, &subject, None),
            },
        )
    });
    committed.await
}

pub(super) async fn of_source(source: &mut ClusterClient) -> Result<SourceGroups, AttemptError> {
    let metadata_max =
        read_settings(source).await?.get(OFFSET_METADATA_MAX_BYTES.name).and_then(|value| value.parse().ok());
    Ok(SourceGroups { groups: list(source).await?.groups, metadata_max })
}

async fn list(cluster: &mut ClusterClient) -> Result<groups::GroupList, AttemptError> {
    let list = groups::list(cluster).await?;
    if list.is_complete {
        Ok(list)
    } else {
        Err(AttemptError::new(ErrorCode::COORDINATOR_NOT_AVAILABLE, "a group", None))
    }
}

/// `topics` is sorted.
async fn fetch(
    cluster: &mut ClusterClient,
    group: &str,
    topics: &[String],
    isolation: Isolation,
) -> Result<Commits, AttemptError> {
    let client = coordinator(cluster, group).await?.client;
    let groups = vec![OffsetFetchGroup { group: text(group), member: None, member_epoch: -1, topics: None }];
    let request = OffsetFetchRequest { groups, require_stable: isolation == Isolation::ReadCommitted };
    let response = cluster.check_result(&client, client.fetch_offsets(&request, REQUEST_TIMEOUT).await)?;
    let (subject, mut commits) = (format!("group '{group}'"), Commits::new());
    for fetched in response.groups {
        AttemptError::check(fetched.error, &subject, None)?;
        for (topic, partitions) in fetched.topics {
            let TopicRef::Name(topic) = topic else { continue };
            let topic = topic.to_string();
            for found in partitions.into_iter().filter(|_| topics.binary_search(&topic).is_ok()) {
                AttemptError::check(found.error, &subject, None)?;
                commits.extend(
                    (found.offset >= 0)
                        .then(|| ((topic.clone(), found.index), (found.offset, found.metadata))),
                );
            }
        }
    }
    Ok(commits)
}
