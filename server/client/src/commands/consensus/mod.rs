//! The commands below `quorate consensus` that need a running cluster.

mod backup;
mod progress;
pub(super) mod resume_cleanup;
pub(super) mod set_voters;
mod status;
mod switch;

use serde_json::json;

use super::{Context, args::QuorumCommand};
use crate::{Error, quorum};

pub(super) async fn run(command: &QuorumCommand, cx: &mut Context<'_>) -> Result<(), Error> {
    match command {
        QuorumCommand::AddVoter(args) => {
            let endpoint =
                args.endpoint.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
            let Some((host, port)) = endpoint.filter(|(host, _)| !host.is_empty()) else {
                return Err(format!("'{}' is not HOST:PORT", args.endpoint).into());
            };
            quorum::try_add_voter(cx.cluster, args.node, host, port).await?;
            cx.out.set(json!({ "node": args.node, "endpoint": args.endpoint }));
            cx.out.line(format!("node {} is a voter", args.node));
        }
        QuorumCommand::RemoveVoter(args) => {
            quorum::try_remove_voter(cx.cluster, args.node).await?;
            cx.out.set(json!({ "node": args.node }));
            cx.out.line(format!("node {} is no longer a voter", args.node));
        }
        QuorumCommand::Status(_) => {
            let status = cx.cluster.with_retries(quorum::status).await?;
            cx.out.print(status::description(&status));
        }
        QuorumCommand::Backup(args) => backup::run(&args.file, cx).await?,
        QuorumCommand::Switch(args) => switch::run(args, cx).await?,
        QuorumCommand::Cancel(_) => cx.out.print(switch::cancel(cx.cluster).await?),
        QuorumCommand::Finalize(args) => cx.out.print(switch::finalize(args, cx.cluster).await?),
    }
    Ok(())
}
