//! An ACL as the fields of a form and as the query of a URL.

use maud::{Markup, Render};
use quorate_client::{acls, names};
use quorate_metadata::security::{
    Acl, CLUSTER_NAME, Host, Operation, PatternType, PermissionType, ResourceType, WILDCARD,
};
use quorate_security::Principal;

use crate::{params::Params, ui::Field};

/// The choices of a new form.
const DEFAULTS: [(&str, &str); 4] =
    [("permission", "Allow"), ("operation", "Read"), ("type", "Topic"), ("pattern", "Literal")];

pub(super) fn choice<'a>(params: &'a Params, name: &str) -> &'a str {
    let default = DEFAULTS.iter().find(|default| default.0 == name).map_or("", |default| default.1);
    params.get(name).unwrap_or(default)
}

pub(super) fn select(params: &Params, name: &str, label: &str, values: &[&str]) -> Markup {
    let options: Vec<_> = values.iter().map(|&value| (value, value)).collect();
    Field::select(name, label, choice(params, name), &options).render()
}

/// Reads a new ACL, with the checks of `quorate acl add`.
pub(super) fn entered(params: &Params) -> Result<Acl, String> {
    let principal = Principal::user(&names::user(params.text("user"))?);
    let mut acl =
        read(params, principal.as_str(), acls::parse_host(params.get("host").unwrap_or(WILDCARD))?)?;
    if acl.resource_type == ResourceType::Cluster {
        (acl.name, acl.pattern_type) = (CLUSTER_NAME.to_owned(), PatternType::Literal);
    }
    acls::check_effective(&acl).map(|()| acl)
}

/// Reads the result of [`query`]. Other tools can store ACLs that [`entered`] rejects.
pub(super) fn stored(params: &Params) -> Result<Acl, String> {
    read(params, params.text("user"), Host::parse(params.text("host")).map_err(|error| error.to_string())?)
}

pub(super) fn query(acl: &Acl) -> [(&'static str, &str); 7] {
    [
        ("user", &acl.principal),
        ("permission", acl.permission.name()),
        ("operation", acl.operation.name()),
        ("type", acl.resource_type.name()),
        ("name", &acl.name),
        ("pattern", acl.pattern_type.name()),
        ("host", acl.host.as_str()),
    ]
}

/// Accepts only the exact names of choices, because a form shows any other as its first option.
fn read(params: &Params, principal: &str, host: Host) -> Result<Acl, String> {
    Ok(Acl {
        resource_type: ResourceType::from_name(choice(params, "type")).ok_or("unknown resource type")?,
        name: params.text("name").to_owned(),
        pattern_type: PatternType::from_name(choice(params, "pattern")).ok_or("unknown pattern type")?,
        principal: principal.to_owned(),
        host,
        operation: Operation::from_name(choice(params, "operation")).ok_or("unknown operation")?,
        permission: PermissionType::from_name(choice(params, "permission")).ok_or("unknown permission")?,
    })
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

    use super::*;
    use crate::ui;

    #[test]
    fn a_url_names_exactly_its_acl() {
        let rng = Rng::seeded(1);
        let below = |count: usize| rng.below(count as u64) as usize;
        let parts = ["User:", "Group:", "*", "", " ", "\n", "&name=", "%2F", "ä"];
        let name = || [(); 3].map(|()| parts[below(parts.len())]).concat();
        for _ in 0..500 {
            let acl = Acl {
                resource_type: ResourceType::VALUES[below(ResourceType::VALUES.len())],
                name: name(),
                pattern_type: PatternType::VALUES[below(2)],
                principal: name(),
                host: Host::parse(["*", "laptop", "10.0.0.0/8", "::1"][below(4)]).unwrap(),
                operation: Operation::VALUES[below(Operation::VALUES.len())],
                permission: PermissionType::VALUES[below(2)],
            };
            let params = Params::parse(&ui::url("", &query(&acl)).as_bytes()[1..]).unwrap();
            assert_eq!(stored(&params), Ok(acl));
        }
    }

    #[test]
    fn a_new_acl_without_effect_is_rejected() {
        let with = |field| entered(&Params::of(&[field, ("user", "a"), ("name", "t")]));
        assert_eq!(with(("host", "")).unwrap().to_string(), r#"Allow "User:a" to Read Topic "t""#);
        for field in [
            ("user", ""),
            ("name", ""),
            ("name", "t*"),
            ("host", "laptop"),
            ("type", "Cluster"),
            ("permission", "no"),
        ] {
            assert!(with(field).is_err(), "{field:?}");
        }
    }
}
