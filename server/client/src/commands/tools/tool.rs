//! The declaration of a script, and the steps that all of them share.

use std::ffi::OsString;

use futures_util::future::LocalBoxFuture;

use super::options::{self, Failure, Flag, Options, Outcome, Rule, usage};
use crate::terminal::output;

/// The release whose flags and formats the tools have.
const KAFKA_VERSION: &str = "4.4.0";

pub(super) struct Tool {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    /// The only subcommand that is served, if the script has subcommands.
    pub(super) subcommand: Option<&'static str>,
    pub(super) flags: &'static [Flag],
    pub(super) rules: &'static [Rule],
    pub(super) run: fn(&Options) -> LocalBoxFuture<'_, Outcome>,
    /// Prints the message of a [`Failure::Request`], and returns the exit code.
    pub(super) report: fn(&str) -> u8,
}

impl Tool {
    pub(super) fn execute(&self, args: &[OsString]) -> u8 {
        let outcome = self.parse(args).and_then(|options| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.map_err(|error| error.to_string())?;
            let outcome = runtime.block_on((self.run)(&options));
            // Does not wait for the thread that reads standard input.
            runtime.shutdown_background();
            outcome
        });
        match outcome.and_then(|()| output::check().map_err(Failure::Usage)) {
            Ok(()) => 0,
            Err(Failure::Exit(code)) => code,
            Err(Failure::Request(message)) => (self.report)(&message),
            Err(Failure::Usage(message)) => {
                message.trim_end().lines().for_each(|line| errorln!("{line}"));
                1
            }
        }
    }

    pub(super) fn parse(&self, args: &[OsString]) -> Outcome<Options> {
        let Some(args) = args.iter().map(|arg| arg.to_str()).collect::<Option<Vec<_>>>() else {
            return usage("an argument is not UTF-8");
        };
        let mut command = options::command(self.name, self.about, self.flags);
        let options = Options::parse(command.clone(), self.flags, &args)?;
        // Kafka's scripts without subcommands treat their help as an error.
        if args.is_empty() || (options.has("help") && self.subcommand.is_none()) {
            return usage(command.render_help().to_string());
        } else if options.has("help") {
            output!("{}", command.render_help());
            return Err(Failure::Exit(0));
        } else if options.has("version") {
            outputln!("{KAFKA_VERSION}");
            return Err(Failure::Exit(0));
        }
        match (self.subcommand, options.words().as_slice()) {
            (Some(served), words) if words != [served] => {
                return usage(format!("{} supports only the subcommand {served}", self.name));
            }
            // Kafka skips them too. They may be parts of a password.
            (None, words @ [_, ..]) => {
                errorln!("Warning: skipped {} argument(s) without a flag", words.len())
            }
            _ => {}
        }
        self.rules.iter().try_for_each(|rule| options.check(rule))?;
        Ok(options)
    }
}

/// The [`Tool::report`] of most scripts.
pub(super) fn report_on_stderr(message: &str) -> u8 {
    errorln!("{message}");
    1
}
