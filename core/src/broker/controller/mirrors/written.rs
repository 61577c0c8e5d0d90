//! Finds promoted topics of which the source has further records.

use std::{collections::BTreeSet, time::Duration};

use super::refresh::Refresh;
use crate::{
    broker::mirror_source::{OffsetQuery, SourceMetadata},
    ids::PartitionId,
    metadata::{
        Image,
        mirror::{MirrorState, Notice, NoticeKind},
    },
};

/// A broker of the source that does not respond must not delay the next refresh.
const LISTING_TIMEOUT: Duration = Duration::from_secs(3);

impl Refresh<'_> {
    pub(super) async fn find_written(&mut self, metadata: &SourceMetadata) {
        let (node, mirror) = (&self.task.server.node, &self.task.name);
        let mut partitions = Vec::new();
        for (name, topic) in metadata.topics.iter().filter(|(name, _)| is_promoted(&self.image, mirror, name))
        {
            partitions.extend(topic.partitions.iter().map(|partition| (name.clone(), partition.index)));
        }
        let listing = self.task.source.list_offsets(metadata, &partitions, OffsetQuery::LogEnd);
        let ends = node.runtime.clock.timeout(LISTING_TIMEOUT, listing).await.unwrap_or_default();
        // A return may have begun meanwhile.
        let image = node.image_arc();
        let (mut written, mut unknown) = (BTreeSet::new(), BTreeSet::new());
        for key @ (name, index) in partitions.iter().filter(|(name, _)| is_promoted(&image, mirror, name)) {
            let state = image
                .topic(name)
                .and_then(|own| image.mirrors.partition(PartitionId { topic: own.id, index: *index }));
            let promoted_end = state.and_then(|state| state.promotion).map_or(0, |promotion| promotion.end);
            match ends.get(key) {
                Some(Ok(end)) if end.offset.0 > promoted_end => written.insert(name.as_str()),
                Some(Ok(_)) => continue,
                _ => unknown.insert(name.as_str()),
            };
        }
        let text = "the source has records after the offsets of the promotion, which are not here: stop its producers, and copy \
                    those records if you need them";
        self.notices
            .extend(written.into_iter().map(|name| Notice::new(NoticeKind::SourceWritten, name, text)));
        self.keep_notices(NoticeKind::SourceWritten, &unknown);
    }
}

fn is_promoted(image: &Image, mirror: &str, name: &str) -> bool {
    let mirrored = image.topic(name).and_then(|topic| image.mirrors.topics.get(&topic.id));
    mirrored.is_some_and(|mirrored| mirrored.mirror == mirror && mirrored.state() == MirrorState::Promoted)
}
