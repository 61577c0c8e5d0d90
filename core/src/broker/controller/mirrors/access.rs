//! Lists the ACLs and quotas of a source, and copies them.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::{
    bodies::{
        alter_client_quotas_request::{EntityData, OpData},
        create_acls_request::AclCreation,
        describe_acls_response::DescribeAclsResource,
        describe_client_quotas_response::EntryData,
    },
    errors::ErrorCode,
};

use super::{refresh::Refresh, task::Task};
use crate::{
    broker::mirror_source::{SourceError, SourceMetadata},
    controller::mirror,
    metadata::{
        configs::keys,
        mirror::{MirrorSpec, Notice, NoticeKind, command::MirrorChange},
        security::{
            EntityName, NAME_BYTES_MAX, Operation, PatternType, PermissionType, QuotaEntity, Quotas,
            ResourceType, WILDCARD_PRINCIPAL,
        },
        version,
    },
    security::quota::wire,
};

impl Task {
    /// Returns those of the topics `names` that more users could read here than in the source, and the problem with a remedy. It
    /// reads the ACLs of the source, unless they are `listed`.
    pub(super) async fn exposed<'n>(
        &self,
        spec: &MirrorSpec,
        mut names: Vec<&'n str>,
        listed: Option<Vec<AclCreation>>,
    ) -> (Vec<&'n str>, String) {
        let (node, image) = (&self.server.node, self.server.node.image_arc());
        let ours = (&*image, node.security.authorizer().map(|authorizer| authorizer.allows_everyone()));
        if !names.is_empty() {
            names = mirror::exposed_topics(ours, spec, None, names);
        }
        if names.is_empty() || !version::has_mirror_version(&image) {
            return Default::default();
        }
        let listed = match listed {
            Some(listed) => Ok(listed),
            None => self.source.acls().await.map(|resources| creations(&resources)),
        };
        match listed {
            Ok(listed) => {
                let problem = "more users could read its copy than its original: give it the same ACLs in both clusters, repeat \
                               'create' with --allow-everyone true if the source has that default";
                (mirror::exposed_topics(ours, spec, Some(&listed), names), problem.to_owned())
            }
            Err(SourceError::Code(ErrorCode::SECURITY_DISABLED)) => Default::default(),
            Err(error) => {
                let remedy = "give the login of the nodes Describe on the source's cluster";
                (names, format!("users could read its copy, and its ACLs are unknown ({error}): {remedy}"))
            }
        }
    }
}

impl Refresh<'_> {
    /// Returns false if the source may have ACLs that are missing here.
    pub(super) async fn copy_access(&mut self, metadata: &SourceMetadata) -> bool {
        if !mirror::copies_access(&self.image, &self.mirror) {
            return true;
        }
        let has_acls = self.copy_acls(metadata).await;
        match self.task.source.quotas().await {
            Ok(entries) => {
                let listed = self.read_quotas(&entries);
                self.commit_in_order(mirror::plan_quotas(&self.image, &self.mirror, &listed)).await;
            }
            Err(error) => {
                let text =
                    format!("quotas are not copied: {error}; the login needs DescribeConfigs on the cluster");
                self.fail(NoticeKind::Access, "", text);
            }
        }
        has_acls
    }

    /// Returns those of the new topics `names` whose copies would lack the protection of their originals, and reports them.
    pub(super) async fn find_exposed<'n>(&mut self, names: Vec<&'n str>) -> BTreeSet<&'n str> {
        let (exposed, problem) = self.task.exposed(&self.mirror.spec, names, self.copied_acls.take()).await;
        let text = format!(
            "{problem}, or run 'quorate mirror create {} --topics TOPIC --accept access'",
            self.task.name
        );
        self.notices.extend(exposed.iter().map(|name| Notice::new(NoticeKind::Conflict, name, &text)));
        exposed.into_iter().collect()
    }

    /// Reports the copies that have the DENY of a fence here. Without a notice, it would have no effect until a failover.
    pub(super) fn find_fenced(&mut self) {
        let (image, name) = (&self.image, &self.mirror.spec.name);
        let is_copy = |topic: &str| {
            let mirrored = image.topic(topic).and_then(|topic| image.mirrors.topics.get(&topic.id));
            mirrored.is_some_and(|mirrored| mirrored.mirror == *name && mirrored.state().is_copy())
        };
        let fences = image.security.acls.iter().filter(|acl| {
            (acl.permission, acl.operation) == (PermissionType::Deny, Operation::Write)
                && (acl.resource_type, acl.pattern_type) == (ResourceType::Topic, PatternType::Literal)
                && acl.principal == WILDCARD_PRINCIPAL
                && is_copy(&acl.name)
                && image.is_local_acl(acl)
        });
        let text = format!(
            "the ACL DENY Write for User:* would stop its producers after a failover: if it is the fence of the source's \
             promotion, 'quorate mirror resync {name}' removes it"
        );
        self.notices.extend(fences.map(|acl| Notice::new(NoticeKind::Access, &acl.name, &text)));
    }

    /// Returns the topics of the source that a copy follows, or is about to.
    fn originals<'m>(&self, metadata: &'m SourceMetadata) -> BTreeSet<&'m str> {
        let originals = metadata.topics.iter().filter(|(name, source)| match self.image.topic(name) {
            _ if !source.error.is_none() => false,
            Some(own) => self
                .image
                .mirrors
                .topics
                .get(&own.id)
                .is_some_and(|copy| copy.follows(source.id.map(|id| id.0.into()))),
            None => self.mirror.spec.selects_topic(name),
        });
        originals.map(|(name, _)| name.as_str()).collect()
    }

    async fn copy_acls(&mut self, metadata: &SourceMetadata) -> bool {
        let authorizer = self.task.server.node.security.authorizer();
        let Some(allows_everyone) = authorizer.map(|authorizer| authorizer.allows_everyone()) else {
            let key = keys::AUTHORIZER_CLASS_NAME.name;
            self.note(format!(
                "ACLs are not copied, because this cluster has no authorizer: set {key} on all nodes"
            ));
            return true;
        };
        match self.task.source.acls().await.map(|resources| creations(&resources)) {
            Ok(mut listed) => {
                self.notices.extend(mirror::withhold_cluster_acls(&self.image, allows_everyone, &mut listed));
                let (changes, notices) = mirror::plan_acls_for(
                    (&self.image, allows_everyone),
                    &self.mirror,
                    &listed,
                    &self.originals(metadata),
                );
                self.notices.extend(notices);
                self.copied_acls = Some(listed);
                self.commit_in_order(changes).await
            }
            Err(SourceError::Code(ErrorCode::SECURITY_DISABLED)) => {
                self.note(
                    "the source has no authorizer, and so no ACLs: create those that its clients need here"
                        .to_owned(),
                );
                true
            }
            Err(error) => {
                let text = format!(
                    "ACLs and new topics are not copied: {error}; the login needs Describe on the cluster"
                );
                self.fail(NoticeKind::Access, "", text);
                false
            }
        }
    }

    /// Returns whether all changes were applied. None follows one that was not.
    async fn commit_in_order(&mut self, changes: Vec<MirrorChange>) -> bool {
        for change in changes {
            let result = self.task.commit(change).await;
            if !self.is_applied(result) {
                return false;
            }
        }
        true
    }

    fn read_quotas(&mut self, entries: &[EntryData]) -> BTreeMap<QuotaEntity, Quotas> {
        let mut listed = BTreeMap::<QuotaEntity, Quotas>::new();
        for entry in entries {
            let entity = match read_entity(entry) {
                Ok(entity) => entity,
                Err(error) => {
                    self.note(format!("the quotas of an entity are not copied: {error}"));
                    continue;
                }
            };
            let quotas = listed.entry(entity.clone()).or_default();
            for value in &entry.values {
                match wire::changes(
                    &entity,
                    &[OpData::default().with_key(value.key.clone()).with_value(value.value)],
                ) {
                    Ok(changes) => changes.into_iter().for_each(|(key, value)| quotas.set(key, value)),
                    Err(error) => self.note(format!("a quota of {entity} is not copied: {error}")),
                }
            }
        }
        listed
    }

    fn note(&mut self, text: String) {
        self.notices.push(Notice::new(NoticeKind::Access, "", text));
    }
}

fn read_entity(entry: &EntryData) -> Result<QuotaEntity, String> {
    let parts = entry.entity.iter().map(|part| {
        EntityData::default()
            .with_entity_type(part.entity_type.clone())
            .with_entity_name(part.entity_name.clone())
    });
    let entity = wire::entity(&parts.collect::<Vec<_>>()).map_err(|error| error.to_string())?;
    if wire::parts(&entity)
        .any(|(_, name)| matches!(name, EntityName::Named(name) if name.len() > NAME_BYTES_MAX))
    {
        return Err(format!("its name has more than {NAME_BYTES_MAX} bytes"));
    }
    Ok(entity)
}

fn creations(resources: &[DescribeAclsResource]) -> Vec<AclCreation> {
    let listed = resources.iter().flat_map(|resource| {
        resource.acls.iter().map(|acl| {
            AclCreation::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone())
                .with_resource_pattern_type(resource.pattern_type)
                .with_principal(acl.principal.clone())
                .with_host(acl.host.clone())
                .with_operation(acl.operation)
                .with_permission_type(acl.permission_type)
        })
    });
    listed.collect()
}
