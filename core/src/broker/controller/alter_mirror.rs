//! AlterMirror (key 32011), forwarded to the active controller.

use futures_util::FutureExt as _;
use prost::Message;
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    mirror::{AlterMirrorRequest, AlterMirrorResponse},
};

use super::{
    client_request::{ClientRequest, run_parts},
    forwarded::{Forwarded, ForwardedHandler},
    mirrors::{Job, Task},
    request::{ControllerResponse, not_controller},
    upgrade::finalize_mirror_version,
};
use crate::{
    controller::{RequestError, tiered},
    ids::{LogIndex, TopicId},
    metadata::{
        Command,
        apply::validate,
        command::uuid,
        entry_size,
        mirror::{
            MirrorError, MirrorSpec, MirrorState,
            action::{MirrorAction, MirrorRequest, SetState},
            check_name,
            command::MirrorChange,
        },
        version::{self, MetadataVersion},
    },
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::ALTER_MIRROR,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<AlterMirrorRequest>(),
};

/// The range of producer ids is enough for 2,000 mirrors that skip this many gaps.
const PRODUCER_ID_GAPS_MAX: u64 = 1 << 12;

impl Forwarded for AlterMirrorRequest {
    const SINCE: Option<MetadataVersion> = Some(MetadataVersion::Mirrors);

    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        request.respond(alter(client, request).boxed().await.map(|index| {
            let mut response = AlterMirrorResponse::default();
            response.index = index.0;
            (index, response)
        }))
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        AlterMirrorResponse::failed(error.code, &error.message)
    }
}

async fn alter(client: &ClientRequest<'_>, request: &AlterMirrorRequest) -> Result<LogIndex, RequestError> {
    let Ok(MirrorRequest { mirror: name, action: Some(action), .. }) =
        MirrorRequest::decode(&*request.request)
    else {
        return Err(unknown_action());
    };
    check_name(&name).map_err(MirrorError::InvalidSpec)?;
    let changes = match action {
        MirrorAction::Put(spec) => return put(client, &name, spec).await,
        MirrorAction::Refresh(_) => {
            read_source(client, &name, Job::Refresh).await?;
            Vec::new()
        }
        MirrorAction::SetState(change) => {
            if promotes_stopped(client, &change) {
                // The promotion is rejected if this adds a partition, whose end it lacks.
                read_source(client, &name, Job::Refresh).await?;
            }
            split(client, change, |change| &mut change.topics, MirrorChange::SetState)
        }
        MirrorAction::SetFences(change) => {
            split(client, change, |change| &mut change.topics, MirrorChange::SetFences)
        }
        MirrorAction::SetReturns(change) => {
            split(client, change, |change| &mut change.topics, MirrorChange::SetReturns)
        }
        MirrorAction::Resume(change) => {
            split(client, change, |change| &mut change.partitions, MirrorChange::Resume)
        }
        MirrorAction::ForgetLeftovers(change) if version::has_mirror_version(&client.context.image) => {
            split(client, change, |change| &mut change.topics, MirrorChange::ForgetLeftovers)
        }
        MirrorAction::UpdateTopics(change) if version::has_mirror_version(&client.context.image) => {
            split(client, change, |change| &mut change.topics, MirrorChange::UpdateTopics)
        }
        MirrorAction::Remove(change) => vec![(0, MirrorChange::Remove(change))],
        MirrorAction::Follow(ids) => return resync(client, &name, Job::Follow(ids)).await,
        MirrorAction::Recreate(ids) => return resync(client, &name, Job::Recreate(ids)).await,
        _ => return Err(unknown_action()),
    };
    apply(client, (&name, ""), changes).await
}

fn unknown_action() -> RequestError {
    RequestError::new(ErrorCode::INVALID_REQUEST, "The request has no action that this release supports.")
}

async fn put(client: &ClientRequest<'_>, name: &str, spec: MirrorSpec) -> Result<LogIndex, RequestError> {
    spec.check().map_err(MirrorError::InvalidSpec)?;
    let node = &client.context.server.node;
    tiered::check_mirror(&client.context.image, &node.config.file, &spec)
        .map_err(MirrorError::InvalidSpec)?;
    let is_new = !client.context.image.mirrors.mirrors.contains_key(name);
    let cluster = if is_new { read_source(client, name, Job::Identify).await?.0 } else { String::new() };
    finalize_mirror_version(client.context.server, client.context.controller.epoch).await;
    let gaps = u32::try_from(1 + node.runtime.rng.below(PRODUCER_ID_GAPS_MAX)).unwrap_or(1);
    apply(client, (name, &cluster), vec![(0, MirrorChange::put(spec, gaps))]).await?;
    if is_new || client.is_retry() {
        match read_source(client, name, Job::Refresh).await {
            Err(error) if error.code == ErrorCode::NOT_CONTROLLER => return Err(error),
            Err(error) => tracing::info!("mirror {name}: the first refresh is incomplete: {}", error.message),
            Ok(_) => {}
        }
    }
    Ok(node.image().index)
}

async fn resync(client: &ClientRequest<'_>, name: &str, job: Job) -> Result<LogIndex, RequestError> {
    let (cluster, changes) = read_source(client, name, job).await?;
    apply(client, (name, &cluster), (0..).zip(changes).collect()).await
}

fn promotes_stopped(client: &ClientRequest<'_>, change: &SetState) -> bool {
    let mut states =
        change.topics.iter().map(|one| client.context.image.mirrors.state(TopicId(uuid(one.topic))));
    change.state() == MirrorState::Promoted && states.any(|state| state == Some(MirrorState::Stopped))
}

/// Runs a job within the time of the request, of which a part is left for its entries and its response.
async fn read_source(
    client: &ClientRequest<'_>,
    name: &str,
    job: Job,
) -> Result<(String, Vec<MirrorChange>), RequestError> {
    let (server, controller) = (client.context.server, &client.context.controller);
    let clock = &server.node.runtime.clock;
    let time = client.deadline.since(clock.now()) * 4 / 5;
    clock.timeout(time, Task::run_job(server, controller, name, job)).await.unwrap_or_else(|_| {
        let message = format!("The source {name} was not read in time: see 'quorate mirror check {name}'.");
        Err(RequestError::new(ErrorCode::REQUEST_TIMED_OUT, message))
    })
}

/// Divides the items of a change among as few entries as they need.
fn split<C: Clone, I: Clone + Message>(
    client: &ClientRequest<'_>,
    mut change: C,
    items: fn(&mut C) -> &mut Vec<I>,
    wrap: fn(C) -> MirrorChange,
) -> Vec<(usize, MirrorChange)> {
    let all = std::mem::take(items(&mut change));
    if all.is_empty() {
        return vec![(0, wrap(change))];
    }
    let parts = client.split(&all, entry_size::item_bytes).map(|(number, of_part)| {
        let mut part = change.clone();
        *items(&mut part) = of_part.to_vec();
        (number, wrap(part))
    });
    parts.collect()
}

/// Applies numbered changes that concern different topics, unless one of them is invalid.
async fn apply(
    client: &ClientRequest<'_>,
    (name, cluster): (&str, &str),
    changes: Vec<(usize, MirrorChange)>,
) -> Result<LogIndex, RequestError> {
    let node = &client.context.server.node;
    let (before, now_ms) = (node.image_arc(), node.runtime.clock.wall_ms());
    let (numbers, commands): (Vec<usize>, Vec<Command>) =
        changes.into_iter().map(|(part, change)| (part, change.command(name, cluster, now_ms))).unzip();
    if commands.is_empty() && !client.is_active_controller().await {
        return Err(not_controller());
    }
    if commands.len() > 1 && !client.is_retry() {
        for command in &commands {
            validate(&before, command)?;
            tokio::task::yield_now().await;
        }
    }
    let mut parts = Vec::new();
    for (part, command) in numbers.into_iter().zip(&commands) {
        parts.push(client.apply_command(part, Ok(command.clone())));
    }
    let results = run_parts(parts.into_iter()).await;
    for (command, _) in commands.iter().zip(&results).filter(|(_, result)| result.is_ok()) {
        let Command::AlterMirror(command) = command else { continue };
        command.describe(&before).iter().for_each(|line| client.audit_change(line));
    }
    results.into_iter().try_for_each(|result| result.map(drop))?;
    Ok(node.image().index)
}
