//! Reads a password. No argument takes one, because other users of a host can read command lines.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Read},
    path::Path,
    process::Command,
};

use quorate_security::{Secret, properties_file::decode};

use crate::{
    Error,
    terminal::signals::Signals,
    users::{PASSWORD_BYTES_MAX, parse_password},
};

pub(super) fn from_file(path: &Path) -> Result<Secret, Error> {
    let password = File::open(path).map_err(|error| error.to_string()).and_then(read);
    Ok(password.map_err(|problem| format!("{}: {problem}", path.display()))?)
}

/// Prompts twice on a terminal, and reads all of any other standard input.
pub(super) async fn from_input() -> Result<Secret, Error> {
    if !io::stdin().is_terminal() {
        return Ok(read(io::stdin()).map_err(|problem| format!("standard input: {problem}"))?);
    }
    // Ctrl-C must not leave the terminal without its echo.
    let mut signals = Signals::new().map_err(|error| error.to_string())?;
    set_terminal("-echo")?;
    let prompts = tokio::task::spawn_blocking(|| {
        let password = prompt("Password:")?;
        if prompt("Repeat it:")? == password { Ok(password) } else { Err("the passwords differ".into()) }
    });
    let password = tokio::select! { biased;
        _ = signals.next() => Err("interrupted".into()),
        typed = prompts => typed.unwrap_or_else(|error| Err(error.to_string().into())),
    };
    set_terminal("echo").and(password)
}

fn set_terminal(mode: &str) -> Result<(), Error> {
    match Command::new("stty").arg(mode).status() {
        Ok(status) if status.success() => Ok(()),
        _ => Err(format!("'stty {mode}' has failed: use --password-file or --generate").into()),
    }
}

fn prompt(text: &str) -> Result<Secret, Error> {
    errorln!("{text}");
    let mut line = String::new();
    io::stdin().read_line(&mut line).map_err(|error| error.to_string())?;
    Ok(read(line.as_bytes())?)
}

fn read(input: impl Read) -> Result<Secret, String> {
    let mut bytes = Vec::new();
    input.take(PASSWORD_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    let text = Secret::new(decode(&bytes));
    match text.expose().trim_end_matches(['\r', '\n']) {
        // A wrong file is not read to its end.
        _ if bytes.len() > PASSWORD_BYTES_MAX => Err("the password is too long".to_owned()),
        "" => Err("the password is empty: enter one, or use --generate".to_owned()),
        line => parse_password(line),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_the_line_and_a_byte_order_mark_are_not_part_of_a_password() {
        for file in ["ä b", "ä b\n", "\u{feff}ä b\r\n\r\n"] {
            assert_eq!(read(file.as_bytes()).unwrap().expose(), "ä b");
        }
    }

    #[test]
    fn an_ambiguous_password_is_rejected_and_not_repeated() {
        for file in ["\n", "mark\nmark", "mark \n", &"mark".repeat(2000)] {
            assert!(!read(file.as_bytes()).unwrap_err().contains("mark"));
        }
    }
}
