//! `quorate dev --secure`: the data directory is also one of `quorate secure`.

use std::path::PathBuf;

use quorate_client::config::Format;

use super::plan::{NodePlan, Plan};
use crate::commands::secure::{
    directory::{DAYS, Directory, JAVA_FILE, LIBRDKAFKA_FILE},
    topology::Topology,
};

/// Loads the secrets of an earlier start, or generates them. Writes nothing.
pub(super) fn directory(plan: &Plan) -> Result<Directory, String> {
    let nodes = plan.nodes.iter().map(NodePlan::endpoint).collect();
    let mut overrides = plan.extra.clone();
    overrides.push(("consensus".to_owned(), plan.consensus.clone()));
    let topology = Topology { nodes, voters: plan.nodes.len(), overrides };
    let Some(mut directory) = Directory::load(&plan.dir)? else {
        return Directory::generate(&plan.dir, topology);
    };
    // The ports may have changed.
    directory.topology = topology;
    Ok(directory)
}

/// Writes all files. Nodes get new certificates, so that an old data directory still starts.
pub(super) fn write_files(directory: &Directory, plan: &Plan) -> Result<(), String> {
    directory.save()?;
    plan.nodes
        .iter()
        .try_for_each(|node| directory.write_node(node.node.into(), &plan.properties_of(node), DAYS))
}

/// The file of the super user for `--command-config`.
pub(super) fn command_config(directory: &Directory) -> PathBuf {
    directory.admin_dir().join(JAVA_FILE)
}

/// The lines of the start message about the super user.
pub(super) fn client_settings(directory: &Directory) -> String {
    let (java, librdkafka) = (command_config(directory), directory.admin_dir().join(LIBRDKAFKA_FILE));
    let mut lines =
        vec![format!("  Java        {}\n  librdkafka  {}\n", java.display(), librdkafka.display())];
    lines.extend(
        directory.admin_file(Format::Librdkafka).text().lines().map(|line| format!("{:14}{line}\n", "")),
    );
    lines.concat()
}
