//! The `quorate` command that is equivalent to an action.

use std::fmt::{self, Display};

use quorate_client::terminal::shell::quoted;

use crate::ui::is_invisible;

/// A command line for a POSIX shell. No value can become an option, or a second command.
#[derive(Clone, Default)]
pub(crate) struct Command {
    // Each word in these follows a space.
    words: String,
    operands: String,
    options: String,
    server: String,
    /// The URLs of the schema registry; empty without one.
    registry: String,
    /// An operand begins with `-`.
    needs_separator: bool,
}

impl Command {
    /// Also names the default server, because the client file of the user's shell may name another cluster.
    pub(crate) fn new(bootstrap_server: &str) -> Self {
        Self { server: format!(" -b {}", quoted(bootstrap_server)), ..Self::default() }
    }

    pub(crate) fn with_registry(self, urls: Option<String>) -> Self {
        Self { registry: urls.unwrap_or_default(), ..self }
    }

    /// Appends `--schema-registry`, if the console has one.
    pub(crate) fn schema_registry(self) -> Self {
        let urls = self.registry.clone();
        self.option("--schema-registry", urls)
    }

    /// Appends subcommands, which are not quoted.
    pub(crate) fn words(mut self, words: &str) -> Self {
        self.words += &format!(" {words}");
        self
    }

    pub(crate) fn operand(mut self, value: impl Display) -> Self {
        let value = value.to_string();
        self.needs_separator |= value.starts_with('-');
        self.operands += &format!(" {}", shell_word(&value));
        self
    }

    /// Appends an option unless its value is empty.
    pub(crate) fn option(self, name: &str, value: impl Display) -> Self {
        let value = value.to_string();
        if value.is_empty() { self } else { self.value(name, &value) }
    }

    /// As [`Command::option`], also for an empty value.
    pub(crate) fn value(mut self, name: &str, value: &str) -> Self {
        let separator = if value.starts_with('-') { '=' } else { ' ' };
        self.options += &format!(" {name}{separator}{}", shell_word(value));
        self
    }

    pub(crate) fn flag(mut self, name: &str, is_set: bool) -> Self {
        if is_set {
            self.options += &format!(" {name}");
        }
        self
    }
}

impl Display for Command {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { words, operands, options, server, needs_separator, .. } = self;
        if *needs_separator {
            write!(formatter, "quorate{words}{options}{server} --{operands}")
        } else {
            write!(formatter, "quorate{words}{operands}{options}{server}")
        }
    }
}

/// Quotes a value. Control characters come from `printf`, because a terminal acts on pasted ones. A shell would drop a
/// line feed or NUL from its output.
fn shell_word(value: &str) -> String {
    let mut word = String::new();
    for c in quoted(value).chars() {
        if is_invisible(c) && !matches!(c, '\n' | '\0') {
            let octal: Vec<_> = c.to_string().bytes().map(|byte| format!("\\{byte:03o}")).collect();
            word += &format!("'\"$(printf '{}')\"'", octal.concat());
        } else {
            word.push(c);
        }
    }
    word
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    #[test]
    fn a_value_never_becomes_an_option() {
        let command =
            |name| Command::new("h:1").words("a").operand(name).option("--b", name).option("--c", "");
        assert_eq!(command("x").to_string(), "quorate a x --b x -b h:1");
        assert_eq!(command("--all").to_string(), "quorate a --b=--all -b h:1 -- --all");
    }

    #[test]
    fn a_command_names_its_cluster_also_at_the_default_address() {
        assert_eq!(Command::new("127.0.0.1:9092").words("a").to_string(), "quorate a -b 127.0.0.1:9092");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(32) })]

        #[test]
        fn a_shell_reads_the_value_as_it_is(value in "[q '\"$%\\\\\n\r\t\u{1b}\u{200b}\u{202e}]{0,12}") {
            let line = format!("printf %s {}", shell_word(&value));
            prop_assert!(!line.contains(|c| is_invisible(c) && c != '\n'));
            let output = std::process::Command::new("sh").args(["-c", &line]).output().unwrap();
            prop_assert_eq!(output.stdout, value.as_bytes());
        }
    }
}
