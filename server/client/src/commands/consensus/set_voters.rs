//! `quorate consensus set-voters`: changes the voters one at a time until they are those of a list.

use std::collections::BTreeMap;

use quorate_protocol::{endpoint::Endpoint, errors::ErrorCode};
use serde_json::{Value, json};

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, is_denial},
    commands::{Context, args::SetVotersArgs},
    quorum::{self, Member, QuorumStatus, Role},
    terminal::{Printer, table::list},
};

type Voters<'a> = BTreeMap<i32, &'a Endpoint>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step<'a> {
    Add(i32, &'a Endpoint),
    Remove(i32),
}

pub(crate) async fn run(args: &SetVotersArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let wanted: Voters<'_> = args.voters.iter().map(|(node, endpoint)| (*node, endpoint)).collect();
    if wanted.len() < args.voters.len() {
        return Err("the list has a node id twice".into());
    }
    cx.out.set(json!({ "dry_run": args.dry_run, "changes": [] }));
    cx.cluster.with_retries(async |cluster| converge(args, &wanted, cluster, cx.out).await).await
}

/// Plans each step from the current voters, because nodes may join by themselves, and a response may be lost.
async fn converge(
    args: &SetVotersArgs,
    wanted: &Voters<'_>,
    cluster: &mut ClusterClient,
    out: &mut Printer,
) -> Result<(), AttemptError> {
    let mut previous = None;
    loop {
        let status =
            quorum::observe(cluster).await?.status.map_err(|reason| AttemptError::no_controller(&reason))?;
        let voters = voters(&status.members);
        out.set(json!({ "voters": voters, "backend": status.report.as_ref().map(|report| &report.backend) }));
        if check_backend(&status, args.consensus.as_deref())? == "etcd" {
            outputln!(
                "the cluster runs on etcd, where every running controller takes part: nothing to change"
            );
            return Ok(());
        }
        let steps = plan(&status.members, wanted, args.remove_only)?;
        let Some(&step) = steps.first() else {
            out.line(format!("the voters are {}", list(&voters).replace(',', ", ")));
            return Ok(());
        };
        let switch = status.report.and_then(|report| report.switch).filter(|switch| !switch.step.is_over());
        if let Some(conflict) = switch.map(|switch| switch.conflict()) {
            return Err(AttemptError::Fatal(format!("the voters cannot change, because {conflict}")));
        }
        if args.dry_run {
            out.set(json!({ "changes": Vec::from_iter(steps.iter().map(Step::fields)) }));
            steps.iter().for_each(|step| out.line(format!("would {step}")));
            return Ok(());
        }
        if previous.replace(step) == Some(step) {
            return Err(AttemptError::Retriable(format!("the request to {step} has had no lasting effect")));
        }
        send(step, cluster).await?;
        out.push("changes", step.fields());
    }
}

async fn send(step: Step<'_>, cluster: &mut ClusterClient) -> Result<(), AttemptError> {
    let (code, message) = match step {
        Step::Add(node, Endpoint { host, port }) => {
            let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
            let response = cluster.send_to_controller(&quorum::add_request(node, &host, *port)).await?;
            (response.error_code, response.error_message)
        }
        Step::Remove(node) => {
            let response = cluster.send_to_controller(&quorum::remove_request(node)).await?;
            (response.error_code, response.error_message)
        }
    };
    match (ErrorCode(code), step) {
        (ErrorCode::NONE | ErrorCode::DUPLICATE_VOTER, Step::Add(node, _)) => {
            outputln!("node {node} is a voter")
        }
        (ErrorCode::NONE | ErrorCode::VOTER_NOT_FOUND, Step::Remove(node)) => {
            outputln!("node {node} is no longer a voter");
        }
        (code, _) if is_denial(code) => return Err(AttemptError::new(code, "the voters", None)),
        (code, _) => {
            let reason = message.map_or_else(|| code.to_string(), |message| message.to_string());
            return Err(AttemptError::Retriable(format!("cannot {step}: {reason}")));
        }
    }
    Ok(())
}

/// Returns the kind of the cluster's backend.
fn check_backend<'a>(status: &'a QuorumStatus, expected: Option<&str>) -> Result<&'a str, Error> {
    let report =
        status.report.as_ref().ok_or("the active controller runs an earlier release: upgrade all nodes")?;
    let kind = report.generation.as_ref().map_or(&report.backend, |generation| &generation.kind);
    match expected.filter(|expected| *expected != report.backend && expected != kind) {
        None => Ok(kind),
        Some(expected) => Err(format!(
            "the cluster runs on {}, not on {expected}: only 'quorate consensus switch --to {expected}' changes the backend",
            report.backend
        ).into()),
    }
}

/// Orders the changes so that as many voters as possible run: removals of missing voters, additions, other removals. The leader
/// is last, because its removal takes an election.
fn plan<'a>(members: &[Member], wanted: &Voters<'a>, remove_only: bool) -> Result<Vec<Step<'a>>, Error> {
    let voters = voters(members);
    if !wanted.keys().any(|node| voters.contains(node)) {
        return Err(
            "no listed node is a voter: check the list, or keep a current voter in it for one more run"
                .into(),
        );
    }
    let unwanted =
        members.iter().filter(|member| member.role != Role::Observer && !wanted.contains_key(&member.node));
    let removals = unwanted.map(|member| {
        let rank = match member.role {
            Role::Leader => 3,
            Role::Voter if member.problem.is_none() => 2,
            _ => 0,
        };
        (rank, Step::Remove(member.node))
    });
    let additions = wanted.iter().filter(|(node, _)| !remove_only && !voters.contains(node));
    let mut steps: Vec<_> =
        removals.chain(additions.map(|(node, endpoint)| (1, Step::Add(*node, endpoint)))).collect();
    steps.sort_by_key(|(rank, _)| *rank);
    Ok(steps.into_iter().map(|(_, step)| step).collect())
}

fn voters(members: &[Member]) -> Vec<i32> {
    members.iter().filter(|member| member.role.has_vote()).map(|voter| voter.node).collect()
}

impl Step<'_> {
    fn fields(&self) -> Value {
        match self {
            Self::Add(node, endpoint) => {
                json!({ "action": "add", "node": node, "endpoint": endpoint.to_string() })
            }
            Self::Remove(node) => json!({ "action": "remove", "node": node, "endpoint": null }),
        }
    }
}

impl std::fmt::Display for Step<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Add(node, endpoint) => write!(f, "add node {node} at {endpoint}"),
            Self::Remove(node) => write!(f, "remove node {node}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Step::*, *};

    #[test]
    fn missing_voters_go_first_and_the_leader_last() {
        let roles = [Role::Leader, Role::Voter, Role::Voter, Role::Voter, Role::Learner, Role::Observer];
        let member = |(node, role)| Member {
            node,
            role,
            endpoint: None,
            lag: None,
            last_contact_ms: None,
            problem: (node == 3).then(|| "connection refused".to_owned()),
            is_missing: false,
        };
        let (members, at) = (Vec::from_iter((1..).zip(roles).map(member)), &Endpoint::parse("h:1").unwrap());
        let steps = |nodes: &[i32], remove_only| {
            plan(&members, &nodes.iter().map(|node| (*node, at)).collect(), remove_only)
        };
        assert_eq!(
            steps(&[4, 5, 7], false),
            Ok(vec![Remove(3), Add(5, at), Add(7, at), Remove(2), Remove(1)])
        );
        assert_eq!(steps(&[1, 2, 3, 7], true), Ok(vec![Remove(5), Remove(4)]));
        assert!(steps(&[5, 6], false).is_err());
    }
}
