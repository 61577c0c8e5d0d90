//! The command line.

use std::time::Duration;

pub(crate) const USAGE: &str = "\
usage: make backends ARGS='[PART]... [OPTION]...'
parts: faults, load, switch; by default all
  --backends A,B,…    of raftrs, etcd, openraft, plugin; also the order of the switches
  --seconds N         the duration of the load, by default 600
  --together          loads the clusters of all backends at the same time
  --partitions A,B,…  the sizes of the clusters that switch, by default 10000,100000
Without --backends, each part writes its table to docs/choosing-a-backend.md.";

const PARTS: [&str; 3] = ["faults", "load", "switch"];
const BACKENDS: [&str; 4] = ["raftrs", "etcd", "openraft", "plugin"];

pub(crate) struct Options {
    parts: Vec<String>,
    pub(crate) backends: Vec<&'static str>,
    pub(crate) writes_tables: bool,
    pub(crate) load_time: Duration,
    pub(crate) is_together: bool,
    pub(crate) partitions: Vec<u32>,
}

impl Options {
    /// `None` if the arguments do not match [`USAGE`].
    pub(crate) fn parse(mut args: impl Iterator<Item = String>) -> Option<Self> {
        let mut options = Self {
            parts: Vec::new(),
            backends: BACKENDS.into(),
            writes_tables: true,
            load_time: Duration::from_mins(10),
            is_together: false,
            partitions: vec![10_000, 100_000],
        };
        while let Some(arg) = args.next() {
            match arg.as_str() {
                "--backends" => {
                    options.backends =
                        list(&args.next()?, |name| BACKENDS.into_iter().find(|known| *known == name))?;
                    options.writes_tables = false;
                }
                "--seconds" => options.load_time = Duration::from_secs(args.next()?.parse().ok()?),
                "--together" => options.is_together = true,
                "--partitions" => options.partitions = list(&args.next()?, |count| count.parse().ok())?,
                part if PARTS.contains(&part) => options.parts.push(arg),
                _ => return None,
            }
        }
        Some(options)
    }

    pub(crate) fn includes(&self, part: &str) -> bool {
        self.parts.is_empty() || self.parts.iter().any(|selected| selected == part)
    }
}

fn list<T>(text: &str, item: impl Fn(&str) -> Option<T>) -> Option<Vec<T>> {
    text.split(',').map(item).collect()
}
