//! Starts the moves of a plan a few at a time, in its order, and waits for them.

use std::collections::{BTreeMap, BTreeSet};

use quorate_planner::{Load, Move, Nodes, Pacing};

use super::{
    destinations,
    progress::{POLL_INTERVALS, Progress, observe},
    unfinished,
};
use crate::{
    Error,
    cluster::{ClusterClient, TopicDescription},
    reassign::{self, layout::ids, requests},
    terminal::plural::plural,
};

pub(super) struct Queue<'a> {
    waiting: Vec<&'a Move>,
    started: Vec<&'a Move>,
    /// Has all partitions of the plan.
    loads: BTreeMap<(&'a str, i32), Option<Load>>,
    throttle: Option<u64>,
    /// The moves may change the replication factor, and those of other clients are not awaited.
    is_of_topic: bool,
    /// The first reason why another plan is needed.
    outdated: Option<String>,
}

impl<'a> Queue<'a> {
    /// `throttle` is in bytes per second.
    pub(super) fn of_cluster(moves: &'a [Move], throttle: Option<i64>) -> Self {
        Self {
            waiting: moves.iter().collect(),
            started: Vec::new(),
            loads: moves.iter().map(|one| ((&*one.topic, one.index), one.load)).collect(),
            throttle: throttle.map(i64::unsigned_abs),
            is_of_topic: false,
            outdated: None,
        }
    }

    pub(super) fn of_topic(moves: &'a [Move], throttle: Option<i64>) -> Self {
        Self { is_of_topic: true, ..Self::of_cluster(moves, throttle) }
    }

    /// Prints changes of the progress. Stops if another client cancels a move. Returns the reason why another
    /// plan is needed, if one is.
    pub(super) async fn run(mut self, cluster: &mut ClusterClient) -> Result<Option<String>, Error> {
        let in_progress = Vec::from_iter(self.waiting.extract_if(.., |one| one.replaces.is_some()));
        self.start(cluster, in_progress).await?;
        let (mut printed, mut polls) = (String::new(), 0);
        loop {
            let (progress, admitted) = self.poll(cluster).await.map_err(unfinished)?;
            if !admitted.is_empty() {
                self.start(cluster, admitted).await?;
                polls = 0;
                continue;
            }
            if progress.ongoing.is_empty() && self.waiting.is_empty() {
                return Ok(self.outdated);
            }
            let waiting = if self.waiting.is_empty() {
                String::new()
            } else {
                format!(", {} to start", self.waiting.len())
            };
            let text = format!(
                "{} in progress{waiting}{}",
                plural(progress.ongoing.len(), "reassignment"),
                progress.obstacles
            );
            if text != printed {
                outputln!("{text}");
                printed = text;
            }
            cluster.runtime.clock.sleep(POLL_INTERVALS.after(polls)).await;
            polls += 1;
        }
    }

    async fn start(&mut self, cluster: &mut ClusterClient, moves: Vec<&'a Move>) -> Result<(), Error> {
        let is_first = self.waiting.len() + moves.len() == self.loads.len();
        let started =
            requests::start(cluster, &requests::in_order(moves.iter().copied()), self.is_of_topic).await;
        self.started.extend(moves);
        started.map_err(|error| if is_first && self.is_of_topic { error } else { unfinished(error) })
    }

    /// Checks the moves that have ended, and returns those that may start.
    async fn poll(&mut self, cluster: &mut ClusterClient) -> Result<(Progress, Vec<&'a Move>), Error> {
        let is_awaited =
            |one: &reassign::Move| !self.is_of_topic || self.loads.contains_key(&(&one.topic, one.index));
        let progress = cluster.with_retries(async |cluster| observe(cluster, &is_awaited).await).await?;
        let has_ended = |one: &mut &Move| !progress.ongoing.contains(&(one.topic.to_string(), one.index));
        let ended = Vec::from_iter(self.started.extract_if(.., has_ended));
        let mut pacing = Pacing::new(self.throttle);
        for ((topic, index), brokers) in &progress.copies {
            pacing.add(*brokers, self.loads.get(&(topic, *index)).copied().flatten());
        }
        let mut admitted = Vec::from_iter(self.waiting.extract_if(.., |one| pacing.admit(one)));
        let replaced = changed(cluster, &ended, |one| &one.to).await?;
        let moved = changed(cluster, &[&replaced[..], &admitted].concat(), |one| &one.from).await?;
        if let Some(Move { topic, index, .. }) =
            replaced.iter().find(|one| self.is_of_topic || !moved.contains(one))
        {
            return Err(format!(
                "another client has cancelled or replaced the reassignment of {topic}-{index}"
            )
            .into());
        }
        for one @ Move { topic, index, .. } in moved {
            self.outdated.get_or_insert(format!(
                "the balancer or another client has reassigned {topic}-{index} since the plan"
            ));
            admitted.retain(|other| !std::ptr::eq(*other, one));
        }
        if !admitted.is_empty() {
            for (node, _) in
                cluster.with_retries(requests::brokers).await?.iter().filter(|(_, one)| one.is_cordoned)
            {
                if admitted.extract_if(.., |one| one.adding().any(|added| added.0 == *node)).count() > 0 {
                    self.outdated.get_or_insert(format!("broker {node} is cordoned"));
                }
            }
        }
        let misfits = destinations::request(cluster, &admitted, &self.started).await;
        // The plan of a topic only warns of a lack of space.
        for (one @ Move { topic, index, .. }, node) in misfits.into_iter().filter(|_| !self.is_of_topic) {
            self.outdated.get_or_insert(format!("broker {node} has no space left for {topic}-{index}"));
            admitted.retain(|other| !std::ptr::eq(*other, one));
        }
        Ok((progress, admitted))
    }
}

/// Returns the moves whose partitions still exist, and have other replicas than the `expected` ones.
async fn changed<'a>(
    cluster: &mut ClusterClient,
    moves: &[&'a Move],
    expected: fn(&Move) -> &Nodes,
) -> Result<Vec<&'a Move>, Error> {
    if moves.is_empty() {
        return Ok(Vec::new());
    }
    let names = BTreeSet::from_iter(moves.iter().map(|one| one.topic.to_string()));
    let topics = cluster.with_retries(async |cluster| {
        // This brings the broker's metadata up to date.
        requests::ongoing(cluster).await?;
        cluster.existing_topics(&names).await
    });
    let topics = topics.await?;
    let topics = TopicDescription::by_name(&topics);
    let changed = moves.iter().copied().filter(|one| {
        let partition = topics.get(&one.topic.to_string()).and_then(|topic| topic.partition(one.index));
        partition.is_some_and(|partition| partition.replicas != ids(expected(one)))
    });
    Ok(changed.collect())
}
