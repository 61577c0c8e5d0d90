//! `quorate consensus switch`, `cancel` and `finalize`.

use std::time::Duration;

use quorate_consensus::ids::NodeId;
use quorate_metadata::{report::NodeReport, switch::SwitchStep};
use quorate_protocol::generations::{SwitchAction, SwitchBackendRequest};
use serde_json::json;

use super::{
    progress::{Outcome, Progress},
    status::switch_fields,
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
    commands::{
        Context,
        args::{FinalizeArgs, SwitchArgs},
    },
    switch,
    terminal::{Output, shell::quoted, signals::Signals},
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A short timeout for the target must not end the command during an election.
const WATCH_TIMEOUT_MIN: Duration = Duration::from_secs(15);
/// Running nodes follow a new log within this time, so `finalize` names a missing one only after it.
const SILENT_WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) async fn run(args: &SwitchArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let request = SwitchBackendRequest {
        action: match (args.dry_run, args.prepare_only) {
            (true, _) => SwitchAction::DryRun,
            (_, true) => SwitchAction::PrepareOnly,
            _ => SwitchAction::Switch,
        },
        backend: args.to.clone(),
        nodes: args.without.iter().copied().map(NodeId).collect(),
        timeout_ms: cx.cluster.timeout.as_millis().try_into().unwrap_or(i32::MAX),
    };
    let number = begin(cx.cluster, &request).await?;
    let (backend, flags) = (&args.to, args.cluster.flags());
    cx.out.set(json!({ "backend": backend, "generation": number, "dry_run": args.dry_run, "step": null }));
    let mut print = |step: SwitchStep, line| cx.out.print(Output::line(json!({ "step": step.name() }), line));
    let outcome = watch(cx.cluster, Progress::new(number, request.action)).await.map_err(|error| {
        let error = error.message.trim_end_matches('.');
        format!("{error}. The switch continues without this command, see: quorate consensus status{flags}")
    })?;
    match outcome {
        Outcome::Switched => {
            print(SwitchStep::Adopted, format!("switched to {backend}: generation {number}"));
            outputln!("Change this line in the configuration of every node: consensus={backend}");
            outputln!("Then run: quorate consensus finalize{flags}");
        }
        Outcome::Prepared => {
            print(SwitchStep::Prepared, format!("prepared: generation {number} on {backend} is ready"));
            outputln!(
                "To complete the switch, run: quorate consensus switch --to {}{flags}",
                quoted(backend)
            );
        }
        Outcome::Rehearsed => {
            print(SwitchStep::Rehearsed, format!("dry run passed: the cluster can switch to {backend}"));
        }
        Outcome::Failed(reason) => return Err(reason.into()),
    }
    Ok(())
}

pub(super) async fn cancel(cluster: &mut ClusterClient) -> Result<Output, Error> {
    let request = SwitchBackendRequest { action: SwitchAction::Cancel, ..SwitchBackendRequest::default() };
    connect(cluster).await?;
    cluster.with_retries(async |cluster| switch::request(cluster, &request).await).await?;
    let cancelled =
        cluster.with_retries(switch::report).await?.switch.ok_or("the controller reports no switch")?;
    let (target, source) = (&cancelled.target.backend, &cancelled.source_backend);
    let line = format!("cancelled the switch to {target}: the cluster continues on {source}");
    Ok(Output::line(switch_fields(&cancelled), line))
}

pub(super) async fn finalize(args: &FinalizeArgs, cluster: &mut ClusterClient) -> Result<Output, Error> {
    let nodes = args.abandon.iter().copied().map(NodeId).collect();
    let request =
        SwitchBackendRequest { action: SwitchAction::Finalize, nodes, ..SwitchBackendRequest::default() };
    connect(cluster).await?;
    let (begun, mut printed) = (cluster.runtime.clock.now(), String::new());
    let finalized = cluster.with_retries(async |cluster| {
        let result = switch::request(cluster, &request).await;
        if let Err(AttemptError::Retriable(reason)) = &result
            && *reason != printed
            && cluster.runtime.clock.now().since(begun) > SILENT_WAIT_MAX
        {
            outputln!("{reason}");
            printed.clone_from(reason);
        }
        result
    });
    let number = finalized.await?;
    let backend = cluster.with_retries(switch::report).await?.backend;
    let fields = json!({ "backend": backend, "generation": number, "step": SwitchStep::Finalized.name() });
    Ok(Output::line(fields, format!("finalized generation {number} on {backend}")))
}

/// Returns a first report, and requests the addresses of all brokers, so that the command outlives the first one.
async fn connect(cluster: &mut ClusterClient) -> Result<NodeReport, Error> {
    let report = cluster.with_retries(switch::report).await?;
    // A controller listener does not serve Metadata. The bootstrap servers remain then.
    drop(cluster.brokers().await);
    Ok(report)
}

/// Returns the number of the generation that the switch creates.
async fn begin(cluster: &mut ClusterClient, request: &SwitchBackendRequest) -> Result<u64, Error> {
    let before = connect(cluster).await?.switch.map_or(0, |switch| switch.target.number);
    let begun = cluster.with_retries(async |cluster| {
        // An attempt without a response may have begun a switch. If that is over, a retry would begin another one, even after
        // a cancellation.
        let ended = switch::report(cluster).await?.switch.filter(|switch| switch.step.is_over());
        match ended.map(|switch| switch.target) {
            Some(target) if target.number > before && target.backend == request.backend => Ok(target.number),
            _ => switch::request(cluster, request).await,
        }
    });
    begun.await
}

/// Prints the steps of a switch until it has an outcome. The active controller limits the time of the preparation.
async fn watch(cluster: &mut ClusterClient, mut progress: Progress) -> Result<Outcome, Error> {
    cluster.timeout = cluster.timeout.max(WATCH_TIMEOUT_MIN);
    let mut signals = Signals::new().map_err(|error| error.to_string())?;
    loop {
        let poll = cluster.with_retries(async |cluster| {
            let observation = switch::observe(cluster).await?;
            for line in progress.new_lines(&observation.report) {
                outputln!("{line}");
            }
            progress.outcome(&observation)
        });
        let outcome = tokio::select! { biased;
            () = signals.wait_for_shutdown() => return Err("interrupted".into()),
            outcome = poll => outcome?,
        };
        match outcome {
            Some(outcome) => return Ok(outcome),
            None => cluster.runtime.clock.sleep(POLL_INTERVAL).await,
        }
    }
}
