//! CheckMirror: finds what would keep a mirror from working, as far as this node's login can see. It changes nothing.

mod access;
mod brokers;
mod findings;
mod group_types;
mod groups;
mod partitions;
mod space;
mod topics;

use std::{collections::BTreeSet, time::Duration};

use self::findings::Findings;
use crate::{
    broker::{
        mirror_source::{SourceClient, SourceError, SourceMetadata},
        node::NodeContext,
    },
    controller::tiered,
    ids::{NodeId, base64_id},
    metadata::{
        Image,
        mirror::{MirrorSpec, report::CheckReport},
        version::{self, MetadataVersion},
    },
};

/// Below the time for which the command waits. The findings until then are reported.
const TIMEOUT: Duration = Duration::from_secs(40);

/// The two clusters, as the steps of a check see them.
struct Clusters<'a> {
    node: &'a NodeContext,
    image: &'a Image,
    spec: &'a MirrorSpec,
    source: &'a SourceClient,
    /// With the selected topics that have no error.
    metadata: SourceMetadata,
    /// The brokers of the source that this node reaches.
    brokers: BTreeSet<NodeId>,
}

/// Without `includes_topics`, it only connects to every broker of the source.
pub(crate) async fn check(node: &NodeContext, spec: &MirrorSpec, includes_topics: bool) -> CheckReport {
    let (mut report, mut findings) = (CheckReport::default(), Findings::default());
    report.node = node.id().0;
    report.bootstrap_servers = node.mirror_sources.bootstrap_servers(&spec.name).await;
    let examined = Box::pin(examine(node, spec, includes_topics, &mut report, &mut findings));
    match node.runtime.clock.timeout(TIMEOUT, examined).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => findings.error("", error.to_string()),
        Err(_) => findings.error(
            "",
            format!("the check has not ended within {TIMEOUT:?}: check the source's health, or select fewer topics"),
        ),
    }
    report.findings = findings.into_sorted();
    report
}

async fn examine(
    node: &NodeContext,
    spec: &MirrorSpec,
    includes_topics: bool,
    report: &mut CheckReport,
    findings: &mut Findings,
) -> Result<(), SourceError> {
    let image = node.image_arc();
    let existing = image.mirrors.mirrors.get(spec.name.as_str());
    let source = SourceClient::new(node, &spec.name, existing.map(|mirror| mirror.source_cluster.as_str()));
    let mut metadata = source.metadata(if includes_topics { None } else { Some(&[]) }).await?;
    report.source_cluster.clone_from(&metadata.cluster_id);
    report.source_brokers = metadata.brokers.len().try_into().unwrap_or(u32::MAX);
    if image.bootstrap.is_some_and(|own| base64_id(own.cluster) == metadata.cluster_id) {
        "Quorate".clone_into(&mut report.source_version);
        findings.error("", "the source is this cluster: set bootstrap.servers in its file to the other one");
        return Ok(());
    }
    if version::of(&image) < MetadataVersion::Mirrors {
        findings
            .error("", "the metadata version of this cluster lacks mirrors: upgrade all nodes, then run 'quorate feature upgrade'");
    }
    if let Err(reason) = tiered::check_mirror(&image, &node.config.file, spec) {
        findings.error("", reason);
    }
    let brokers = brokers::connect(node.id(), &source, &metadata, findings).await;
    report.source_version = brokers::check_versions(&brokers, findings);
    report.lacks_authorizer = source.lacks_authorizer().await;
    if !includes_topics {
        return Ok(());
    }
    let brokers = brokers.into_keys().collect();
    topics::select(&source, spec, &mut metadata, findings).await?;
    let clusters = Clusters { node, image: &image, spec, source: &source, metadata, brokers };
    report.topics = space::sizes(&clusters, findings).await;
    topics::check_names(&clusters, findings);
    let tiered = topics::check_configs(&clusters, findings).await?;
    space::check(&clusters, (&report.topics, &tiered), findings).await;
    report.groups = groups::check(&clusters, findings).await?;
    access::check_users(&clusters, findings).await?;
    if spec.copies_access {
        access::check_acls(&clusters, findings).await?;
        access::check_quotas(&clusters, findings).await?;
    }
    partitions::check(&clusters, findings).await;
    Ok(())
}

impl Clusters<'_> {
    /// Returns whether the mirror has the topic already, in any state.
    fn has_copy(&self, name: &str) -> bool {
        let mirrored = self.image.topic(name).and_then(|topic| self.image.mirrors.topics.get(&topic.id));
        mirrored.is_some_and(|mirrored| mirrored.mirror == self.spec.name)
    }
}
