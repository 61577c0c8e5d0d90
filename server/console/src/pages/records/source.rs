//! The requests of a search.

use std::collections::BTreeMap;

use quorate_client::{
    offsets::{EARLIEST, LATEST},
    records::TopicReader,
};
use quorate_consensus::runtime::Moment;

use super::{decode, query::Query, search::Search};
use crate::context::Context;

/// The partitions of a query.
pub(super) struct Source {
    pub(super) reader: TopicReader,
    online: Vec<i32>,
    pub(super) offline: Vec<i32>,
    pub(super) is_controller_missing: bool,
}

impl Source {
    /// Describes the topic, and binds the cursor of `query` to it.
    pub(super) async fn open(context: &mut Context, query: &mut Query) -> Result<Self, String> {
        let is_controller_missing = context.cluster.is_controller_missing().await;
        let reader = TopicReader::open(&mut context.cluster, &query.topic).await?;
        query.cursor.bind(reader.topic.id);
        let (selected, mut online, mut offline) = (query.partitions(), Vec::new(), Vec::new());
        for partition in
            reader.topic.partitions.iter().filter(|partition| selected.contains(&partition.index))
        {
            if partition.leader >= 0 { online.push(partition.index) } else { offline.push(partition.index) }
        }
        Ok(Self { reader, online, offline, is_controller_missing })
    }

    /// The result of ListOffsets for each partition with a leader.
    pub(super) async fn offsets(
        &mut self,
        context: &mut Context,
        timestamp: i64,
    ) -> Result<BTreeMap<i32, i64>, String> {
        self.reader.offsets(&mut context.cluster, &self.online, timestamp).await
    }

    /// Fetches once for the scan with `index`, and searches the response until `deadline`.
    pub(super) async fn advance(
        &mut self,
        context: &mut Context,
        search: &mut Search<'_>,
        index: usize,
        deadline: Moment,
    ) -> Result<(), String> {
        let Context { cluster, clock, .. } = context;
        let Some(scan) = search.scans.get_mut(index) else { return Ok(()) };
        let _permit = decode::permit().await;
        match self.reader.read(cluster, scan.partition, scan.fetch_offset(), scan.fetch_bytes).await? {
            Some(fetched) => search.absorb(index, fetched.to_vec(), &|| clock.now() >= deadline).await,
            // Retention or a truncation has removed records during the search.
            None => {
                let start = self.reader.offsets(cluster, &[scan.partition], EARLIEST).await?;
                let end = self.reader.offsets(cluster, &[scan.partition], LATEST).await?;
                for (start, end) in start.into_values().zip(end.into_values()) {
                    scan.restrict(&(start..end));
                }
            }
        }
        Ok(())
    }
}
