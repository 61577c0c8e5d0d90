//! The operator of a procedure at the command line.

use std::{
    io::{self, IsTerminal as _, Write as _},
    time::Duration,
};

use futures_util::FutureExt as _;
use quorate_consensus::runtime::{Clock, Moment};

use super::results;
use crate::{
    mirror::{Operator, StepResult},
    terminal::{Printer, confirmation::confirm, escape::escaped, signals::Signals},
};

const BAR_WIDTH: usize = 20;
const BAR_INTERVAL: Duration = Duration::from_millis(100);
/// A shorter wait is not shown.
const FIRST_LINE_DELAY: Duration = Duration::from_millis(500);
/// The intervals of lines: with a new cause of a wait, with new numbers, and with the same text.
const WAIT_INTERVAL: Duration = Duration::from_secs(3);
const COPY_INTERVAL: Duration = Duration::from_secs(5);
const REPEAT_INTERVAL: Duration = Duration::from_secs(30);
const ERASE_LINE: &str = "\r\x1b[K";

pub(super) struct Terminal<'a> {
    pub(super) out: &'a mut Printer,
    clock: Clock,
    is_confirmed: bool,
    /// Standard output is left to the caller.
    pub(super) uses_stderr: bool,
    /// The time when the bar was drawn, while it is visible.
    bar: Option<Moment>,
    lines: Pace,
    signals: Option<Signals>,
    is_interrupted: bool,
}

/// Selects the states of progress that are printed as lines.
#[derive(Default)]
struct Pace {
    /// The last printed line with its time; at first an empty one.
    last: Option<(String, Moment)>,
}

impl<'a> Terminal<'a> {
    pub(super) fn new(clock: Clock, is_confirmed: bool, out: &'a mut Printer) -> Self {
        Self {
            out,
            clock,
            is_confirmed,
            uses_stderr: false,
            bar: None,
            lines: Pace::default(),
            signals: None,
            is_interrupted: false,
        }
    }

    fn print(&mut self, line: &str) {
        self.erase_bar();
        if self.uses_stderr { errorln!("{line}") } else { outputln!("{line}") }
    }

    fn erase_bar(&mut self) {
        if self.bar.take().is_some() {
            draw(ERASE_LINE);
        }
    }
}

impl Operator for Terminal<'_> {
    fn show(&mut self, line: &str) {
        self.lines = Pace::default();
        self.print(line);
    }

    fn warn(&mut self, line: &str) {
        self.out.push("warnings", line.into());
        self.show(&format!("warning: {line}"));
    }

    fn record(&mut self, result: StepResult<'_>) {
        results::record(result, self.out);
    }

    fn progress(&mut self, text: &str, fraction: Option<f64>) {
        let now = self.clock.now();
        match fraction {
            Some(_) if self.bar.is_some_and(|drawn| now.since(drawn) < BAR_INTERVAL) => {}
            Some(fraction) if io::stderr().is_terminal() => {
                // Without wrapping, so that the next bar replaces all of this one.
                draw(&format!("{ERASE_LINE}\x1b[?7l{} {}\x1b[?7h", bar(fraction), escaped(text)));
                self.bar = Some(now);
            }
            Some(fraction) if self.lines.admits(text, COPY_INTERVAL, now) => {
                self.print(&format!("{}%, {text}", percent(fraction)));
            }
            None if self.lines.admits(text, WAIT_INTERVAL, now) => self.print(text),
            _ => {}
        }
    }

    fn confirm(&mut self) -> Result<(), String> {
        self.erase_bar();
        match self.is_confirmed {
            true => Ok(()),
            false if io::stdin().is_terminal() => {
                confirm().map_err(|_| "not confirmed: type 'yes', or add --yes".to_owned())
            }
            false => {
                Err("not confirmed, as there is no terminal: add --yes to make these changes".to_owned())
            }
        }
    }

    fn catch_interrupts(&mut self) {
        // Without the handlers a signal ends the process, after which the command can be repeated.
        self.signals = self.signals.take().or_else(|| Signals::new().ok());
    }

    fn is_interrupted(&mut self) -> bool {
        self.is_interrupted |=
            self.signals.as_mut().is_some_and(|signals| signals.next().now_or_never().is_some());
        self.is_interrupted
    }
}

impl Drop for Terminal<'_> {
    fn drop(&mut self) {
        self.erase_bar();
    }
}

impl Pace {
    fn admits(&mut self, text: &str, interval: Duration, now: Moment) -> bool {
        let (last, time) = self.last.get_or_insert((String::new(), now));
        let interval = match last.as_str() {
            "" => FIRST_LINE_DELAY,
            last if last == text => REPEAT_INTERVAL,
            _ => interval,
        };
        let is_due = now.since(*time) >= interval;
        if is_due {
            self.last = Some((text.to_owned(), now));
        }
        is_due
    }
}

/// Rounds down, so that 100 means complete.
fn percent(fraction: f64) -> usize {
    (fraction.clamp(0.0, 1.0) * 100.0) as usize
}

fn bar(fraction: f64) -> String {
    let percent = percent(fraction);
    format!("[{:-<BAR_WIDTH$}] {percent:>3}%", "#".repeat(percent * BAR_WIDTH / 100))
}

fn draw(text: &str) {
    // There is no other place to report this error.
    drop(io::stderr().write_all(text.as_bytes()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_has_a_fixed_width_and_is_full_only_at_the_end() {
        let bars = [f64::NAN, 0.999, 7.0].map(bar);
        assert_eq!(
            bars,
            ["[--------------------]   0%", "[###################-]  99%", "[####################] 100%"]
        );
    }

    #[test]
    fn a_short_wait_is_silent_and_a_long_one_is_repeated_rarely() {
        let mut pace = Pace::default();
        let calls = [(0, "a"), (1, "a"), (2, "b"), (4, "b"), (33, "b"), (34, "b")];
        let printed = calls.map(|(seconds, text)| {
            pace.admits(text, WAIT_INTERVAL, Moment::default().plus(Duration::from_secs(seconds)))
        });
        assert_eq!(printed, [false, true, false, true, false, true]);
    }
}
