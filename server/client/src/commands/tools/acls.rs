//! `kafka-acls`.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, BufRead as _, Read as _},
};

use quorate_metadata::security::{
    Acl, AclFilter, CLUSTER_NAME, Host, Operation, PatternFilter, PatternType, PermissionType, ResourceType,
    WILDCARD,
};
use quorate_security::authorizer::supported_operations;

use super::{
    admin::connect,
    client::{BOOTSTRAP_SERVER, COMMAND_CONFIG},
    format::{constant_name, print_fields},
    options::{Failure, Options, Outcome, Rule, usage},
    tool::Tool,
};
use crate::{Error, acls, cluster::ClusterClient, names::one_of};

/// More than any valid answer has.
const ANSWER_BYTES_MAX: u64 = 64;
const RESOURCE_FLAGS: [(&str, ResourceType); 5] = [
    ("topic", ResourceType::Topic),
    ("group", ResourceType::Group),
    ("transactional-id", ResourceType::TransactionalId),
    ("delegation-token", ResourceType::DelegationToken),
    ("user-principal", ResourceType::User),
];

pub(super) const TOOL: Tool = Tool {
    name: "kafka-acls",
    about: "Add, remove or list ACLs.",
    subcommand: None,
    flags: &[
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        ("add", "Add ACLs"),
        ("remove", "Remove ACLs; without a principal, all of the resources"),
        ("list", "Print the ACLs of the resources, or all"),
        ("force", "Remove without a prompt"),
        ("topic NAME…", "A topic, or '*' for all"),
        ("group NAME…", "A group, or '*' for all"),
        ("transactional-id ID…", "A transactional id, or '*' for all"),
        ("delegation-token ID…", "A delegation token, or '*' for all"),
        ("user-principal PRINCIPAL…", "An owner of delegation tokens"),
        ("cluster", "The cluster"),
        (
            "resource-pattern-type TYPE",
            "literal or prefixed; except with --add also any or match [default: literal]",
        ),
        ("allow-principal PRINCIPAL…", "A principal to allow, as User:NAME"),
        ("allow-host ADDRESS…", "An address of the allowed principals [default: *]"),
        ("deny-principal PRINCIPAL…", "A principal to deny"),
        ("deny-host ADDRESS…", "An address of the denied principals [default: *]"),
        ("principal PRINCIPAL…", "List only the ACLs of this principal"),
        ("operation NAME…", "An operation such as Read, Write or Describe [default: All]"),
        ("producer", "Write, Describe and Create on the topics; Write and Describe on the transactional ids"),
        ("idempotent", "With --producer, IdempotentWrite on the cluster"),
        ("consumer", "Read and Describe on the topics; Read on the groups"),
    ],
    rules: &[
        Rule::ExactlyOne("add remove list"),
        Rule::ExactlyOne("bootstrap-server"),
        Rule::Excludes("list", "producer consumer allow-host allow-principal deny-host deny-principal"),
        Rule::Excludes("producer consumer", "operation deny-principal deny-host"),
        Rule::Needs("principal", "list"),
        Rule::Needs("producer consumer", "topic"),
        Rule::Needs("consumer", "group"),
        Rule::Needs("idempotent", "producer"),
        Rule::Needs("add", "allow-principal deny-principal"),
    ],
    run: |options| Box::pin(run(options)),
    report: |message| {
        outputln!("Error while executing ACL command: {message}");
        1
    },
};

/// The resource patterns that a flag selects.
struct Selection<'a> {
    kind: ResourceType,
    name: &'a str,
    pattern: PatternFilter,
}

impl Selection<'_> {
    fn matches(&self, acl: &Acl) -> bool {
        let (resource_type, name) = (Some(self.kind), Some(self.name));
        AclFilter { resource_type, name, pattern: self.pattern, ..AclFilter::default() }.matches(acl)
    }

    fn text(&self) -> String {
        let pattern = match self.pattern {
            PatternFilter::Exact(pattern) => pattern.name(),
            PatternFilter::Match => "Match",
            PatternFilter::Any => "Any",
        };
        pattern_text(self.kind, self.name, pattern)
    }
}

async fn run(options: &Options) -> Outcome {
    if options.has("remove") {
        // Without a principal, all ACLs of the resources would be removed, whatever these flags select.
        let selectors = "operation producer consumer allow-host deny-host";
        options.check(&Rule::Needs(selectors, "allow-principal deny-principal"))?;
    }
    let selections = selections(options)?;
    let changes = selections.iter().map(|selection| Ok((selection, entries(options, selection)?)));
    let changes = changes.collect::<Outcome<Vec<_>>>()?;
    let cluster = &mut connect(options).await?;
    let existing = cluster.with_retries(async |cluster| acls::list(cluster, None).await).await?;
    if options.has("list") {
        let is_selected = |acl: &&Acl| selections.is_empty() || selections.iter().any(|one| one.matches(acl));
        let selected = || existing.iter().filter(is_selected);
        for principal in principals(options, "principal")? {
            outputln!("ACLs for principal `{principal}`");
            print_by_pattern(selected().filter(|acl| acl.principal == principal));
        }
        print_by_pattern(selected().filter(|_| !options.has("principal")));
        return Ok(());
    }
    for (selection, entries) in changes {
        if options.has("add") {
            add(cluster, selection, entries, &existing).await?;
        } else if options.has("force") || confirm_removal(selection, &entries)? {
            let is_named = |acl: &Acl| entries.iter().any(|entry| entry_text(entry) == entry_text(acl));
            let removed =
                existing.iter().filter(|acl| selection.matches(acl) && (entries.is_empty() || is_named(acl)));
            acls::try_remove(cluster, &Vec::from_iter(removed.cloned())).await?;
        }
    }
    Ok(())
}

fn selections(options: &Options) -> Outcome<Vec<Selection<'_>>> {
    let literal = PatternFilter::Exact(PatternType::Literal);
    let pattern = match options.value("resource-pattern-type").unwrap_or("literal").to_lowercase().as_str() {
        "literal" => literal,
        "prefixed" => PatternFilter::Exact(PatternType::Prefixed),
        "any" if !options.has("add") => PatternFilter::Any,
        "match" if !options.has("add") => PatternFilter::Match,
        _ => {
            return usage(
                "--resource-pattern-type is literal or prefixed; except with --add also any or match",
            );
        }
    };
    let mut selections = Vec::new();
    for (flag, kind) in RESOURCE_FLAGS {
        let names = BTreeSet::from_iter(options.values(flag).into_iter().map(str::trim));
        selections.extend(names.into_iter().map(|name| Selection { kind, name, pattern }));
    }
    if options.has("idempotent") || (options.has("cluster") && pattern == literal) {
        selections.push(Selection { kind: ResourceType::Cluster, name: CLUSTER_NAME, pattern: literal });
    }
    if !options.has("producer") {
        options.check(&Rule::Excludes("consumer", "cluster transactional-id"))?;
    }
    if options.has("producer consumer") {
        selections.retain(|selection| !role_operations(options, selection.kind).is_empty());
    }
    if selections.is_empty() && !options.has("list") {
        return usage("select a resource, as with --topic, --group or --cluster");
    }
    Ok(selections)
}

fn role_operations(options: &Options, kind: ResourceType) -> Vec<Operation> {
    use Operation::{Create, Describe, IdempotentWrite, Read, Write};
    let roles: [(&str, ResourceType, &[Operation]); 5] = [
        ("producer", ResourceType::Topic, &[Write, Describe, Create]),
        ("producer", ResourceType::TransactionalId, &[Write, Describe]),
        ("idempotent", ResourceType::Cluster, &[IdempotentWrite]),
        ("consumer", ResourceType::Topic, &[Read, Describe]),
        ("consumer", ResourceType::Group, &[Read]),
    ];
    let given = roles.into_iter().filter(|(flag, own, _)| options.has(flag) && *own == kind);
    given.flat_map(|(.., operations)| operations).copied().collect()
}

fn principals<'a>(options: &'a Options, flag: &str) -> Result<BTreeSet<&'a str>, String> {
    let principals = BTreeSet::from_iter(options.values(flag).into_iter().map(str::trim));
    match principals.iter().find(|principal| !principal.contains(':')) {
        Some(name) => Err(format!("expected a string in format principalType:principalName but got {name}")),
        None => Ok(principals),
    }
}

/// Returns the ACLs that the flags name for a resource. They are literal if the selection has no exact type.
fn entries(options: &Options, selection: &Selection<'_>) -> Outcome<BTreeSet<Acl>> {
    let mut operations = role_operations(options, selection.kind);
    for name in options.values("operation") {
        let supported = [supported_operations(selection.kind), &[Operation::All]].concat();
        let unsupported =
            |remedy| Failure::Usage(format!("a {} has no operation '{name}': {remedy}", selection.kind));
        operations.push(one_of(name.trim(), &supported).map_err(unsupported)?);
    }
    if operations.is_empty() {
        operations.push(Operation::All);
    }
    let pattern_type =
        if let PatternFilter::Exact(exact) = selection.pattern { exact } else { PatternType::Literal };
    let mut entries = BTreeSet::new();
    for (word, permission) in [("allow", PermissionType::Allow), ("deny", PermissionType::Deny)] {
        let hosts = Some(options.values(&format!("{word}-host"))).filter(|hosts| !hosts.is_empty());
        let hosts = hosts.unwrap_or_else(|| vec![WILDCARD]);
        let principals = principals(options, &format!("{word}-principal"))?;
        for (principal, host) in
            principals.iter().flat_map(|name| hosts.iter().map(move |host| (*name, *host)))
        {
            let host = Host::parse(host.trim()).map_err(|error| error.to_string())?;
            entries.extend(operations.iter().map(|operation| Acl {
                resource_type: selection.kind,
                name: selection.name.to_owned(),
                pattern_type,
                principal: principal.to_owned(),
                host: host.clone(),
                operation: *operation,
                permission,
            }));
        }
    }
    Ok(entries)
}

async fn add(
    cluster: &mut ClusterClient,
    selection: &Selection<'_>,
    entries: BTreeSet<Acl>,
    existing: &[Acl],
) -> Result<(), Error> {
    let (old, new): (Vec<_>, Vec<_>) = entries.into_iter().partition(|acl| existing.contains(acl));
    for acl in &old {
        outputln!("Acl (pattern={}, entry={}) already exists.", selection.text(), entry_text(acl));
    }
    if new.is_empty() {
        return Ok(());
    }
    outputln!("Adding ACLs for resource `{}`: ", selection.text());
    print_entries(" ", &new);
    outputln!("");
    acls::try_add(cluster, &new).await
}

fn confirm_removal(selection: &Selection<'_>, entries: &BTreeSet<Acl>) -> Result<bool, Error> {
    if entries.is_empty() {
        outputln!(
            "Are you sure you want to delete all ACLs for resource filter `{}`? (y/n)",
            selection.text()
        );
    } else {
        outputln!("Are you sure you want to remove ACLs: ");
        print_entries(" ", entries);
        outputln!(" from resource filter `{}`? (y/n)", selection.text());
    }
    let mut answer = String::new();
    match io::stdin().lock().take(ANSWER_BYTES_MAX).read_line(&mut answer) {
        Ok(1..) => Ok(answer.trim().eq_ignore_ascii_case("y")),
        _ => Err("standard input has no answer: add --force".into()),
    }
}

fn print_by_pattern<'a>(acls: impl Iterator<Item = &'a Acl>) {
    let mut patterns = BTreeMap::<String, BTreeSet<&Acl>>::new();
    for acl in acls {
        let pattern = pattern_text(acl.resource_type, &acl.name, acl.pattern_type.name());
        patterns.entry(pattern).or_default().insert(acl);
    }
    for (pattern, entries) in patterns {
        outputln!("Current ACLs for resource `{pattern}`:");
        print_entries("", entries);
        outputln!("");
    }
}

/// Prints indented lines, with `start` before the first.
fn print_entries<'a>(mut start: &str, acls: impl IntoIterator<Item = &'a Acl>) {
    for acl in acls {
        print_fields(&[std::mem::take(&mut start).to_owned(), entry_text(acl)]);
    }
}

fn pattern_text(kind: ResourceType, name: &str, pattern: &str) -> String {
    let [kind, pattern] = [kind.name(), pattern].map(constant_name);
    format!("ResourcePattern(resourceType={kind}, name={name}, patternType={pattern})")
}

fn entry_text(acl: &Acl) -> String {
    let [operation, permission] = [acl.operation.name(), acl.permission.name()].map(constant_name);
    let (principal, host) = (&acl.principal, acl.host.as_str());
    format!("(principal={principal}, host={host}, operation={operation}, permissionType={permission})")
}
