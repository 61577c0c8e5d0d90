//! Finds promoted topics of which the source has further records.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_protocol::batch::BatchHeader;

use super::refresh::Refresh;
use crate::{
    broker::mirror_source::{OffsetQuery, SourceMetadata},
    ids::Offset,
    metadata::{
        Image,
        mirror::{MirrorState, MirroredTopic, Notice, NoticeKind, ReturnRecord},
    },
};

/// A broker of the source that does not respond must not delay the next refresh. It limits the listing, and all reads of batches.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

type Partition = (String, i32);

impl Refresh<'_> {
    /// A return stops at the first record of another producer. So the return has recorded it, or it is the last one.
    pub(super) async fn find_written(
        &mut self,
        metadata: &SourceMetadata,
        returned_ends: &mut BTreeMap<Partition, i64>,
    ) {
        let (node, mirror) = (&self.task.server.node, &self.task.name);
        let (clock, mut partitions) = (&node.runtime.clock, Vec::new());
        for (name, topic) in
            metadata.topics.iter().filter(|(name, _)| watched(&self.image, mirror, name).is_some())
        {
            partitions.extend(topic.partitions.iter().map(|partition| (name.clone(), partition.index)));
        }
        let listing = self.task.source.list_offsets(metadata, &partitions, OffsetQuery::LogEnd);
        let ends = clock.timeout(READ_TIMEOUT, listing).await.unwrap_or_default();
        returned_ends.retain(|key, end| {
            ends.get(key).is_none_or(|now| now.as_ref().is_ok_and(|now| now.offset.0 == *end))
        });
        // A return may have begun meanwhile.
        let (image, deadline) = (node.image_arc(), clock.now().plus(READ_TIMEOUT));
        let (mut written, mut unknown) = (BTreeSet::new(), BTreeSet::new());
        for key @ (name, index) in &partitions {
            let Some(mirrored) = watched(&image, mirror, name) else { continue };
            let found = metadata.topics.get(name).and_then(|topic| topic.id);
            let is_recreated =
                mirrored.source_id.zip(found).is_some_and(|(recorded, found)| recorded != found.0.into());
            let promotion = mirrored.partitions.get(index).and_then(|partition| partition.promotion);
            let is_written = match ends.get(key).and_then(|end| end.as_ref().ok()).map(|end| end.offset.0) {
                None => None,
                Some(end) if is_recreated => Some(end > 0),
                Some(_)
                    if mirrored.return_record.as_ref().is_some_and(|record| record.has_foreign_records) =>
                {
                    Some(true)
                }
                Some(end) if end <= promotion.map_or(0, |at| at.end) || returned_ends.contains_key(key) => {
                    Some(false)
                }
                Some(_) if mirrored.state() == MirrorState::Promoted => Some(true),
                Some(_) if clock.now() >= deadline => None,
                Some(end) => {
                    let read =
                        clock.timeout(deadline.since(clock.now()), self.is_returned(metadata, key, end));
                    let is_returned = read.await.ok().flatten();
                    returned_ends.extend((is_returned == Some(true)).then(|| (key.clone(), end)));
                    is_returned.map(|is_returned| !is_returned)
                }
            };
            match is_written {
                Some(true) => written.insert(name.as_str()),
                Some(false) => continue,
                None => unknown.insert(name.as_str()),
            };
        }
        let text = "the source has records after the offsets of the promotion, which are not here: stop its producers, and copy \
                    those records if you need them";
        self.notices
            .extend(written.into_iter().map(|name| Notice::new(NoticeKind::SourceWritten, name, text)));
        self.keep_notices(NoticeKind::SourceWritten, &unknown);
    }

    /// Returns whether a return has written the batch before `end`; `None` if it cannot be read.
    async fn is_returned(&self, metadata: &SourceMetadata, partition: &Partition, end: i64) -> Option<bool> {
        let source = &self.task.source;
        let leader = source.broker(metadata.partition(&partition.0, partition.1)?.leader?).await.ok()?;
        let batch = source.batch(&leader, partition, Offset(end - 1)).await.ok()?;
        Some(ReturnRecord::is_producer(BatchHeader::parse(&batch).ok()?.producer_id))
    }
}

/// Returns the state of a topic whose applications use this cluster.
fn watched<'a>(image: &'a Image, mirror: &str, name: &str) -> Option<&'a MirroredTopic> {
    let mirrored = image.mirrors.topics.get(&image.topic(name)?.id)?;
    (mirrored.mirror == mirror && mirrored.may_return()).then_some(mirrored)
}
