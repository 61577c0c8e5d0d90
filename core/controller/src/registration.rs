//! Checks BrokerRegistration requests before they are proposed. Node ids and log directories are checked when the
//! command is applied.

use quorate_consensus::ids::{BrokerEpoch, DirectoryId, LogIndex, NodeId, PartitionId};
use quorate_metadata::{
    Command, Image, Rejection,
    command::{FeatureRange, ListenerEndpoint, PartitionKey, RegisterBroker, ReplicaBitmap},
    image::{Endpoint, ProcessRoles},
    version::{self, MetadataVersion},
};
use quorate_protocol::errors::ErrorCode;
use uuid::Uuid;

use super::RequestError;

/// Maximum number of listeners, directories and features in a registration.
const ITEMS_MAX: usize = 1000;

/// A BrokerRegistration request (KIP-631, KIP-858, KIP-966).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegistrationPlan {
    pub node: NodeId,
    /// Cluster id in Kafka's text form.
    pub cluster: String,
    pub incarnation: Uuid,
    pub directories: Vec<DirectoryId>,
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<String>,
    pub roles: ProcessRoles,
    /// Name, lowest and highest level of each supported feature.
    pub features: Vec<(String, u32, u32)>,
    /// Records that were only in the page cache are lost.
    pub page_cache_lost: bool,
    /// See [`RegisterBroker::synced_durability_change`].
    pub synced_durability_change: LogIndex,
    /// An fsync failed in the previous process.
    pub sync_failed: bool,
    pub missing_directories: MissingDirectories,
    /// The oldest broker epoch in the log directories.
    pub previous_epoch: Option<BrokerEpoch>,
    /// Empty if all log directories have the same broker epoch.
    pub directory_epochs: Vec<DirectoryEpoch>,
}

/// A log directory with the last broker epoch in which it was in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryEpoch {
    pub directory: DirectoryId,
    pub epoch: Option<BrokerEpoch>,
    pub replicas: Vec<PartitionId>,
}

impl RegistrationPlan {
    /// Returns the oldest broker epoch of the log directories that may lack records. An empty directory that returns to
    /// `log.dirs` lacks none.
    #[must_use]
    pub fn oldest_epoch(&self, image: &Image) -> Option<BrokerEpoch> {
        if self.directory_epochs.is_empty() {
            return self.previous_epoch;
        }
        let registered = &image.brokers.get(&self.node)?.directories;
        let is_used = |dir: &&DirectoryEpoch| !dir.replicas.is_empty() || registered.contains(&dir.directory);
        self.directory_epochs.iter().filter(is_used).filter_map(|dir| dir.epoch).min()
    }

    /// Returns the replicas outside of the outdated log directories; `None` if no directory is outdated.
    fn up_to_date(&self, image: &Image) -> Option<ReplicaBitmap> {
        let prior =
            image.brokers.get(&self.node).filter(|prior| prior.has_served_after(self.oldest_epoch(image)))?;
        let current = self.directory_epochs.iter().filter(|dir| !prior.has_served_after(dir.epoch));
        let replicas: Vec<PartitionId> = current.flat_map(|dir| &dir.replicas).copied().collect();
        Some(ReplicaBitmap::of(image, self.node, &replicas))
    }
}

/// State of log directories that were in the previous registration and are missing in this one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum MissingDirectories {
    /// They may come back: a disk may not be mounted.
    #[default]
    MayReturn,
    /// The operator has confirmed their loss, or the broker's build does not distinguish the cases.
    Lost {
        /// Replicas in the remaining directories.
        intact: Vec<PartitionId>,
    },
}

/// Returns the command that registers the broker.
///
/// # Errors
/// The broker belongs to another cluster, does not support a feature of this one, or is running elsewhere.
pub fn plan_registration(image: &Image, plan: &RegistrationPlan) -> Result<Command, RequestError> {
    let cluster = image.bootstrap.map(|bootstrap| quorate_consensus::ids::base64_id(bootstrap.cluster));
    if cluster.as_deref() != Some(&plan.cluster) {
        let message = format!(
            "Expected cluster ID {}, but got cluster ID {}",
            cluster.as_deref().unwrap_or("(none yet)"),
            plan.cluster
        );
        return Err(RequestError::new(ErrorCode::INCONSISTENT_CLUSTER_ID, message));
    }
    if [plan.directories.len(), plan.endpoints.len(), plan.features.len()].iter().any(|n| *n > ITEMS_MAX) {
        return Err(RequestError::new(
            ErrorCode::INVALID_REGISTRATION,
            "The registration has too many items.",
        ));
    }
    for (name, level) in &image.features {
        let supported = plan.features.iter().find(|(feature, ..)| **feature == **name);
        if !supported.is_some_and(|(_, min, max)| (min..=max).contains(&level)) {
            let message = format!(
                "Unable to register because the broker does not support finalized version {level} of {name}: upgrade this \
                 node."
            );
            return Err(RequestError::new(ErrorCode::UNSUPPORTED_VERSION, message));
        }
    }
    if runs_elsewhere(image, plan) {
        return Err(Rejection::DuplicateBroker(plan.node).into());
    }
    let endpoint = |endpoint: &Endpoint| ListenerEndpoint {
        name: endpoint.listener.clone(),
        host: endpoint.host.clone(),
        port: u32::from(endpoint.port),
        protocol: endpoint.protocol.into(),
    };
    let feature =
        |(name, min, max): &(String, u32, u32)| FeatureRange { name: name.clone(), min: *min, max: *max };
    let key = |id: &PartitionId| PartitionKey { topic: Some(id.topic.0.into()), partition: id.index };
    let (intact, intact_bitmap) = match &plan.missing_directories {
        MissingDirectories::MayReturn => (Vec::new(), None),
        MissingDirectories::Lost { intact } if version::of(image) >= MetadataVersion::LostLogs => {
            (Vec::new(), Some(ReplicaBitmap::of(image, plan.node, intact)))
        }
        MissingDirectories::Lost { intact } => (intact.iter().map(key).collect(), None),
    };
    Ok(Command::RegisterBroker(RegisterBroker {
        node: plan.node.0,
        incarnation: Some(plan.incarnation.into()),
        directories: plan.directories.iter().map(|directory| directory.0.into()).collect(),
        endpoints: plan.endpoints.iter().map(endpoint).collect(),
        rack: plan.rack.clone(),
        roles: plan.roles.bits(),
        features: plan.features.iter().map(feature).collect(),
        page_cache_lost: plan.page_cache_lost,
        synced_durability_change: plan.synced_durability_change.0,
        sync_failed: plan.sync_failed,
        directories_may_return: plan.missing_directories == MissingDirectories::MayReturn,
        intact,
        intact_bitmap,
        previous_epoch: plan.oldest_epoch(image).map(|epoch| epoch.0),
        up_to_date: plan.up_to_date(image),
    }))
}

/// Returns whether another process with this id is unfenced at other addresses. Equal directory ids do not show that it has exited,
/// because a copy of its disks has them too.
fn runs_elsewhere(image: &Image, plan: &RegistrationPlan) -> bool {
    let is_reused =
        |old: &Endpoint| plan.endpoints.iter().any(|new| (&new.host, new.port) == (&old.host, old.port));
    image.brokers.get(&plan.node).is_some_and(|prior| {
        !prior.fenced && prior.incarnation != plan.incarnation && !prior.endpoints.iter().any(is_reused)
    })
}

#[cfg(test)]
mod tests {
    use quorate_metadata::testing::{TestMetadata, uuid};

    use super::*;

    #[test]
    fn an_empty_directory_is_outdated_only_if_it_was_registered() {
        let image = TestMetadata::with_brokers(1, &[]).image;
        let registered = image.brokers[&NodeId(1)].directories[0];
        for (directory, is_outdated) in [(registered, true), (DirectoryId(uuid(2, 1, 9)), false)] {
            let empty = DirectoryEpoch { directory, epoch: Some(BrokerEpoch(0)), replicas: Vec::new() };
            let plan = RegistrationPlan {
                node: NodeId(1),
                directory_epochs: vec![empty],
                ..RegistrationPlan::default()
            };
            assert_eq!(plan.up_to_date(&image).is_some(), is_outdated);
        }
    }

    #[test]
    fn a_copy_of_the_disks_at_other_addresses_does_not_replace_an_unfenced_broker() {
        let mut metadata = TestMetadata::with_brokers(1, &[]);
        let error = |image: &Image, shift| {
            let prior = &image.brokers[&NodeId(1)];
            let mut plan = RegistrationPlan { directories: prior.directories.clone(), ..restart(image) };
            plan.endpoints.iter_mut().for_each(|endpoint| endpoint.port += shift);
            plan_registration(image, &plan).err().map(|error| error.code)
        };
        assert_eq!(error(&metadata.image, 0), None);
        assert_eq!(error(&metadata.image, 1), Some(ErrorCode::DUPLICATE_BROKER_REGISTRATION));
        metadata.fence(1);
        assert_eq!(error(&metadata.image, 1), None);
    }

    /// Returns the registration of a new process of node 1, at its addresses and with another log directory.
    fn restart(image: &Image) -> RegistrationPlan {
        RegistrationPlan {
            node: NodeId(1),
            cluster: quorate_consensus::ids::base64_id(image.bootstrap.unwrap().cluster),
            incarnation: uuid(1, 1, 9),
            directories: vec![DirectoryId(uuid(2, 1, 9))],
            endpoints: image.brokers[&NodeId(1)].endpoints.clone(),
            roles: ProcessRoles { broker: true, controller: false },
            features: image.features.iter().map(|(name, level)| (name.to_string(), 0, *level)).collect(),
            ..RegistrationPlan::default()
        }
    }

    /// Plans the registration of node 1 after the loss of a log directory.
    fn after_loss(image: &Image, intact: Vec<PartitionId>) -> Command {
        let plan =
            RegistrationPlan { missing_directories: MissingDirectories::Lost { intact }, ..restart(image) };
        plan_registration(image, &plan).unwrap()
    }

    #[test]
    fn the_intact_ones_of_100_000_replicas_fit_into_an_entry() {
        let mut metadata = TestMetadata::with_brokers(1, &[]);
        let is_intact = |index: &i32| index % 7 != 0;
        let mut intact = Vec::new();
        for name in 0..10 {
            let topic = metadata.create(&name.to_string(), &vec![&[1][..]; 10_000], &[]);
            intact.extend((0..10_000).filter(is_intact).map(|index| PartitionId { topic, index }));
        }
        metadata.fence(1);
        let command = after_loss(&metadata.image, intact);
        assert!(command.to_entry().len() < 16 << 10);
        metadata.accept(command);
        for (index, partition) in
            metadata.image.topics.values().flat_map(|topic| (0..).zip(&topic.partitions))
        {
            assert_eq!(partition.has_lost_log(NodeId(1)), !is_intact(&index));
        }
    }

    #[test]
    fn a_registration_that_was_planned_for_other_replicas_is_rejected() {
        let mut metadata = TestMetadata::with_brokers(1, &[]);
        let intact = vec![PartitionId { topic: metadata.create("b", &[&[1]], &[]), index: 0 }];
        let stale = after_loss(&metadata.image, intact.clone());
        metadata.create("a", &[&[1]], &[]);
        metadata.fence(1);
        assert_eq!(metadata.run(stale), Err(Rejection::AssignmentChanged(NodeId(1))));
        metadata.accept(after_loss(&metadata.image, intact));
        assert_eq!(["a", "b"].map(|name| metadata.partition(name).has_lost_log(NodeId(1))), [true, false]);
    }

    #[test]
    fn intact_replicas_are_a_list_while_earlier_releases_apply_the_entry() {
        let mut metadata = TestMetadata::of_initial_version(1, &[]);
        let intact = vec![PartitionId { topic: metadata.create("a", &[&[1]], &[]), index: 0 }];
        let Command::RegisterBroker(command) = after_loss(&metadata.image, intact) else { panic!() };
        assert_eq!((command.intact.len(), command.intact_bitmap), (1, None));
    }
}
