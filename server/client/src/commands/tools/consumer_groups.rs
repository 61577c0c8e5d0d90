//! `kafka-consumer-groups`: its command line, lists and deletions.

use std::collections::BTreeMap;

use quorate_protocol::{
    bodies::{DeleteGroupsRequest, GroupId, list_groups_response::ListedGroup, text},
    errors::ErrorCode,
};

use super::{
    admin::{Node, admin_client, call, check, check_with_class, wait_for_brokers},
    client::{BOOTSTRAP_SERVER, COMMAND_CONFIG, milliseconds},
    format::{Column, DEFAULT_BUCKETS, joined, sort_by_name_hash, table, table_of},
    group_description::{describe, print_error},
    offset_reset::{self, TARGETS, selected_partitions},
    options::{Options, Outcome, Rule, usage},
    tool::Tool,
};
use crate::{Error, cluster::ClusterClient, groups};

const STATES: [&str; 7] =
    ["PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling"];
const TYPES: [&str; 2] = ["Classic", "Consumer"];
const DEFAULT_TIMEOUT_MS: u64 = 30_000;

pub(super) const TOOL: Tool = Tool {
    name: "kafka-consumer-groups",
    about: "List, describe or delete consumer groups, and reset or delete their offsets.",
    subcommand: None,
    flags: &[
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        ("timeout MS", "The time to wait for a response, including retries [default: 30000]"),
        ("list", "Print the names of the groups"),
        ("describe", "Print the offsets, the members or the state of groups"),
        ("delete", "Delete groups without members"),
        ("delete-offsets", "Delete the committed offsets of topics"),
        ("reset-offsets", "Move the committed offsets of groups without members"),
        ("group ID…", "A group"),
        ("all-groups", "Select all groups"),
        ("topic TOPIC…", "A topic, or some of its partitions as in orders:0,1"),
        ("all-topics", "Reset all partitions that have a committed offset"),
        ("offsets", "Describe offsets and lag, the default"),
        ("members", "Describe the members"),
        ("state [LIST]", "Print the state; with --list, only groups in these states"),
        ("type [LIST]", "Print the type; only groups of these types: classic, consumer"),
        ("verbose", "Describe epochs and assignments too"),
        ("to-earliest", "Reset to the log start offset"),
        ("to-latest", "Reset to the log end offset"),
        ("to-current", "Keep a committed offset, or reset to the log end offset"),
        ("to-offset OFFSET", "Reset to this offset"),
        ("to-datetime TIME", "Reset to a time such as 2026-01-31T12:00:00.000, in UTC by default"),
        ("by-duration DURATION", "Reset to a time before now, such as PT1H30M"),
        ("shift-by COUNT", "Add to the committed offset"),
        ("from-file FILE", "Reset to the offsets of an --export"),
        ("dry-run", "Only print the new offsets, the default"),
        ("execute", "Commit the new offsets"),
        ("export", "Print the new offsets as CSV"),
    ],
    rules: &[
        Rule::ExactlyOne("list describe delete reset-offsets delete-offsets"),
        Rule::ExactlyOne("bootstrap-server"),
        Rule::Needs("describe delete reset-offsets", "group all-groups"),
        Rule::Excludes("group", "all-groups list"),
        Rule::Needs("topic", "reset-offsets delete-offsets"),
        Rule::Needs("delete-offsets", "group"),
        Rule::Needs("delete-offsets", "topic"),
        Rule::Needs("members offsets verbose", "describe"),
        Rule::Needs("state", "describe list"),
        Rule::Needs("type", "list"),
        Rule::AtMostOne("members offsets state"),
        Rule::Needs("dry-run", "reset-offsets"),
        Rule::AtMostOne("dry-run execute"),
        Rule::AtMostOne(TARGETS),
        Rule::Needs("reset-offsets", TARGETS),
        Rule::Needs("reset-offsets", "topic all-topics from-file"),
    ],
    run: |options| Box::pin(run(options)),
    // Kafka's script exits with 0 after a failed request.
    report: |message| {
        print_error(&format!("Executing consumer group command failed due to {message}"));
        0
    },
};

async fn run(options: &Options) -> Outcome {
    let (states, types) = (filter(options, "state", &STATES)?, filter(options, "type", &TYPES)?);
    if options.has("describe") && !states.is_empty() {
        return usage("--state takes a value only with --list");
    }
    let timeout = milliseconds(options.number("timeout")?.unwrap_or(DEFAULT_TIMEOUT_MS));
    let cluster = &mut admin_client(options)?.with_timeout(timeout);
    wait_for_brokers(cluster).await?;
    let mut listed = if options.has("list all-groups") { list(cluster).await? } else { Vec::new() };
    if options.has("list") {
        let accepts = |names: &[&str], name: &str| {
            names.is_empty() || names.iter().any(|one| one.eq_ignore_ascii_case(name))
        };
        listed.retain(|group| accepts(&states, &group.group_state) && accepts(&types, &group.group_type));
        print_list(options, &listed);
        return Ok(());
    }
    let mut names = options.values("group");
    names.extend(listed.iter().map(|group| group.group_id.as_str()));
    names.sort_unstable();
    names.dedup();
    match names[..] {
        _ if options.has("describe") => Ok(describe(options, cluster, &names).await?),
        _ if options.has("reset-offsets") => offset_reset::run(options, cluster, names).await,
        _ if options.has("delete") => Ok(delete(cluster, names).await?),
        [group] => delete_offsets(options, cluster, group).await,
        _ => usage("--delete-offsets takes one --group"),
    }
}

/// Returns the values in the list of `--state` or `--type`.
fn filter(options: &Options, flag: &str, known: &[&'static str]) -> Outcome<Vec<&'static str>> {
    let find = |name: &str| match known.iter().find(|known| known.eq_ignore_ascii_case(name.trim())) {
        Some(found) => Ok(*found),
        None => usage(format!("--{flag}: '{name}' is not one of {}", known.join(", "))),
    };
    options.value(flag).unwrap_or_default().split_terminator(',').map(find).collect()
}

async fn list(cluster: &mut ClusterClient) -> Result<Vec<ListedGroup>, Error> {
    let mut listed = Vec::from_iter(cluster.with_retries(groups::list).await?.groups.into_values());
    listed.retain(|group| ["", "consumer"].contains(&group.protocol_type.as_str()));
    sort_by_name_hash(&mut listed, DEFAULT_BUCKETS, |group| group.group_id.as_str());
    Ok(listed)
}

fn print_list(options: &Options, listed: &[ListedGroup]) {
    if !options.has("state type") {
        return listed.iter().for_each(|group| outputln!("{}", group.group_id.as_str()));
    }
    let width = listed.iter().map(|group| group.group_id.chars().count()).fold(15, usize::max) + 10;
    let kind =
        |name: &str| TYPES.into_iter().find(|kind| kind.eq_ignore_ascii_case(name)).unwrap_or("Unknown");
    let columns: [Column<'_, ListedGroup>; _] = [
        ("GROUP", width, true, &|group| group.group_id.to_string()),
        ("TYPE", 20, options.has("type"), &|group| kind(&group.group_type).to_owned()),
        ("STATE", 20, options.has("state"), &|group| group.group_state.to_string()),
    ];
    output!("{}", table_of(&columns, listed));
}

async fn delete(cluster: &mut ClusterClient, mut names: Vec<&str>) -> Result<(), Error> {
    sort_by_name_hash(&mut names, DEFAULT_BUCKETS, |name| name);
    let (mut deleted, mut failed) = (Vec::new(), Vec::new());
    for name in names {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(name))]);
        let results = call(cluster, Node::Coordinator(name), &request).await?.results;
        match results.iter().try_for_each(|result| check_with_class(result.error_code, None)) {
            Ok(()) => deleted.push(format!("'{name}'")),
            Err(error) => failed.push(format!("* Group '{name}' could not be deleted due to: {error}")),
        }
    }
    if failed.is_empty() {
        outputln!("Deletion of requested consumer groups ({}) was successful.", deleted.join(", "));
        return Ok(());
    }
    print_error("Deletion of some consumer groups failed:");
    failed.iter().for_each(|line| outputln!("{line}"));
    if !deleted.is_empty() {
        outputln!("");
        outputln!("These consumer groups were deleted successfully: {}", joined(deleted, ", "));
    }
    Ok(())
}

async fn delete_offsets(options: &Options, cluster: &mut ClusterClient, group: &str) -> Outcome {
    let (partitions, unknown_topics) = selected_partitions(options, cluster).await?;
    let request = groups::deletion_request(group, &partitions);
    let response = call(cluster, Node::Coordinator(group), &request).await?;
    let of_group = ErrorCode(response.error_code);
    let mut codes = BTreeMap::from_iter(partitions.into_iter().map(|partition| (partition, of_group)));
    codes.extend(groups::deletion_codes(&response));
    match check(response.error_code, None) {
        Err(error) => print_error(&error.message),
        Ok(()) if codes.values().any(|code| !code.is_none()) => {
            print_error("Encountered some partition-level error, see the follow-up details.");
        }
        Ok(()) => outputln!("Request succeeded for deleting offsets from group {group}."),
    }
    let unknown = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    codes.extend(unknown_topics.into_iter().map(|topic| ((topic, -1), unknown)));
    let rows = codes.into_iter().map(|((topic, index), code)| {
        let status = check_with_class(code.0, None)
            .map_or_else(|error| format!("Error: {error}"), |()| "Successful".into());
        vec![topic, if index < 0 { "-".to_owned() } else { index.to_string() }, status]
    });
    let mut rows = Vec::from_iter(rows);
    rows.sort_by_cached_key(|row| joined(row.iter().take(2), ""));
    output!("\n{}", table(&[("TOPIC", 15), ("PARTITION", 10), ("STATUS", 15)], &rows));
    Ok(())
}
