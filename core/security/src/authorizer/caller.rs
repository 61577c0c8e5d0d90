//! The permissions of one request, and the proof that one was checked.

use std::{fmt, net::IpAddr, ops::Deref, sync::Arc};

use quorate_consensus::ids::LogIndex;
use quorate_metadata::{
    Image,
    security::{Operation, ResourceType, SecurityMetadata},
};
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Permission},
    errors::ErrorCode,
};

use super::{
    decision::Decision,
    resource::{self, Cluster, Resource, denial_code},
    rules::Authorizer,
};
use crate::{
    Principal,
    audit::{Access, Audit, Event},
};

/// A resource that has passed a check. The functions through which handlers reach topics and groups take this type, and only
/// a [`Caller`] constructs it.
///
/// ```
/// # use quorate_protocol::bodies::TopicName;
/// # use quorate_security::authorizer::{Allowed, Caller, Operation};
/// fn delete(topic: Allowed<TopicName>) {}
///
/// fn handle(caller: &Caller, topic: TopicName) {
///     if let Ok(topic) = caller.check(Operation::Delete, topic) {
///         delete(topic);
///     }
/// }
/// ```
///
/// Without the check, the handler does not compile:
///
/// ```compile_fail,E0423
/// # use quorate_protocol::bodies::TopicName;
/// # use quorate_security::authorizer::Allowed;
/// fn delete(topic: Allowed<TopicName>) {}
///
/// fn handle(topic: TopicName) {
///     delete(Allowed(topic));
/// }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Allowed<R>(R);

impl<R> Allowed<R> {
    pub fn into_inner(self) -> R {
        self.0
    }

    pub const fn as_ref(&self) -> Allowed<&R> {
        Allowed(&self.0)
    }
}

impl<R> Deref for Allowed<R> {
    type Target = R;

    fn deref(&self) -> &R {
        &self.0
    }
}

/// The sender of a request, with the ACLs at its arrival. The default has no permission.
#[derive(Clone, Default)]
pub struct Caller(Rights);

/// The inputs of a caller's decisions. A decision can be kept while they are equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    pub principal: Principal,
    pub address: IpAddr,
    pub acls_version: LogIndex,
}

#[derive(Clone, Default)]
enum Rights {
    #[default]
    None,
    All,
    ByAcls {
        checks: Arc<Checks>,
        is_audited: bool,
    },
}

struct Checks {
    authorizer: Arc<Authorizer>,
    metadata: Arc<SecurityMetadata>,
    image_index: LogIndex,
    subject: Subject,
    api: ApiKey,
    audit: Option<Arc<dyn Audit>>,
}

impl Caller {
    /// The sender of a request to a node with an authorizer.
    #[must_use]
    pub fn new(
        authorizer: Arc<Authorizer>,
        image: &Image,
        principal: Principal,
        address: IpAddr,
        api: ApiKey,
        audit: Option<Arc<dyn Audit>>,
    ) -> Self {
        let metadata = image.security.clone();
        let subject = Subject { principal, address: address.to_canonical(), acls_version: metadata.version };
        let checks = Checks { authorizer, metadata, image_index: image.index, subject, api, audit };
        Self(Rights::ByAcls { checks: Arc::new(checks), is_audited: true })
    }

    /// A node itself, or any client of a node without an authorizer.
    #[must_use]
    pub const fn unrestricted() -> Self {
        Self(Rights::All)
    }

    #[must_use]
    pub const fn is_unrestricted(&self) -> bool {
        matches!(self.0, Rights::All)
    }

    /// The same caller for checks that a later one repeats. They are not in the audit log.
    #[must_use]
    pub fn unaudited(&self) -> Self {
        match &self.0 {
            Rights::ByAcls { checks, .. } => {
                Self(Rights::ByAcls { checks: checks.clone(), is_audited: false })
            }
            Rights::None | Rights::All => self.clone(),
        }
    }

    /// `None` if the decisions do not depend on ACLs.
    #[must_use]
    pub fn subject(&self) -> Option<&Subject> {
        match &self.0 {
            Rights::ByAcls { checks, .. } => Some(&checks.subject),
            Rights::None | Rights::All => None,
        }
    }

    /// Checks an operation that the request names. Denials and permitted changes go to the audit log.
    ///
    /// # Errors
    /// The authorization error of the resource's type.
    pub fn check<R: Resource>(&self, operation: Operation, resource: R) -> Result<Allowed<R>, ErrorCode> {
        if self.is_unrestricted() || self.decide(operation, (resource.resource_type(), resource.name()), true)
        {
            return Ok(Allowed(resource));
        }
        Err(denial_code(resource.resource_type()))
    }

    /// Like [`Caller::check`], but the same operation on the cluster suffices.
    ///
    /// # Errors
    /// The authorization error of the resource's type.
    pub fn check_or_cluster<R: Resource>(
        &self,
        operation: Operation,
        resource: R,
    ) -> Result<Allowed<R>, ErrorCode> {
        if let Rights::ByAcls { checks, is_audited } = &self.0
            && let decision = checks.decide(operation, (Cluster.resource_type(), Cluster.name()))
            && decision.is_allowed()
        {
            if *is_audited {
                checks.record(operation, (resource.resource_type(), resource.name()), decision);
            }
            return Ok(Allowed(resource));
        }
        self.check(operation, resource)
    }

    /// Checks the part of an API's permission that does not depend on the request's body.
    ///
    /// # Errors
    /// CLUSTER_AUTHORIZATION_FAILED.
    #[inline]
    pub fn check_declared(&self, permission: Permission) -> Result<(), ErrorCode> {
        let Permission::Cluster(operation) = permission else { return Ok(()) };
        let operation = match operation {
            ClusterOperation::Describe => Operation::Describe,
            ClusterOperation::Alter => Operation::Alter,
            ClusterOperation::DescribeConfigs => Operation::DescribeConfigs,
            ClusterOperation::AlterConfigs => Operation::AlterConfigs,
            ClusterOperation::ClusterAction => Operation::ClusterAction,
        };
        self.check(operation, Cluster).map(|_| ())
    }

    /// Checks an element of a list, which is left out if it is denied. The audit log gets no event.
    pub fn filter<R: Resource>(&self, operation: Operation, resource: R) -> Option<Allowed<R>> {
        self.may(operation, &resource).then_some(Allowed(resource))
    }

    /// True if the operation is allowed. The audit log gets no event.
    pub fn may(&self, operation: Operation, resource: impl Resource) -> bool {
        self.is_unrestricted() || self.decide(operation, (resource.resource_type(), resource.name()), false)
    }

    /// See [`Authorizer::may_write_any_topic`].
    #[must_use]
    pub fn may_write_any_topic(&self) -> bool {
        let Rights::ByAcls { checks, .. } = &self.0 else { return self.is_unrestricted() };
        let Subject { principal, address, .. } = &checks.subject;
        checks.authorizer.may_write_any_topic(&checks.metadata.acls, principal, *address)
    }

    /// The allowed operations on a resource, as bits (KIP-430).
    pub fn operations(&self, resource: impl Resource) -> i32 {
        let operations = resource::supported_operations(resource.resource_type()).iter();
        let allowed = operations.filter(|operation| self.may(**operation, &resource));
        allowed.fold(0, |bits, operation| bits | 1 << operation.code())
    }

    fn decide(&self, operation: Operation, resource: (ResourceType, &str), is_named: bool) -> bool {
        let Rights::ByAcls { checks, is_audited } = &self.0 else { return self.is_unrestricted() };
        let decision = checks.decide(operation, resource);
        if is_named && *is_audited {
            checks.record(operation, resource, decision);
        }
        decision.is_allowed()
    }
}

impl fmt::Debug for Caller {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Caller").field(&self.subject()).finish()
    }
}

impl Checks {
    fn decide(&self, operation: Operation, resource: (ResourceType, &str)) -> Decision<'_> {
        let Subject { principal, address, .. } = &self.subject;
        self.authorizer.decide(&self.metadata.acls, principal, *address, operation, resource)
    }

    fn record(&self, operation: Operation, resource: (ResourceType, &str), decision: Decision<'_>) {
        use Operation::{Alter, AlterConfigs, Create, CreateTokens, Delete};
        let is_change = matches!(operation, Create | Delete | Alter | AlterConfigs | CreateTokens);
        let Some(audit) = self.audit.as_ref().filter(|_| is_change || !decision.is_allowed()) else { return };
        let rule = (decision != Decision::NoAcl).then(|| decision.to_string());
        let access = Access {
            principal: &self.subject.principal,
            api: self.api,
            operation: operation.name(),
            resource_type: resource.0.name(),
            resource: resource.1,
            rule: rule.as_deref(),
            image_index: self.image_index.0,
        };
        let event = if decision.is_allowed() { Event::Grant(access) } else { Event::Denial(access) };
        audit.record(self.subject.address, event);
    }
}
