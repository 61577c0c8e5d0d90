//! Lists the groups of a source, and reads their offsets.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use quorate_protocol::{
    bodies::{ListGroupsRequest, ListGroupsResponse, text},
    errors::ErrorCode,
    offset_fetch::{FetchedGroup, OffsetFetchGroup, OffsetFetchRequest},
};

use crate::{
    broker::mirror_source::{GroupKind, REQUEST_TIMEOUT, SourceClient, SourceError, SourceMetadata},
    coordinator::group::request::GroupId,
    ids::NodeId,
    metadata::{internal_topics::CONSUMER_OFFSETS, mirror::MirrorSpec},
};

/// With 1,000 partitions each, a response has about 2 MB.
pub(super) const GROUPS_PER_REQUEST: usize = 100;
/// Limits the responses that are in memory together.
pub(super) const CONCURRENT_REQUESTS_MAX: usize = 8;
/// Limits the memory of a listing, with the length of its ids: about 200,000 groups.
const LISTING_BYTES_MAX: usize = 32 << 20;
const GROUP_OVERHEAD_BYTES: usize = 128;
/// The type of a key in FindCoordinator.
const GROUP_KEY: i8 = 0;

/// The selected groups of a source with their coordinators there, and their types.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) coordinators: BTreeMap<GroupId, (NodeId, GroupKind)>,
    /// The reason why groups may be missing.
    pub(super) error: Option<String>,
    bytes: usize,
}

/// Describes the brokers and `__consumer_offsets`. The login may lack the permission for the latter.
pub(super) async fn describe(source: &SourceClient) -> Result<SourceMetadata, String> {
    source.metadata(Some(&[CONSUMER_OFFSETS.to_owned()])).await.map_err(|error| error.to_string())
}

impl Listing {
    pub(super) async fn read(source: &SourceClient, metadata: &SourceMetadata, spec: &MirrorSpec) -> Self {
        let mut listing = Self::default();
        // No broker lists the groups of such a partition, and none reports an error.
        let mut partitions = metadata.topics.values().flat_map(|topic| &topic.partitions);
        if let Some(offline) =
            partitions.find(|one| one.leader.is_none_or(|id| !metadata.brokers.contains_key(&id)))
        {
            listing.error = Some(format!("{CONSUMER_OFFSETS}-{} has no leader in the source", offline.index));
        }
        let brokers: Vec<NodeId> = metadata.brokers.keys().copied().collect();
        for brokers in brokers.chunks(CONCURRENT_REQUESTS_MAX) {
            let requests: Vec<_> = brokers.iter().map(|broker| list(source, *broker)).collect();
            for (broker, response) in brokers.iter().zip(join_all(requests).await) {
                let added = response.map_err(|error| error.to_string());
                if let Err(error) = added.and_then(|response| listing.add(*broker, &response, spec)) {
                    listing
                        .error
                        .get_or_insert(format!("the groups of the source's broker {broker}: {error}"));
                }
            }
        }
        listing
    }

    /// A broker that loads some of its groups lists the others with its error.
    fn add(
        &mut self,
        broker: NodeId,
        response: &ListGroupsResponse,
        spec: &MirrorSpec,
    ) -> Result<(), String> {
        for group in response.groups.iter().filter(|group| spec.selects_group(&group.group_id)) {
            self.bytes += group.group_id.len() + GROUP_OVERHEAD_BYTES;
            if self.bytes > LISTING_BYTES_MAX {
                return Err("they are too many: select fewer with --groups".to_owned());
            }
            self.coordinators.insert(group.group_id.as_str().into(), (broker, GroupKind::of(group)));
        }
        match ErrorCode(response.error_code) {
            ErrorCode::NONE => Ok(()),
            error => Err(SourceError::Code(error).to_string()),
        }
    }

    /// Adds groups that are known from an earlier listing. No broker lists a group while its coordinator moves.
    pub(super) async fn add_missing(&mut self, source: &SourceClient, known: &BTreeMap<GroupId, GroupKind>) {
        let missing: Vec<&GroupId> = known.keys().filter(|id| !self.coordinators.contains_key(*id)).collect();
        for groups in missing.chunks(GROUPS_PER_REQUEST) {
            match find_coordinators(source, groups).await {
                Ok(found) => self.coordinators.extend(found.into_iter().filter_map(|(id, broker)| {
                    let kind = *known.get(&id)?;
                    Some((id, (broker, kind)))
                })),
                Err(error) => {
                    return self.error = Some(format!("the coordinators of the source's groups: {error}"));
                }
            }
        }
    }
}

async fn list(source: &SourceClient, broker: NodeId) -> Result<ListGroupsResponse, SourceError> {
    source.call(&source.broker(broker).await?, &ListGroupsRequest::default()).await
}

/// Omits the groups for which the source returns an error.
async fn find_coordinators(
    source: &SourceClient,
    groups: &[&GroupId],
) -> Result<Vec<(GroupId, NodeId)>, SourceError> {
    let (client, keys) = (source.any_broker().await?, groups.iter().map(|group| text(&***group)).collect());
    let mut found =
        source.check(&client, client.find_coordinators(GROUP_KEY, keys, REQUEST_TIMEOUT).await)?;
    found.retain(|one| ErrorCode(one.error_code).is_none());
    let coordinator = |group: &&GroupId| {
        let found = found.iter().find(|one| one.key.as_str() == &***group)?;
        Some((GroupId::clone(group), NodeId(found.node_id.0)))
    };
    Ok(groups.iter().filter_map(coordinator).collect())
}

/// Reads all offsets of groups. None of them is from an open transaction, which is an error with `require_stable`.
pub(super) async fn fetch_offsets(
    source: &SourceClient,
    broker: NodeId,
    groups: &[GroupId],
    require_stable: bool,
) -> Result<Vec<FetchedGroup>, SourceError> {
    let group =
        |id: &GroupId| OffsetFetchGroup { group: text(&**id), member: None, member_epoch: -1, topics: None };
    let request = OffsetFetchRequest { groups: groups.iter().map(group).collect(), require_stable };
    let client = source.broker(broker).await?;
    Ok(source.check(&client, client.fetch_offsets(&request, REQUEST_TIMEOUT).await)?.groups)
}

#[cfg(test)]
mod tests {
    use quorate_protocol::bodies::{self, list_groups_response::ListedGroup};

    use super::*;

    #[test]
    fn a_listing_has_the_selected_groups_with_their_types_also_of_a_broker_that_loads() {
        let groups = [
            ("a-simple", "", ""),
            ("a-classic", "Classic", "consumer"),
            ("a-consumer", "consumer", "consumer"),
            ("a-streams", "streams", ""),
            ("a-share", "", "share"),
            ("other", "", ""),
        ];
        let groups = groups.map(|(id, kind, protocol)| {
            let group = ListedGroup::default().with_group_id(bodies::GroupId(text(id)));
            group.with_group_type(text(kind)).with_protocol_type(text(protocol))
        });
        let response = ListGroupsResponse::default().with_groups(groups.to_vec());
        let response = response.with_error_code(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS.0);
        let (mut listing, mut spec) = (Listing::default(), MirrorSpec::new("source"));
        spec.groups = vec!["a-*".to_owned()];
        assert!(listing.add(NodeId(1), &response, &spec).unwrap_err().contains("LOAD_IN_PROGRESS"));
        let listed = listing.coordinators.iter().map(|(id, (_, kind))| format!("{id} {kind:?}"));
        assert_eq!(
            Vec::from_iter(listed),
            [
                "a-classic Consumer",
                "a-consumer Consumer",
                "a-share Share",
                "a-simple Consumer",
                "a-streams Streams"
            ]
        );
        listing.bytes = LISTING_BYTES_MAX;
        assert!(listing.add(NodeId(1), &response, &spec).unwrap_err().contains("--groups"));
    }
}
