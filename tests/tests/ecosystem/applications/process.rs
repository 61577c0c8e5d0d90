//! A program in the background, with its output in files.

use std::{
    fs::{self, File},
    io::Write as _,
    path::PathBuf,
    process::{Command, Stdio},
};

use quorate_tests::command::Background;

/// The process is killed on drop.
pub(super) struct Process {
    child: Background,
    directory: PathBuf,
}

impl Process {
    /// Runs `command` in `directory`, and appends to the files `stdout` and `stderr` there.
    pub(super) fn start(command: &mut Command, directory: PathBuf) -> Self {
        fs::create_dir_all(&directory).unwrap();
        let file = |name| File::options().create(true).append(true).open(directory.join(name)).unwrap();
        command.current_dir(&directory).stdin(Stdio::piped()).stdout(file("stdout")).stderr(file("stderr"));
        Self { child: Background(command.spawn().unwrap()), directory }
    }

    pub(super) fn write(&mut self, text: &str) {
        self.child.0.stdin.as_mut().unwrap().write_all(text.as_bytes()).unwrap();
    }

    pub(super) fn close_stdin(&mut self) {
        self.child.0.stdin = None;
    }

    /// The complete lines so far.
    pub(super) fn stdout(&self) -> String {
        let mut text = fs::read_to_string(self.directory.join("stdout")).unwrap();
        text.truncate(text.rfind('\n').map_or(0, |end| end + 1));
        text
    }

    pub(super) fn assert_running(&mut self) {
        let status = self.child.0.try_wait().unwrap();
        assert_eq!(status, None, "a program has exited: see {}", self.directory.display());
    }
}
