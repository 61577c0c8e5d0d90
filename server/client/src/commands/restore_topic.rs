//! `quorate topic restore`.

use std::time::Duration;

use quorate_metadata::version::MetadataVersion;
use quorate_protocol::{
    errors::ErrorCode,
    restore_topic::{DeletedTopic, RestoreTopicRequest, RestoreTopicResponse, RestoredPartition},
};
use serde_json::json;

use super::{Context, args::TopicRestoreArgs};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
    terminal::{
        Output,
        confirmation::confirm,
        json,
        plural::plural,
        table::{Row, cell_or, tabulate},
        units::{duration, number},
    },
};

/// The controller reads the manifest of each partition.
const TIMEOUT: Duration = Duration::from_secs(60);
const LISTED_PARTITIONS_MAX: usize = 50;
/// The errors whose message has the remedy.
const EXPLAINED_ERRORS: [ErrorCode; 4] = [
    ErrorCode::INVALID_REQUEST,
    ErrorCode::KAFKA_STORAGE_ERROR,
    ErrorCode::TOPIC_ALREADY_EXISTS,
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
];

pub(super) async fn run(args: &TopicRestoreArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let mut request = RestoreTopicRequest::default();
    request.topic = args.topic.clone().unwrap_or_default();
    request.new_name = args.new_name.clone().unwrap_or_default();
    request.validate_only = true;
    let RestoreTopicResponse { topics, message, .. } = send(cx.cluster, &request).await?;
    let Some(topic) = topics.first().filter(|_| !request.topic.is_empty()) else {
        cx.out.print(listing(&topics));
        return Ok(());
    };
    // The message of a success has the faults in the bucket.
    let faults = Vec::from_iter(message.iter().flat_map(|text| text.lines()));
    let name = args.new_name.as_ref().unwrap_or(&topic.name);
    let partitions = Vec::from_iter(partition_rows(topic).map(|row| row.fields));
    cx.out.set(topic_row(topic).fields);
    cx.out.set(json!({
        "new_name": name, "partitions": partitions, "faults": faults, "dry_run": args.dry_run, "restored": false,
    }));
    output!("{}", losses(topic, name));
    faults.iter().for_each(|fault| output!("{fault}\n"));
    if args.dry_run {
        return Ok(());
    }
    if !args.yes {
        confirm()?;
    }
    // By now the name may be that of another deleted topic too.
    (request.topic, request.validate_only) = (topic.id.clone(), false);
    send(cx.cluster, &request).await?;
    cx.out.print(Output::line(json!({ "restored": true }), format!("restored topic '{name}'")));
    Ok(())
}

async fn send(
    cluster: &mut ClusterClient,
    request: &RestoreTopicRequest,
) -> Result<RestoreTopicResponse, Error> {
    let attempt = async |cluster: &mut ClusterClient| {
        let response = cluster.send_own(request, MetadataVersion::TieredStorage, TIMEOUT).await?;
        match (response.error, &response.message) {
            (error, Some(message)) if EXPLAINED_ERRORS.contains(&error) => {
                Err(AttemptError::Fatal(format!("nothing was restored. {message}")))
            }
            (error, message) => AttemptError::check(error, "the restore", message.as_deref()),
        }?;
        Ok(response)
    };
    cluster.with_retries(attempt).await
}

fn topic_row(topic: &DeletedTopic) -> Row<5> {
    let [age, left] = [topic.age_ms, topic.left_ms].map(|ms| duration(Duration::from_millis(ms)));
    let row = row! {
        "topic": topic.name, "topic_id": topic.id, "partition_count": topic.partition_count,
        "age_ms": topic.age_ms => format!("{age} ago"), "remaining_ms": topic.left_ms => left,
    };
    row.with(json!({ "replication_factor": topic.replication_factor }))
}

fn listing(topics: &[DeletedTopic]) -> Output {
    if topics.is_empty() {
        return Output::line(json!({ "topics": [] }), "the bucket has no deleted topic");
    }
    let header = ["TOPIC", "ID", "PARTITIONS", "DELETED", "TIME LEFT"];
    Output::table("topics", header, topics.iter().map(topic_row))
}

fn partition_rows(topic: &DeletedTopic) -> impl Iterator<Item = Row<4>> {
    topic.partitions.iter().enumerate().map(|(index, RestoredPartition { log_start, end, newest_ms, .. })| {
        let newest = json::known(*newest_ms);
        row! {
            "partition": index, "start_offset": log_start, "end_offset": end,
            "newest_record_ms": newest => cell_or(newest.and_then(chrono::DateTime::from_timestamp_millis), "-"),
        }
    })
}

fn losses(topic: &DeletedTopic, name: &str) -> String {
    let listed = partition_rows(topic).take(LISTED_PARTITIONS_MAX);
    let (rows, table) = tabulate(["PARTITION", "START", "END", "NEWEST RECORD"], listed);
    let offsets =
        topic.partitions.iter().map(|one| i128::from(one.end) - i128::from(one.log_start)).sum::<i128>();
    let mut text = format!(
        "Topic '{}' with id {} was deleted {} ago.\nIt returns as '{name}', with its configs, {} and replication factor {}. \
         The bucket has {} of its offsets:\n{table}",
        topic.name,
        topic.id,
        duration(Duration::from_millis(topic.age_ms)),
        plural(topic.partition_count, "partition"),
        topic.replication_factor,
        number(offsets),
    );
    if topic.partitions.len() > rows.len() {
        text += &format!("and {}\n", plural(topic.partitions.len() - rows.len(), "further partition"));
    }
    text + "Lost: the records from these end offsets on, which were not uploaded, and commits of groups since their last backup.\n\
            A transaction that spans an end offset returns in part. New records reuse the lost offsets.\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_losses_name_the_end_of_each_partition_up_to_a_limit() {
        let (mut topic, mut partition) = (DeletedTopic::default(), RestoredPartition::default());
        (partition.log_start, partition.end, partition.newest_ms) = (5, 77, 86_400_000);
        (topic.partition_count, topic.partitions) = (52, vec![partition; 52]);
        let text = losses(&topic, "again");
        assert!(text.contains("as 'again'") && text.contains("and 2 further partitions"), "{text}");
        let is_row = |line: &&str| line.contains(" 77 ") && line.contains("1970-01-02");
        assert_eq!(text.lines().filter(is_row).count(), LISTED_PARTITIONS_MAX, "{text}");
    }
}
