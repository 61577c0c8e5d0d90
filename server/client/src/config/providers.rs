//! Config providers (KIP-297, KIP-421, KIP-891): replace `${name:path:key}` in a value by an environment variable, a key
//! of a properties file or the content of a file. Only local configuration is resolved: values set through the
//! protocol are not, because clients could read the node's files that way.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use quorate_metadata::configs::{items, keys};
use quorate_security::properties_file;
use regex::Regex;

const PROVIDERS: &str = keys::CONFIG_PROVIDERS.key.name;
const CLASSES: &str = "org.apache.kafka.common.config.provider.";

/// The environment of the process, without variables that are not UTF-8. Nothing else reads the environment.
pub fn environment() -> Vec<(String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// The declared providers.
#[derive(Default)]
pub struct Providers<'a> {
    /// An invalid provider is an error only if a value needs it.
    named: BTreeMap<String, Result<Provider, String>>,
    environment: BTreeMap<&'a str, &'a str>,
}

#[derive(Debug)]
enum Provider {
    /// `allowlist.pattern`; without it, every variable may be read.
    Environment(Option<Regex>),
    /// `allowed.paths` of `FileConfigProvider`; empty: every file.
    File(Vec<PathBuf>),
    /// `allowed.paths` of `DirectoryConfigProvider`; empty: every directory.
    Directory(Vec<PathBuf>),
}

impl<'a> Providers<'a> {
    /// Reads `config.providers` and the keys of each provider. The last of equal keys wins.
    pub fn declared<'c>(
        configs: impl Iterator<Item = (&'c str, &'c str)>,
        environment: &'a [(String, String)],
    ) -> Self {
        let configs: Vec<_> = configs.collect();
        let find = |key: &str| configs.iter().rev().find(|(name, _)| *name == key).map(|(_, value)| *value);
        let mut named = BTreeMap::new();
        let Some(declared) = find(PROVIDERS) else { return Self::default() };
        for name in items(declared) {
            let parameter = |key: &str| find(&format!("{PROVIDERS}.{name}.param.{key}"));
            let class = find(&format!("{PROVIDERS}.{name}.class"));
            named.insert(name.to_owned(), Provider::new(class.map_or("", str::trim), parameter));
        }
        let environment = environment.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        Self { named, environment }
    }

    /// Replaces every `${name:path:key}` and `${name:key}` in `value`. Inserted text is not resolved again.
    ///
    /// # Errors
    /// Names the first placeholder that cannot be resolved. In a secret it must have a declared provider to be named.
    pub fn resolve(&self, value: &str, is_secret: bool) -> Result<String, String> {
        let mut resolved = String::with_capacity(value.len());
        let mut rest = value;
        while let Some((before, after)) = rest.split_once("${") {
            resolved.push_str(before);
            let placeholder =
                after.split_once('}').and_then(|(inner, rest)| Some((inner.split_once(':')?, rest)));
            let Some(((name, variable), behind)) = placeholder else {
                // Not a placeholder.
                resolved.push_str("${");
                rest = after;
                continue;
            };
            let found = match self.named.get(name) {
                Some(Ok(provider)) => provider.get(variable, &self.environment),
                Some(Err(problem)) => Err(format!("{PROVIDERS}.{name}.{problem}")),
                None if is_secret => {
                    return Err(format!(
                        "a placeholder has an unknown config provider: declare it in {PROVIDERS}"
                    ));
                }
                None => Err(format!("unknown config provider '{name}': declare it in {PROVIDERS}")),
            };
            resolved.push_str(&found.map_err(|problem| format!("${{{name}:{variable}}}: {problem}"))?);
            rest = behind;
        }
        resolved.push_str(rest);
        Ok(resolved)
    }
}

impl Provider {
    fn new<'a>(class: &str, parameter: impl Fn(&str) -> Option<&'a str>) -> Result<Self, String> {
        let allowed =
            || items(parameter("allowed.paths").unwrap_or_default()).into_iter().map(PathBuf::from).collect();
        match class.strip_prefix(CLASSES) {
            Some("EnvVarConfigProvider") => {
                let pattern = parameter("allowlist.pattern").filter(|pattern| !pattern.is_empty());
                // The whole name must match, as in Java.
                let pattern = pattern.map(|pattern| Regex::new(&format!("^(?:{pattern})$"))).transpose();
                pattern.map(Self::Environment).map_err(|error| format!("param.allowlist.pattern: {error}"))
            }
            Some("FileConfigProvider") => Ok(Self::File(allowed())),
            Some("DirectoryConfigProvider") => Ok(Self::Directory(allowed())),
            _ => Err(format!(
                "class: unsupported config provider '{class}': use EnvVarConfigProvider, FileConfigProvider or \
                 DirectoryConfigProvider of {CLASSES}*"
            )),
        }
    }

    fn get(&self, variable: &str, environment: &BTreeMap<&str, &str>) -> Result<String, String> {
        let (path, key) = variable.split_once(':').unwrap_or(("", variable));
        match self {
            Self::Environment(pattern) => {
                if pattern.as_ref().is_some_and(|pattern| !pattern.is_match(key)) {
                    return Err(format!("allowlist.pattern does not allow the variable {key}"));
                }
                let value = environment.get(key).map(|value| (*value).to_owned());
                value.ok_or_else(|| format!("the environment has no variable {key}"))
            }
            Self::File(allowed) => {
                let text = read(Path::new(path), allowed)?;
                let properties = properties_file::read(&text).map_err(|error| format!("{path}: {error}"))?;
                let found = properties.into_iter().rev().find(|property| property.key == key);
                found.map(|property| property.value).ok_or_else(|| format!("{path} has no key '{key}'"))
            }
            Self::Directory(_) if path.is_empty() || key.contains('/') || key == ".." => {
                Err("expected ${name:directory:file}".to_owned())
            }
            Self::Directory(allowed) => {
                let text = read(&Path::new(path).join(key), allowed)?;
                Ok(text.trim_end_matches(['\r', '\n']).to_owned())
            }
        }
    }
}

/// Reads a file below one of `allowed`; any file if `allowed` is empty. Symbolic links are resolved before the check.
fn read(path: &Path, allowed: &[PathBuf]) -> Result<String, String> {
    let system = |error| format!("{}: {error}", path.display());
    let real = fs::canonicalize(path).map_err(system)?;
    let is_below = |dir: &PathBuf| fs::canonicalize(dir).is_ok_and(|dir| real.starts_with(dir));
    if !allowed.is_empty() && !allowed.iter().any(is_below) {
        return Err(format!("allowed.paths does not allow {}", real.display()));
    }
    fs::read(&real).map(|bytes| properties_file::decode(&bytes)).map_err(system)
}
