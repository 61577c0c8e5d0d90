//! The fields of ACLs with `--json`.

use quorate_metadata::security::Acl;
use serde_json::{Value, json};

pub(super) fn of<'a>(acls: impl IntoIterator<Item = &'a Acl>) -> Value {
    let items = acls.into_iter().map(|acl| {
        json!({
            "principal": acl.principal,
            "permission": acl.permission.name(),
            "operation": acl.operation.name(),
            "resource_type": acl.resource_type.name(),
            "resource_name": acl.name,
            "pattern_type": acl.pattern_type.name(),
            "host": acl.host.as_str(),
        })
    });
    items.collect()
}
