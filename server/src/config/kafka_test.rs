//! Compares the reading of generated files with that of Kafka's own `Utils.loadProps` and `KafkaConfig`.

use std::{collections::BTreeMap, fs, path::Path, time::Duration};

use quorate_core::metadata::configs::{self, Key, Kind};
use quorate_tests::{
    clients::{java, script},
    cluster::run,
};

use super::{
    ServerConfig, properties,
    settings::{Settings, Sources},
};

type Values = BTreeMap<String, String>;

/// The values that Kafka reads from each file; `None` if it rejects the file.
fn read_by_kafka(mode: &str, files: &[Vec<u8>]) -> Vec<Option<Values>> {
    let dir = tempfile::tempdir().unwrap();
    for (number, file) in files.iter().enumerate() {
        fs::write(dir.path().join(number.to_string()), file).unwrap();
    }
    let mut command = java(&script("java/LoadConfigs.java").to_string_lossy());
    command.arg(mode).arg(dir.path()).arg(files.len().to_string());
    let printed = run(&mut command, "", Duration::from_secs(600));
    assert!(printed.ok, "{}", printed.stderr);
    let read: Vec<_> = printed.stdout.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    assert_eq!(read.len(), files.len());
    read
}

#[test]
fn random_files_have_the_same_properties_as_in_kafka() {
    // No sequence of these is UTF-8 beyond ASCII, which Kafka reads as ISO-8859-1.
    const PIECES: [&[u8]; 26] = [
        b"a",
        b"b.c",
        b"t",
        b"n",
        b"f",
        b"u",
        b"00",
        b"=",
        b":",
        b" ",
        b"\t",
        b"\x0c",
        b"\0",
        b"\\",
        b"\\",
        b"\\\n",
        b"\n",
        b"\n",
        b"\r",
        b"\r\n",
        b"#",
        b"!",
        b"\xfc",
        b"\\u00E9",
        b" \\ud842\\udfb7",
        b"+",
    ];
    let mut state = 1_u64;
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(state >> 33).unwrap() % bound
    };
    let mut file = |_| (0..below(24)).flat_map(|_| PIECES[below(PIECES.len())]).copied().collect();
    let files: Vec<Vec<u8>> = (0..3000).map(&mut file).collect();
    // Java has the empty key after a lone backslash at the end of a file.
    let named = |values: Values| values.into_iter().filter(|(key, _)| !key.is_empty()).collect::<Values>();
    for (file, theirs) in files.iter().zip(read_by_kafka("parse", &files)) {
        let ours = properties::read(&properties::decode(file)).ok();
        let ours = ours.map(|ours| ours.into_iter().map(|property| (property.key, property.value)).collect());
        assert_eq!(ours.map(named), theirs.map(named), "{}", file.escape_ascii());
    }
}

const COMMON: &str = "node.id=1\ncontroller.listener.names=CONTROLLER\n";
const COMBINED: &str = "process.roles=broker,controller\ncontroller.quorum.voters=1@localhost:9093\n\
    listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n";
const BROKER: &str =
    "process.roles=broker\ncontroller.quorum.voters=2@localhost:9093\nlisteners=PLAINTEXT://localhost:9092\n";
const CONTROLLER: &str = "process.roles=controller\ncontroller.quorum.voters=1@localhost:9093\nlisteners=CONTROLLER://localhost:9093\n";

/// Lines that are tried in the file of each role; `;` separates the lines of one file.
const LINES: &str = r"
    frobnicate=1
    a line of text
    broker.id.generation.enable=false;zookeeper.connect=a:2181;replica.lag.max.messages=4000
    num.partitions=CHANGEME;num.partitions=3
    num.partitions=;num.partitions=3
    broker.id=-1
    broker.rack=\ud842\udfb7
    broker.heartbeat.interval.ms=900;broker.session.timeout.ms=1000
    group.consumer.assignors=org.apache.kafka.coordinator.group.assignor.RangeAssignor
    group.consumer.assignors=range,org.apache.kafka.coordinator.group.assignor.UniformAssignor
    replica.selector.class=com.example.Selector
    log.dirs=/a, /b,/a
    log.cleanup.policy=delete,delete
    max.connections.per.ip.overrides=127.0.0.1:1,127.0.0.1:2
    max.connections.per.ip=0;max.connections.per.ip.overrides=localhost:5
    ssl.keystore.password=${vault:a:b}
    config.providers=a
    broker.rack=${vault:a:b}
    controller.quorum.voters=;controller.quorum.bootstrap.servers=a:9093,b:9093
    controller.quorum.voters=1@0.0.0.0:9093
    controller.quorum.voters=1@:9093
    controller.quorum.voters=1@CONTROLLER://localhost:9093
    controller.quorum.voters=1@::1:9093
    controller.quorum.voters=1@localhost:9093,1@localhost:9093
    controller.quorum.voters=;controller.quorum.bootstrap.servers=CONTROLLER://localhost:9093
    controller.quorum.voters=;controller.quorum.bootstrap.servers=localhost:9093,localhost:9093
    controller.listener.names=controller
    controller.listener.names=CONTROLLER,TLS;listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,TLS:SSL
    listener.security.protocol.map=plaintext:plaintext, controller:PLAINTEXT,
    listeners=plaintext://:9092, controller://:9093
    listeners=PLAINTEXT://::1:9092,CONTROLLER://[::1]:9093
    listeners=PLAINTEXT://:9092,PLAINTEXT://:9092
    listeners=A.B://:9092;inter.broker.listener.name=a.b;listener.security.protocol.map=A.B:PLAINTEXT,CONTROLLER:PLAINTEXT
    advertised.listeners=PLAINTEXT://other:9092
    advertised.listeners=CONTROLLER://other:9093
    advertised.listeners=PLAINTEXT://other:9092,CONTROLLER://other:9093
    advertised.listeners=PLAINTEXT://other:9092,CONTROLLER://0.0.0.0:9093
    advertised.listeners=PLAINTEXT://other:9092,B://other:9092;listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,B:PLAINTEXT
    inter.broker.listener.name=SSL
    security.inter.broker.protocol=SSL
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    create.topic.policy.class.name=java.lang.Object
    alter.config.policy.class.name=java.lang.Object
    remote.log.storage.system.enable=true
    max.decompressed.message.bytes=1000000
    log.dirs=/a,/b;cordoned.log.dirs=/a
    min.insync.replica=2";

/// The protections whose loss is an error: the role, and a part of the error.
const PROTECTIONS: [(&str, &str); 7] = [
    ("", "broker.rack: ${vault:a:b}"),
    ("controller", "without the ids of the controllers"),
    ("", "did you mean 'min.insync.replicas'"),
    ("controller", "policy.class.name="),
    ("broker", "max.decompressed.message.bytes="),
    ("broker", "remote.log.storage.system.enable="),
    ("broker", "security.inter.broker.protocol: "),
];

/// Values at and beyond the bounds of a key, and other spellings.
fn samples(key: &Key) -> Vec<String> {
    let spellings = |name: &&str| [(*name).to_owned(), name.to_uppercase(), name.to_lowercase()];
    let mut samples: Vec<String> = match key.kind {
        Kind::Short(from, to)
        | Kind::Int(from, to)
        | Kind::IntOrUnset(from, to)
        | Kind::Long(from, to)
        | Kind::LongOrUnset(from, to) => {
            let numbers =
                [from.saturating_sub(1), -2, -1, 0, to.saturating_add(1)].map(|number| number.to_string());
            numbers.into_iter().chain(key.default.map(|default| format!("+0{default} "))).collect()
        }
        Kind::Double(..) => ["-1", "2", ".5", "0.5d", "5E-1F", "Infinity"].map(str::to_owned).to_vec(),
        Kind::Boolean => vec!["True".to_owned(), "FALSE".to_owned()],
        Kind::OneOf(names) | Kind::List(names) => names.iter().flat_map(spellings).collect(),
        _ => Vec::new(),
    };
    if configs::ignored_reason(key.name).is_some() {
        samples.truncate(1);
    }
    samples.push(String::new());
    samples.sort();
    samples.dedup();
    samples
}

/// Compares values without regard to case and repeated items, and numbers as such.
fn is_equal(ours: &str, theirs: &str) -> bool {
    let mut items: Vec<&str> = theirs.split(',').collect();
    items.dedup();
    ours.eq_ignore_ascii_case(&items.join(","))
        || ours.parse::<f64>().is_ok_and(|ours| theirs.parse() == Ok(ours))
        || theirs.contains("assignor.") && theirs.to_lowercase().contains(ours.rsplit(',').next().unwrap())
}

/// The difference to the values with which Kafka starts, unless a warning or a protection explains it.
fn difference(text: &str, theirs: &Values) -> Option<String> {
    let settings = Settings::gather(&Sources { file: Some((Path::new("f"), text)), ..Sources::default() });
    let settings = match settings
        .and_then(|settings| ServerConfig::from_settings(&settings).map(|_| settings))
    {
        Ok(settings) => settings,
        Err(error) => {
            let error = error.to_string();
            let applies =
                |(role, part): &(&str, &str)| theirs["process.roles"].contains(role) && error.contains(part);
            return (!PROTECTIONS.iter().any(applies)).then_some(error);
        }
    };
    let is_explained =
        |key: &str| settings.notes.iter().any(|note| note.contains(key) && !note.contains("overrides"));
    theirs.iter().filter(|(key, _)| !is_explained(key)).find_map(|(key, theirs)| {
        let ours = settings.explicit(key).map_or("", |setting| &setting.value);
        let is_unset = ours.is_empty() && (key.as_str(), theirs.as_str()) == ("broker.id", "-1");
        (!is_equal(ours, theirs) && !is_unset).then(|| format!("{key} is '{ours}', in Kafka '{theirs}'"))
    })
}

#[test]
fn a_file_that_kafka_starts_with_has_the_same_values_unless_a_protection_would_be_lost() {
    let own = |key: &&Key| !key.name.starts_with("quorate.") && key.name != "consensus";
    let keys = configs::broker_keys().filter(own);
    let values = keys.flat_map(|key| {
        samples(key).into_iter().map(move |value| (COMBINED, format!("{}={value}", key.name)))
    });
    let lines = LINES
        .lines()
        .flat_map(|lines| [COMBINED, BROKER, CONTROLLER].map(|role| (role, lines.replace(';', "\n"))));
    let texts: Vec<String> =
        values.chain(lines).map(|(role, lines)| format!("{COMMON}{role}{lines}")).collect();
    let files: Vec<Vec<u8>> = texts.iter().map(|text| text.clone().into_bytes()).collect();
    let started: Vec<(&String, Values)> = texts
        .iter()
        .zip(read_by_kafka("configure", &files))
        .filter_map(|(text, read)| Some((text, read?)))
        .collect();
    assert!(started.len() > 300, "Kafka starts with {} of {} files", started.len(), files.len());
    let differences = started.iter().filter_map(|(text, theirs)| {
        let lines: Vec<&str> = text.lines().skip(5).map(str::trim).collect();
        Some(format!("{} {lines:?}: {}", theirs["process.roles"], difference(text, theirs)?))
    });
    let differences: Vec<String> = differences.collect();
    assert!(
        differences.is_empty(),
        "{} of {}:\n{}",
        differences.len(),
        started.len(),
        differences.join("\n")
    );
}
