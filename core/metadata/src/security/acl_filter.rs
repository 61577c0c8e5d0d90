//! The filter of DescribeAcls and DeleteAcls.

use super::acl::{Acl, Operation, PatternType, PermissionType, ResourceType};

/// Selects ACLs. `None` matches every value. Principals and hosts are compared as text, also wildcards and ranges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AclFilter<'a> {
    pub resource_type: Option<ResourceType>,
    pub name: Option<&'a str>,
    pub pattern: PatternFilter,
    pub principal: Option<&'a str>,
    pub host: Option<&'a str>,
    pub operation: Option<Operation>,
    pub permission: Option<PermissionType>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PatternFilter {
    /// Patterns of both types with the filter's name.
    #[default]
    Any,
    /// Patterns that match the resource with the filter's name.
    Match,
    /// Patterns of this type with the filter's name.
    Exact(PatternType),
}

impl AclFilter<'_> {
    #[must_use]
    pub fn matches(&self, acl: &Acl) -> bool {
        let has_name = || self.name.is_none_or(|name| name == acl.name);
        self.resource_type.is_none_or(|resource_type| resource_type == acl.resource_type)
            && self.operation.is_none_or(|operation| operation == acl.operation)
            && self.permission.is_none_or(|permission| permission == acl.permission)
            && self.principal.is_none_or(|principal| principal == acl.principal)
            && self.host.is_none_or(|host| host == acl.host.as_str())
            && match self.pattern {
                PatternFilter::Any => has_name(),
                PatternFilter::Match => self.name.is_none_or(|name| acl.matches_name(name)),
                PatternFilter::Exact(pattern_type) => pattern_type == acl.pattern_type && has_name(),
            }
    }
}
