//! The requests of a search.

use std::{collections::BTreeMap, ops::Range};

use maud::{Markup, html};
use quorate_client::{
    offsets::{EARLIEST, LATEST},
    records::TopicReader,
};
use quorate_consensus::runtime::Moment;

use super::{
    decode,
    query::{Query, Start},
    search::Search,
};
use crate::{context::Context, error::Error, ui};

/// The partitions of a query.
pub(super) struct Source {
    pub(super) reader: TopicReader,
    pub(super) online: Vec<i32>,
    /// Without a leader, or with one that does not respond.
    pub(super) offline: Vec<i32>,
    is_controller_missing: bool,
}

impl Source {
    /// Describes the topic, and binds the cursor of `query` to it.
    pub(super) async fn open(context: &mut Context, query: &mut Query) -> Result<Self, Error> {
        let is_controller_missing = context.cluster.is_controller_missing().await;
        let reader = TopicReader::try_open(&mut context.cluster, &query.topic).await?;
        query.cursor.bind(reader.topic.id);
        let selected = query.partitions();
        let partitions =
            reader.topic.partitions.iter().filter(|partition| selected.contains(&partition.index));
        let leaders = partitions.clone().map(|partition| partition.leader).collect();
        let unresponsive = context.cluster.find_unresponsive(&leaders).await;
        let (mut online, mut offline) = (Vec::new(), Vec::new());
        for partition in partitions {
            let is_online = partition.leader >= 0 && !unresponsive.contains(&partition.leader);
            if is_online { online.push(partition.index) } else { offline.push(partition.index) }
        }
        Ok(Self { reader, online, offline, is_controller_missing })
    }

    pub(super) fn outages(&self) -> Markup {
        let numbers: Vec<String> = self.offline.iter().map(i32::to_string).collect();
        html! {
            @if self.is_controller_missing { (ui::no_controller()) }
            @if !numbers.is_empty() {
                (ui::unavailable(&format!("the records of partitions without a leader that responds: {}", numbers.join(", "))))
            }
        }
    }

    /// The result of ListOffsets for each partition with a leader.
    pub(super) async fn offsets(
        &mut self,
        context: &mut Context,
        timestamp: i64,
    ) -> Result<BTreeMap<i32, i64>, Error> {
        Ok(self.reader.try_offsets(&mut context.cluster, &self.online, timestamp).await?)
    }

    /// The offsets of each partition with a leader, from its start or from the time of `start`.
    pub(super) async fn ranges(
        &mut self,
        context: &mut Context,
        start: Start,
    ) -> Result<BTreeMap<i32, Range<i64>>, Error> {
        let first = if let Start::Time(time) = start { time } else { EARLIEST };
        // In this order, a record that arrives between the requests is not skipped for want of a timestamp.
        let ends = self.offsets(context, LATEST).await?;
        let starts = self.offsets(context, first).await?;
        let ranges = starts.into_iter().filter_map(|(partition, start)| {
            let end = *ends.get(&partition)?;
            Some((partition, if start < 0 { end } else { start.min(end) }..end))
        });
        Ok(ranges.collect())
    }

    /// Fetches once for the scan with `index`, and searches the response until `deadline`. The caller continues with
    /// [`Search::await_schemas`].
    pub(super) async fn advance(
        &mut self,
        context: &mut Context,
        search: &mut Search,
        index: usize,
        deadline: Moment,
    ) -> Result<(), Error> {
        let Context { cluster, clock, .. } = context;
        let Some(scan) = search.scans.get_mut(index) else { return Ok(()) };
        let _permit = decode::permit().await;
        match self.reader.try_read(cluster, scan.partition, scan.fetch_offset(), scan.fetch_bytes).await? {
            Some(fetched) => search.absorb(index, fetched.to_vec(), &|| clock.now() >= deadline).await,
            // Retention or a truncation has removed records during the search.
            None => {
                let start = self.reader.try_offsets(cluster, &[scan.partition], EARLIEST).await?;
                let end = self.reader.try_offsets(cluster, &[scan.partition], LATEST).await?;
                for (start, end) in start.into_values().zip(end.into_values()) {
                    scan.restrict(&(start..end));
                }
            }
        }
        Ok(())
    }
}
