//! The releases of Apache Kafka that the tests run, and the ZooKeeper of the oldest.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
};

use crate::{
    clients::{SHORT_RUN_OPTIONS, jvm},
    cluster::{Background, installed, program},
};

/// `tests/install.sh migration` installs those before 4.4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// With ZooKeeper.
    V2_8,
    V3_9,
    V4_4,
}

impl Release {
    /// A short Java program with the jars of this release.
    #[must_use]
    pub fn tool(self, class: &str) -> Command {
        self.jvm(SHORT_RUN_OPTIONS, class)
    }

    pub(super) fn jvm(self, options: &[&str], class: &str) -> Command {
        let jars = match self {
            Self::V2_8 => "kafka-2.8",
            Self::V3_9 => "kafka-3.9",
            Self::V4_4 => return jvm(options, class),
        };
        let mut java = program("java");
        java.args(options).arg("-cp").arg(installed(jars).join("*")).arg(class);
        java
    }
}

pub(super) struct ZooKeeper {
    pub(super) address: String,
    _process: Background,
}

impl ZooKeeper {
    pub(super) fn start(directory: &Path, port: u16) -> Self {
        let (file, data) = (directory.join("zoo.cfg"), directory.join("zookeeper"));
        let config = format!(
            "clientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\ndataDir={}\n",
            data.display()
        );
        fs::write(&file, config).expect("the configuration of ZooKeeper");
        let mut server = Release::V2_8.tool("org.apache.zookeeper.server.ZooKeeperServerMain");
        server.arg(file).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        Self { address: format!("127.0.0.1:{port}"), _process: Background(server.spawn().expect("java")) }
    }

    /// Converts the `server.properties` of a KRaft node to those of a broker of this ZooKeeper.
    pub(super) fn adapt(&self, properties: &str) -> String {
        let mut lines = vec![format!("zookeeper.connect={}", self.address)];
        // A killed broker can start again when its session has expired.
        lines.push("zookeeper.session.timeout.ms=6000\nzookeeper.connection.timeout.ms=60000".to_owned());
        for (key, value) in properties.lines().filter_map(|line| line.split_once('=')) {
            lines.push(match key {
                "process.roles" | "controller.listener.names" | "controller.quorum.voters" => continue,
                "node.id" => format!("broker.id={value}"),
                "listeners" => format!("{key}={}", value.split(",CONTROLLER:").next().unwrap_or(value)),
                "authorizer.class.name" => format!("{key}=kafka.security.authorizer.AclAuthorizer"),
                // This release reads a PEM file only if its key is encrypted.
                "ssl.keystore.location" => {
                    let pem = fs::read_to_string(value).expect("a key store").replace('\n', "\\n");
                    format!("ssl.keystore.key={pem}\nssl.keystore.certificate.chain={pem}")
                }
                _ => format!("{key}={value}"),
            });
        }
        lines.join("\n") + "\n"
    }
}
