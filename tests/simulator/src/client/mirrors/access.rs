//! An administrator who grants the permissions of applications and mirrors, and then changes those of guests again and again.

use std::time::Duration;

use quorate_core::{
    metadata::security::{CLUSTER_NAME, Operation, PatternType, PermissionType, ResourceType, WILDCARD},
    protocol::bodies::{
        CreateAclsRequest, DeleteAclsRequest, create_acls_request::AclCreation,
        delete_acls_request::DeleteAclsFilter, text,
    },
};

use crate::{
    client::{ClusterClient, REQUEST_TIMEOUT},
    invariants::mirrors::access::GUESTS,
    mirrors::network::User,
    topics::ORDERS,
};

/// No guest may ever read `orders`: the ACL that allows all topics exists only while that one is denied.
pub(super) async fn run(mut client: ClusterClient, has_share_group: bool) {
    let allow = |user: User, resource, operation| {
        acl(user.principal().name(), resource, operation, PermissionType::Allow)
    };
    let [topics, groups, transactions] =
        [ResourceType::Topic, ResourceType::Group, ResourceType::TransactionalId]
            .map(|kind| (kind, WILDCARD));
    let cluster = (ResourceType::Cluster, CLUSTER_NAME);
    let mut acls =
        Vec::from([topics, groups, transactions].map(|all| allow(User::Application, all, Operation::All)));
    acls.extend([topics, cluster].map(|resource| allow(User::Mirror, resource, Operation::DescribeConfigs)));
    acls.extend([groups, cluster].map(|resource| allow(User::Mirror, resource, Operation::Describe)));
    acls.push(allow(User::Mirror, topics, Operation::Read));
    acls.extend(has_share_group.then(|| allow(User::Mirror, groups, Operation::DescribeConfigs)));
    create(&mut client, acls).await;
    let mut is_admitted = [false; GUESTS.len()];
    loop {
        for (guest, is_admitted) in GUESTS.into_iter().zip(&mut is_admitted) {
            let deny = acl(guest, (ResourceType::Topic, ORDERS.name), Operation::Read, PermissionType::Deny);
            let allow = acl(guest, topics, Operation::Read, PermissionType::Allow);
            if !*is_admitted {
                create(&mut client, vec![deny]).await;
                create(&mut client, vec![allow]).await;
            } else if client.rng.below(3) == 0 {
                delete(&mut client, allow).await;
                delete(&mut client, deny).await;
            } else {
                continue;
            }
            *is_admitted = !*is_admitted;
        }
        client.clock.sleep(Duration::from_millis(client.rng.below(5000))).await;
    }
}

fn acl(
    user: &str,
    (kind, name): (ResourceType, &str),
    operation: Operation,
    permission: PermissionType,
) -> AclCreation {
    AclCreation::default()
        .with_resource_type(kind.code())
        .with_resource_name(text(name))
        .with_resource_pattern_type(PatternType::Literal.code())
        .with_principal(text(format!("User:{user}")))
        .with_host(text(WILDCARD))
        .with_operation(operation.code())
        .with_permission_type(permission.code())
}

async fn create(client: &mut ClusterClient, acls: Vec<AclCreation>) {
    let request = CreateAclsRequest::default().with_creations(acls);
    loop {
        if let Some(broker) = client.any_broker().await
            && let Ok(response) = broker.call(&request, REQUEST_TIMEOUT).await
            && response.results.iter().all(|result| result.error_code == 0)
        {
            return;
        }
        client.pause().await;
    }
}

async fn delete(client: &mut ClusterClient, acl: AclCreation) {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(acl.resource_type)
        .with_resource_name_filter(Some(acl.resource_name))
        .with_pattern_type_filter(acl.resource_pattern_type)
        .with_principal_filter(Some(acl.principal))
        .with_host_filter(Some(acl.host))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type);
    let request = DeleteAclsRequest::default().with_filters(vec![filter]);
    loop {
        if let Some(broker) = client.any_broker().await
            && let Ok(response) = broker.call(&request, REQUEST_TIMEOUT).await
            && response.filter_results.iter().all(|result| result.error_code == 0)
        {
            return;
        }
        client.pause().await;
    }
}
