//! Looks up the leaders of partitions in the source's metadata, and passes the partitions to their links.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use quorate_protocol::{apis::ApiKey, errors::ErrorCode};

use super::{
    fetcher::{LinkHandle, LinkUpdate, Located, LookupQueue, MirrorFetcher},
    link,
    partition::LedPartition,
};
use crate::{
    broker::mirror_source::{SourceError, SourceMetadata},
    ids::NodeId,
    metadata::mirror::{EPOCH_DISTANCE_MIN, Halt, HaltReason, events::MirrorEvent},
    partition::mirror::location::{Location, View, locate},
    runtime::Moment,
};

/// A deposed leader that is cut off from its cluster responds without an error, so the metadata is read in this interval.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// It is read sooner while a link has had no response for this time.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// The time for the metadata of one broker in a survey.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(5);
/// The brokers that a survey asks at once.
const SURVEY_REQUESTS_MAX: usize = 8;

/// The distinct views of each partition.
struct Views {
    of_partitions: Vec<Vec<View>>,
    /// Every broker that one of them lists has responded, and is current as far as it can tell.
    is_complete: bool,
}

pub(super) async fn run(fetcher: Arc<MirrorFetcher>) {
    tokio::join!(
        serve(&fetcher, &fetcher.lookups, false),
        serve(&fetcher, &fetcher.surveys, true),
        refresh(&fetcher)
    );
}

async fn serve(fetcher: &Arc<MirrorFetcher>, queue: &LookupQueue, is_survey: bool) {
    let mut waiting = BTreeMap::<Moment, Vec<Arc<LedPartition>>>::new();
    loop {
        let next = waiting.first_key_value().map(|(at, _)| *at);
        let added = tokio::select! { biased;
            added = queue.take() => added,
            () = fetcher.node.runtime.clock.sleep_until(next.unwrap_or_default()), if next.is_some() => Vec::new(),
        };
        added.into_iter().for_each(|(at, partition)| waiting.entry(at).or_default().push(partition));
        let later = waiting.split_off(&Moment(fetcher.now().0 + 1));
        let due = std::mem::replace(&mut waiting, later).into_values().flatten();
        let due: Vec<_> = due.filter(|partition| !partition.is_ended()).collect();
        if !due.is_empty() {
            look_up(fetcher, due, is_survey).await;
        }
    }
}

async fn look_up(fetcher: &Arc<MirrorFetcher>, partitions: Vec<Arc<LedPartition>>, is_survey: bool) {
    let views = match read_views(fetcher, &partitions, is_survey).await {
        Ok(views) => views,
        Err(error @ SourceError::OtherCluster { .. }) => {
            let halt = Halt::new(HaltReason::OtherCluster, error.to_string(), None);
            return partitions
                .into_iter()
                .for_each(|partition| fetcher.suspect(partition, halt.clone(), true));
        }
        Err(error) => return fetcher.retry_all(partitions, &error),
    };
    let is_surveyed = views.is_complete;
    for (partition, views) in partitions.into_iter().zip(views.of_partitions) {
        let own_epoch = partition.leadership.epoch.0;
        match locate(&views, partition.leadership.source_id) {
            Location::Unavailable(reason) => fetcher.retry(partition, reason),
            Location::Missing(halt) => fetcher.suspect(partition, halt, is_surveyed),
            Location::Found(leader) if own_epoch.saturating_sub(leader.epoch.0) < EPOCH_DISTANCE_MIN => {
                fetcher.report(partition, MirrorEvent::SourceEpoch(leader.epoch.0));
            }
            Location::Found(leader) => {
                partition.status.lock().leader = Some(leader);
                link_to(fetcher, leader.node).updates.push(LinkUpdate::Add(Located {
                    partition,
                    leader,
                    is_surveyed,
                }));
            }
        }
    }
}

fn link_to(fetcher: &Arc<MirrorFetcher>, broker: NodeId) -> Arc<LinkHandle> {
    let start = || {
        let handle = Arc::<LinkHandle>::default();
        fetcher.spawn(link::run(fetcher.clone(), broker, handle.clone()));
        handle
    };
    fetcher.links.lock().entry(broker).or_insert_with(start).clone()
}

async fn read_views(
    fetcher: &MirrorFetcher,
    partitions: &[Arc<LedPartition>],
    is_survey: bool,
) -> Result<Views, SourceError> {
    let names: BTreeSet<&str> = partitions.iter().map(|partition| &*partition.topic).collect();
    let names: Vec<String> = names.into_iter().map(str::to_owned).collect();
    let first = fetcher.source.metadata(Some(&names)).await?;
    let of_partitions = partitions.iter().map(|partition| vec![view(&first, partition)]).collect();
    let brokers: Vec<NodeId> = first.brokers.into_keys().filter(|_| is_survey).collect();
    let mut views = Views { of_partitions, is_complete: !brokers.is_empty() };
    for chunk in brokers.chunks(SURVEY_REQUESTS_MAX) {
        let mut requests = Vec::new();
        for broker in chunk {
            requests.push(
                fetcher.node.runtime.clock.timeout(SURVEY_TIMEOUT, metadata_of(fetcher, *broker, &names)),
            );
        }
        for response in join_all(requests).await {
            let Ok(Ok((metadata, is_current))) = response else {
                views.is_complete = false;
                continue;
            };
            views.is_complete &= is_current && metadata.brokers.keys().all(|broker| brokers.contains(broker));
            for (partition, known) in partitions.iter().zip(&mut views.of_partitions) {
                let view = view(&metadata, partition);
                known.extend((!known.contains(&view)).then_some(view));
            }
        }
    }
    Ok(views)
}

/// Also returns whether the broker has joined its cluster since its start.
async fn metadata_of(
    fetcher: &MirrorFetcher,
    broker: NodeId,
    names: &[String],
) -> Result<(SourceMetadata, bool), SourceError> {
    let client = fetcher.source.broker(broker).await?;
    // A node of Quorate serves the image from its disk until then, and names another one for admin requests.
    let is_quorate = client.offered_version(ApiKey::DESCRIBE_STATUS).is_some();
    let metadata = fetcher.source.metadata_from(client, Some(names)).await?;
    let is_current = metadata.brokers.contains_key(&broker) && (!is_quorate || metadata.controller == broker);
    Ok((metadata, is_current))
}

fn view(metadata: &SourceMetadata, partition: &LedPartition) -> View {
    let topic = metadata.topics.get(&*partition.topic);
    View {
        // Only an explicit error is evidence of a deletion.
        error: topic.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |topic| topic.error),
        topic_id: topic.and_then(|topic| topic.id),
        leader: metadata
            .partition(&partition.topic, partition.id.index)
            .map(|found| (found.leader, found.leader_epoch)),
    }
}

/// Takes partitions from their sessions when the metadata has a later leader, or another topic.
async fn refresh(fetcher: &MirrorFetcher) {
    let mut refreshed_at = fetcher.now();
    loop {
        fetcher.node.runtime.clock.sleep(SILENCE_MAX).await;
        let now = fetcher.now();
        let is_silent = |link: &Arc<LinkHandle>| now.since(link.contact.lock().responded_at) > SILENCE_MAX;
        if now.since(refreshed_at) < REFRESH_INTERVAL && !fetcher.links.lock().values().any(is_silent) {
            continue;
        }
        refreshed_at = now;
        let mut partitions: Vec<_> = fetcher.partitions.lock().values().cloned().collect();
        partitions.retain(|partition| partition.status.lock().leader.is_some());
        if partitions.is_empty() {
            continue;
        }
        let Ok(views) = read_views(fetcher, &partitions, false).await else { continue };
        for (partition, views) in partitions.iter().zip(views.of_partitions) {
            let Some(followed) = partition.status.lock().leader else { continue };
            let is_outdated = match locate(&views, followed.topic_id) {
                Location::Found(leader) => leader.epoch > followed.epoch,
                Location::Missing(halt) => halt.reason() == HaltReason::TopicRecreated,
                Location::Unavailable(_) => false,
            };
            if is_outdated {
                fetcher.release(partition);
            }
        }
    }
}
