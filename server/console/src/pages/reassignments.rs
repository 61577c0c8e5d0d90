//! The reassignments in progress, the reasons why some do not complete, and their cancellation.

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
use quorate_metadata::balancer::BalancerStatus;
use quorate_protocol::status::TOPICS_MAX;

use super::{
    access::denied,
    list::{List, Search, float_key},
    paced::Paced,
    replicas::{broker_ids, isr_key},
    topic_heading::Tab,
};
use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    params::Params,
    route::{Handler, Route},
    ui::{self, Form, Page, Section, Tone},
};

pub(super) const ROUTES: &[Route] = &[
    ("/reassignments", Handler::View(|context| Box::pin(view(context)))),
    ("/reassignments/cancel", Handler::Action(CANCEL)),
];

/// One stopped broker holds up many partitions, all with the same remedy.
const OBSTACLES_MAX: usize = 2;

#[derive(Default)]
struct Details {
    topics: BTreeMap<String, TopicDescription>,
    sizes: BTreeMap<TopicPartition, BTreeMap<i32, u64>>,
    /// The brokers of the reassignments that are not running.
    stopped: BTreeSet<i32>,
    /// The reasons of the balancer's moves.
    reasons: BTreeMap<TopicPartition, String>,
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

async fn view(context: &mut Context) -> Result<Page, Error> {
    let (params, wait) = (context.params.clone(), context.broker_wait());
    let page = Page::new(Section::Reassignments, "Reassignments");
    let list = Paced::request(context, async |cluster| read(cluster, &params, wait).await).await?;
    let Some(list) = list else { return Ok(page.denial(denied(context, "list reassignments", "Describe"))) };
    let status = context.cluster.with_retries(reassign::balancer_status).await?;
    let page = page.live("balancer", html! { @if let Some(status) = &status { (balancer(status)) } });
    if list.entries == 0 {
        return Ok(page.live("reassignments", empty(context)));
    }
    Ok(page
        .fixed(Search::field(&params, "/reassignments", "Search by topic", &[]))
        .live("reassignments", &*list))
}

fn balancer(status: &BalancerStatus) -> Markup {
    let body = html! {
        p { (ui::message(&reassign::balancer_summary(status))) }
        @for broker in &status.demoted { (ui::notice(Tone::Warning, ui::message(&broker.describe()))) }
        @for blocker in &status.blockers { (ui::notice(Tone::Warning, ui::message(&blocker.text))) }
        @for wait in &status.waits { (ui::notice(Tone::Info, ui::message(wait))) }
    };
    ui::card("Balancer", body)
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
    let automatic = reassign::balancer_status(cluster).await?.into_iter().flat_map(|status| status.moves);
    details.reasons = automatic.map(|one| ((one.topic, one.index), one.reason)).collect();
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
        .cell("Reason", |one| {
            ui::text(details.reasons.get(&(one.topic.clone(), one.index)).map_or("operator", String::as_str))
        })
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

/// A reassignment that is listed has not completed, even if the sizes are equal.
const FRACTION_MAX: f64 = 0.99;

/// An estimate from the sizes of the replicas, summed over the new ones.
struct Progress {
    copied_bytes: u64,
    total_bytes: u64,
}

impl Progress {
    /// `None` without the size of the leader's log.
    fn of(one: &Move, partition: &PartitionDescription, sizes: &BTreeMap<i32, u64>) -> Option<Self> {
        let log_bytes = *sizes.get(&partition.leader)?;
        // Each replica compacts and deletes its segments on its own, so a complete one may have another size.
        let copied = |node| match sizes.get(node) {
            _ if partition.isr.contains(node) => log_bytes,
            size => size.map_or(0, |size| log_bytes.min(*size)),
        };
        Some(Self {
            copied_bytes: one.adding().map(copied).sum(),
            total_bytes: log_bytes * one.adding().count() as u64,
        })
    }

    fn fraction(&self) -> f64 {
        (self.copied_bytes as f64 / self.total_bytes.max(1) as f64).min(FRACTION_MAX)
    }
}

const CANCEL: Action =
    Action { confirmation: Some(|_| "all".to_owned()), ..action!(cancel_page, cancel_command, cancel) };

const CANCEL_WARNING: &str = "All moves between brokers end, also those of other tools, and their unfinished copies are deleted. \
                              The throttle is removed. Partitions that have completed their move stay where they are.";

async fn cancel_page(_: &Context, form: Form) -> Result<Page, Error> {
    let form = ui::form(&form, "Stop all moves", "/reassignments", ui::notice(Tone::Warning, CANCEL_WARNING));
    Ok(Page::new(Section::Reassignments, "Cancel reassignments").fixed(form))
}

fn cancel_command(_: &Params, quorate: Command) -> String {
    quorate.words("rebalance --cancel").to_string()
}

async fn cancel(context: &mut Context) -> Result<Done, Error> {
    let cluster = &mut context.cluster;
    let moves = cluster.with_retries(reassign::ongoing).await?;
    reassign::try_cancel(cluster, &moves).await?;
    let notice = format!("Cancelled {}", plural(moves.len(), "reassignment"));
    let incomplete = |error: quorate_client::Error| {
        error.map(|problem| format!("{notice}, but a throttle may remain: {problem}"))
    };
    reassign::try_remove_throttle(cluster).await.map_err(incomplete)?;
    cluster.with_retries(reassign::require_all_topics).await.map_err(incomplete)?;
    Ok(Done { location: "/reassignments".to_owned(), notice: notice + "." })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fraction(isr: &[i32], sizes: &[(i32, u64)]) -> Option<f64> {
        let one = Move { topic: "t".to_owned(), index: 0, from: vec![1, 2], to: vec![2, 3, 4] };
        let (replicas, isr, offline) = (vec![2, 3, 4, 1], isr.to_vec(), Vec::new());
        let partition = PartitionDescription {
            index: 0,
            leader: 1,
            lacks_listener: false,
            epoch: 0,
            replicas,
            isr,
            offline,
        };
        Progress::of(&one, &partition, &sizes.iter().copied().collect()).map(|progress| progress.fraction())
    }

    #[test]
    fn only_new_replicas_count_and_each_at_most_as_the_leader() {
        assert_eq!(fraction(&[1, 2], &[(1, 100), (2, 100), (3, 50)]), Some(0.25));
        assert_eq!(fraction(&[1, 2], &[(1, 100), (3, 500)]), Some(0.5));
        assert_eq!(fraction(&[1, 3], &[(1, 100), (3, 10), (4, 50)]), Some(0.75));
        assert_eq!(fraction(&[1], &[(1, 100), (3, 100), (4, 100)]), Some(FRACTION_MAX));
        assert_eq!(fraction(&[1], &[(1, 0)]), Some(0.0));
        assert_eq!(fraction(&[1], &[(3, 50)]), None);
    }
}
