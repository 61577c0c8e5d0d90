//! Merges the sources of the configuration: the command line overrides the environment, and that the file.

use std::{collections::BTreeMap, fmt, path::Path};

use quorate_core::metadata::configs;

use super::{
    endpoints::items,
    ignored_keys, keys,
    origin::{Assignment, ConfigError, ConfigErrors, Origin},
    properties::{self, Property},
    providers::Providers,
    variables,
};

pub(super) const HEARTBEAT_INTERVAL: &str = "broker.heartbeat.interval.ms";
const SESSION_TIMEOUT: &str = "broker.session.timeout.ms";

const ONLY_AUTOMATIC: &str = "applies only to topics that this broker creates automatically";

/// The keys of which the active controller's value applies, each with its effect on a node that is no controller.
pub(crate) const CONTROLLER_KEYS: [(&str, &str); 3] = [
    ("default.replication.factor", ONLY_AUTOMATIC),
    ("num.partitions", ONLY_AUTOMATIC),
    ("delete.topic.enable", "has no effect without the controller role"),
];

/// One effective value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    /// Without blanks at both ends.
    pub(crate) value: String,
    pub(crate) origin: Origin,
}

/// The sources of the configuration.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sources<'a> {
    /// The file's name as given, and its text.
    pub(crate) file: Option<(&'a Path, &'a str)>,
    /// The environment of the process. Variables without one of [`variables::PREFIXES`] are ignored.
    pub(crate) environment: Vec<(String, String)>,
    /// `key=value` from the command line.
    pub(crate) overrides: &'a [String],
}

/// The explicitly configured values by key.
#[derive(Clone, Debug, Default)]
pub(crate) struct Settings {
    set: BTreeMap<String, Setting>,
    /// Warnings to log once at startup, such as keys without effect and unknown variables.
    pub(crate) notes: Vec<String>,
}

impl Settings {
    /// Merges the sources, resolves placeholders and validates every key and value.
    ///
    /// # Errors
    /// All unknown keys, malformed values and unresolvable placeholders, not only the first.
    pub(crate) fn gather(sources: &Sources<'_>) -> Result<Self, ConfigErrors> {
        let mut gathered = Self::default();
        let mut errors = Vec::new();
        let mut assignments = gathered.read_file(sources, &mut errors);
        assignments.extend(variables::read(&sources.environment, &mut gathered.notes));
        assignments.extend(read_overrides(sources, &mut errors));
        let providers = Providers::declared(&assignments, &sources.environment, &mut errors);
        for Assignment { key, value, origin } in assignments {
            let outcome = providers.resolve(&value).map_err(|problem| format!("{key}: {problem}"));
            let outcome = outcome.and_then(|value| gathered.set(&key, &value, &origin));
            errors.extend(outcome.err().map(|problem| ConfigError { origin, problem }));
        }
        gathered.set_default_listeners();
        gathered.set_default_session_timeout();
        gathered.note_controller_keys();
        gathered.note_missing_replication_factor();
        gathered.note_other_backends();
        gathered.note_overridden_broker_id();
        errors.sort_by(|one, other| one.origin.cmp(&other.origin));
        if errors.is_empty() { Ok(gathered) } else { Err(ConfigErrors(errors)) }
    }

    fn read_file(&mut self, sources: &Sources<'_>, errors: &mut Vec<ConfigError>) -> Vec<Assignment> {
        let Some((path, text)) = sources.file else { return Vec::new() };
        let origin = |line| Origin::File(path.display().to_string(), line);
        let properties = properties::read(text).unwrap_or_else(|error| {
            errors.push(ConfigError { origin: origin(error.line), problem: error.to_string() });
            Vec::new()
        });
        let mut lines = BTreeMap::new();
        for property in &properties {
            if let Some(earlier) = lines.insert(&property.key, property.line) {
                let (key, here, there) = (&property.key, origin(property.line), origin(earlier));
                self.notes.push(format!("{here}: {key} overrides the value at {there}"));
            }
        }
        let assignment = |Property { key, value, line }| Assignment { key, value, origin: origin(line) };
        properties.into_iter().map(assignment).collect()
    }

    fn is_controller(&self) -> bool {
        self.get("process.roles").is_some_and(|roles| items(&roles.value).any(|role| role == "controller"))
    }

    /// Warns about a controller that expects several replicas and creates one, such as a former broker.
    fn note_missing_replication_factor(&mut self) {
        if self.is_controller()
            && !self.set.contains_key("default.replication.factor")
            && let Some(Setting { value, origin }) = self.set.get("min.insync.replicas")
            && value.parse::<u32>().is_ok_and(|replicas| replicas > 1)
        {
            self.notes.push(format!(
                "{origin}: min.insync.replicas is {value}, but new topics get one replica while this node is the active \
                 controller: set default.replication.factor, to one value on all controllers"
            ));
        }
    }

    /// Warns about the keys that the active controller applies, on a node that is only a broker.
    fn note_controller_keys(&mut self) {
        if self.is_controller() {
            return;
        }
        for (key, effect) in CONTROLLER_KEYS {
            let default = keys::find(key).and_then(|key| key.default);
            if let Some(Setting { origin, .. }) = self.set.get(key).filter(|set| Some(&*set.value) != default)
            {
                self.notes
                    .push(format!("{origin}: {key} {effect}: set it on the controllers, and remove it here"));
            }
        }
    }

    /// Warns about the keys of etcd or a plugin beside another backend. A cluster cannot change its backend later.
    fn note_other_backends(&mut self) {
        let selected = self.get("consensus").map(|setting| setting.value).unwrap_or_default();
        for backend in ["etcd", "plugin"].into_iter().filter(|backend| !selected.starts_with(backend)) {
            let prefix = format!("consensus.{backend}.");
            for (key, Setting { origin, .. }) in self.set.iter().filter(|(key, _)| key.starts_with(&prefix)) {
                self.notes.push(format!("{origin}: {key} has no effect with consensus={selected}"));
            }
        }
    }

    fn note_overridden_broker_id(&mut self) {
        if let (Some(node), Some(broker)) = (self.set.get("node.id"), self.set.get("broker.id"))
            && node.value != broker.value
        {
            self.notes.push(format!("{}: broker.id has no effect: node.id is {}", broker.origin, node.value));
        }
    }

    /// Adapts the default session timeout to a long heartbeat interval, such as Kafka's default.
    fn set_default_session_timeout(&mut self) {
        if self.heartbeat_conflict().is_some()
            && let Some(Setting { value, origin }) = self.explicit(HEARTBEAT_INTERVAL).cloned()
            && let Ok(interval) = value.parse::<i32>()
        {
            // The ratio of Kafka's defaults.
            let value = (interval.saturating_mul(9) / 2).to_string();
            self.set.entry(SESSION_TIMEOUT.to_owned()).or_insert(Setting { value, origin });
        }
    }

    /// Returns the problem if a broker would be fenced between two heartbeats.
    pub(super) fn heartbeat_conflict(&self) -> Option<String> {
        let number = |key| self.get(key)?.value.parse::<u64>().ok();
        let session = number(SESSION_TIMEOUT)?;
        (number(HEARTBEAT_INTERVAL)? > session / 2)
            .then(|| format!("must be at most half of {SESSION_TIMEOUT}, which is {session}"))
    }

    fn set_default_listeners(&mut self) {
        let Some(Setting { value, origin }) = self.explicit("advertised.listeners").cloned() else { return };
        if let Some(value) = variables::default_listeners(&value, &origin) {
            self.set.entry("listeners".to_owned()).or_insert(Setting { value, origin });
        }
    }

    fn set(&mut self, key: &str, value: &str, origin: &Origin) -> Result<(), String> {
        let Some(known) = keys::find(key) else {
            let reason = ignored_keys::reason(key).ok_or_else(|| keys::unknown(key))?;
            self.notes.push(format!("{origin}: {key} {reason}; ignored"));
            return Ok(());
        };
        let value = known.read(value).map_err(|error| error.to_string())?;
        if let Some(reason) = configs::ignored_reason(key) {
            self.notes.push(format!("{origin}: {key} has no effect: {reason}"));
        }
        self.set.insert(key.to_owned(), Setting { value, origin: origin.clone() });
        Ok(())
    }

    /// The configured value of `key`, else its default.
    pub(crate) fn get(&self, key: &str) -> Option<Setting> {
        self.explicit(key).cloned().or_else(|| {
            let value = keys::find(key)?.default?.to_owned();
            Some(Setting { value, origin: Origin::Default })
        })
    }

    /// The configured value of `key`, without the default.
    pub(crate) fn explicit(&self, key: &str) -> Option<&Setting> {
        self.set.get(key)
    }

    /// All configured values by key.
    pub(crate) fn all_set(&self) -> impl Iterator<Item = (&str, &Setting)> {
        self.set.iter().map(|(key, setting)| (key.as_str(), setting))
    }

    /// An error about the value of `key`, with its origin.
    pub(crate) fn error(&self, key: &str, problem: impl fmt::Display) -> ConfigError {
        let origin = self.get(key).map_or(Origin::Default, |setting| setting.origin);
        ConfigError { origin, problem: format!("{key}: {problem}") }
    }
}

fn read_overrides(sources: &Sources<'_>, errors: &mut Vec<ConfigError>) -> Vec<Assignment> {
    let mut assignments = Vec::new();
    for assignment in sources.overrides {
        match assignment.split_once('=') {
            Some((key, value)) => {
                let (key, value) = (key.trim().to_owned(), value.to_owned());
                assignments.push(Assignment { key, value, origin: Origin::Flag });
            }
            None => {
                let problem = format!("'{assignment}' is not key=value");
                errors.push(ConfigError { origin: Origin::Flag, problem });
            }
        }
    }
    assignments
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gather(
        text: &str,
        environment: &[(&str, &str)],
        overrides: &[&str],
    ) -> Result<Settings, ConfigErrors> {
        let environment = environment.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let overrides: Vec<String> = overrides.iter().map(|o| (*o).to_owned()).collect();
        let file = Some((Path::new("s.properties"), text));
        Settings::gather(&Sources { file, environment, overrides: &overrides })
    }

    #[test]
    fn flag_wins_over_environment_over_file_over_default() {
        let text = "broker.rack=file\nnode.id=1\nlog.dirs=/f";
        let environment = [("QUORATE_BROKER_RACK", "env"), ("QUORATE_NODE_ID", "2"), ("KAFKA_NODE_ID", "3")];
        let settings = gather(text, &environment, &["broker.rack=flag"]).unwrap();
        let value = |key| settings.get(key).map(|setting| (setting.value, setting.origin)).unwrap();
        assert_eq!(value("broker.rack"), ("flag".to_owned(), Origin::Flag));
        assert_eq!(value("node.id"), ("2".to_owned(), Origin::Environment("QUORATE_NODE_ID".to_owned())));
        assert_eq!(value("log.dirs"), ("/f".to_owned(), Origin::File("s.properties".to_owned(), 3)));
        assert_eq!(value("consensus"), ("raftrs".to_owned(), Origin::Default));
    }

    #[test]
    fn every_mistyped_key_is_an_error_with_its_line_and_a_suggestion() {
        let errors = gather("node.id=1\nlog.dir.s=/f\nLOG_DIRS=/f", &[], &["lsiteners=x"]).unwrap_err();
        assert_eq!(
            errors.to_string(),
            "s.properties:2: unknown key 'log.dir.s'; did you mean 'log.dirs'?\n\
             s.properties:3: unknown key 'LOG_DIRS'; did you mean 'log.dirs'?\n\
             command line: unknown key 'lsiteners'; did you mean 'listeners'?"
        );
    }

    #[test]
    fn a_key_that_another_one_makes_ineffective_is_a_warning() {
        let notes =
            |overrides| gather("broker.id=2\nconsensus.etcd.prefix=/a", &[], overrides).unwrap().notes;
        let expected = [
            "s.properties:2: consensus.etcd.prefix has no effect with consensus=raftrs",
            "s.properties:1: broker.id has no effect: node.id is 1",
        ];
        assert_eq!(notes(&["node.id=1"]), expected);
        assert_eq!(notes(&["consensus=etcd"]), [""; 0]);
    }

    #[test]
    fn an_unknown_key_is_a_warning_only_in_the_environment() {
        assert!(gather("frobnicate=1", &[], &[]).is_err());
        assert!(gather("", &[], &["frobnicate=1"]).is_err());
        let notes = gather("", &[("KAFKA_FROBNICATE", "1")], &[]).unwrap().notes;
        assert_eq!(notes, ["environment KAFKA_FROBNICATE: unknown key 'frobnicate'; ignored"]);
    }

    #[test]
    fn a_missing_protection_is_an_error_also_in_the_environment() {
        let error = gather("", &[("KAFKA_AUTHORIZER_CLASS_NAME", "A")], &[]).unwrap_err().to_string();
        assert!(error.contains("authorizer.class.name=A is not supported"), "{error}");
    }

    #[test]
    fn the_advertised_listeners_of_the_image_are_the_default_of_the_listeners() {
        let environment = [("KAFKA_ADVERTISED_LISTENERS", "A://h:1,B://[::1]:2")];
        let listeners = |file| gather(file, &environment, &[]).unwrap().get("listeners").unwrap().value;
        assert_eq!(listeners(""), "A://0.0.0.0:1,B://0.0.0.0:2");
        assert_eq!(listeners("listeners=A://h:3"), "A://h:3");
    }

    #[test]
    fn a_controller_that_creates_one_replica_despite_its_min_isr_is_a_warning() {
        let notes = |more| gather(&format!("min.insync.replicas=2\n{more}"), &[], &[]).unwrap().notes;
        assert!(matches!(&notes("")[..], [note] if note.contains("new topics get one replica")));
        assert!(notes("default.replication.factor=3").is_empty());
        assert!(notes("process.roles=broker").is_empty());
    }

    #[test]
    fn a_key_of_the_controller_is_a_warning_on_a_broker() {
        let notes =
            |roles| gather(&format!("process.roles={roles}\nnum.partitions=6"), &[], &[]).unwrap().notes;
        assert!(notes("broker,controller").is_empty());
        assert!(matches!(&notes("broker")[..], [note] if note.contains("num.partitions applies only to")));
    }

    /// Container images write such keys, one for each environment variable.
    #[test]
    fn keys_of_clients_plug_ins_and_former_brokers_are_ignored_with_a_warning() {
        for (key, note) in [
            ("max.partition.fetch.bytes", "is a client config"),
            ("max.request.size", "is a client config"),
            ("confluent.support.metrics.enable", "is a config of a Java plug-in"),
            ("zookeeper.connect", "was removed from Kafka's broker configs"),
            ("inter.broker.protocol.version", "was removed from Kafka's broker configs"),
        ] {
            let settings = gather(&format!("{key}=x"), &[], &[]).unwrap();
            assert!(settings.notes.len() == 1 && settings.notes[0].contains(note), "{:?}", settings.notes);
            assert!(settings.explicit(key).is_none());
        }
    }

    const PROVIDERS: &str = "config.providers=env,file,dir\n\
        config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
        config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n\
        config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n";

    #[test]
    fn placeholders_are_replaced_by_variables_keys_of_files_and_files() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().display();
        std::fs::write(dir.path().join("node.properties"), "zone=south\nport:1=x").unwrap();
        std::fs::write(dir.path().join("zone"), "east\n").unwrap();
        for (value, expected) in [
            ("${env:ZONE}-${env:ZONE}", "north-north".to_owned()),
            ("${env:NESTED}", "${env:ZONE}".to_owned()),
            (&format!("a${{file:{path}/node.properties:zone}}b"), "asouthb".to_owned()),
            (&format!("${{dir:{path}:zone}}"), "east".to_owned()),
            ("$1 ${x} ${", "$1 ${x} ${".to_owned()),
        ] {
            let environment = [("ZONE", "north"), ("NESTED", "${env:ZONE}")];
            let settings = gather(&format!("broker.rack={value}\n{PROVIDERS}"), &environment, &[]).unwrap();
            assert_eq!(settings.get("broker.rack").unwrap().value, expected);
        }
    }

    #[test]
    fn an_unresolvable_placeholder_is_an_error_with_key_and_placeholder() {
        let dir = tempfile::tempdir().unwrap();
        let limits = format!(
            "config.providers.env.param.allowlist.pattern=Z.*\nconfig.providers.dir.param.allowed.paths={}\n",
            dir.path().display()
        );
        for (value, problem) in [
            ("${env:ZONES}", "${env:ZONES}: the environment has no variable ZONES"),
            ("${env:XZ}", "${env:XZ}: allowlist.pattern does not allow the variable XZ"),
            ("${vault:a:b}", "${vault:a:b}: unknown config provider 'vault': declare it in config.providers"),
            ("${file:/no/such:a}", "${file:/no/such:a}: /no/such: No such file"),
            ("${file:/etc/passwd:a}", "${file:/etc/passwd:a}: /etc/passwd has no key 'a'"),
            ("${dir:/etc:passwd}", "${dir:/etc:passwd}: allowed.paths does not allow /etc/passwd"),
            ("${dir:/etc:../etc/passwd}", "expected ${name:directory:file}"),
        ] {
            let text = format!("broker.rack={value}\n{PROVIDERS}{limits}");
            let error = gather(&text, &[("XZ", "1")], &[]).unwrap_err().to_string();
            assert!(error.starts_with("s.properties:1: broker.rack: ") && error.contains(problem), "{error}");
        }
        let class = "config.providers=v\nconfig.providers.v.class=com.example.Vault";
        let error = gather(class, &[], &[]).unwrap_err().to_string();
        assert!(
            error.starts_with(
                "s.properties:2: config.providers.v.class: unsupported config provider 'com.example.Vault'"
            ),
            "{error}"
        );
    }

    #[test]
    fn a_kafka_key_without_effect_is_accepted_with_a_warning() {
        let settings = gather("num.io.threads=8\nzookeeper.connect=h:1", &[], &[]).unwrap();
        assert_eq!(settings.notes.len(), 2);
        assert!(
            settings.notes[0].starts_with("s.properties:1: num.io.threads has no effect: "),
            "{:?}",
            settings.notes
        );
        assert!(settings.explicit("num.io.threads").is_some(), "DescribeConfigs answers it");
    }

    #[test]
    fn log_preallocate_is_accepted_with_a_warning() {
        let settings = gather("log.preallocate=true", &[], &[]).unwrap();
        assert!(
            settings.notes[0].contains("log.preallocate has no effect: segments are not preallocated"),
            "{:?}",
            settings.notes
        );
        assert!(settings.explicit("log.preallocate").is_some(), "DescribeConfigs answers it");
    }

    #[test]
    fn environment_variables_need_the_prefix_only_once() {
        let environment =
            [("QUORATE_HTTP_LISTENER", "none"), ("QUORATE_PORT_9092_TCP", "tcp://10.0.0.1:9092")];
        let settings = gather("", &environment, &[]).unwrap();
        assert_eq!(settings.get("quorate.http.listener").unwrap().value, "none");
        assert!(settings.notes.is_empty(), "{:?}", settings.notes);
        let settings = gather("", &[("QUORATE_LOG_DIR_S", "x")], &[]).unwrap();
        assert!(settings.notes[0].contains("did you mean 'log.dirs'"), "{:?}", settings.notes);
    }

    #[test]
    fn keys_of_the_backend_are_kept_for_it() {
        let settings = gather("consensus=etcd\nconsensus.etcd.endpoints=http://e:2379", &[], &[]).unwrap();
        assert_eq!(settings.explicit("consensus.etcd.endpoints").unwrap().value, "http://e:2379");
    }

    #[test]
    fn the_error_of_an_invalid_value_names_the_valid_range() {
        let errors =
            gather("node.id=-1\nquorate.log.format=xml\nquorate.shards=many", &[], &["node.id"]).unwrap_err();
        assert_eq!(
            errors.to_string(),
            "s.properties:1: invalid value '-1' for config 'node.id': expected an integer from 0 to 2147483647\n\
             s.properties:2: invalid value 'xml' for config 'quorate.log.format': expected one of text, json\n\
             s.properties:3: invalid value 'many' for config 'quorate.shards': expected an integer from 1 to 1024\n\
             command line: 'node.id' is not key=value"
        );
    }

    #[test]
    fn the_last_of_two_equal_keys_wins_with_a_warning() {
        let settings = gather("node.id=1\nnode.id=2", &[], &[]).unwrap();
        assert_eq!(settings.get("node.id").unwrap().value, "2");
        assert!(settings.notes[0].contains("s.properties:1"), "{:?}", settings.notes);
    }
}
