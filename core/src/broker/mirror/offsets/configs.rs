//! Copies the configs of the share groups and streams groups that have offsets in a mirror's topics.

use std::{collections::BTreeSet, time::Duration};

use quorate_protocol::errors::ErrorCode;

use super::{
    controller,
    import::{Import, Importer},
    source_groups::GROUPS_PER_REQUEST,
};
use crate::{
    broker::{
        mirror::group_configs,
        mirror_source::{GroupKind, printable},
    },
    controller::ConfigPlanner,
    coordinator::group::request::GroupId,
};

/// About as often as those of topics. A new group and a promotion do not wait for it.
const INTERVAL: Duration = Duration::from_secs(5);

impl Importer {
    /// Follows the offsets, which show whether a group has moved.
    pub(super) async fn copy_configs(&mut self, import: &mut Import) {
        let now = self.replication.node.runtime.clock.now();
        if import.is_requested || now.since(self.configured_at) >= INTERVAL {
            self.configured.clear();
            self.configured_at = now;
        }
        let known = self.known.iter().map(|(id, kind)| (id.clone(), *kind));
        let is_due =
            |(id, kind): &(GroupId, GroupKind)| *kind != GroupKind::Consumer && !self.configured.contains(id);
        for groups in Vec::from_iter(known.filter(is_due)).chunks(GROUPS_PER_REQUEST) {
            if let Err(error) = self.copy_configs_of(import, groups).await {
                return import.fail(format!("the configs of groups: {error}"));
            }
        }
    }

    async fn copy_configs_of(
        &mut self,
        import: &mut Import,
        groups: &[(GroupId, GroupKind)],
    ) -> Result<(), String> {
        let described = self.source.group_configs(groups).await.map_err(|error| error.to_string())?;
        let (node, image) = (&self.replication.node, self.replication.node.image_arc());
        let planner = ConfigPlanner { image: &image, node: node.id(), file: &node.config.file };
        let (mut changed, mut configured, mut deferred) = (Vec::new(), Vec::new(), BTreeSet::new());
        for ((id, kind), configs) in groups.iter().zip(described) {
            match configs {
                Ok(configs) => {
                    let has_moved = import.in_use.contains(id);
                    let (changes, _) = group_configs::plan(planner, (id, *kind), &configs, has_moved);
                    // The next import finds out whether the difference is a change by a group that has moved.
                    if !changes.is_empty() && !has_moved && import.unverified.contains(id) {
                        deferred.insert(id.clone());
                        continue;
                    }
                    changed.extend((!changes.is_empty()).then_some((&**id, changes)));
                }
                // They only tune the assignment, whereas those of a share group decide which records it gets.
                Err(ErrorCode::GROUP_AUTHORIZATION_FAILED) if *kind == GroupKind::Streams => {}
                Err(error) => {
                    import.fail(format!(
                        "the configs of group '{}' cannot be read ({error}): the login needs DescribeConfigs on the group",
                        printable(id)
                    ));
                    continue;
                }
            }
            configured.push(id.clone());
        }
        if !deferred.is_empty() {
            self.settled.forget(&deferred);
        }
        if !changed.is_empty() {
            controller::alter_group_configs(&self.replication, &changed).await?;
        }
        self.configured.extend(configured);
        Ok(())
    }
}
