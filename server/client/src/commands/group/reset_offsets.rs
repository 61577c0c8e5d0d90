//! `quorate group reset-offsets`: moves the committed offsets of a group without members.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::errors::ErrorCode;

use crate::{
    cluster::{AttemptError, ClusterClient, TopicDescription, error_text},
    commands::args::{ResetOffsetsArgs, ResetScope, ResetTarget, TopicPartitions},
    groups::{Membership, commit_offsets, committed_offsets, describe_group},
    offsets::{EARLIEST, LATEST, TopicPartition, list_offsets},
    terminal::{plural::plural, table::table},
};

/// A new committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Reset {
    /// `None` if the group has never committed an offset.
    from: Option<i64>,
    to: i64,
    /// The reason why `to` is not the requested offset.
    note: String,
}

/// The offsets of a partition that its new offset depends on.
#[derive(Clone, Copy, Debug)]
struct Log {
    start: i64,
    end: i64,
    /// The offset for `--to-datetime`; -1 if all records are older.
    at_time: i64,
}

type Plan = (Vec<TopicDescription>, BTreeMap<TopicPartition, Reset>);

/// Prints the old and new offsets, and commits the new ones with `--execute`.
///
/// # Errors
/// The message for the user.
pub(super) async fn run(args: &ResetOffsetsArgs, mut cluster: ClusterClient) -> Result<(), String> {
    let group = &args.group;
    let (topics, resets) = cluster.retry(async |cluster| plan(cluster, args).await).await?;
    let row = |((topic, index), reset): (&TopicPartition, &Reset)| {
        let from = reset.from.map_or_else(|| "never committed".to_owned(), |from| from.to_string());
        [topic.clone(), index.to_string(), from, reset.to.to_string(), reset.note.clone()]
    };
    let rows: Vec<[String; 5]> = resets.iter().map(row).collect();
    output!("{}", table(["TOPIC", "PARTITION", "COMMITTED OFFSET", "NEW OFFSET", "NOTE"], &rows));
    if !args.execute {
        outputln!("dry run: no offset was changed; commit the new offsets with --execute");
        return Ok(());
    }
    let offsets: BTreeMap<TopicPartition, i64> =
        resets.iter().map(|(partition, reset)| (partition.clone(), reset.to)).collect();
    let committed = cluster.retry(async |cluster| {
        commit_offsets(cluster, (group, &Membership::none()), &topics, &offsets).await
    });
    match committed.await? {
        ErrorCode::NONE => {
            outputln!("committed {} of group '{group}'", plural(offsets.len(), "offset"));
            Ok(())
        }
        // A consumer has joined in the meantime.
        ErrorCode::UNKNOWN_MEMBER_ID => {
            Err(error_text(ErrorCode::NON_EMPTY_GROUP, &format!("group '{group}'"), None))
        }
        error => Err(error_text(error, &format!("group '{group}'"), None)),
    }
}

/// Computes the new offsets.
async fn plan(cluster: &mut ClusterClient, args: &ResetOffsetsArgs) -> Result<Plan, AttemptError> {
    let group = &args.group;
    check_without_members(cluster, group).await?;
    let committed = committed_offsets(cluster, group).await?;
    let (topics, partitions) = select(cluster, &args.scope, &committed).await?;
    if partitions.is_empty() {
        return Err(AttemptError::Fatal(format!(
            "group '{group}' has no committed offsets; select its topics with --topic"
        )));
    }
    let starts = list_offsets(cluster, &topics, &partitions, EARLIEST).await?;
    let ends = list_offsets(cluster, &topics, &partitions, LATEST).await?;
    let at_time = match args.target.to_datetime {
        Some(time_ms) => list_offsets(cluster, &topics, &partitions, time_ms).await?,
        None => BTreeMap::new(),
    };
    let mut resets = BTreeMap::new();
    for partition in partitions {
        let offset = |offsets: &BTreeMap<TopicPartition, i64>| offsets.get(&partition).copied().unwrap_or(-1);
        let log = Log { start: offset(&starts), end: offset(&ends), at_time: offset(&at_time) };
        let from = committed.get(&partition).copied();
        let reset = reset(&args.target, from, log).map_err(|problem| {
            AttemptError::Fatal(format!("partition {} of topic '{}': {problem}", partition.1, partition.0))
        })?;
        resets.insert(partition, reset);
    }
    Ok((topics, resets))
}

/// Checks that a group has no members. A group that does not exist yet can also get offsets.
async fn check_without_members(cluster: &mut ClusterClient, group: &str) -> Result<(), AttemptError> {
    match describe_group(cluster, group).await? {
        Some(found) if !found.members.is_empty() => {
            Err(AttemptError::new(ErrorCode::NON_EMPTY_GROUP, &format!("group '{group}'"), None))
        }
        _ => Ok(()),
    }
}

/// Selects the partitions to reset, with their topics.
async fn select(
    cluster: &mut ClusterClient,
    scope: &ResetScope,
    committed: &BTreeMap<TopicPartition, i64>,
) -> Result<(Vec<TopicDescription>, BTreeSet<TopicPartition>), AttemptError> {
    if scope.all_topics {
        let names: BTreeSet<&String> = committed.keys().map(|(topic, _)| topic).collect();
        let topics = cluster.existing_topics(names).await?;
        let exists = |(name, index): &TopicPartition| {
            let topic = topics.iter().find(|topic| topic.name == *name);
            topic.is_some_and(|topic| topic.partitions.iter().any(|partition| partition.index == *index))
        };
        let partitions = committed.keys().filter(|partition| exists(partition)).cloned().collect();
        return Ok((topics, partitions));
    }
    let names: BTreeSet<String> = scope.topics.iter().map(|selected| selected.topic.clone()).collect();
    let names: Vec<String> = names.into_iter().collect();
    let topics = cluster.topics(Some(&names), false).await?;
    let mut partitions = BTreeSet::new();
    for TopicPartitions { topic, partitions: selected } in &scope.topics {
        let described = topics.iter().find(|described| described.name == *topic);
        let count = described.map_or(0, |described| described.partitions.len());
        let all: BTreeSet<i32> = described
            .into_iter()
            .flat_map(|topic| &topic.partitions)
            .map(|partition| partition.index)
            .collect();
        if let Some(missing) = selected.iter().find(|index| !all.contains(index)) {
            return Err(AttemptError::Fatal(format!(
                "topic '{topic}' has no partition {missing}; it has {count}, from 0"
            )));
        }
        let selected = if selected.is_empty() { all } else { selected.iter().copied().collect() };
        partitions.extend(selected.into_iter().map(|index| (topic.clone(), index)));
    }
    Ok((topics, partitions))
}

/// Computes the new offset of a partition. An offset outside of the log is replaced by the nearest one in it.
fn reset(target: &ResetTarget, from: Option<i64>, log: Log) -> Result<Reset, String> {
    let mut note = String::new();
    let wanted = if let Some(offset) = target.to_offset {
        offset
    } else if let Some(difference) = target.shift_by {
        let from =
            from.ok_or("--shift-by needs a committed offset, and the group has never committed one")?;
        from.saturating_add(difference)
    } else if target.to_datetime.is_some() {
        if log.at_time < 0 {
            "all records are older".clone_into(&mut note);
            log.end
        } else {
            log.at_time
        }
    } else if target.to_latest {
        log.end
    } else {
        log.start
    };
    let to = wanted.clamp(log.start, log.end.max(log.start));
    if wanted < to {
        note = format!("{wanted} is below the log start offset");
    } else if wanted > to {
        note = format!("{wanted} is beyond the log end offset");
    }
    Ok(Reset { from, to, note })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: Log = Log { start: 10, end: 20, at_time: 14 };

    fn to(target: ResetTarget, from: Option<i64>) -> (i64, String) {
        let reset = reset(&target, from, LOG).unwrap();
        assert_eq!(reset.from, from);
        (reset.to, reset.note)
    }

    #[test]
    fn each_target_has_its_offset() {
        let default = ResetTarget::default();
        let none = String::new();
        assert_eq!(to(ResetTarget { to_earliest: true, ..default }, None), (10, none.clone()));
        assert_eq!(to(ResetTarget { to_latest: true, ..default }, Some(12)), (20, none.clone()));
        assert_eq!(to(ResetTarget { to_offset: Some(13), ..default }, None), (13, none.clone()));
        assert_eq!(to(ResetTarget { to_datetime: Some(1), ..default }, None), (14, none.clone()));
        assert_eq!(to(ResetTarget { shift_by: Some(-2), ..default }, Some(12)), (10, none));
        let after_all =
            reset(&ResetTarget { to_datetime: Some(1), ..default }, None, Log { at_time: -1, ..LOG });
        assert_eq!(after_all.unwrap().to, 20);
        assert!(reset(&ResetTarget { shift_by: Some(1), ..default }, None, LOG).is_err());
    }

    #[test]
    fn offsets_outside_of_the_log_are_replaced_and_named() {
        let default = ResetTarget::default();
        let below = to(ResetTarget { shift_by: Some(-5), ..default }, Some(12));
        assert_eq!(below, (10, "7 is below the log start offset".to_owned()));
        let beyond = to(ResetTarget { to_offset: Some(500), ..default }, None);
        assert_eq!(beyond, (20, "500 is beyond the log end offset".to_owned()));
    }
}
