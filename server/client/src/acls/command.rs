//! The command lines that messages suggest to allow an operation.

use quorate_metadata::security::{ResourceType, WILDCARD};

use crate::terminal::shell::quoted;

/// Returns the command line that allows an operation on one resource. `principal` is `User:NAME`. `operation` and
/// `resource_type` are in the words of `kafka-acls`.
pub fn add_command(principal: &str, operation: &str, resource_type: &str, name: &str) -> String {
    // The literal name `*` would stand for all resources.
    let pattern = if name == WILDCARD { " --prefixed" } else { "" };
    add_pattern_command(principal, operation, resource_type, name) + pattern
}

/// As [`add_command`], but the name `*` stands for all resources.
pub(crate) fn add_pattern_command(
    principal: &str,
    operation: &str,
    resource_type: &str,
    name: &str,
) -> String {
    let command = format!("quorate acl add {} --operation {}", quoted(principal), quoted(operation));
    let kind = ResourceType::from_name(resource_type).unwrap_or(ResourceType::Topic);
    let flag = resource_flag(kind);
    if kind == ResourceType::Cluster {
        return format!("{command} {flag}");
    }
    let separator = if name.starts_with('-') { '=' } else { ' ' };
    format!("{command} {flag}{separator}{}", quoted(name))
}

/// The flag of `quorate acl add` for resources of a type.
pub fn resource_flag(kind: ResourceType) -> &'static str {
    match kind {
        ResourceType::Cluster => "--cluster",
        ResourceType::Topic => "--topic",
        ResourceType::Group => "--group",
        ResourceType::TransactionalId => "--transactional-id",
        ResourceType::DelegationToken => "--delegation-token",
        ResourceType::User => "--user-principal",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_neither_shell_code_nor_a_flag_nor_the_wildcard() {
        for (name, end) in [("a;b", " 'a;b'"), ("--cluster", "=--cluster"), ("*", " '*' --prefixed")] {
            let expected = format!("quorate acl add 'User:CN=a b' --operation Read --group{end}");
            assert_eq!(add_command("User:CN=a b", "Read", "Group", name), expected);
        }
    }
}
