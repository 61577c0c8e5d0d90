//! The arguments that select a client file: its path, or a profile.

use std::{ffi::OsString, path::PathBuf};

use clap::Args;
use quorate_metadata::configs::items;
use quorate_security::Properties;

use crate::{
    Error,
    config::{
        REGISTRY_URL, VARIABLE,
        profiles::{PROFILE_VARIABLE, Profiles, Selection, implicit_profile, parse_name, variable},
        read_properties,
    },
    terminal::shell::quoted,
};

#[derive(Args, Clone, Debug)]
pub(crate) struct ConfigArgs {
    /// A client file with the settings for TLS and SASL, as Kafka's tools or librdkafka read it
    #[arg(long, value_name = "FILE", env = VARIABLE)]
    command_config: Option<OsString>,
    /// A profile, instead of a client file [default without an address: QUORATE_PROFILE, or that of 'quorate profile use']
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    profile: Option<String>,
}

/// The client file of a command.
pub(super) struct ClientSource {
    pub(super) path: PathBuf,
    pub(super) profile: Option<(String, Selection)>,
}

impl ConfigArgs {
    /// Returns the settings of the client file for a schema registry. `url` is the one on the command line.
    pub(crate) fn registry_properties(&self, url: Option<&str>) -> Result<Properties, Error> {
        self.source(false)?
            .map_or_else(|| Ok(Properties::default()), |source| source.registry_properties(url))
    }

    /// Finds the client file. If the command `has_address`, only a flag selects a profile: the login of one cluster must not
    /// reach another by default.
    pub(super) fn source(&self, has_address: bool) -> Result<Option<ClientSource>, Error> {
        let path = self.command_config.as_ref();
        let is_flag = path.is_some() && path != std::env::var_os(VARIABLE).as_ref();
        let file = path
            .filter(|path| !path.is_empty())
            .map(|path| ClientSource { path: path.into(), profile: None });
        let profile = match &self.profile {
            Some(_) if is_flag => return Err("use either --profile or --command-config".into()),
            Some(name) => Some((name.clone(), Selection::Flag)),
            None if is_flag || has_address => None,
            None if file.is_none() => implicit_profile()?,
            None if variable(PROFILE_VARIABLE).is_some_and(|name| !name.is_empty()) => {
                return Err(format!(
                    "{PROFILE_VARIABLE} and {VARIABLE} are both set: unset one, or add --profile"
                )
                .into());
            }
            None => None,
        };
        let Some((name, selection)) = profile else { return Ok(file) };
        let path = Profiles::of_user()?.find(&name).map_err(|problem| match selection {
            Selection::Flag => problem,
            Selection::Variable => format!("{PROFILE_VARIABLE}: {problem}"),
            Selection::Default => {
                format!("the default profile: {problem}; 'quorate profile use' chooses another")
            }
        })?;
        Ok(Some(ClientSource { path, profile: Some((name, selection)) }))
    }
}

impl ClientSource {
    /// A profile that no flag has named keeps its login from another registry than its own.
    pub(super) fn registry_properties(&self, url: Option<&str>) -> Result<Properties, Error> {
        let properties = read_properties(&self.path)?;
        let own = items(properties.get(REGISTRY_URL).unwrap_or_default());
        let is_own =
            |url: &&str| own.iter().any(|own| own.trim_end_matches('/') == url.trim_end_matches('/'));
        let is_implicit = self.profile.as_ref().is_some_and(|(_, selection)| *selection != Selection::Flag);
        let is_foreign = is_implicit && !items(url.unwrap_or_default()).iter().all(is_own);
        Ok(if is_foreign { Properties::default() } else { properties })
    }

    /// The flag that selects the same file in any shell, after a space.
    pub(super) fn flag(&self) -> String {
        match &self.profile {
            Some((name, _)) => format!(" --profile {name}"),
            None => format!(" --command-config {}", quoted(self.path.display())),
        }
    }
}
