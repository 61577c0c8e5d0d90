//! `quorate acl why`: prints the rule that allows or denies an operation.

use quorate_security::Principal;

use crate::{
    acls::{self, Question, add_command},
    cluster::ClusterClient,
    commands::args::WhyArgs,
    terminal::table::list,
};

pub(super) async fn run(cluster: &mut ClusterClient, args: &WhyArgs) -> Result<(), String> {
    let WhyArgs { user, operation, resource, host, .. } = args;
    let principal = Principal::user(user);
    let command = add_command(principal.as_str(), operation.name(), resource.0.name(), &resource.1);
    let question = Question { principal, operation: *operation, resource: resource.clone(), host: *host };
    let explanation = cluster.retry(async |cluster| acls::why(cluster, &question).await).await?;
    for (reason, nodes) in &explanation.reasons {
        let place =
            if explanation.reasons.len() > 1 { format!("on broker {} ", list(nodes)) } else { String::new() };
        let remedy = if reason.lacks_acl { format!("; to allow it: {command}") } else { String::new() };
        outputln!("{place}{}{remedy}", reason.text);
    }
    if explanation.depends_on_host {
        outputln!("some ACLs of this resource depend on the client's address: name it with --host");
    }
    Ok(())
}
