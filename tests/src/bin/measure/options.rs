//! The command line.

use std::{path::PathBuf, time::Duration};

use crate::comparison::workloads::ALIASES;

#[derive(Default)]
pub(crate) struct Options {
    pub(crate) steps: Vec<String>,
    /// `--smoke`: tiny rounds, which test the benchmark itself and leave `docs` unchanged.
    pub(crate) is_smoke: bool,
    /// `--minutes=N`: the time after which the comparison starts no workload, or the length of the soak.
    pub(crate) time: Option<Duration>,
    /// `--warm-up=N`: the multiple of the usual time for which a new cluster runs its mixed load.
    pub(crate) warm_up_factor: Option<u8>,
    /// `--baseline=PATH`: a build of Quorate that takes the place of Kafka in short rounds, which are only printed.
    pub(crate) baseline: Option<PathBuf>,
    /// `--unsynced`: the two builds are compared with the durability `replicated`.
    pub(crate) is_unsynced: bool,
}

impl Options {
    pub(crate) fn parse(args: impl Iterator<Item = String>, steps: &[&str]) -> Result<Self, String> {
        let mut options = Self::default();
        for arg in args {
            if let Some(minutes) = arg.strip_prefix("--minutes=") {
                let minutes = minutes.parse::<u16>().ok().filter(|minutes| *minutes > 0);
                let minutes = minutes.ok_or(format!("{arg:?}: expected a whole number from 1"))?;
                options.time = Some(Duration::from_mins(minutes.into()));
            } else if let Some(factor) = arg.strip_prefix("--warm-up=") {
                // The limit bounds the disk space of that load.
                let factor = factor.parse::<u8>().ok().filter(|factor| (1..=10).contains(factor));
                options.warm_up_factor =
                    Some(factor.ok_or(format!("{arg:?}: expected a factor from 1 to 10"))?);
            } else if let Some(path) = arg.strip_prefix("--baseline=") {
                options.baseline =
                    Some(std::fs::canonicalize(path).map_err(|error| format!("{arg:?}: {error}"))?);
            } else if arg == "--unsynced" {
                options.is_unsynced = true;
            } else if let Some((_, step)) = ALIASES.iter().find(|(alias, _)| *alias == arg) {
                options.steps.push((*step).to_owned());
            } else if arg == "--smoke" {
                options.is_smoke = true;
            } else if steps.contains(&arg.as_str()) {
                options.steps.push(arg);
            } else {
                return Err(format!(
                    "unknown step {arg:?}; expected --smoke, --minutes=N, --warm-up=N, --baseline=PATH, --unsynced or one of: {}",
                    steps.join(" ")
                ));
            }
        }
        if options.baseline.is_some() && options.steps.is_empty() {
            return Err("--baseline needs a step".to_owned());
        }
        if options.is_unsynced && options.baseline.is_none() {
            return Err("--unsynced needs --baseline".to_owned());
        }
        Ok(options)
    }

    pub(crate) fn has(&self, step: &str) -> bool {
        self.steps.iter().any(|chosen| chosen == step)
    }
}
