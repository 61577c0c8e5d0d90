//! The procedures of an operator on a secured cluster.

use quorate_tests::{
    clients::kafka_tool,
    cluster::{Backend, Cluster, wait_for},
};

use super::generated::{ADMIN, Shell, TIMEOUT};

#[test]
fn a_later_controller_becomes_a_voter_by_the_printed_command() {
    let mut shell = Shell::started("");
    let printed = shell.ok("quorate certificate node cluster 127.0.0.1 --controller");
    shell.start(2, "quorate server cluster/node-2/server.properties");
    shell.wait_ready();
    shell.prints(printed.lines().last().unwrap(), "node 2 is a voter…");
    shell.fails("mv cluster/secrets safe; quorate certificate renew cluster", "move 'secrets' back");
}

#[test]
fn a_drain_fails_while_a_topic_is_hidden_from_its_user() {
    let shell = Shell::started("");
    shell.ok("quorate topic create hidden; quorate user create op --generate --output op");
    shell.ok("quorate acl add op --operation All --cluster");
    for command in ["broker drain 1", "rebalance --dry-run", "rebalance --cancel"] {
        shell.fails(&format!("quorate {command} --command-config op"), "may not describe…acl add User:op");
    }
    shell.ok("quorate acl add op --operation All --topic '*'; quorate rebalance --command-config op");
    shell.ok("quorate acl add op --deny --operation Describe --topic hidden");
    shell.fails("quorate broker drain 1 --command-config op", "may not describe");
}

#[test]
fn only_the_first_start_needs_the_file_of_the_first_users() {
    let check = |dir| format!("rm {dir}/first-users; quorate server --check {dir}/server.properties 2>&1");
    Shell::generated("").fails(&check("cluster/node-1"), "first-users: No such file");
    Shell::started("").prints(&check("node"), "…first-users is missing…");
}

#[test]
fn the_certificate_of_a_node_replaces_a_lost_password() {
    let shell = Shell::started("");
    shell.ok("quorate user password admin --generate");
    shell.fails("quorate user list", "login rejected");
    let page = include_str!("../../../../docs/users.md").split_once("## A lost password").unwrap().1;
    let commands = page.split("```").nth(1).unwrap().strip_prefix("sh").unwrap();
    let commands = commands.replace("host1:9095", "127.0.0.1:$((PORT + 3))");
    shell.ok(&format!("cd node; exec < ../cluster/secrets/admin.password{commands}"));
    shell.ok("quorate user list");
}

#[test]
fn only_an_open_cluster_stores_a_security_config() {
    const SET: [&str; 3] = ["--alter", "--add-config", "ssl.client.auth=required"];
    let configs = |address: &str, arguments: &[&str]| {
        let arguments = [&["--bootstrap-server", address, "--broker", "1"], arguments].concat();
        kafka_tool("org.apache.kafka.tools.ConfigCommand", &arguments, "")
    };
    let mut open = Cluster::start(1, &Backend::Raftrs);
    open.wait_ready();
    assert!(configs(&open.bootstrap(), &SET).ok);
    wait_for("the warning", TIMEOUT, || open.logs().contains("auth was set and has no effect").then_some(()));
    assert!(configs(&open.bootstrap(), &["--describe"]).stdout.contains("ssl.client.auth=required"));

    let only_for_clients = "--override authorizer.class.name=; \
        sed -i 's/CONTROLLER:SSL/CONTROLLER:PLAINTEXT/; /name.controller/d; /node.principal/d' cluster/node-1/server.properties";
    let secured = Shell::started(only_for_clients);
    let file = secured.path(ADMIN);
    let arguments = [&SET[..], &["--command-config", file.to_str().unwrap()]].concat();
    let refused = configs(&format!("127.0.0.1:{}", secured.port), &arguments);
    let log = secured.ok("tail -n 30 1.log");
    assert!(format!("{refused:?}").contains("cannot be changed dynamically"), "{refused:?}\n{log}");
}
