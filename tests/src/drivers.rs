//! The clients of the matrix. `tests/clients/README.md` has the commands of their drivers.

use std::{fs, process::Command, time::Duration};

use self::Feature::{Admin, Assignment, Codec, Group, Idempotence, MixedGroup, Timestamps, Transactions};
use crate::{
    clients::{Client, python, script},
    cluster::{installed, program, run},
};

const TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    Produce,
    Codec(&'static str),
    Idempotence,
    Headers,
    Tombstones,
    Timestamps,
    Compaction,
    Assignment,
    Group(&'static str),
    MixedGroup,
    Transactions,
    Admin,
    Failover,
}

impl Feature {
    #[must_use]
    pub fn name(self) -> String {
        match self {
            Self::Codec(name) | Self::Group(name) => name.to_owned(),
            Self::MixedGroup => "mixed".to_owned(),
            _ => format!("{self:?}").to_lowercase(),
        }
    }
}

pub struct Driver {
    pub name: &'static str,
    pub command: fn() -> Command,
    /// False if only `tests/install.sh clients` installs it.
    is_always_installed: bool,
    version: Version,
    /// The features that the client itself does not implement.
    lacks: &'static [Feature],
}

enum Version {
    /// A file in `tests/clients`, and the text before the number.
    Pinned(&'static str, &'static str),
    /// kcat is a package of the system.
    OfKcat,
}

const DRIVERS: [Driver; 13] = [
    Driver {
        name: "kcat",
        command: || python("kcat_driver.py"),
        is_always_installed: true,
        version: Version::OfKcat,
        lacks: &[Timestamps, Group("consumer"), Admin],
    },
    Driver {
        name: "confluent-kafka",
        command: || Client::Python.command(),
        is_always_installed: true,
        version: Version::Pinned("python/requirements.txt", "confluent-kafka=="),
        lacks: &[],
    },
    Driver {
        name: "aiokafka",
        command: || python("aiokafka_driver.py"),
        is_always_installed: false,
        version: Version::Pinned("python/requirements-more.txt", "aiokafka=="),
        lacks: &[Group("consumer")],
    },
    Driver {
        name: "kafka-python",
        command: || python("kafka_python_driver.py"),
        is_always_installed: true,
        version: Version::Pinned("python/requirements.txt", "kafka-python=="),
        lacks: &[Group("consumer")],
    },
    Driver {
        name: "kafkajs",
        command: || node("kafkajs.js"),
        is_always_installed: false,
        version: Version::Pinned("node/package.json", "kafkajs"),
        lacks: &[Codec("snappy"), Codec("lz4"), Codec("zstd"), Assignment, Group("consumer")],
    },
    Driver {
        name: "@platformatic/kafka",
        command: || node("platformatic.js"),
        is_always_installed: false,
        version: Version::Pinned("node/package.json", "@platformatic/kafka"),
        lacks: &[Assignment],
    },
    Driver {
        name: "node-rdkafka",
        command: || with_librdkafka(node("node-rdkafka.js")),
        is_always_installed: false,
        version: Version::Pinned("node/package.json", "node-rdkafka"),
        lacks: &[],
    },
    Driver {
        name: "rdkafka",
        command: || with_librdkafka(Command::new(installed("rust/debug/rdkafka"))),
        is_always_installed: false,
        version: Version::Pinned("rust/Cargo.toml", "rdkafka ="),
        lacks: &[],
    },
    Driver {
        name: "rskafka",
        command: || Command::new(installed("rust/debug/rskafka")),
        is_always_installed: false,
        version: Version::Pinned("rust/Cargo.toml", "rskafka ="),
        lacks: &[Idempotence, Group("classic"), Group("consumer"), Transactions],
    },
    Driver {
        name: "Java",
        command: || Client::Java.command(),
        is_always_installed: true,
        version: Version::Pinned("java/pom.xml", "kafka-tools"),
        lacks: &[],
    },
    Driver {
        name: "franz-go",
        command: || Client::Go.command(),
        is_always_installed: true,
        version: Version::Pinned("go/go.mod", "franz-go v"),
        lacks: &[],
    },
    Driver {
        name: "sarama",
        command: || Command::new(installed("bin/quorate-sarama-client")),
        is_always_installed: false,
        version: Version::Pinned("sarama/go.mod", "sarama v"),
        lacks: &[Group("consumer")],
    },
    Driver {
        name: "kafka-go",
        command: || Command::new(installed("bin/quorate-kafka-go-client")),
        is_always_installed: false,
        version: Version::Pinned("kafka-go/go.mod", "kafka-go v"),
        lacks: &[Idempotence, Group("consumer"), Transactions],
    },
];

impl Driver {
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        match feature {
            MixedGroup => self.has(Group("classic")) && self.has(Group("consumer")),
            _ => !self.lacks.contains(&feature),
        }
    }

    #[must_use]
    pub fn version(&self) -> String {
        let (text, before) = match self.version {
            Version::Pinned(file, before) => (fs::read_to_string(script(file)).unwrap(), before),
            Version::OfKcat => (run(program("kcat").arg("-V"), "", TIMEOUT).stdout, "Version"),
        };
        let (_, rest) = text.split_once(before).unwrap();
        let number = rest.chars().skip_while(|c| !c.is_ascii_digit());
        number.take_while(|c| c.is_ascii_digit() || *c == '.').collect()
    }
}

fn node(file: &str) -> Command {
    let mut node = program("node");
    node.env("NODE_PATH", installed("node/node_modules")).arg(script("node").join(file));
    node
}

fn with_librdkafka(mut command: Command) -> Command {
    command.env("LD_LIBRARY_PATH", installed("librdkafka-shared/usr/lib"));
    command
}

#[expect(clippy::disallowed_methods, reason = "an environment variable selects the clients")]
#[must_use]
pub fn selection() -> Option<String> {
    std::env::var("CLIENTS").ok()
}

#[must_use]
pub fn selected_drivers() -> Vec<&'static Driver> {
    let is_selected = |driver: &&Driver| match selection() {
        Some(names) => names.split(' ').any(|name| name == "all" || name == driver.name),
        None => driver.is_always_installed,
    };
    DRIVERS.iter().filter(is_selected).collect()
}
