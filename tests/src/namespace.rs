//! Network namespaces, whose packets can be dropped. A proxy in user space would acknowledge them instead.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// A network namespace, connected to the host by a bridge. Removed on drop.
pub struct Namespace {
    number: u8,
}

impl Namespace {
    /// Creates a namespace. Each test has its own `number`. Returns `None` and prints the reason if the host does not permit it:
    /// it requires root and the command `ip`.
    #[must_use]
    pub fn new(number: u8) -> Option<Self> {
        let namespace = Self { number };
        namespace.remove();
        let (name, inside, outside) = (namespace.name(), namespace.inside(), namespace.outside());
        let steps = [
            format!("netns add {name}"),
            format!("link add {name}b type bridge"),
            format!("address add {outside}/24 dev {name}b"),
            format!("link set {name}b up"),
            format!("link add {name}o type veth peer name {name}i netns {name}"),
            format!("link set {name}o master {name}b up"),
            format!("-n {name} address add {inside}/24 dev {name}i"),
            format!("-n {name} link set {name}i up"),
            format!("-n {name} link set lo up"),
        ];
        for step in steps {
            if let Err(problem) = ip(&step) {
                println!("SKIPPED: this test needs a network namespace, and 'ip {step}' failed: {problem}");
                return None;
            }
        }
        Some(namespace)
    }

    /// The name for `ip netns exec`.
    #[must_use]
    pub fn name(&self) -> String {
        format!("quorate{}", self.number)
    }

    /// The address in the namespace.
    #[must_use]
    pub fn inside(&self) -> String {
        format!("10.213.{}.2", self.number)
    }

    /// The address of the host in the namespace's network.
    #[must_use]
    pub fn outside(&self) -> String {
        format!("10.213.{}.1", self.number)
    }

    /// Configures a DNS server that does not respond, for processes in the namespace.
    ///
    /// # Panics
    /// If `ip` fails or `/etc/netns` cannot be written.
    pub fn silence_name_server(&self) {
        let (name, server) = (self.name(), format!("10.213.{}.3", self.number));
        // With a known link-layer address, packets to it are sent and lost. Otherwise the lookup would fail at once.
        ip(&format!("-n {name} neighbor add {server} lladdr 02:00:00:00:00:03 dev {name}i")).unwrap();
        fs::create_dir_all(self.etc()).unwrap();
        fs::write(self.etc().join("resolv.conf"), format!("nameserver {server}\n")).unwrap();
    }

    /// The directory whose files `ip netns exec` mounts over those in `/etc`.
    fn etc(&self) -> PathBuf {
        Path::new("/etc/netns").join(self.name())
    }

    /// Drops all packets in both directions.
    ///
    /// # Panics
    /// If `ip` fails.
    pub fn cut(&self) {
        ip(&format!("link set {}o nomaster", self.name())).unwrap();
    }

    /// Reconnects the namespace after [`Namespace::cut`].
    ///
    /// # Panics
    /// If `ip` fails.
    pub fn heal(&self) {
        let name = self.name();
        ip(&format!("link set {name}o master {name}b")).unwrap();
    }

    /// Removes the namespace, also one of an earlier test process that was killed.
    fn remove(&self) {
        let name = self.name();
        // These fail if there is nothing to remove.
        let _ = ip(&format!("netns delete {name}"));
        let _ = ip(&format!("link delete {name}b"));
        let _ = fs::remove_dir_all(self.etc());
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        self.remove();
    }
}

fn ip(arguments: &str) -> Result<(), String> {
    let out = Command::new("ip").args(arguments.split(' ')).output().map_err(|error| error.to_string())?;
    if out.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&out.stderr).trim().to_owned()) }
}
