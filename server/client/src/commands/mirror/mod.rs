//! `quorate mirror` and `quorate migrate`.

mod json;
mod operator;
mod results;
mod status;
pub(super) mod way_back;

use std::time::Duration;

use self::operator::Terminal;
use super::{
    Context,
    args::{MigrateArgs, MirrorArgs, MirrorCommand, PromotionArgs, SelectionArgs, SpecArgs, Start},
};
use crate::{
    Error,
    config::ClientConfig,
    mirror::{Session, check, create, create::Changes, delete, failover, migrate, promote, resync, verify},
    terminal::shell::quoted,
};

/// The least time for which a failover or a resync waits for leaders. A longer `--timeout` replaces it.
const LEADER_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn run(command: &MirrorCommand, cx: &mut Context<'_>) -> Result<(), Error> {
    use MirrorCommand as C;
    let (mirror, yes) = match command {
        C::Status(args) => return Box::pin(status::run(args, cx)).await,
        C::Check { mirror, .. } | C::Create { mirror, .. } | C::Verify { mirror, .. } => (mirror, false),
        C::Promote { args, .. } | C::Failover(args) | C::Resync(args) | C::Delete { args, .. } => {
            (&args.mirror, args.yes)
        }
        C::Return(args) => (&args.mirror, args.yes),
    };
    let (now_ms, limit) = (cx.cluster.runtime.clock.wall_ms(), cx.cluster.timeout.max(LEADER_TIMEOUT));
    let procedure = async |session: &mut Session<'_>| match command {
        C::Status(_) => Ok(()),
        C::Check { selection, .. } => Box::pin(check::try_run(session, &selected(selection, now_ms))).await,
        C::Create { spec, .. } => {
            Box::pin(create::try_run(session, &changes(spec, now_ms))).await?;
            outputln!("{} shows the progress", session.command("status", ""));
            Ok(())
        }
        C::Verify { topics, .. } => Box::pin(verify::try_run(session, topics)).await,
        C::Promote { args, abort: true, .. } => Box::pin(promote::try_abort(session, &args.topics)).await,
        C::Promote { args, promotion, .. } => {
            Box::pin(promote::try_run(session, &options(promotion, &args.topics))).await
        }
        C::Failover(args) => Box::pin(failover::try_run(session, &args.topics, limit)).await,
        C::Resync(args) => Box::pin(resync::try_run(session, &args.topics, limit)).await,
        C::Return(args) => Box::pin(way_back::run(args, session)).await,
        C::Delete { args, delete_topics } => {
            Box::pin(delete::try_run(session, &args.topics, *delete_topics)).await
        }
    };
    perform(mirror, Some(command), yes, cx, procedure).await
}

pub(super) async fn migrate(args: &MigrateArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let changes = changes(&args.spec, cx.cluster.runtime.clock.wall_ms());
    let options = promote::Options { verifies_all: args.verify, ..options(&args.promotion, &[]) };
    let procedure = async |session: &mut Session<'_>| migrate::try_run(session, &changes, &options).await;
    perform(&args.mirror, None, args.yes, cx, procedure).await
}

/// Runs a procedure at the terminal, and completes its result. Without a `command` it is `migrate`.
async fn perform(
    args: &MirrorArgs,
    command: Option<&MirrorCommand>,
    is_confirmed: bool,
    cx: &mut Context<'_>,
    procedure: impl AsyncFnOnce(&mut Session<'_>) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut terminal = Terminal::new(cx.cluster.runtime.clock.clone(), is_confirmed, cx.out);
    let config = args.source_config.as_deref().map(ClientConfig::read).transpose()?;
    results::begin(&args.source, command, terminal.out);
    let mut session = Session::new(cx.cluster, &args.source, &mut terminal);
    session.flags = args.cluster.flags();
    session.accepted.extend(&args.accept);
    session.allows_everyone = args.allow_everyone;
    if let Some((path, config)) = args.source_config.as_ref().zip(config) {
        session.source_access.config = config;
        session.flags += &format!(" --source-config {}", quoted(path.display()));
    }
    procedure(&mut session).await?;
    let fields = results::end(&mut session).await;
    terminal.out.set(fields);
    Ok(())
}

fn selected(args: &SelectionArgs, now_ms: i64) -> Changes {
    // An empty argument stands for an empty list.
    let list =
        |patterns: &Vec<String>| patterns.iter().filter(|pattern| !pattern.is_empty()).cloned().collect();
    Changes {
        topics: args.topics.clone(),
        excluded_topics: args.exclude_topics.as_ref().map(list),
        groups: args.groups.as_ref().map(list),
        copies_access: args.access,
        from_ms: args.from.map(|start| if let Start::At(time) = start { time } else { now_ms }),
        replication_factor: args.replication_factor,
        is_tiered: args.tiered,
        throttle: None,
    }
}

fn changes(args: &SpecArgs, now_ms: i64) -> Changes {
    Changes { throttle: args.throttle, ..selected(&args.selection, now_ms) }
}

fn options(args: &PromotionArgs, topics: &[String]) -> promote::Options {
    promote::Options {
        topics: topics.to_vec(),
        wait_timeout: args.wait_timeout,
        ..promote::Options::default()
    }
}
