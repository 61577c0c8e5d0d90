//! The configs of tiered storage: its switch, and the store.

use quorate_core::{
    ids::NodeId,
    metadata::{
        Image,
        configs::keys::{QUORATE_TIERED_URL, REMOTE_LOG_STORAGE_SYSTEM_ENABLE},
        image::{Configs, ProcessRoles},
        tiered::broker_conflict,
    },
};
use quorate_store::StoreConfig;

use super::{
    origin::ConfigError,
    settings::{Setting, Settings},
};

const URL: &str = QUORATE_TIERED_URL.key.name;
const SWITCH: &str = REMOTE_LOG_STORAGE_SYSTEM_ENABLE.key.name;

/// Sets Kafka's switch if there is a URL, because tools read it. Returns a contradiction between the two.
pub(super) fn complete_switch(settings: &mut Settings, roles: ProcessRoles) -> Option<ConfigError> {
    let url = settings.explicit(URL).filter(|url| !url.value.is_empty()).map(|url| url.origin.clone());
    let switch = settings.explicit(SWITCH).map(|switch| (switch.value == "true", switch.origin.clone()));
    match (url, switch) {
        (Some(origin), None) => settings.insert(SWITCH, Setting { value: "true".to_owned(), origin }),
        (Some(_), Some((false, origin))) => {
            let problem = format!(
                "{SWITCH}=false contradicts {URL}, which turns tiered storage on: remove one of them"
            );
            return Some(ConfigError { origin, problem });
        }
        (None, Some((true, origin))) => {
            let problem = format!(
                "{SWITCH}=true needs {URL}, such as s3://BUCKET/PREFIX, on every node. Quorate has its own client of S3: it \
                 loads no remote.log.storage.manager.class.name, ignores rsm.config.* and rlmm.config.*, and cannot read the \
                 objects of Kafka's plugins, so choose an unused prefix"
            );
            let error = ConfigError { origin, problem };
            // Earlier releases ignored the switch on a controller.
            if roles.broker {
                return Some(error);
            }
            settings.notes.push(error.to_string());
        }
        _ => {}
    }
    None
}

/// Returns `None` without a URL, or after an error.
pub(super) fn store(
    settings: &Settings,
    file: &Configs,
    errors: &mut Vec<ConfigError>,
) -> Option<StoreConfig> {
    if let Some(problem) = broker_conflict(&Image::default(), NodeId(0), file) {
        errors.push(ConfigError::general(format!("the defaults of topics contradict each other: {problem}")));
    }
    let properties = settings.all_set().map(|(key, setting)| (key, setting.value.as_str())).collect();
    let store = StoreConfig::read(&properties, &settings.store_variables);
    store.map_err(|invalid| errors.push(settings.error(invalid.key, invalid.problem))).ok()?
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::config::{
        ServerConfig, check,
        settings::{Settings, Sources},
    };

    const S3: &str = "quorate.tiered.url=s3://b/p;quorate.tiered.s3.endpoint=http://127.0.0.1:1";

    fn load(lines: &str, variables: &[(&str, &str)]) -> Result<(Settings, ServerConfig), String> {
        let text = format!("node.id=1\n{}", lines.replace(';', "\n"));
        let environment =
            variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let sources = Sources { file: Some((Path::new("f"), &text)), environment, overrides: &[] };
        let settings = Settings::gather(&sources).map_err(|errors| errors.to_string())?;
        let config = ServerConfig::from_settings(&settings).map_err(|errors| errors.to_string())?;
        Ok((settings, config))
    }

    #[test]
    fn the_url_alone_turns_tiered_storage_on() {
        let (_, config) = load("", &[("QUORATE_TIERED_URL", "file:///bucket")]).unwrap();
        assert_eq!(crate::node::object_store(&config).unwrap().unwrap().location(), "file:///bucket");
        assert_eq!(config.file["remote.log.storage.system.enable"], "true");
        assert_eq!(load("", &[]).unwrap().1.store, None);
    }

    #[test]
    fn each_mistake_has_its_remedy() {
        let with_s3 = |lines: &str| format!("{S3};{lines}");
        for (lines, expected) in [
            ("remote.log.storage.system.enable=true".to_owned(), "ignores rsm.config.*"),
            (with_s3("remote.log.storage.system.enable=false"), "remove one of them"),
            ("quorate.tiered.url=file://bucket".to_owned(), "three slashes"),
            ("quorate.tiered.url=s3://id:hunter2@b/p".to_owned(), "expected s3://BUCKET/PREFIX"),
            ("quorate.tiered.url=s3://b/../p".to_owned(), "expected s3://BUCKET/PREFIX"),
            (S3.to_owned(), "needs quorate.tiered.credentials"),
            (with_s3("quorate.tiered.s3.endpoint=http://id:hunter2@h"), "without a user name"),
            (with_s3("quorate.tiered.s3.path.style=false"), "an IP address"),
            (with_s3("quorate.tiered.credentials=static"), "needs quorate.tiered.s3.access.key.id"),
            (
                with_s3("quorate.tiered.credentials=environment;quorate.tiered.s3.access.key.id=a"),
                "belongs to",
            ),
            (with_s3("quorate.tiered.s3.secret.access.keyhunter2"), "unknown key"),
            (
                "quorate.tiered.url=file:///b;log.retention.ms=1;log.local.retention.ms=2".to_owned(),
                "contradict",
            ),
        ] {
            let error = load(&lines, &[]).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{lines}: {error}");
        }
    }

    #[test]
    fn secrets_are_neither_printed_nor_described() {
        let variables =
            [("QUORATE_TIERED_S3_SECRET_ACCESS_KEY", "hunter2"), ("AWS_SECRET_ACCESS_KEY", "hunter2")];
        let lines = format!("{S3};quorate.tiered.credentials=static;quorate.tiered.s3.access.key.id=a");
        let (settings, config) = load(&lines, &variables).unwrap();
        let shown =
            format!("{} {settings:?} {config:?} {:?}", check::report(&settings), config.broker_config().file);
        assert!(shown.contains("secret.access.key=[hidden]") && !shown.contains("hunter2"), "{shown}");
    }

    #[test]
    fn credentials_in_the_environment_are_needed_only_to_open_the_store() {
        let lines = format!("{S3};quorate.tiered.credentials=environment");
        let open = |variables| crate::node::object_store(&load(&lines, variables).unwrap().1).map(drop);
        assert!(
            open(&[("AWS_ACCESS_KEY_ID", "a")]).unwrap_err().contains("AWS_SECRET_ACCESS_KEY is not set")
        );
        assert_eq!(open(&[("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "s")]), Ok(()));
    }
}
