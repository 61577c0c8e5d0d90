//! The state of the source, and the conditions under which the copies lack nothing of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_consensus::runtime::Moment;
use quorate_metadata::mirror::MirrorState;
use quorate_protocol::apis::ApiKey;

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription, topics_request},
    groups::{self, Position},
    mirror::{
        create,
        reader::{self, Bound},
        selection,
        session::{Session, Wait},
        source::{self, Listing},
        status::{MirrorStatus, TopicStatus, partitions},
        wording::{some_of, topics_named},
    },
    offsets::TopicPartition,
    transactions::{self, OPEN_STATES},
};

/// A consumer that commits less often does not keep the offsets from standing still behind the fence.
const COMMIT_INTERVAL: Duration = Duration::from_millis(500);

/// The source at one time, as far as it concerns the topics of a promotion.
#[derive(Clone, Default)]
pub(super) struct Observation {
    pub(super) listing: Listing,
    /// The transactional ids with open transactions, if the source lists them.
    pub(super) transactions: Vec<String>,
    /// The groups with offsets or assignments. They have only the offsets in these topics.
    pub(super) groups: BTreeMap<String, Position>,
    /// The log ends, which include records that are acknowledged and not yet replicated.
    pub(super) ends: BTreeMap<TopicPartition, i64>,
}

/// Reads the ends last, so that they include the markers of the transactions that were found complete.
pub(super) async fn observe(
    source: &mut ClusterClient,
    topics: &[TopicStatus],
) -> Result<Observation, Error> {
    let names = BTreeSet::from_iter(topics.iter().map(|topic| topic.name.as_str()));
    let observed = source::with_retries(source, async |source| {
        let groups = Box::pin(consumers(source, topics)).await?;
        let transactions = Box::pin(open_transactions(source, &names)).await?;
        let listing = Listing::from_iter(source.metadata(&topics_request(None)).await?);
        let described =
            topics.iter().map(|topic| describe(&listing, topic)).collect::<Result<Vec<_>, _>>()?;
        let ends = reader::offsets(source, &described, Bound::LogEnd).await?;
        Ok(Observation { listing, transactions, groups, ends })
    });
    observed.await
}

/// Reads only the groups, and returns the time after that.
pub(super) async fn observe_groups(
    source: &mut ClusterClient,
    topics: &[TopicStatus],
) -> Result<(Observation, Moment), Error> {
    let groups =
        source::with_retries(source, async |source| Box::pin(consumers(source, topics)).await).await?;
    Ok((Observation { groups, ..Observation::default() }, source.runtime.clock.now()))
}

/// Waits until no group consumes `topics` in the source. One that assigns its partitions itself shows only by its commits since the
/// `earlier` result of [`observe_groups`].
pub(super) async fn await_consumers(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    topics: &[TopicStatus],
    (earlier, observed_at): &mut (Observation, Moment),
    wait: Wait,
) -> Result<(), Error> {
    loop {
        if !earlier.groups.is_empty() {
            source.runtime.clock.sleep_until(observed_at.plus(COMMIT_INTERVAL)).await;
        }
        let (now, time) = observe_groups(source, topics).await?;
        let has_committed = |(name, group): &(&String, &Position)| {
            earlier.groups.get(*name).is_none_or(|before| before.offsets != group.offsets)
        };
        let committing = some_of(now.groups.iter().filter(has_committed).map(|(name, _)| name));
        let committing = (!committing.is_empty())
            .then(|| format!("the commits of these groups to stop on the source: {committing}"));
        let awaited = now.members(topics).or(committing);
        (*earlier, *observed_at) = (now, time);
        let Some(awaited) = awaited else { return Ok(()) };
        session.try_pause(wait, &awaited).await?;
    }
}

/// Returns the groups that move with `topics`, with their offsets in those.
async fn consumers(
    source: &mut ClusterClient,
    topics: &[TopicStatus],
) -> Result<BTreeMap<String, Position>, AttemptError> {
    let options = BTreeMap::from_iter(topics.iter().map(|topic| (&topic.name, &topic.options)));
    let mut groups = Box::pin(groups::positions(source, &selection::groups_of(topics))).await?;
    groups.retain(|name, group| {
        let moves = |topic: &String| options.get(topic).is_some_and(|options| options.selects_group(name));
        group.offsets.retain(|(topic, _), _| moves(topic));
        !group.offsets.is_empty() || group.assigned.iter().any(moves)
    });
    Ok(groups)
}

/// Fails if the source has a matching topic that the mirror cannot copy.
pub(super) fn check_conflicts(
    session: &Session<'_>,
    status: &MirrorStatus,
    patterns: &[String],
) -> Result<(), Error> {
    let conflicts = Vec::from_iter(selection::conflicts(status, patterns));
    let Some(first) = conflicts.first() else { return Ok(()) };
    Err(format!(
        "the mirror lacks {}: {}; to promote the others, add --topics or run {}",
        topics_named(conflicts.iter().map(|notice| &notice.topic)),
        first.text,
        create::exclusion_command(session, status, &first.topic)
    )
    .into())
}

/// Returns the matching topics of the source that the mirror selects and does not have.
pub(super) fn unmirrored<'a>(
    listing: &'a Listing,
    status: &MirrorStatus,
    patterns: &[String],
) -> Vec<&'a String> {
    let is_selected = |name: &str| status.spec.selects_topic(name) && selection::matches(patterns, name);
    listing.keys().filter(|name| status.topic(name).is_none() && is_selected(name)).collect()
}

impl Observation {
    /// Returns the topics and partitions of the source that the mirror has not created yet.
    pub(super) fn uncopied(&self, status: &MirrorStatus, patterns: &[String]) -> Vec<String> {
        let is_new = |(topic, index): &&TopicPartition| {
            status.topic(topic).is_none_or(|topic| {
                usize::try_from(*index).is_ok_and(|index| index >= topic.partitions.len())
            })
        };
        let partitions = self.ends.keys().filter(is_new).map(|(topic, index)| format!("{topic}-{index}"));
        unmirrored(&self.listing, status, patterns).into_iter().cloned().chain(partitions).collect()
    }

    fn members(&self, topics: &[TopicStatus]) -> Option<String> {
        let names = BTreeSet::from_iter(topics.iter().map(|topic| &topic.name));
        let active = Vec::from_iter(
            self.groups.iter().filter(|(_, group)| group.consumes(&|topic| names.contains(topic))),
        );
        let shared = active.iter().find_map(|(name, group)| {
            let others = Vec::from_iter(group.assigned.iter().filter(|topic| !names.contains(topic)));
            let remedy = "stop it until the promotion, or promote those too";
            (!others.is_empty()).then(|| format!(" ({name} also reads {}: {remedy})", topics_named(others)))
        });
        let names = some_of(active.iter().map(|(name, _)| name));
        (!active.is_empty()).then(|| {
            format!(
                "the members of these groups to stop on the source: {names}{}",
                shared.unwrap_or_default()
            )
        })
    }

    /// Names the applications that still use `topics` on the source, each after "waiting for".
    pub(super) fn users(&self, topics: &[TopicStatus]) -> Vec<String> {
        let unstable = self
            .groups
            .iter()
            .filter(|(_, group)| group.is_unstable && !group.has_members)
            .map(|(name, _)| name);
        let open = topics.iter().flat_map(|topic| {
            let open = topic.progress().filter(|led| led.open_transactions > 0);
            open.map(|led| format!("{}-{}", topic.name, led.index))
        });
        let awaited = [
            (some_of(&self.transactions), "the open transactions of these ids to end"),
            (some_of(open), "the open transactions in these partitions to end"),
            (some_of(unstable), "the open transactions with offsets of these groups to end"),
        ];
        let awaited = awaited.into_iter().filter(|(names, _)| !names.is_empty());
        self.members(topics)
            .into_iter()
            .chain(awaited.map(|(names, awaited)| format!("{awaited}: {names}")))
            .collect()
    }

    /// Returns the partitions whose committed records are not proven to be those of the source.
    pub(super) fn lagging(&self, topics: &[TopicStatus]) -> Vec<String> {
        let lagging = partitions(topics).filter_map(|(topic, partition)| {
            let state = match (&partition.progress, self.ends.get(&(topic.name.clone(), partition.index))) {
                _ if partition.mirrored.halt.is_some() => "halted".to_owned(),
                (None, _) => "no leader".to_owned(),
                (_, None) => "not in the source".to_owned(),
                (Some(led), Some(end)) if led.high_watermark != *end => {
                    format!("at {} of {end}", led.high_watermark)
                }
                (Some(led), _) if !led.is_verified && topic.state == MirrorState::Mirroring => {
                    "not verified yet".to_owned()
                }
                _ => return None,
            };
            Some(format!("{}-{} ({state})", topic.name, partition.index))
        });
        lagging.collect()
    }

    /// Returns the groups that lack an offset of the source in `ours`. An import lowers an offset to the end.
    pub(super) fn unimported(&self, ours: &BTreeMap<String, Position>) -> Vec<&String> {
        let differs = |name: &String, partition, offset: &i64| {
            let found = ours.get(name).and_then(|group| group.offsets.get(partition));
            self.ends.get(partition).is_some_and(|end| found != Some(offset.min(end)))
        };
        let groups = self.groups.iter();
        let differing = groups
            .filter(|(name, group)| group.offsets.iter().any(|(key, offset)| differs(name, key, offset)));
        differing.map(|(name, _)| name).collect()
    }

    /// Fails for a name that is a share group in only one of the clusters: its applications could not start here.
    pub(super) fn check_types(&self, ours: &BTreeMap<String, Position>) -> Result<(), Error> {
        let conflicts = self.groups.iter().filter(|(name, theirs)| {
            ours.get(*name).is_some_and(|own| own.is_share_group != theirs.is_share_group)
        });
        match some_of(conflicts.map(|(name, _)| name)) {
            names if names.is_empty() => Ok(()),
            names => Err(format!(
                "these groups are share groups in only one of the clusters, so their offsets cannot be imported: {names}; \
                 delete them here with 'quorate group delete', or select other groups with --groups"
            ).into()),
        }
    }

    pub(super) fn has_offsets_of(&self, other: &Self) -> bool {
        let [own, others] =
            [self, other].map(|one| one.groups.iter().map(|(name, group)| (name, &group.offsets)));
        own.eq(others)
    }
}

fn describe(listing: &Listing, topic: &TopicStatus) -> Result<TopicDescription, AttemptError> {
    let subject = format!("topic '{}'", topic.name);
    match listing.get(&topic.name) {
        Some(Ok(found)) if topic.follows(found.id) => Ok(found.clone()),
        Some(Ok(_)) => Err(AttemptError::Fatal(format!("{subject} was deleted and created again"))),
        Some(Err(error)) => Err(AttemptError::new(*error, &subject, None)),
        None => Err(AttemptError::Retriable(format!(
            "{subject} is deleted, or hidden from the login of --source-config"
        ))),
    }
}

/// Finds also the transactions that have added a partition and not written to it. The copies show all others.
async fn open_transactions(
    source: &mut ClusterClient,
    topics: &BTreeSet<&str>,
) -> Result<Vec<String>, AttemptError> {
    if source::any_broker(source).await?.version(ApiKey::LIST_TRANSACTIONS).is_none() {
        return Ok(Vec::new());
    }
    let listed = Vec::from_iter(transactions::list_in_states(source, &OPEN_STATES).await?.ids);
    let mut open = transactions::describe_listed(source, &listed).await?;
    open.retain(|state| state.topics.iter().any(|added| topics.contains(added.topic.as_str())));
    Ok(open.iter().map(|state| state.transactional_id.to_string()).collect())
}

#[cfg(test)]
mod tests {
    use quorate_protocol::errors::ErrorCode;

    use super::*;
    use crate::mirror::testing::{mirror, topic};

    fn observation(ends: &[i64]) -> Observation {
        let ends = (0..).zip(ends).map(|(index, end)| (("a".to_owned(), index), *end));
        Observation { ends: ends.collect(), ..Observation::default() }
    }

    #[test]
    fn only_a_verified_high_watermark_at_the_log_end_of_the_source_is_complete() {
        let mut topics = [topic("a", MirrorState::Mirroring)];
        assert_eq!([9, 10, 11].map(|end| observation(&[end]).lagging(&topics).len()), [1, 0, 1]);
        let led = topics[0].partitions[0].progress.as_mut().unwrap();
        (led.log_end, led.is_verified) = (11, false);
        assert_eq!(observation(&[11]).lagging(&topics), ["a-0 (at 10 of 11)"]);
        assert_eq!(observation(&[10]).lagging(&topics), ["a-0 (not verified yet)"]);
    }

    #[test]
    fn new_partitions_and_selected_topics_are_missed() {
        let (mut source, status) = (observation(&[10, 0]), mirror(vec![topic("a", MirrorState::Mirroring)]));
        source.listing =
            ["a", "b", "__consumer_offsets"].map(|name| (name.to_owned(), Err(ErrorCode::NONE))).into();
        assert_eq!(source.uncopied(&status, &[]), ["b", "a-1"]);
        assert_eq!(source.uncopied(&status, &["a".to_owned()]), ["a-1"]);
    }

    #[test]
    fn a_group_is_awaited_unless_its_members_are_known_to_read_other_topics() {
        let (mut source, topics) = (observation(&[10]), [topic("a", MirrorState::Mirroring)]);
        for (assigned, is_settled, expected) in
            [("b", true, ""), ("b", false, ": g"), ("ab", true, "g also reads topic b")]
        {
            let (assigned, offsets) = (assigned.chars().map(String::from).collect(), source.ends.clone());
            source.groups.insert(
                "g".into(),
                Position { has_members: true, assigned, is_settled, offsets, ..Position::default() },
            );
            let users = source.users(&topics).concat();
            assert!(users.contains(expected) && users.is_empty() == expected.is_empty(), "{users}");
        }
    }

    #[test]
    fn a_share_group_needs_its_name_in_this_cluster() {
        let groups = |is_share_group| {
            BTreeMap::from([("g".to_owned(), Position { is_share_group, ..Position::default() })])
        };
        for (theirs, ours) in [(true, true), (true, false), (false, true), (false, false)] {
            let source = Observation { groups: groups(theirs), ..Observation::default() };
            assert_eq!(source.check_types(&groups(ours)).is_ok(), theirs == ours);
            assert_eq!(source.check_types(&BTreeMap::new()), Ok(()));
        }
    }

    #[test]
    fn an_imported_offset_is_that_of_the_source_or_the_end() {
        let groups = |offset| {
            let offsets = [(("a".to_owned(), 0), offset)].into();
            BTreeMap::from([("g".to_owned(), Position { offsets, ..Position::default() })])
        };
        for (theirs, ours, differing) in [(7, 7, 0), (7, 6, 1), (7, 8, 1), (12, 10, 0)] {
            let source = Observation { groups: groups(theirs), ..observation(&[10]) };
            assert_eq!(
                (source.unimported(&groups(ours)).len(), source.unimported(&BTreeMap::new()).len()),
                (differing, 1)
            );
        }
    }
}
