//! Sends the events of partitions to the active controller. A partition whose event the image lacks afterwards finds it again.

use std::{sync::Arc, time::Duration};

use prost::Message as _;
use quorate_protocol::mirror::ReportMirrorRequest;

use super::{fetcher::MirrorFetcher, partition::LedPartition};
use crate::metadata::mirror::events::{EVENTS_MAX, MirrorEvent, PartitionEvent, PartitionEvents};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The events of one request that are logged.
const LOGGED_EVENTS_MAX: usize = 5;

pub(super) async fn run(fetcher: Arc<MirrorFetcher>) {
    loop {
        let mut events = fetcher.events.take().await;
        events.retain(|(partition, _)| !partition.is_ended());
        for events in events.chunks(EVENTS_MAX) {
            match send(&fetcher, events).await {
                Ok(()) => log(&fetcher.name, events),
                Err(error) => tracing::info!(%error, events = events.len(), "ReportMirror failed"),
            }
            for (partition, _) in events {
                let error = partition.status.lock().error.clone();
                error.into_iter().for_each(|error| fetcher.look_up_later(partition.clone(), error));
            }
        }
    }
}

/// Returns when this node's image has the result.
async fn send(fetcher: &MirrorFetcher, events: &[(Arc<LedPartition>, MirrorEvent)]) -> Result<(), String> {
    let event = |(partition, event): &(Arc<LedPartition>, MirrorEvent)| {
        PartitionEvent::new(partition.id, partition.leadership.epoch, event.clone())
    };
    let mut request = ReportMirrorRequest::default();
    request.events = PartitionEvents::new(events.iter().map(event).collect()).encode_to_vec().into();
    let deadline = fetcher.now().plus(REQUEST_TIMEOUT);
    let sent = fetcher.replication.controller.send(&request, deadline).await;
    let (response, index) = sent.map_err(|error| error.to_string())?;
    if !response.error.is_none() {
        return Err(response.message.unwrap_or_else(|| response.error.to_string()));
    }
    fetcher
        .node
        .image_at(index.unwrap_or_default(), deadline)
        .await
        .map(drop)
        .map_err(|error| error.to_string())
}

fn log(mirror: &str, events: &[(Arc<LedPartition>, MirrorEvent)]) {
    for (partition, event) in events.iter().take(LOGGED_EVENTS_MAX) {
        let name = format!("mirror {mirror}: {}-{}", partition.topic, partition.id.index);
        match event {
            MirrorEvent::Halted(halt) => {
                tracing::error!(
                    "{name} is halted, and keeps its records: {}. See 'quorate mirror status'",
                    halt.text
                );
            }
            MirrorEvent::Skipped(range) => tracing::warn!(
                "{name} continues at offset {}: the source has deleted the records from offset {} before they were copied",
                range.end,
                range.start
            ),
            _ => tracing::info!("{name} needs a higher leader epoch, because that of the source has risen"),
        }
    }
    if let Some(further) = events.len().checked_sub(LOGGED_EVENTS_MAX).filter(|further| *further > 0) {
        tracing::warn!(
            "mirror {mirror}: the events of {further} partitions are not logged; see 'quorate mirror status'"
        );
    }
}
