//! `quorate acl why`: prints the rule that allows or denies an operation.

use quorate_security::Principal;
use serde_json::json;

use crate::{
    Error,
    acls::{self, Question, add_command},
    cluster::ClusterClient,
    commands::args::WhyArgs,
    terminal::{Output, table::list},
};

pub(super) async fn run(cluster: &mut ClusterClient, args: &WhyArgs) -> Result<Output, Error> {
    let WhyArgs { user, operation, resource, host, .. } = args;
    let principal = Principal::user(user);
    let command = add_command(principal.as_str(), operation.name(), resource.0.name(), &resource.1);
    let question = Question { principal, operation: *operation, resource: resource.clone(), host: *host };
    let explanation = cluster.with_retries(async |cluster| acls::why(cluster, &question).await).await?;
    let decisions = explanation.reasons.iter().map(|(reason, nodes)| {
        let remedy = reason.lacks_acl.then_some(&command);
        json!({ "brokers": nodes, "allowed": reason.is_allowed, "text": reason.text, "remedy": remedy })
    });
    let fields = json!({
        "principal": question.principal.as_str(),
        "operation": operation.name(),
        "resource_type": resource.0.name(),
        "resource_name": resource.1,
        "host": host.map(|host| host.to_string()),
        "allowed": !explanation.reasons.is_empty() && explanation.reasons.keys().all(|reason| reason.is_allowed),
        "decisions": Vec::from_iter(decisions),
        "acls": super::items(&explanation.acls),
        "depends_on_host": explanation.depends_on_host,
    });
    let lines = explanation.reasons.iter().map(|(reason, nodes)| {
        let place =
            if explanation.reasons.len() > 1 { format!("on broker {} ", list(nodes)) } else { String::new() };
        let remedy = if reason.lacks_acl { format!("; to allow it: {command}") } else { String::new() };
        format!("{place}{}{remedy}", reason.text)
    });
    let note = "some ACLs of this resource depend on the client's address: name it with --host";
    Ok(Output::lines(fields, lines.chain(explanation.depends_on_host.then(|| note.to_owned()))))
}
