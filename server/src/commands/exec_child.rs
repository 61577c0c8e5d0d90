//! `quorate exec-child`: executes another program that is killed when the parent process ends.

use std::{os::unix::process::CommandExt as _, process::Command};

use super::args::ExecChildArgs;
use crate::process::{exit::Failure, parent_death};

/// Returns only if it fails.
pub(crate) fn run(args: &ExecChildArgs) -> Failure {
    if let Err(error) = parent_death::kill_on_parent_death(args.parent) {
        return Failure::new(error);
    }
    let Some((program, arguments)) = args.command.split_first() else {
        return Failure::config("missing program");
    };
    let error = Command::new(program).args(arguments).exec();
    Failure::Failed(format!("{}: {error}", program.display()))
}
