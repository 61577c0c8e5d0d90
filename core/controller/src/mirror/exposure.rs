//! Finds the new topics whose copies would have more readers than their originals.

use quorate_metadata::{
    Image,
    mirror::{MirrorSpec, matches_any},
    security::{AccessPolicy, Operation, ResourceType},
};
use quorate_protocol::bodies::create_acls_request::AclCreation;

use super::access::storable;

/// Returns those of the topics `names` that a user could read here and not in the source, unless the operator has accepted that.
/// `listed` has the ACLs of the source; without it no user counts as a reader there. `allows_everyone` is `None` if this cluster
/// has no authorizer.
#[must_use]
pub fn exposed_topics<'a>(
    (image, allows_everyone): (&Image, Option<bool>),
    spec: &MirrorSpec,
    listed: Option<&[AclCreation]>,
    mut names: Vec<&'a str>,
) -> Vec<&'a str> {
    let enforced = image.security.acls.iter().filter(|_| allows_everyone.is_some());
    let ours = AccessPolicy::new(enforced, allows_everyone != Some(false));
    let acls = Vec::from_iter(listed.into_iter().flatten().filter_map(storable));
    let theirs = AccessPolicy::new(&acls, listed.is_some() && spec.source_allows_everyone == Some(true));
    names.retain(|name| {
        let here = ours.permissions(ResourceType::Topic, name).of(Operation::Read);
        let there = theirs.permissions(ResourceType::Topic, name).of(Operation::Read);
        !here.beyond(&there).is_empty() && !matches_any(&spec.exposed_topics, name)
    });
    names
}
