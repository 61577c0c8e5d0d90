//! Examines a source before it is mirrored. It changes nothing.

use std::collections::BTreeSet;

use quorate_metadata::mirror::{
    MirrorState,
    report::{CheckReport, Finding, Severity},
};

use super::{
    comparison::{
        self, Difference, Stage,
        copies::{self, Omissions},
    },
    create::{self, Changes},
    fence,
    operator::StepResult,
    selection,
    session::Session,
    source,
    wording::{counted, grouped, short_table},
};
pub use crate::released::check::*;
use crate::{
    Error, acls,
    terminal::{table::table, units::size},
};

/// Shows the topics and the findings of the mirror that `changes` would result in. Fails if a finding is an error.
pub async fn try_run(session: &mut Session<'_>, changes: &Changes) -> Result<(), Error> {
    let (mut changes, existing) = (changes.clone(), session.try_find().await?);
    // As a last wave.
    if changes.topics.is_empty() && existing.as_ref().is_some_and(|status| create::is_closed(&status.spec)) {
        changes.topics = vec![create::ALL.to_owned()];
    }
    let mut differences = Box::pin(examine(session, &changes, false)).await?;
    let copies = existing
        .iter()
        .flat_map(|status| selection::in_states(status, &changes.topics, MirrorState::is_copy));
    let names = Vec::from_iter(copies.map(|copy| copy.name));
    if let Some(status) = existing.filter(|_| !names.is_empty()) {
        match session.open_briefly(&status.bootstrap_servers, &status.source_cluster).await {
            Ok(mut source) => differences.extend(
                Box::pin(copies::require(session, &mut source, &names, Stage::Copying, Omissions::default()))
                    .await?,
            ),
            Err(problem) => session
                .operator
                .warn(&format!("the existing copies are not compared with the source: {problem}")),
        }
    }
    comparison::record(session, &differences);
    session.operator.show("no errors");
    Ok(())
}

/// As [`run`]. With `is_brief`, a long list of topics is cut. Returns the differences that the new copies will have.
pub(super) async fn examine(
    session: &mut Session<'_>,
    changes: &Changes,
    is_brief: bool,
) -> Result<Vec<Difference>, Error> {
    let existing = session.try_find().await?;
    let spec = changes.apply(&session.name, existing.as_ref())?;
    let reports = session.check_source(&spec).await?;
    let mut findings = findings(&reports);
    findings
        .retain(|finding| finding.topic.is_empty() || selection::matches(&changes.topics, &finding.topic));
    if let Some(report) = reports.first().filter(|report| !report.source_cluster.is_empty()) {
        show_source(session, report, &changes.topics, is_brief);
        match Box::pin(check_fence(session, report)).await {
            Ok(()) => session.operator.show("a promotion can fence the source's producers"),
            Err(problem) => findings.push(Finding::new(Severity::Warning, "", problem)),
        }
    }
    session.operator.record(StepResult::Findings(&findings));
    let (errors, warnings): (Vec<_>, Vec<_>) =
        findings.iter().partition(|finding| finding.severity() == Severity::Error);
    let lines =
        |findings: &[&Finding]| grouped(findings.iter().map(|finding| (&finding.topic, &finding.text)));
    lines(&warnings).iter().for_each(|line| session.operator.warn(line));
    lines(&errors).iter().for_each(|line| session.operator.show(&format!("error: {line}")));
    if errors.is_empty() {
        let Some(report) = reports.first() else { return Ok(Vec::new()) };
        let differences =
            Box::pin(create::preview(session, (spec, existing), &changes.topics, report)).await?;
        return comparison::require(session, &differences).map(|()| differences);
    }
    let exclusion =
        if errors.iter().all(|error| error.topic.is_empty()) { "" } else { ", or add --exclude-topics" };
    Err(format!(
        "the check has found {}: correct the above{exclusion}, and repeat the command",
        counted(errors.len(), "error")
    )
    .into())
}

/// Returns each finding once. One that the first node lacks names its node.
fn findings(reports: &[CheckReport]) -> Vec<Finding> {
    let (mut seen, mut findings) = (BTreeSet::new(), Vec::new());
    let Some(first) = reports.first() else { return findings };
    for report in reports {
        for finding in report.findings.iter().filter(|finding| seen.insert(*finding)) {
            let node =
                if report.node == first.node { String::new() } else { format!("node {}: ", report.node) };
            findings.push(Finding::new(finding.severity(), &finding.topic, node + &finding.text));
        }
        let ids = [&first.source_cluster, &report.source_cluster];
        if let [one, other] = ids
            && one != other
            && !ids.contains(&&String::new())
        {
            let text = format!(
                "node {} reaches cluster '{one}', and node {} cluster '{other}': give all nodes the same file",
                first.node, report.node
            );
            findings.push(Finding::new(Severity::Error, "", text));
        }
    }
    findings
}

fn show_source(session: &mut Session<'_>, report: &CheckReport, patterns: &[String], is_brief: bool) {
    session.operator.show(&format!(
        "source '{}': {} at {}, {}, cluster {}",
        session.name,
        report.source_version,
        report.bootstrap_servers.join(","),
        counted(report.source_brokers, "broker"),
        report.source_cluster
    ));
    let topics =
        Vec::from_iter(report.topics.iter().filter(|topic| selection::matches(patterns, &topic.name)));
    session.operator.record(StepResult::Source(report, &topics));
    let rows = topics.iter().map(|topic| {
        [
            topic.name.clone(),
            topic.partition_count.to_string(),
            topic.bytes.map_or_else(|| "-".to_owned(), size),
        ]
    });
    let (header, rows) = (["TOPIC", "PARTITIONS", "SIZE"], Vec::from_iter(rows));
    if !rows.is_empty() {
        session.show_lines(&if is_brief { short_table(header, &rows) } else { table(header, &rows) });
    }
    let partitions: i64 = topics.iter().map(|topic| i64::from(topic.partition_count)).sum();
    let bytes: Option<u128> = topics.iter().map(|topic| topic.bytes.map(u128::from)).sum();
    session.operator.show(&format!(
        "found {} with {}{}, and {}",
        counted(topics.len(), "topic"),
        counted(partitions, "partition"),
        bytes.map(|bytes| format!(" ({})", size(bytes))).unwrap_or_default(),
        counted(report.groups, "group")
    ));
}

/// Returns the reason why a promotion with the operator's access could not create the fence.
async fn check_fence(session: &mut Session<'_>, report: &CheckReport) -> Result<(), Error> {
    let opened = session.open_briefly(&report.bootstrap_servers, &report.source_cluster).await;
    let mut source = opened.map_err(|error| {
        error.map(|problem| format!("a promotion needs --source-config with your own login: {problem}"))
    })?;
    source.timeout = source::BRIEF_TIMEOUT;
    let is_known = session.allows_everyone.is_some();
    let checked = source::with_retries(&mut source, async |source| {
        if !acls::has_authorizer(source).await? {
            return Ok(Some(
                "the source has no authorizer, so a promotion cannot fence it: stop its producers first",
            ));
        }
        let remedy = "a promotion cannot fence the source: add --source-config with a login that has Alter on its cluster";
        if !fence::may_alter(source).await? {
            return Ok(Some(remedy));
        }
        let names = Vec::from_iter(report.topics.iter().map(|topic| topic.name.as_str()));
        let acls = acls::of_topics(source, None).await?;
        Ok((!is_known && fence::are_open(source, &names, &acls).await?.is_none())
            .then_some(fence::UNKNOWN_ACCESS))
    });
    checked.await?.map_or(Ok(()), |problem| Err(problem.into()))
}
