//! The table of reassignments, with the reasons why some do not complete.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient, PartitionDescription, TopicDescription,
    offsets::TopicPartition,
    reassign::{self, Move},
    status,
    terminal::plural::plural,
};
use quorate_protocol::status::TOPICS_MAX;

use super::progress::Progress;
use crate::{
    context::Context,
    error::Error,
    pages::{
        access::denied,
        list::{List, float_key},
        paced::Paced,
        replicas::{broker_ids, isr_key},
        search::{self, Search},
        topic_heading::Tab,
    },
    params::Params,
    ui::{self, Page, Section, Tone},
};

/// One stopped broker holds up many partitions, all with the same remedy.
const OBSTACLES_MAX: usize = 2;

#[derive(Default)]
struct Details {
    topics: BTreeMap<String, TopicDescription>,
    sizes: BTreeMap<TopicPartition, BTreeMap<i32, u64>>,
    /// The brokers of the reassignments that are not running.
    stopped: BTreeSet<i32>,
    /// The reason why the topics are missing.
    problem: Option<Error>,
}

impl Details {
    fn partition(&self, one: &Move) -> Option<&PartitionDescription> {
        self.topics.get(&one.topic)?.partitions.get(usize::try_from(one.index).ok()?)
    }

    fn progress(&self, one: &Move) -> Option<Progress> {
        Progress::of(one, self.partition(one)?, self.sizes.get(&(one.topic.clone(), one.index))?)
    }

    fn obstacle(&self, one: &Move) -> Option<String> {
        reassign::obstacle(one, self.partition(one)?, &self.stopped)
    }

    fn progress_cell(&self, one: &Move) -> Markup {
        match self.progress(one) {
            _ if self.obstacle(one).is_some() => ui::badge(Tone::Warning, "stalled"),
            Some(progress) => {
                ui::progress(&format!("{}-{}", one.topic, one.index), progress.fraction(), Tone::Info)
            }
            None => ui::absent(),
        }
    }
}

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let (params, wait) = (context.params.clone(), context.broker_wait());
    let page = Page::new(Section::Reassignments, "Reassignments");
    let list = Paced::request(context, async |cluster| read(cluster, &params, wait).await).await?;
    let Some(list) = list else { return Ok(page.denial(denied(context, "list reassignments", "Describe"))) };
    if list.entries == 0 {
        return Ok(page.live("reassignments", empty(context)));
    }
    Ok(page
        .fixed(search::field(&params, "/reassignments", "Search by topic", &[]))
        .live("reassignments", &*list))
}

fn empty(context: &Context) -> Markup {
    let body = html! {
        p { "This prints a plan that spreads the replicas evenly over the brokers:" }
        (ui::command(&context.command().words("rebalance --dry-run").to_string()))
    };
    ui::empty("No reassignment is in progress", body)
}

/// Returns the card, and the number of reassignments and partitions that were read for it.
async fn read(
    cluster: &mut ClusterClient,
    params: &Params,
    wait: Duration,
) -> Result<(Markup, usize), AttemptError> {
    let mut moves = reassign::ongoing(cluster).await?;
    let (total, search) = (moves.len(), Search::new(params));
    moves.retain(|one| search.matches(&one.topic));
    let none = Details::default();
    let described = columns(params, &moves, &none).to_describe().to_vec();
    let mut details = describe(cluster, &described, wait).await?;
    details.stopped = reassign::stopped_brokers(&moves, &reassign::running_brokers(cluster).await?);
    let list = columns(params, &moves, &details);
    let obstacles = list.page().iter().filter_map(|one| details.obstacle(one));
    let body = html! {
        @if let Some(problem) = &details.problem { (problem.notice()) }
        @for obstacle in obstacles.take(OBSTACLES_MAX) { (ui::notice(Tone::Warning, ui::message(&obstacle))) }
        (list.paged("Reassignments", search.empty("No reassignments", "")))
    };
    let cancel = ui::button("/reassignments/cancel", "Cancel all", Tone::Danger);
    let title = format!("{} in progress", plural(total, "reassignment"));
    let partitions: usize = details.topics.values().map(|topic| topic.partitions.len()).sum();
    Ok((ui::card_with(&title, cancel, body), total + partitions))
}

fn columns<'a>(params: &'a Params, moves: &'a [Move], details: &'a Details) -> List<'a, &'a Move> {
    let link = |(topic, index)| ui::link(&Tab::Partitions.url(topic), &format!("{topic}-{index}"));
    List::new(params, &["q"], moves)
        .initial("Partition", |one| (one.topic.as_str(), one.index), link)
        .column("From", |one| one.from.as_slice(), broker_ids)
        .column("To", |one| one.to.as_slice(), broker_ids)
        .details(true)
        .optional("ISR", |one| Some(isr_key(&details.partition(one)?.isr)), |(_, isr)| broker_ids(isr))
        .cell("Progress", |one| details.progress_cell(one))
        .sorted_by(|one| Some(float_key(details.progress(one)?.fraction())))
        .cell("#Copied", |one| ui::or_absent(details.progress(one).map(copied)))
        .sorted_by(|one| Some(details.progress(one)?.copied_bytes))
}

async fn describe(
    cluster: &mut ClusterClient,
    moves: &[&Move],
    wait: Duration,
) -> Result<Details, AttemptError> {
    let mut details = Details::default();
    if moves.is_empty() {
        return Ok(details);
    }
    for moves in moves.chunks(TOPICS_MAX) {
        let partitions = moves.iter().map(|one| (one.topic.clone(), one.index)).collect();
        details.sizes.extend(status::replica_sizes(cluster, &partitions, wait).await?);
    }
    // The list needs a permission on the cluster only, and the progress one on the topics.
    let names = BTreeSet::from_iter(moves.iter().map(|one| one.topic.clone()));
    match cluster.with_retries(async |cluster| cluster.existing_topics(&names).await).await {
        Ok(topics) => details.topics.extend(topics.into_iter().map(|topic| (topic.name.clone(), topic))),
        Err(problem) => details.problem = Some(problem.into()),
    }
    Ok(details)
}

fn copied(progress: Progress) -> Markup {
    html! { (ui::size(progress.copied_bytes)) " of " (ui::size(progress.total_bytes)) }
}
