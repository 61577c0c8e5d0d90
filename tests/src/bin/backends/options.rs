//! The command line.

use std::time::Duration;

pub(crate) const USAGE: &str = "\
usage: make backends ARGS='[PART]... [BACKEND]... [OPTION]...'
parts: faults, load, switch; by default all, or faults with a BACKEND
  --backends A,B,…    of raftrs, etcd, openraft, plugin; also the order of the switches
  --seconds N         the duration of the load, by default 600
  --together          loads the clusters of all backends at the same time
  --partitions A,B,…  the sizes of the clusters that switch, by default 10000,100000
Unless backends are selected, each part writes its table to docs/performance.md.
The output of a failed run is kept in target/backends.";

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
        let mut named = Vec::new();
        while let Some(arg) = args.next() {
            match arg.as_str() {
                "--backends" => {
                    options.backends = list(&args.next()?, backend)?;
                    options.writes_tables = false;
                }
                "--seconds" => options.load_time = Duration::from_secs(args.next()?.parse().ok()?),
                "--together" => options.is_together = true,
                "--partitions" => options.partitions = list(&args.next()?, |count| count.parse().ok())?,
                part if PARTS.contains(&part) => options.parts.push(arg),
                name => named.push(backend(name)?),
            }
        }
        if !named.is_empty() {
            (options.backends, options.writes_tables) = (named, false);
            if options.parts.is_empty() {
                options.parts.push("faults".to_owned());
            }
        }
        Some(options)
    }

    pub(crate) fn includes(&self, part: &str) -> bool {
        self.parts.is_empty() || self.parts.iter().any(|selected| selected == part)
    }
}

/// Also accepts the name that release 17e99db has for `plugin`.
fn backend(name: &str) -> Option<&'static str> {
    let name = if name == "plugin (raft-rs as a library)" { "plugin" } else { name };
    BACKENDS.into_iter().find(|known| *known == name)
}

fn list<T>(text: &str, item: impl Fn(&str) -> Option<T>) -> Option<Vec<T>> {
    text.split(',').map(item).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_backends_select_their_faults_and_write_no_table() {
        let parse = |args: &[&str]| Options::parse(args.iter().copied().map(str::to_owned));
        let options = parse(&["etcd", "plugin (raft-rs as a library)"]).unwrap();
        assert_eq!(options.backends, ["etcd", "plugin"]);
        assert!(options.includes("faults") && !options.includes("load") && !options.writes_tables);
        assert!(!parse(&["etcd", "load"]).unwrap().includes("faults"));
        assert!(parse(&["zookeeper"]).is_none());
    }
}
