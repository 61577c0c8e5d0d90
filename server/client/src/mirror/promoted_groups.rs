//! The source's groups at a promotion, which show a return in which cluster a group has changed since.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_metadata::mirror::{
    PromotedGroup,
    action::{MirrorAction, UpdateTopics},
};

use super::{group_configs, session::Session, source, status::TopicStatus, topic_configs::Overrides};
use crate::{
    Error,
    cluster::ClusterClient,
    groups::{self, Position},
    offsets::TopicPartition,
};

/// The groups of one topic, of which each status has a copy. A return compares further groups without a record.
const TOPIC_BYTES_MAX: usize = 32 << 10;
/// A request has at most 1 MiB, and one topic may exceed this.
const REQUEST_BYTES_MAX: usize = 512 << 10;

/// Records `groups` of the source with those of the promoted `topics` in which they have offsets.
pub(super) async fn record(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    topics: &[TopicStatus],
    groups: &BTreeMap<String, Position>,
) -> Result<(), Error> {
    // Without `quorate.mirror.version` a topic has no records of its promotion.
    let topics = topics.iter().filter(|topic| topic.copied_configs.is_some());
    let mut records =
        BTreeMap::from_iter(topics.map(|topic| (topic.name.as_str(), (topic.id, BTreeMap::new(), 0))));
    if groups.is_empty() || records.is_empty() {
        return Ok(());
    }
    let listed = source::with_retries(source, groups::list).await?.groups;
    for (name, group) in groups {
        let mut promoted = PromotedGroup::default();
        if listed.get(name).is_some_and(group_configs::moves_with) {
            // A login that may not read them cannot return them either.
            let configs = group_configs::describe(source, name).await.unwrap_or_default();
            let overrides = configs.into_iter().filter(|(_, config)| config.is_override);
            promoted.configs = Overrides::from_iter(overrides.map(|(key, config)| (key, config.value)));
        }
        for (topic, checksum) in checksums(&group.offsets) {
            let Some((_, groups, bytes)) =
                records.get_mut(topic).filter(|(.., bytes)| *bytes < TOPIC_BYTES_MAX)
            else {
                continue;
            };
            promoted.offsets_checksum = checksum;
            *bytes += name.len() + promoted.encoded_len();
            groups.insert(name.clone(), promoted.clone());
        }
    }
    let records = records.into_values().filter(|(.., bytes)| *bytes > 0).map(|(id, groups, _)| (id, groups));
    let mut rest = UpdateTopics::promoted_groups(records).topics;
    while !rest.is_empty() {
        let (mut request, mut bytes) = (UpdateTopics::default(), 0);
        while let Some(topic) = rest.pop_if(|_| bytes < REQUEST_BYTES_MAX) {
            bytes += topic.encoded_len();
            request.topics.push(topic);
        }
        session.try_alter(MirrorAction::UpdateTopics(request)).await?;
    }
    Ok(())
}

/// Returns [`PromotedGroup::offsets_checksum`] for each topic. `offsets` are sorted.
pub(super) fn checksums<'a>(
    offsets: impl IntoIterator<Item = (&'a TopicPartition, &'a i64)>,
) -> BTreeMap<&'a str, u32> {
    let mut encoded = BTreeMap::<&str, Vec<u8>>::new();
    for ((topic, index), offset) in offsets {
        encoded.entry(topic).or_default().extend(index.to_be_bytes().into_iter().chain(offset.to_be_bytes()));
    }
    encoded.into_iter().map(|(topic, bytes)| (topic, crc_fast::crc32_iscsi(&bytes))).collect()
}
