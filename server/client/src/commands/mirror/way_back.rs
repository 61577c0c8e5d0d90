//! `quorate mirror return`.

use std::time::Duration;

use clap::Args;

use crate::{
    Error,
    commands::args::MirrorArgs,
    mirror::{
        Session,
        way_back::{self, Options},
    },
    terminal::units::parse_duration,
};

#[derive(Args, Clone, Debug)]
#[non_exhaustive]
pub struct ReturnArgs {
    #[command(flatten)]
    pub(crate) mirror: MirrorArgs,
    /// Only these topics, also ones that were created in this cluster; * matches any characters [default: all promoted]
    #[arg(long, value_name = "PATTERN,...", value_delimiter = ',')]
    topics: Vec<String>,
    /// Keep copying until Ctrl-C, and do not cut over
    #[arg(long, conflicts_with = "abort")]
    follow: bool,
    /// End the return: this cluster accepts writes again, and the source stays fenced
    #[arg(long)]
    abort: bool,
    /// The time to wait for open transactions and consumers, once this cluster refuses writes
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "5m")]
    wait_timeout: Duration,
    /// Confirm all changes
    #[arg(long)]
    pub(crate) yes: bool,
}

pub(super) async fn run(args: &ReturnArgs, session: &mut Session<'_>) -> Result<(), Error> {
    if args.abort {
        return Box::pin(way_back::try_abort(session, &args.topics)).await;
    }
    let wait_timeout = args.wait_timeout;
    Box::pin(way_back::try_run(
        session,
        &Options { topics: args.topics.clone(), follow: args.follow, wait_timeout },
    ))
    .await
}
