//! MIT's KDC on loopback, with the keytabs and client files of its realm. No program looks for a KDC in the DNS.

pub mod verdicts;
pub mod wire;

use std::{fs, io::Write as _, net::TcpStream, process::Command, time::Duration};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::{NamedTempFile, TempDir};

use crate::cluster::{Background, Output, binary, free_ports, installed, run, wait_for};

/// The principal of all brokers.
pub const SERVICE: &str = "kafka/localhost";
pub const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule required";
pub const TIMEOUT: Duration = Duration::from_secs(120);

const REALM: &str = "QUORATE.TEST";

/// The process is killed and the files are removed on drop.
pub struct Kdc {
    process: Option<Background>,
    directory: TempDir,
}

impl Kdc {
    /// Starts a realm with [`SERVICE`] and `alice`.
    #[must_use]
    pub fn start() -> Self {
        let mut kdc = Self { process: None, directory: tempfile::tempdir().unwrap() };
        let (address, at) = (format!("127.0.0.1:{}", free_ports(1)), kdc.path(""));
        let config = format!(
            "[libdefaults]\ndefault_realm = {REALM}\ndns_lookup_kdc = false\ndns_lookup_realm = false\n\
             dns_uri_lookup = false\ndns_canonicalize_hostname = false\nrdns = false\nqualify_shortname = \"\"\n\
             kdc_timesync = 0\nudp_preference_limit = 1\ndefault_ccache_name = FILE:{at}cache\n\
             [realms]\n{REALM} = {{\nkdc = {address}\nkdc_listen = {address}\nkdc_tcp_listen = {address}\n\
             database_name = {at}database\nkey_stash_file = {at}stash\n}}\n\
             [dbmodules]\ndb_module_dir = {}\n[logging]\ndefault = FILE:{at}log\n",
            installed("kerberos/libraries/krb5/plugins/kdb").display(),
        );
        fs::write(kdc.path("krb5.conf"), config).unwrap();
        kdc.tool("sbin/kdb5_util", &["create", "-s", "-P", "master"], "");
        kdc.add(SERVICE);
        kdc.add("alice");
        kdc.process = Some(Background(kdc.command("sbin/krb5kdc").arg("-n").spawn().unwrap()));
        wait_for("the KDC", TIMEOUT, || TcpStream::connect(&address).ok());
        kdc
    }

    /// Creates a principal and its keytab.
    pub fn add(&self, principal: &str) {
        self.admin(&["addprinc", "-nokey", principal]);
        self.rotate(principal);
    }

    /// Gives a principal a new key, and adds that to its keytab.
    pub fn rotate(&self, principal: &str) {
        self.admin(&["ktadd", "-k", &self.keytab(principal), principal]);
    }

    pub fn admin(&self, arguments: &[&str]) {
        self.tool("sbin/kadmin.local", arguments, "");
    }

    /// Replaces the tickets in the default cache by those of `principal`, with one for [`SERVICE`].
    pub fn kinit(&self, principal: &str) {
        self.tool("bin/kinit", &["-k", "-t", &self.keytab(principal), principal], "");
        self.tool("bin/kvno", &[SERVICE], "");
    }

    pub fn tool(&self, name: &str, arguments: &[&str], input: &str) {
        let out = run(self.command(name).args(arguments), input, TIMEOUT);
        assert!(out.ok, "{name} {arguments:?}: {out:?}");
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process.as_ref().unwrap().0), signal).unwrap();
    }

    #[must_use]
    pub fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    #[must_use]
    pub fn keytab(&self, principal: &str) -> String {
        self.path(&format!("{}.keytab", principal.replace('/', "_")))
    }

    /// The option of the JVM, and of `KAFKA_OPTS`, that selects this realm.
    #[must_use]
    pub fn jvm_option(&self) -> String {
        format!("-Djava.security.krb5.conf={}", self.path("krb5.conf"))
    }

    /// The login module of a principal.
    #[must_use]
    pub fn module(&self, principal: &str) -> String {
        let keytab = self.keytab(principal);
        format!(r#"{MODULE} useKeyTab=true storeKey=true keyTab="{keytab}" principal="{principal}@{REALM}";"#)
    }

    /// The line of a Java client that logs in with the keytab of `principal`.
    #[must_use]
    pub fn login(&self, principal: &str) -> String {
        format!("sasl.jaas.config={}\n", self.module(principal))
    }

    /// Writes a client file, and returns its path. Without further lines it uses the default cache.
    #[must_use]
    pub fn client_file(&self, lines: &str) -> String {
        let (mut file, path) = NamedTempFile::new_in(&self.directory).unwrap().keep().unwrap();
        writeln!(file, "security.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\n{lines}")
            .unwrap();
        path.display().to_string()
    }

    /// Runs `quorate` with a client file that has `lines`.
    #[must_use]
    pub fn quorate(&self, port: u16, lines: &str, arguments: &[&str], input: &str) -> Output {
        run(self.connect(Command::new(binary()).args(arguments), port, lines), input, TIMEOUT)
    }

    /// Gives a command this realm, and a client file that has `lines`.
    pub fn connect<'a>(&self, quorate: &'a mut Command, port: u16, lines: &str) -> &'a mut Command {
        let file = self.client_file(&format!("bootstrap.servers=localhost:{port}\n{lines}"));
        self.apply(quorate.args(["--command-config", &file]))
    }

    fn apply<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command.env("KRB5_CONFIG", self.path("krb5.conf")).env("KRB5CCNAME", self.path("cache"))
    }

    fn command(&self, name: &str) -> Command {
        let mut command = Command::new(installed(&format!("kerberos/usr/{name}")));
        command.env("LD_LIBRARY_PATH", installed("kerberos/libraries"));
        self.apply(&mut command).env("KRB5_KDC_PROFILE", self.path("krb5.conf"));
        command
    }
}
