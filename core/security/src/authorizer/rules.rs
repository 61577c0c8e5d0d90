//! The authorizer's settings, and the precedence of its rules.

use std::net::IpAddr;

use hashbrown::HashSet;
use quorate_metadata::{
    configs::keys,
    security::{
        Acl, Acls, AddressBits, Operation, PatternType, PermissionType, ResourceType, WILDCARD,
        WILDCARD_PRINCIPAL,
    },
};

use super::{decision::Decision, node_principal::NodePrincipal, resource::Resource};
use crate::{InvalidProperty, Principal, Properties};

const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// Kafka's authorizer with ZooKeeper, which has the same semantics.
const ACL_AUTHORIZER: &str = "kafka.security.authorizer.AclAuthorizer";

/// Decides operations by ACLs.
#[derive(Clone, Debug)]
pub struct Authorizer {
    super_users: HashSet<String>,
    /// The entries of `super.users` with `{id}`, so that a new node needs no restart of the others.
    nodes: Vec<NodePrincipal>,
    allows_everyone: bool,
}

impl Authorizer {
    /// Takes the values of `super.users` and `allow.everyone.if.no.acl.found`.
    #[must_use]
    pub fn new(super_users: &str, allows_everyone: bool) -> Self {
        // Distinguished names contain commas.
        let super_users = super_users.split(';').map(str::trim).filter(|user| !user.is_empty());
        let nodes = super_users.clone().filter_map(NodePrincipal::parse).collect();
        let named = super_users.filter(|user| NodePrincipal::parse(user).is_none());
        Self { super_users: named.map(str::to_owned).collect(), nodes, allows_everyone }
    }

    /// Reads a node's configs; `None` if they name no authorizer.
    ///
    /// # Errors
    /// The first config that cannot be honoured.
    pub fn read(properties: &Properties) -> Result<Option<Self>, InvalidProperty> {
        match properties.get_or_default(keys::AUTHORIZER_CLASS_NAME) {
            "" => return Ok(None),
            STANDARD_AUTHORIZER | ACL_AUTHORIZER => {}
            _ => {
                let reason =
                    format!("Java classes cannot be loaded; for Kafka's ACLs, set {STANDARD_AUTHORIZER}");
                return Err(properties.invalid(keys::AUTHORIZER_CLASS_NAME.name, reason));
            }
        }
        let key = keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND;
        let allows_everyone = properties.get_or_default(key).to_ascii_lowercase().parse();
        let allows_everyone =
            allows_everyone.map_err(|_| properties.invalid(key.name, "expected true or false"))?;
        let authorizer = Self::new(properties.get_or_default(keys::SUPER_USERS), allows_everyone);
        let is_one_user =
            |user: &String| user.strip_prefix("User:").is_some_and(|name| !name.contains(",User:"));
        if !authorizer.super_users.iter().all(is_one_user) {
            let reason = "expected principals separated by semicolons, such as User:admin;User:node-1";
            return Err(properties.invalid(keys::SUPER_USERS.name, reason));
        }
        Ok(Some(authorizer))
    }

    #[must_use]
    pub fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.contains(principal.as_str()) || self.is_node(principal)
    }

    /// True if an entry of `super.users` with `{id}` names the principal.
    #[must_use]
    pub fn is_node(&self, principal: &Principal) -> bool {
        self.nodes.iter().any(|nodes| nodes.node_of(principal).is_some())
    }

    /// The value of `allow.everyone.if.no.acl.found`.
    #[must_use]
    pub fn allows_everyone(&self) -> bool {
        self.allows_everyone
    }

    /// Returns the rule that decides an operation. Allocates nothing.
    #[must_use]
    pub fn decide<'a>(
        &self,
        acls: &'a Acls,
        principal: &Principal,
        address: IpAddr,
        operation: Operation,
        resource: impl Resource,
    ) -> Decision<'a> {
        self.decide_by_name(acls, principal, address, operation, (resource.resource_type(), resource.name()))
    }

    /// Not generic, so that it is compiled once, at the optimization level of this crate.
    fn decide_by_name<'a>(
        &self,
        acls: &'a Acls,
        principal: &Principal,
        address: IpAddr,
        operation: Operation,
        (resource_type, name): (ResourceType, &str),
    ) -> Decision<'a> {
        if self.is_super_user(principal) {
            return Decision::SuperUser;
        }
        let address = AddressBits::from(address);
        let mut allowing = None;
        for principal in [principal.as_str(), WILDCARD_PRINCIPAL] {
            for acl in acls.matching(principal, resource_type, name, &address) {
                match acl.permission {
                    PermissionType::Deny if includes(acl, operation) => return Decision::Deny(acl),
                    PermissionType::Allow if implies(acl, operation) => allowing = allowing.or(Some(acl)),
                    _ => {}
                }
            }
        }
        match allowing {
            Some(acl) => Decision::Allow(acl),
            None if self.allows_everyone && !acls.has_acl_for(resource_type, name) => Decision::AllowEveryone,
            None => Decision::NoAcl,
        }
    }

    /// True if the principal may write to some topic, which need not exist (KIP-679).
    #[must_use]
    pub fn may_write_any_topic(&self, acls: &Acls, principal: &Principal, address: IpAddr) -> bool {
        // Only the wildcard matches the empty name, so it stands for the topics that have no ACLs of their own.
        if self.decide(acls, principal, address, Operation::Write, (ResourceType::Topic, "")).is_allowed() {
            return true;
        }
        let (principals, bits) = ([principal.as_str(), WILDCARD_PRINCIPAL], AddressBits::from(address));
        let has = |acl: &Acl, permission| acl.permission == permission && includes(acl, Operation::Write);
        let is_covered = |allowed: &Acl| {
            let matching = |principal| acls.matching(principal, ResourceType::Topic, &allowed.name, &bits);
            let mut matching = principals.into_iter().flat_map(matching);
            matching.any(|acl| has(acl, PermissionType::Deny) && (is_one_name(allowed) || !is_one_name(acl)))
        };
        let mut own =
            principals.into_iter().flat_map(|principal| acls.of_principal(principal, ResourceType::Topic));
        own.any(|acl| has(acl, PermissionType::Allow) && acl.host.matches(address) && !is_covered(acl))
    }
}

fn is_one_name(acl: &Acl) -> bool {
    acl.pattern_type == PatternType::Literal && acl.name != WILDCARD
}

fn includes(acl: &Acl, operation: Operation) -> bool {
    acl.operation == operation || acl.operation == Operation::All
}

/// A principal that may use a resource may also describe it. A denial implies no other.
fn implies(acl: &Acl, operation: Operation) -> bool {
    use Operation::*;
    includes(acl, operation)
        || matches!(
            (acl.operation, operation),
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        )
}
