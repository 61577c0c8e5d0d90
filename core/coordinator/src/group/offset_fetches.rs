//! Reads committed offsets.
//!
//! A producer's commit is acknowledged before its markers are written. So a fetch of stable offsets that finds pending ones is
//! held: the marker usually arrives long before the client would repeat the request.

use std::{sync::Arc, time::Duration};

use quorate_consensus::runtime::Moment;
use quorate_metadata::Image;

use super::{
    groups::Group,
    offsets::CommittedOffsets,
    request::{FetchOffsets, FetchedTopic, Response},
    scope::Timeout,
    shard::GroupShard,
};
use crate::{Context, Output, RequestId};

/// The clients' default `retry.backoff.ms`. The heartbeats on the connection wait behind a held fetch.
const HOLD_TIME_MAX: Duration = Duration::from_millis(100);

/// Further fetches get UNSTABLE_OFFSET_COMMIT at once, because each marker repeats the held ones.
const HELD_FETCHES_MAX: usize = 64;

impl GroupShard {
    pub(super) fn fetch_offsets(
        &mut self,
        id: RequestId,
        request: FetchOffsets,
        context: &Context<'_>,
    ) -> Output<Response> {
        self.fetch_until(context.now.plus(HOLD_TIME_MAX), id, request, context)
    }

    /// Schedules the held fetches for now.
    pub(super) fn wake_held_fetches(&mut self) {
        for id in self.held_fetches.keys() {
            self.timers.schedule(Moment::default(), Timeout::HeldFetch(*id));
        }
    }

    pub(super) fn repeat_held_fetch(&mut self, id: RequestId, context: &Context<'_>) -> Output<Response> {
        let Some((deadline, request)) = self.held_fetches.remove(&id) else { return Output::default() };
        self.fetch_until(deadline, id, request, context)
    }

    fn fetch_until(
        &mut self,
        deadline: Moment,
        id: RequestId,
        request: FetchOffsets,
        context: &Context<'_>,
    ) -> Output<Response> {
        let mut output = Output::default();
        let validated = match self.groups.get(&request.group) {
            Some(Group::Consumer(group)) => group.validate_fetch(&request, context.image),
            Some(Group::Streams(group)) => group.validate_fetch(&request),
            Some(Group::Classic(_) | Group::Share(_)) | None => Ok(()),
        };
        if let Err(error) = validated {
            output.fail(id, error);
            return output;
        }
        let mut committed = self.offsets.committed(&request.group);
        if request.require_stable {
            output.depends_on = committed.include_in_flight();
        }
        let topics = self.read_offsets(&request, &committed, context.image);
        let is_unstable = topics.iter().any(|topic| !topic.unstable.is_empty());
        if is_unstable && context.now < deadline && self.held_fetches.len() < HELD_FETCHES_MAX {
            self.timers.schedule(deadline, Timeout::HeldFetch(id));
            self.held_fetches.insert(id, (deadline, request));
        } else if output.depends_on.is_some() {
            output.respond(id, Response::FetchOffsets(topics));
        } else {
            output.reads.push((id, Ok(Response::FetchOffsets(topics))));
        }
        output
    }

    fn read_offsets(
        &self,
        request: &FetchOffsets,
        committed: &CommittedOffsets<'_>,
        image: &Image,
    ) -> Vec<FetchedTopic> {
        let find = |topic: &str, partition: i32| {
            // The offsets of a deleted topic are removed later.
            let topic_id = *image.names.get(topic)?;
            committed.get(topic, Some(topic_id), partition)
        };
        let fetched = |topic: Arc<str>, partitions: Vec<(i32, _)>| {
            let is_unstable = |index: &i32| {
                request.require_stable && self.offsets.pending.contains(&request.group, &topic, *index)
            };
            let unstable = partitions.iter().map(|(index, _)| *index).filter(is_unstable).collect();
            FetchedTopic { topic, partitions, unstable }
        };
        if let Some(topics) = &request.topics {
            let topics = topics.iter().map(|(topic, partitions)| {
                fetched(topic.clone(), partitions.iter().map(|index| (*index, find(topic, *index))).collect())
            });
            return topics.collect();
        }
        let topics = committed.partitions().into_iter().map(|(topic, partitions)| {
            let found = partitions.into_iter().filter_map(|index| Some((index, Some(find(topic, index)?))));
            fetched(topic.into(), found.collect())
        });
        topics.filter(|topic| !topic.partitions.is_empty()).collect()
    }
}
