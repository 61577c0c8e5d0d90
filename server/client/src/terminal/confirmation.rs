//! Asks the operator to confirm a change that may lose data.

use std::io::{self, BufRead as _, Read as _};

/// More than any valid answer has.
const ANSWER_BYTES_MAX: u64 = 64;

/// Prompts for `yes`, and reads one line of standard input.
///
/// # Errors
/// A sentence for the user, after any other answer or none.
pub fn confirm() -> Result<(), String> {
    outputln!("Type 'yes' to continue:");
    let mut answer = String::new();
    match io::stdin().lock().take(ANSWER_BYTES_MAX).read_line(&mut answer) {
        Ok(_) if answer.trim() == "yes" => Ok(()),
        _ => Err("not confirmed, nothing was changed: type 'yes', or add --yes".to_owned()),
    }
}
