//! The interface between a procedure and its user.

/// Shows the steps of a procedure, and confirms its changes. Each text is one line, and is not escaped.
pub trait Operator {
    /// Shows a result, or a change that needs a confirmation.
    fn show(&mut self, line: &str);

    fn warn(&mut self, line: &str);

    /// Shows the state of a wait, which replaces the previous one. `fraction` is the completed part of a copy, from 0 to 1. It
    /// may be called many times a second.
    fn progress(&mut self, text: &str, fraction: Option<f64>);

    /// Confirms the changes that were shown last.
    ///
    /// # Errors
    /// A sentence for the user, if they must not be made.
    fn confirm(&mut self) -> Result<(), String>;

    /// Precedes a change that an interruption undoes. From then on, Ctrl-C only sets [`Operator::is_interrupted`].
    fn catch_interrupts(&mut self) {}

    /// Returns true if the procedure must end at its next wait.
    fn is_interrupted(&mut self) -> bool {
        false
    }
}
