//! A program in the background, with its output in files.

use std::{
    fs::{self, File},
    io::Write as _,
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

use crate::{
    cluster::wait_for,
    command::{Background, without_profile},
};

/// The process is killed on drop.
pub struct Process {
    child: Background,
    directory: PathBuf,
}

impl Process {
    /// Runs `command` in `directory`, and appends to the files `stdout` and `stderr` there.
    pub fn start(command: &mut Command, directory: PathBuf) -> Self {
        fs::create_dir_all(&directory).unwrap();
        let file = |name| File::options().create(true).append(true).open(directory.join(name)).unwrap();
        command.current_dir(&directory).stdin(Stdio::piped()).stdout(file("stdout")).stderr(file("stderr"));
        Self { child: Background(without_profile(command).spawn().unwrap()), directory }
    }

    pub fn write(&mut self, text: &str) {
        self.child.0.stdin.as_mut().unwrap().write_all(text.as_bytes()).unwrap();
    }

    /// As Ctrl-C does.
    pub fn interrupt(&self) {
        kill_process(Pid::from_child(&self.child.0), Signal::INT).unwrap();
    }

    pub fn close_stdin(&mut self) {
        self.child.0.stdin = None;
    }

    /// The complete lines so far.
    #[must_use]
    pub fn stdout(&self) -> String {
        let mut text = fs::read_to_string(self.directory.join("stdout")).unwrap();
        text.truncate(text.rfind('\n').map_or(0, |end| end + 1));
        text
    }

    /// Returns `None` while the program runs, and then whether it has succeeded.
    pub fn has_succeeded(&mut self) -> Option<bool> {
        self.child.0.try_wait().unwrap().map(|status| status.success())
    }

    /// Closes standard input, waits until the program has succeeded, and returns its output.
    #[must_use]
    pub fn finish(mut self) -> String {
        self.close_stdin();
        let name = format!("the exit of the program in {}", self.directory.display());
        let has_succeeded = wait_for(&name, Duration::from_secs(180), || self.has_succeeded());
        assert!(has_succeeded, "{}", self.stderr());
        self.stdout()
    }

    #[must_use]
    pub fn stderr(&self) -> String {
        fs::read_to_string(self.directory.join("stderr")).unwrap()
    }

    pub fn assert_running(&mut self) {
        let status = self.child.0.try_wait().unwrap();
        assert_eq!(status, None, "the program in {} has exited: {}", self.directory.display(), self.stderr());
    }
}
