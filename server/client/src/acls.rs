//! Lists, adds and removes ACLs.

use crate::terminal::shell::quoted;

/// Returns the command line that allows an operation on one resource. `principal` is `User:NAME`. `operation` and
/// `resource_type` are in the words of `kafka-acls`.
pub fn add_command(principal: &str, operation: &str, resource_type: &str, name: &str) -> String {
    let command = format!("quorate acl add {} --operation {}", quoted(principal), quoted(operation));
    let flag = match resource_type.to_lowercase().replace('_', "").as_str() {
        "cluster" => return format!("{command} --cluster"),
        "group" => "group",
        "transactionalid" => "transactional-id",
        "delegationtoken" => "delegation-token",
        "user" => "user-principal",
        _ => "topic",
    };
    let separator = if name.starts_with('-') { '=' } else { ' ' };
    // The literal name `*` would stand for all resources.
    let pattern = if name == "*" { " --prefixed" } else { "" };
    format!("{command} --{flag}{separator}{}{pattern}", quoted(name))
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
