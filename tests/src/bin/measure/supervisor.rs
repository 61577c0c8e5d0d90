//! Runs the measurements in a second process, so that Ctrl-C leaves neither brokers nor their logs. A signal runs no
//! destructor, and a suspended broker does not handle it.

use std::{
    env,
    io::{self, IsTerminal as _},
    process::{ExitCode, Stdio},
    time::Duration,
};

use quorate_tests::cluster::wait_within;
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::{
    process::Command,
    signal::unix::{SignalKind, signal},
};

const WORKER_VARIABLE: &str = "MEASURE_WORKER";
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);
const PANIC_EXIT_CODE: i32 = 101;

pub(crate) fn is_worker() -> bool {
    env::var_os(WORKER_VARIABLE).is_some()
}

/// Starts this program again, with the same arguments.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run() -> io::Result<ExitCode> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut quit = signal(SignalKind::quit())?;
    let mut hangup = signal(SignalKind::hangup())?;
    // A run under `nohup` outlasts its terminal.
    let has_terminal = io::stdout().is_terminal();
    let stop = async {
        tokio::select! {
            biased;
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = quit.recv() => {}
            _ = hangup.recv(), if has_terminal => {}
        }
    };
    let mut worker = Command::new(env::current_exe()?);
    worker.args(env::args_os().skip(1)).env(WORKER_VARIABLE, "1");
    Ok(if supervise(worker, stop).await? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Gives the worker its own process group and temporary directory, and removes both. Returns true if it has succeeded.
async fn supervise(mut command: Command, stop: impl Future<Output = ()>) -> io::Result<bool> {
    let mut directory = tempfile::Builder::new().prefix("quorate-measure-").tempdir()?;
    let mut worker = command.env("TMPDIR", directory.path()).stdin(Stdio::null()).process_group(0).spawn()?;
    let group = worker.id().and_then(|id| Pid::from_raw(id.cast_signed())).expect("a new process");
    tokio::select! {
        biased;
        () = stop => {}
        _ = worker.wait() => {}
    }
    // The group is empty after a complete run.
    let _ = kill_process_group(group, Signal::KILL);
    let status = worker.wait().await?;
    wait_within(EXIT_TIMEOUT, || test_kill_process_group(group).err());
    // The message of a panic refers to the files of its cluster.
    directory.disable_cleanup(status.code() == Some(PANIC_EXIT_CODE));
    Ok(status.success())
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use quorate_tests::cluster::wait_for;

    use super::*;

    #[tokio::test]
    async fn an_interruption_leaves_no_suspended_process_and_no_file() {
        let report = tempfile::NamedTempFile::new().unwrap();
        let script = r#"sleep 100 & kill -STOP $!; echo "$! $(mktemp)" >"$0"; wait"#;
        let mut worker = Command::new("sh");
        worker.args(["-c", script]).arg(report.path());
        let line = || fs::read_to_string(report.path()).ok().filter(|line| line.ends_with('\n'));
        let stop = async {
            wait_for("the worker", Duration::from_secs(60), line);
        };
        assert!(!supervise(worker, stop).await.unwrap());
        let reported = line().unwrap();
        let (pid, file) = reported.trim().split_once(' ').unwrap();
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        assert!(stat.is_empty() || stat.contains(") Z "), "{stat}");
        assert!(!Path::new(file).exists());
    }
}
