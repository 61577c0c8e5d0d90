//! `quorate tool`: Kafka's scripts. Those for a running cluster are in `quorate-client`.

mod server_start;
mod storage;

use std::{
    ffi::OsString,
    iter,
    path::{Path, PathBuf},
};

use clap::{
    Parser,
    error::{ContextKind, ErrorKind},
};
use quorate_client::commands::{run_tool, tool_names};

use super::args::ToolArgs;
use crate::{
    config::{container, environment},
    process::exit::Failure,
};

const SERVER_START: &str = "kafka-server-start";
const STORAGE: &str = "kafka-storage";

/// The images of Confluent and Bitnami write these files from the variables, which a node reads itself.
const GENERATED_FILES: [&str; 2] =
    ["/etc/kafka/kafka.properties", "/opt/bitnami/kafka/config/server.properties"];

/// # Errors
/// If the name is unknown, or the script fails.
pub(crate) fn run(args: &ToolArgs) -> Result<(), Failure> {
    let mut names = [tool_names(), vec![SERVER_START, STORAGE]].concat();
    names.sort_unstable();
    let Some((name, args)) = args.command.split_first().filter(|_| !args.list) else {
        names.iter().for_each(|name| outputln!("{name}"));
        return Ok(());
    };
    let name = name.to_string_lossy();
    match name.strip_suffix(".sh").unwrap_or(&name) {
        SERVER_START => server_start::run(args),
        STORAGE => storage::run(&parse(STORAGE, args)?).map_err(|failure| match failure {
            // Kafka has one exit code for all errors.
            Failure::Config(problem) => Failure::Failed(problem),
            other => other,
        }),
        _ => match run_tool(&name, args) {
            Some(0) => Ok(()),
            Some(code) => Err(Failure::Reported(code)),
            None => Err(Failure::Usage(format!("'{name}' is not a tool: choose from {}", names.join(", ")))),
        },
    }
}

/// Prints the help or the error, if the arguments result in one.
fn parse<T: Parser>(name: &str, args: &[OsString]) -> Result<T, Failure> {
    T::try_parse_from(iter::once(name.into()).chain(args.iter().cloned())).map_err(|mut error| {
        // A stray word may be a part of a password that the shell has split.
        if error.kind() == ErrorKind::UnknownArgument
            && error.get(ContextKind::InvalidArg).is_some_and(|word| !word.to_string().starts_with('-'))
        {
            error = clap::Error::raw(error.kind(), "unexpected argument: put values with blanks in quotes\n");
        }
        // There is no other place to report this error.
        drop(error.print());
        Failure::Reported(error.use_stderr().into())
    })
}

/// Returns `None` for a file that stands for the variables of the container.
fn config_file(path: &Path) -> Option<PathBuf> {
    let is_generated = container::is_active(&environment())
        && GENERATED_FILES.iter().any(|file| Path::new(file) == path)
        && matches!(path.try_exists(), Ok(false));
    (!is_generated).then(|| path.to_owned())
}
