//! Merges the sources of the configuration: the command line overrides the environment, and that the file.

use std::{collections::BTreeMap, fmt, path::Path};

use quorate_client::config::Providers;
use quorate_core::{
    metadata::{
        configs::{
            self, Key,
            keys::{
                ADVERTISED_LISTENERS, BROKER_HEARTBEAT_INTERVAL_MS, BROKER_ID, BROKER_SESSION_TIMEOUT_MS,
                CONSENSUS, DEFAULT_REPLICATION_FACTOR, LISTENERS, MIN_INSYNC_REPLICAS, NODE_ID,
                PROCESS_ROLES, QUORATE_DURABILITY,
            },
        },
        image::{DurabilityLevel, ProcessRoles},
    },
    security::Secret,
};

use super::{
    consensus_keys,
    container::{self, Definition, Remedy},
    endpoints::items,
    former_keys, ignored_keys,
    jaas_file::JaasFile,
    keys,
    origin::{Assignment, ConfigError, ConfigErrors, Origin},
    properties::{self, Property},
    secret_files, secrets, security_keys, tiered,
    values::{self, Accepted},
    variables,
};

const HEARTBEAT_INTERVAL: &str = BROKER_HEARTBEAT_INTERVAL_MS.key.name;
const SESSION_TIMEOUT: &str = BROKER_SESSION_TIMEOUT_MS.key.name;

/// Stands for the directory of the file in its values.
const CONFIG_DIR: &str = "${quorate.config.dir}";
/// Does not quote the escape, which may be a part of a password.
const INVALID_ESCAPE: &str = r"invalid escape: \u takes four hexadecimal digits";

/// One effective value.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Setting {
    /// Without blanks at both ends.
    pub(crate) value: String,
    pub(crate) origin: Origin,
}

/// The value may be a secret.
impl fmt::Debug for Setting {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Setting").field("origin", &self.origin).finish_non_exhaustive()
    }
}

/// The sources of the configuration.
#[derive(Clone, Default)]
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
    /// The ignored configs that may request a protection. They are among the notes, and errors if the node turns out to be secured.
    pub(super) unhonoured: Vec<ConfigError>,
    pub(super) jaas_file: Option<JaasFile>,
    /// The default controller listener of a secured single node.
    pub(super) closed_listener: Option<String>,
    /// The SCRAM users that variables define, in the syntax of `quorate.first.users.file`.
    pub(super) first_users: Option<Secret>,
    /// The variables that the credentials of the object store may come from.
    pub(super) store_variables: BTreeMap<String, Secret>,
}

/// The valid settings of a configuration that may be refused.
pub(super) struct Gathered {
    pub(super) settings: Settings,
    pub(super) errors: Vec<ConfigError>,
    /// False if an error would cause further ones in the checks that follow.
    pub(super) is_checkable: bool,
    pub(super) remedy: Option<Remedy>,
}

impl Settings {
    /// Merges the sources, resolves placeholders and validates the value that applies for each key.
    ///
    /// # Errors
    /// All rejected keys, malformed values and unresolvable placeholders, not only the first.
    pub(crate) fn gather(sources: &Sources<'_>) -> Result<Self, ConfigErrors> {
        Self::gather_below(sources, Path::new("/"))
    }

    /// As [`Settings::gather`], with the volumes and files of a container below `root`.
    pub(super) fn gather_below(sources: &Sources<'_>, root: &Path) -> Result<Self, ConfigErrors> {
        let Gathered { settings, errors, .. } = Self::gather_valid(sources, root);
        if errors.is_empty() { Ok(settings) } else { Err(ConfigErrors(errors)) }
    }

    pub(super) fn gather_valid(sources: &Sources<'_>, root: &Path) -> Gathered {
        let mut gathered = Self::of_environment(&sources.environment);
        let mut errors = Vec::new();
        let mut assignments = gathered.read_file(sources, &mut errors);
        for (variable, file) in &sources.environment {
            match secret_files::read(secret_files::DIRECTORY, variable, file).transpose() {
                Ok(assignment) => assignments.extend(assignment),
                Err(ConfigError { origin, problem }) => gathered.note_unhonoured(origin, problem),
            }
        }
        assignments.extend(variables::read(&sources.environment, &mut gathered.notes));
        assignments.extend(read_overrides(sources, &mut errors));
        let providers = Providers::declared(
            assignments.iter().map(|one| (one.key.as_str(), one.value.as_str())),
            &sources.environment,
        );
        let last: BTreeMap<&str, &Assignment> =
            assignments.iter().map(|one| (one.key.as_str(), one)).collect();
        let roles =
            last.get(PROCESS_ROLES.name).and_then(|roles| providers.resolve(&roles.value, false).ok());
        let has_role = |role| {
            roles.as_ref().is_none_or(|roles| items(roles).any(|item| item.eq_ignore_ascii_case(role)))
        };
        let roles = ProcessRoles { broker: has_role("broker"), controller: has_role("controller") };
        let mut is_checkable = errors.is_empty();
        for assignment in assignments.iter().filter(|one| last.get(one.key.as_str()) == Some(one)) {
            let outcome = match keys::find(&assignment.key) {
                Some(key) if security_keys::is_inert_if_open(key, &assignment.key) => {
                    if let Err(problem) = gathered.set(key, assignment, &providers, roles) {
                        gathered.note_unhonoured(assignment.origin.clone(), problem);
                    }
                    Ok(())
                }
                Some(key) => gathered.set(key, assignment, &providers, roles),
                None => gathered.ignore(assignment, |key| last.contains_key(key)),
            };
            is_checkable &= outcome.is_ok() || !is_basis_of_others(&assignment.key);
            errors.extend(
                outcome.err().map(|problem| ConfigError { origin: assignment.origin.clone(), problem }),
            );
        }
        let (environment, mut remedy) = (&sources.environment, None);
        let is_in_image = container::is_active(environment);
        if is_in_image && is_checkable {
            let mut definition = Definition::new(&mut gathered, environment, &assignments, root, &mut errors);
            remedy = container::complete(&mut definition);
            errors.extend(remedy.as_ref().map(|remedy| remedy.error.clone()));
        }
        errors.extend(tiered::complete_switch(&mut gathered, roles));
        gathered.set_default_listeners();
        if !is_in_image && is_checkable {
            let mut definition = Definition::new(&mut gathered, environment, &assignments, root, &mut errors);
            remedy = container::remedy_without_image(&mut definition);
        }
        gathered.set_default_session_timeout();
        gathered.limit_heartbeat_interval();
        gathered.note_flush_interval();
        gathered.note_controller_keys();
        gathered.note_missing_replication_factor();
        gathered.note_other_backends();
        gathered.note_overridden_broker_id();
        errors.sort_by(|one, other| one.origin.cmp(&other.origin));
        Gathered { settings: gathered, errors, is_checkable, remedy }
    }

    fn of_environment(environment: &[(String, String)]) -> Self {
        let of_store =
            environment.iter().filter(|(name, _)| name.starts_with(quorate_store::VARIABLE_PREFIX));
        let store_variables = of_store.map(|(name, value)| (name.clone(), Secret::new(value))).collect();
        Self { jaas_file: JaasFile::of(environment), store_variables, ..Self::default() }
    }

    fn read_file(&mut self, sources: &Sources<'_>, errors: &mut Vec<ConfigError>) -> Vec<Assignment> {
        let Some((path, text)) = sources.file else { return Vec::new() };
        let origin = |line| Origin::File(path.display().to_string(), line);
        let mut properties = properties::read(text).unwrap_or_else(|error| {
            errors.push(ConfigError { origin: origin(error.line), problem: INVALID_ESCAPE.to_owned() });
            Vec::new()
        });
        let is_known = |key: &str| {
            keys::find(key).is_some()
                || ignored_keys::reason(key).is_some()
                || keys::is_unsafe_to_ignore(key, |_| false)
        };
        for line in secrets::remove_fragments(&mut properties, is_known) {
            let problem =
                "this line seems to continue a secret: end the line before it with a backslash, and no blank";
            self.note_unhonoured(origin(line), problem.to_owned());
        }
        let dir = std::path::absolute(path).ok().and_then(|file| Some(file.parent()?.to_str()?.to_owned()));
        for Property { key, value, line } in
            properties.iter_mut().filter(|one| one.value.contains(CONFIG_DIR))
        {
            match dir.as_ref().filter(|dir| !dir.contains(',') && !dir.contains("${")) {
                Some(dir) => *value = value.replace(CONFIG_DIR, dir),
                None => {
                    let problem =
                        format!("{key}: {CONFIG_DIR} must be UTF-8 without ',' and '${{': move the file");
                    errors.push(ConfigError { origin: origin(*line), problem });
                }
            }
        }
        let mut lines = BTreeMap::new();
        for property in &properties {
            if let Some(earlier) = lines.insert(&property.key, property.line) {
                let (key, here, there) =
                    (secrets::shown_key(&property.key), origin(property.line), origin(earlier));
                self.notes.push(format!("{here}: {key} overrides the value at {there}"));
            }
        }
        let assignment = |Property { key, value, line }| Assignment { key, value, origin: origin(line) };
        properties.into_iter().map(assignment).collect()
    }

    fn is_controller(&self) -> bool {
        self.get(PROCESS_ROLES.name).is_some_and(|roles| items(&roles.value).any(|role| role == "controller"))
    }

    /// Warns about a controller that expects several replicas and creates one, such as a former broker.
    fn note_missing_replication_factor(&mut self) {
        if self.is_controller()
            && !self.set.contains_key(DEFAULT_REPLICATION_FACTOR.name)
            && let Some(Setting { value, origin }) = self.set.get(MIN_INSYNC_REPLICAS.name)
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
        for (key, effect) in configs::CONTROLLER_KEYS {
            let default = keys::find(key).and_then(|key| key.default);
            if let Some(Setting { origin, .. }) = self.set.get(key).filter(|set| Some(&*set.value) != default)
            {
                self.notes
                    .push(format!("{origin}: {key} {effect}: set it on the controllers, and remove it here"));
            }
        }
    }

    /// Warns about the keys of etcd or a plugin beside another backend. They may be meant for a switch.
    fn note_other_backends(&mut self) {
        let selected = self.get(CONSENSUS.name).map(|setting| setting.value).unwrap_or_default();
        let definition = self.set.get(&format!("{}{selected}", consensus_keys::NAMED));
        let kind = definition.map_or(&selected, |setting| &setting.value);
        for backend in ["etcd", "plugin"].into_iter().filter(|backend| !kind.starts_with(backend)) {
            let prefix = format!("consensus.{backend}.");
            for (key, Setting { origin, .. }) in self.set.iter().filter(|(key, _)| key.starts_with(&prefix)) {
                self.notes
                    .push(format!("{origin}: {key} has no effect with consensus={selected}, until a switch"));
            }
        }
    }

    fn note_overridden_broker_id(&mut self) {
        if let (Some(node), Some(broker)) = (self.set.get(NODE_ID.name), self.set.get(BROKER_ID.name))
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

    /// Returns the longest heartbeat interval, if a broker would be fenced between two heartbeats of the configured one.
    fn heartbeat_conflict(&self) -> Option<u64> {
        let number = |key| self.get(key)?.value.parse::<u64>().ok();
        let longest = number(SESSION_TIMEOUT)? / 2;
        (number(HEARTBEAT_INTERVAL)? > longest).then_some(longest)
    }

    fn limit_heartbeat_interval(&mut self) {
        if let (Some(longest), Some(Setting { origin, .. })) =
            (self.heartbeat_conflict(), self.get(SESSION_TIMEOUT))
        {
            self.notes.push(format!(
                "{origin}: {HEARTBEAT_INTERVAL} counts as {longest}, half of {SESSION_TIMEOUT}"
            ));
            self.set.insert(HEARTBEAT_INTERVAL.to_owned(), Setting { value: longest.to_string(), origin });
        }
    }

    /// Warns about a flush interval that the configured durability does not keep.
    fn note_flush_interval(&mut self) {
        let file = self.set.iter().map(|(key, setting)| (key.clone(), setting.value.clone())).collect();
        if let Some(problem) = configs::flush_conflict(&file, DurabilityLevel::Synced) {
            self.notes.push(self.error(QUORATE_DURABILITY.name, problem).to_string());
        }
    }

    pub(super) fn insert(&mut self, key: &str, setting: Setting) {
        self.set.insert(key.to_owned(), setting);
    }

    fn set_default_listeners(&mut self) {
        let Some(Setting { value, origin }) = self.explicit(ADVERTISED_LISTENERS.name).cloned() else {
            return;
        };
        if let Some(value) = variables::default_listeners(&value, &origin) {
            self.set.entry(LISTENERS.name.to_owned()).or_insert(Setting { value, origin });
        }
    }

    fn set(
        &mut self,
        known: &'static Key,
        assignment: &Assignment,
        providers: &Providers<'_>,
        roles: ProcessRoles,
    ) -> Result<(), String> {
        let Assignment { key, value, origin } = assignment;
        if let Some(other) = secrets::swallowed_key(value)
            .filter(|_| !known.is_sensitive() && !key.starts_with(keys::BACKEND_PREFIX))
        {
            return Err(format!(
                "{key}: the value contains the line of {other}: remove the backslash before that"
            ));
        }
        let value = match providers.resolve(value, known.is_sensitive()) {
            Ok(resolved) => resolved,
            Err(_) if values::may_be_unresolved(known, roles) => value.clone(),
            Err(problem) => return Err(format!("{key}: {problem}")),
        };
        let Accepted { value, warning } =
            values::read(known, &value, roles).map_err(|error| error.to_string())?;
        self.notes.extend(warning.map(|warning| format!("{origin}: {key} {warning}")));
        self.set.extend(value.map(|value| (key.clone(), Setting { value, origin: origin.clone() })));
        Ok(())
    }

    /// Warns about a key that is no config. Kafka ignores all of them, so a file may have any.
    fn ignore(&mut self, assignment: &Assignment, is_set: impl Fn(&str) -> bool) -> Result<(), String> {
        let Assignment { key, origin, .. } = assignment;
        let is_rejected = keys::is_unsafe_to_ignore(key, &is_set)
            || (*origin == Origin::Flag && !former_keys::was_accepted(key));
        let problem = match ignored_keys::reason(key) {
            None if is_rejected => return Err(keys::unknown(key)),
            _ if security_keys::resembles(key) && security_keys::misspells_restriction(key, &is_set) => {
                self.note_unhonoured(origin.clone(), keys::unknown(key));
                return Ok(());
            }
            _ if security_keys::resembles(key) => keys::unknown(key),
            Some(reason) => format!("{} {reason}", secrets::shown_key(key)),
            None => keys::unknown(key),
        };
        self.notes.push(format!("{origin}: {problem}; ignored"));
        Ok(())
    }

    fn note_unhonoured(&mut self, origin: Origin, problem: String) {
        self.notes.push(format!("{origin}: {problem}; ignored"));
        self.unhonoured.push(ConfigError { origin, problem });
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

/// Returns true if the defaults or the checks of other keys depend on this one.
fn is_basis_of_others(key: &str) -> bool {
    let words = ["consensus", "dir", "dirs", "id", "listener", "listeners", "quorum", "roles", "security"];
    key.split('.').any(|word| words.contains(&word))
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
                let problem = format!("'{}' is not key=value", secrets::shown_key(assignment));
                errors.push(ConfigError { origin: Origin::Flag, problem });
            }
        }
    }
    assignments
}

#[cfg(test)]
#[path = "settings_test.rs"]
mod tests;
