//! A server of Debian's PostgreSQL, with logical replication.

use std::{
    fs,
    os::unix::{fs::chown, process::CommandExt as _},
    process::Command,
    time::Duration,
};

use quorate_tests::cluster::{free_ports, run};
use tempfile::TempDir;

/// PostgreSQL refuses to run as root, which uses this user and group instead.
const UNPRIVILEGED_ID: u32 = 65_534;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);

/// The server is stopped on drop.
pub(crate) struct Postgres {
    directory: TempDir,
    port: String,
    user: Option<u32>,
}

impl Postgres {
    /// Starts a server with the empty table `input`.
    pub(super) fn start() -> Self {
        let user = rustix::process::geteuid().is_root().then_some(UNPRIVILEGED_ID);
        let server = Self { directory: tempfile::tempdir().unwrap(), port: free_ports(1).to_string(), user };
        chown(&server.directory, user, user).unwrap();
        let options = "-c wal_level=logical -c listen_addresses=127.0.0.1 -c unix_socket_directories=";
        for command in [
            server.program("initdb").args([
                "--username=postgres",
                "--auth=trust",
                "--encoding=UTF8",
                "--no-sync",
            ]),
            server.program("pg_ctl").args(["start", "--log=log", "--options", options]),
            server.program("psql").args(["--command", "CREATE TABLE input (key int NOT NULL, value int)"]),
        ] {
            let output = run(command, "", COMMAND_TIMEOUT);
            assert!(output.ok, "{command:?}: {output:?}");
        }
        server
    }

    pub(super) fn port(&self) -> &str {
        &self.port
    }

    /// A program of the newest installed version, with the address and the data directory of this server.
    pub(super) fn program(&self, name: &str) -> Command {
        let versions =
            fs::read_dir("/usr/lib/postgresql").unwrap().map(|entry| entry.unwrap().path().join("bin"));
        let programs = versions.filter(|programs| programs.join("postgres").exists()).max().unwrap();
        let mut command = Command::new(programs.join(name));
        command.current_dir(&self.directory).env_clear();
        command.envs([
            ("PGDATA", "data"),
            ("PGHOST", "127.0.0.1"),
            ("PGPORT", &self.port),
            ("PGUSER", "postgres"),
        ]);
        if let Some(id) = self.user
            && name != "psql"
        {
            command.uid(id).gid(id);
        }
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        run(self.program("pg_ctl").args(["stop", "--mode=immediate"]), "", COMMAND_TIMEOUT);
    }
}
