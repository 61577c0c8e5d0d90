//! A running driver.

use std::{
    fs,
    io::Write as _,
    process::{Child, Command, Stdio},
    time::Duration,
};

use quorate_tests::{
    clients::Record,
    cluster::{wait_for, wait_within},
};
use tempfile::NamedTempFile;

pub(super) const TIMEOUT: Duration = Duration::from_secs(90);

/// The process is killed on drop.
pub(super) struct Process {
    child: Child,
    stdout: NamedTempFile,
    stderr: NamedTempFile,
}

impl Process {
    pub(super) fn start(command: &mut Command) -> Self {
        let (stdout, stderr) = (NamedTempFile::new().unwrap(), NamedTempFile::new().unwrap());
        command.stdin(Stdio::piped()).stdout(stdout.reopen().unwrap()).stderr(stderr.reopen().unwrap());
        Self { child: command.spawn().unwrap(), stdout, stderr }
    }

    pub(super) fn send(&mut self, records: &[Record]) {
        let lines: String =
            records.iter().map(|record| serde_json::to_string(record).unwrap() + "\n").collect();
        self.write(&lines);
    }

    /// Writes to standard input, and kills a driver that does not read it in time.
    pub(super) fn write(&mut self, lines: &str) {
        let mut stdin = self.child.stdin.take().unwrap();
        std::thread::scope(|threads| {
            let writer = threads.spawn(|| stdin.write_all(lines.as_bytes()));
            if wait_within(TIMEOUT, || writer.is_finished().then_some(())).is_none() {
                self.child.kill().unwrap();
            }
            writer.join().unwrap().expect("a driver that reads its input");
        });
        self.child.stdin = Some(stdin);
    }

    /// The complete lines of standard output so far. Panics if the driver has failed.
    pub(super) fn lines(&mut self) -> Vec<String> {
        if let Some(status) = self.child.try_wait().unwrap() {
            assert!(status.success(), "the driver has failed with {status}");
        }
        let bytes = fs::read(&self.stdout).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')).map(str::to_owned).collect()
    }

    /// Closes standard input, waits for the exit, and returns the lines of standard output.
    pub(super) fn finish(mut self) -> Vec<String> {
        self.child.stdin = None;
        wait_for("the exit of the driver", TIMEOUT, || self.child.try_wait().unwrap());
        self.lines()
    }

    /// Waits until the driver fails, and returns its standard error.
    pub(super) fn failure(mut self) -> String {
        let status = wait_for("the failure of the driver", TIMEOUT, || self.child.try_wait().unwrap());
        assert!(!status.success(), "the driver has not failed");
        fs::read_to_string(&self.stderr).unwrap()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!(
                "standard error of a driver:\n{}",
                fs::read_to_string(&self.stderr).unwrap_or_default()
            );
        }
    }
}
