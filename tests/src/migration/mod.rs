//! The two clusters of a migration, as its operator and its applications reach them.

mod applications;

use std::{collections::BTreeMap, fs, path::Path, process::Command, time::Duration};

use serde_json::Value;

pub use self::applications::{Applications, TOPICS};
use crate::{
    clients::Client,
    cluster::{Backend, Cluster, Output, binary, run, wait_within},
    security::{ADMIN, ClientFiles, Credentials, Login},
};

pub const TIMEOUT: Duration = Duration::from_secs(180);

/// For both clusters. Compaction runs during a test, and groups form at once.
const CONFIGS: &str = "group.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=3\n\
                           transaction.state.log.num.partitions=3\nlog.cleaner.backoff.ms=500\n\
                           replica.fetch.max.bytes=6000000\n";

/// Topics without ACLs are open, and the nodes and the tests pass all ACLs.
pub const OPEN_AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                                   allow.everyone.if.no.acl.found=true\nsuper.users=User:ANONYMOUS\n";

/// A cluster of any broker, with a login if it is secured.
#[derive(Clone)]
pub struct Side {
    pub bootstrap: String,
    pub files: Option<ClientFiles>,
}

/// The configuration of a source or a target with `count` nodes.
#[must_use]
pub fn configs(count: u32) -> String {
    format!(
        "{CONFIGS}offsets.topic.replication.factor={count}\ntransaction.state.log.replication.factor={count}\n\
         transaction.state.log.min.isr={}\n",
        count.div_ceil(2)
    )
}

/// Configures a cluster that reads its sources from the directory of its files.
#[must_use]
pub fn prepare_target(count: u32, extra: &str) -> Cluster {
    let mut cluster = Cluster::prepare_with(count, &Backend::Raftrs, &(configs(count) + extra));
    let sources = cluster.directory().join("sources");
    fs::create_dir(&sources).unwrap();
    for id in cluster.ids() {
        cluster.node(id).set("quorate.mirror.sources.dir", sources.to_str().unwrap());
    }
    cluster
}

/// Starts the nodes of a prepared cluster, and waits for them.
#[must_use]
pub fn start(mut cluster: Cluster) -> Cluster {
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    cluster
}

/// Writes or replaces the file of the source `source` on the nodes of [`prepare_target`].
pub fn define_source(target: &Cluster, source: &Side) {
    let login = source.files.as_ref().map(|files| fs::read_to_string(&files.java).unwrap());
    let new = target.directory().join("new");
    fs::write(&new, format!("bootstrap.servers={}\n{}", source.bootstrap, login.unwrap_or_default()))
        .unwrap();
    fs::rename(new, target.directory().join("sources/source.properties")).unwrap();
}

/// Starts a source and its target, each one node of Quorate with these further configs.
#[must_use]
pub fn start_pair(extra: &str) -> ([Cluster; 2], [Side; 2]) {
    let clusters = [(); 2].map(|()| start(prepare_target(1, extra)));
    let sides = clusters.each_ref().map(Side::of);
    let ([_, target], [source, _]) = (&clusters, &sides);
    define_source(target, source);
    (clusters, sides)
}

impl Side {
    #[must_use]
    pub fn open(bootstrap: String) -> Self {
        Self { bootstrap, files: None }
    }

    #[must_use]
    pub fn secured(bootstrap: String, credentials: &Credentials, login: &Login) -> Self {
        Self { bootstrap, files: Some(credentials.client_files(login)) }
    }

    /// As the admin, if the cluster is secured.
    #[must_use]
    pub fn of(cluster: &Cluster) -> Self {
        Self { bootstrap: cluster.bootstrap(), files: cluster.client_files(&Login::scram(ADMIN)) }
    }

    /// A client command of `quorate`, whose arguments are separated by spaces.
    #[must_use]
    pub fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(binary());
        command.args(arguments.split(' ')).args(["--bootstrap-server", &self.bootstrap]);
        if let Some(files) = &self.files {
            command.arg("--command-config").arg(&files.java);
        }
        command
    }

    #[must_use]
    pub fn try_quorate(&self, arguments: &str, input: &str) -> Output {
        run(&mut self.command(arguments), input, TIMEOUT)
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub fn quorate(&self, arguments: &str) -> String {
        let out = self.try_quorate(arguments, "");
        assert!(out.ok, "{arguments}:\n{}{}", out.stdout, out.stderr);
        out.stdout
    }

    #[track_caller]
    pub fn assert_refused(&self, arguments: &str, reason: &str) {
        let Output { ok, stdout, stderr } = self.try_quorate(arguments, "");
        assert!(
            !ok && (stdout.contains(reason) || stderr.contains(reason)),
            "{arguments}:\n{stdout}{stderr}"
        );
    }

    /// Repeats a command until it prints `text`, whatever its exit code.
    #[track_caller]
    pub fn await_output(&self, arguments: &str, text: &str) {
        let mut output = String::new();
        let printed = wait_within(Duration::from_secs(90), || {
            let out = self.try_quorate(arguments, "");
            output = out.stdout + &out.stderr;
            output.find(text)
        });
        assert!(printed.is_some(), "{arguments} lacks {text:?}:\n{output}");
    }

    /// Runs a command that must succeed with `--json`.
    #[must_use]
    #[track_caller]
    pub fn json(&self, arguments: &str) -> Value {
        serde_json::from_str(&self.quorate(&format!("{arguments} --json"))).unwrap()
    }

    /// The effective value of a topic's config.
    #[must_use]
    pub fn config(&self, topic: &str, key: &str) -> String {
        let described = self.json(&format!("config get {key} --topic {topic}"));
        described.pointer("/configs/0/value").and_then(Value::as_str).unwrap().to_owned()
    }

    pub fn commit(&self, group: &str, topic: &str, offset: i64) {
        self.quorate(&format!("group reset-offsets {group} --topic {topic} --to-offset {offset} --execute"));
    }

    /// The offset of a group in a topic with one partition.
    #[must_use]
    pub fn committed(&self, group: &str, topic: &str) -> Option<i64> {
        let described = self.try_quorate(&format!("group describe {group} --json"), "").stdout;
        let described: Value = serde_json::from_str(&described).ok()?;
        let partitions = described.pointer("/groups/0/partitions")?.as_array()?;
        partitions
            .iter()
            .find(|one| one.get("topic").is_some_and(|name| name == topic))?
            .get("committed_offset")?
            .as_i64()
    }

    /// Writes each word as a record to partition 0.
    #[track_caller]
    pub fn produce(&self, topic: &str, words: &str) {
        let out = self.try_quorate(&format!("produce {topic} --partition 0"), &words.replace(' ', "\n"));
        assert!(out.ok, "{out:?}");
    }

    /// Reads a topic to its end with kcat and `read_committed`, and returns each record in `format`.
    #[must_use]
    pub fn read(&self, topic: &str, format: &str) -> Vec<String> {
        let mut kcat = Client::Kcat.command();
        kcat.args(["-C", "-q", "-e", "-Z", "-b", &self.bootstrap, "-t", topic, "-X", "fetch.wait.max.ms=10"]);
        kcat.args(["-X", "isolation.level=read_committed", "-f", &format!("{format}\\n")]);
        self.files.iter().for_each(|files| files.apply(&mut kcat));
        let out = run(&mut kcat, "", TIMEOUT);
        assert!(out.ok, "{topic}: {}", out.stderr);
        out.stdout.lines().map(str::to_owned).collect()
    }

    /// The records of a topic with one partition, as `OFFSET=VALUE` separated by spaces.
    #[must_use]
    pub fn values(&self, topic: &str) -> String {
        self.read(topic, "%o=%s").join(" ")
    }

    /// The committed records of a topic in the order of their partitions; of a compacted topic, the last of each key.
    fn content(&self, topic: &str, is_compacted: bool) -> Vec<String> {
        let mut records = self.read(topic, "%k %p %o %T %h %s");
        if is_compacted {
            let by_key =
                records.into_iter().map(|record| (record.split(' ').next().map(str::to_owned), record));
            records = by_key.collect::<BTreeMap<_, _>>().into_values().collect();
        }
        records.sort();
        records
    }

    /// Compares the offsets, timestamps, keys, headers and values of the [`TOPICS`].
    #[track_caller]
    pub fn assert_same_records(&self, other: &Self) {
        for topic in TOPICS {
            let [ours, theirs] = [self, other].map(|side| side.content(topic, topic == "profiles"));
            let first = ours.iter().zip(&theirs).find(|(ours, theirs)| ours != theirs);
            let first = first.map(|(ours, theirs)| format!("{ours:.200}\n{theirs:.200}")).unwrap_or_default();
            assert!(ours == theirs, "{topic} has {} and {} records\n{first}", ours.len(), theirs.len());
        }
    }
}

/// The bytes of all segments of a partition in a log directory.
#[must_use]
pub fn log_bytes(directory: &Path, partition: &str) -> Vec<u8> {
    let files = fs::read_dir(directory.join(partition)).unwrap().map(|file| file.unwrap().path());
    let mut segments: Vec<_> =
        files.filter(|file| file.extension().is_some_and(|end| end == "log")).collect();
    segments.sort();
    segments.iter().flat_map(|segment| fs::read(segment).unwrap()).collect()
}
