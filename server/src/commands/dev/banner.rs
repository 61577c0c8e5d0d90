//! The start messages of `quorate dev`.

use std::{fmt::Write as _, path::Path, time::Duration};

use quorate_client::{
    config::VARIABLE,
    terminal::{plural::plural, shell::quoted},
};
use quorate_core::metadata::configs::keys;

use super::{
    children::ProcessRole,
    mirror_source,
    plan::{NodePlan, Plan},
};
use crate::config::consensus_keys;

/// The message after the processes were started.
pub(crate) fn started(plan: &Plan, program: &Path, pid: impl Fn(ProcessRole) -> Option<u32>) -> String {
    let nodes = plural(plan.nodes.len(), "node");
    let pid = |role| pid(role).map_or_else(|| "-".to_owned(), |pid| pid.to_string());
    let mut text = String::new();
    // Writing to a String does not fail.
    let _ = writeln!(text, "Quorate {}: local cluster of {nodes}, loopback only", env!("CARGO_PKG_VERSION"));
    let _ = writeln!(text, "  bootstrap   {}", plan.bootstrap());
    let _ = writeln!(text, "  data        {}", plan.dir.display());
    if let Some(bucket) = &plan.bucket {
        let _ =
            writeln!(text, "  bucket      {}, for topics with remote.storage.enable=true", bucket.display());
    }
    let consensus = plan.nodes.first().map_or("", |node| plan.consensus_of(node));
    let _ = writeln!(text, "  consensus   {consensus}{}", etcd_note(plan, consensus));
    let _ = writeln!(text, "  durability  {}", durability(plan));
    let _ = writeln!(
        text,
        "  new topics: replication factor {}, min.insync.replicas {}",
        plan.replication(),
        plan.min_isr()
    );
    for node in &plan.nodes {
        let (role, log) = (ProcessRole::Node(i32::from(node.node)), node.log());
        let _ = writeln!(text, "  node {}      {}  pid {}", node.node, node.address(), pid(role));
        let _ = writeln!(text, "              log      {}", log.display());
        let _ = writeln!(text, "              restart  {}", restart(program, node));
    }
    if plan.etcd.is_some() {
        let (clients, _) = plan.etcd_ports();
        let _ = writeln!(text, "  etcd        127.0.0.1:{clients}  pid {}", pid(ProcessRole::Etcd));
        let _ = writeln!(text, "              log      {}", plan.etcd_log().display());
    }
    text
}

/// The message after all nodes have become ready. If the user `has_profile`, a command without an address uses that.
pub(crate) fn ready(
    plan: &Plan,
    program: &Path,
    command_config: Option<&Path>,
    has_profile: bool,
    took: Duration,
) -> String {
    let program = quoted(program.display());
    let first = plan.nodes.first().map(NodePlan::address).unwrap_or_default();
    let is_found = (plan.port == 9092 || command_config.is_some()) && !has_profile;
    let bootstrap = if is_found { String::new() } else { format!(" -b {first}") };
    let export = command_config
        .map(|file| format!("export {VARIABLE}={}\n    ", quoted(file.display())))
        .unwrap_or_default();
    let console = console(plan).unwrap_or_default();
    let migrate = plan.mirror_source.as_ref().map(|servers| {
        let name = mirror_source::NAME;
        format!("  move in from {servers}:\n    {export}{program} migrate {name}{bootstrap}\n")
    });
    let migrate = migrate.unwrap_or_default();
    let tiered = plan.bucket.as_ref().map(|_| {
        format!(
            "  see a record move to the bucket:\n    \
             {export}{program} topic create history --config remote.storage.enable=true --config local.retention.ms=1000\
             {bootstrap}\n    \
             echo hello | {program} produce history{bootstrap} && sleep 15 && {program} topic describe history{bootstrap}\n"
        )
    });
    let tiered = tiered.unwrap_or_default();
    let speed = match env!("PROFILE") {
        "debug" => "  this build is partly optimized; for full speed, use 'cargo run --release -- dev'\n",
        _ => "",
    };
    format!(
        "ready in {} ms\n{speed}{console}  write and read a record, in another terminal:\n    \
         {export}echo hello | {program} produce demo{bootstrap} && {program} consume demo{bootstrap}\n{tiered}{migrate}  \
         Ctrl-C stops the cluster\n",
        took.as_millis()
    )
}

/// The command line to restart a node.
pub(crate) fn restart(program: &Path, node: &NodePlan) -> String {
    format!("{} server {}", quoted(program.display()), quoted(node.properties().display()))
}

fn console(plan: &Plan) -> Option<String> {
    let address = plan.nodes.first().filter(|_| plan.has_console())?.http();
    let login = if plan.is_secured() { " (log in with sasl.username and sasl.password above)" } else { "" };
    Some(format!("  open the console: http://{address}/{login}\n"))
}

fn etcd_note(plan: &Plan, consensus: &str) -> String {
    if consensus != "etcd" {
        return String::new();
    }
    let given = plan.extra.iter().find(|(key, _)| key == consensus_keys::ETCD_ENDPOINTS);
    given.map_or_else(
        || " (private, started by this command)".to_owned(),
        |(_, endpoints)| format!(" at {endpoints}"),
    )
}

fn durability(plan: &Plan) -> String {
    let level = plan
        .extra
        .iter()
        .find(|(key, _)| key == keys::QUORATE_DURABILITY.name)
        .map(|(_, value)| value.as_str());
    match level.unwrap_or("synced") {
        "synced" => {
            "synced: records are acknowledged when all in-sync replicas have synced them to disk".to_owned()
        }
        "replicated" => {
            "replicated: records are acknowledged when all in-sync replicas have them in memory".to_owned()
        }
        other => other.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::settings::Settings;

    #[test]
    fn the_start_message_contains_addresses_processes_and_commands() {
        let plan = Plan::new(Path::new("/my data"), 3, 9092, "raftrs", &Settings::default()).unwrap();
        let pids = |role| (role == ProcessRole::Node(2)).then_some(4711);
        let text = started(&plan, Path::new("/bin/quorate"), pids);
        for part in [
            "127.0.0.1:9092,127.0.0.1:9102,127.0.0.1:9112",
            "/my data\n",
            "raftrs",
            "synced",
            "replication factor 3, min.insync.replicas 2",
            "127.0.0.1:9102  pid 4711",
            "/my data/node-2/node.log",
            "/bin/quorate server '/my data/node-2/server.properties'",
        ] {
            assert!(text.contains(part), "{part} is missing in\n{text}");
        }
        let text = ready(&plan, Path::new("/bin/quorate"), None, false, Duration::from_millis(812));
        assert!(text.starts_with("ready in 812 ms\n"), "{text}");
        assert!(text.contains("open the console: http://127.0.0.1:9094/\n"), "{text}");
        assert_eq!(text.contains("use 'cargo run --release -- dev'\n"), cfg!(debug_assertions), "{text}");
        assert!(!text.contains("migrate"), "{text}");
        let mut plan = plan;
        plan.mirror_source = Some("k:1".to_owned());
        let text = ready(&plan, Path::new("/bin/quorate"), None, false, Duration::ZERO);
        assert!(text.contains("move in from k:1:\n    /bin/quorate migrate source\n"), "{text}");
        let text = ready(&plan, Path::new("/bin/quorate"), None, true, Duration::ZERO);
        assert!(text.contains("produce demo -b 127.0.0.1:9092 "), "{text}");
    }

    #[test]
    fn a_console_that_is_disabled_or_has_no_login_is_left_out() {
        let mut plan = Plan::new(Path::new("/d"), 1, 9092, "raftrs", &Settings::default()).unwrap();
        for (key, value) in [("quorate.console.enable", "false"), ("authorizer.class.name", "A")] {
            plan.extra = vec![(key.to_owned(), value.to_owned())];
            assert_eq!(console(&plan), None);
            assert!(plan.properties_of(&plan.nodes[0]).contains("quorate.console.enable=false\n"));
        }
    }
}
