//! The commands below `quorate consensus` that need a running cluster.

mod backup;
mod progress;
pub(super) mod resume_cleanup;
pub(super) mod set_voters;
mod status;
mod switch;

use serde_json::json;

use super::args::QuorumCommand;
use crate::{cluster::ClusterClient, quorum, terminal::json};

pub(super) async fn run(command: &QuorumCommand, mut cluster: ClusterClient) -> Result<(), String> {
    match command {
        QuorumCommand::AddVoter(args) => {
            let endpoint =
                args.endpoint.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
            let Some((host, port)) = endpoint.filter(|(host, _)| !host.is_empty()) else {
                return Err(format!("'{}' is not HOST:PORT", args.endpoint));
            };
            quorum::add_voter(&mut cluster, args.node, host, port).await?;
            json::print(json!({ "node": args.node, "endpoint": args.endpoint }));
            textln!("node {} is a voter", args.node);
        }
        QuorumCommand::RemoveVoter(args) => {
            quorum::remove_voter(&mut cluster, args.node).await?;
            json::print(json!({ "node": args.node }));
            textln!("node {} is no longer a voter", args.node);
        }
        QuorumCommand::Status(_) => {
            let status = cluster.retry(quorum::status).await?;
            json::print(status::fields(&status));
            text!("{}", status::description(&status));
        }
        QuorumCommand::Backup(args) => backup::run(&args.file, cluster).await?,
        QuorumCommand::Switch(args) => switch::run(args, cluster).await?,
        QuorumCommand::Cancel(_) => switch::cancel(cluster).await?,
        QuorumCommand::Finalize(args) => switch::finalize(args, cluster).await?,
    }
    Ok(())
}
