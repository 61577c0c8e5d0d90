//! Many connections before their login, and many ACLs.

use std::{
    fs,
    io::Write as _,
    net::{Shutdown, TcpStream},
    time::Duration,
};

use quorate_core::{
    metadata::security::{Operation, PatternType, PermissionType, ResourceType},
    protocol::{
        bodies::{CreateAclsRequest, create_acls_request::AclCreation},
        client::Client,
    },
    runtime::Runtime,
};
use quorate_tests::cluster::{Backend, Cluster, quorate};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

const TIMEOUT: Duration = Duration::from_secs(60);

fn peak_memory_mib(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("the process");
    let kib = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).expect("the peak");
    kib.parse::<u64>().expect("a number") >> 10
}

#[test]
fn ten_thousand_connections_without_a_login_stay_within_the_memory_budget() {
    const BUDGET_MIB: u64 = 192;
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).unwrap();
    let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, "socket.listen.backlog.size=4096\n");
    cluster.wait_ready();
    let (address, pid) = (cluster.bootstrap(), cluster.node(1).pid());
    let before = peak_memory_mib(pid);
    // The first three records of a ClientHello of 65,000 bytes.
    let record = [&[22, 3, 1, 0x40, 0, 1, 0, 0xfd, 0xe8][..], &[0; 0x4000 - 4]].concat();
    let hello = record.repeat(3);
    let connect = |number: u32| {
        let mut socket = TcpStream::connect(&address).unwrap();
        // The node may have evicted the connection already.
        let _ = match number % 10 {
            0 => socket.shutdown(Shutdown::Write),
            1..4 => Ok(()),
            _ => socket.write_all(&hello),
        };
        socket
    };
    let _sockets: Vec<_> = (0..10_000).map(connect).collect();
    cluster.create_topic("orders", 1, 1);
    let added = peak_memory_mib(pid) - before;
    assert!(added < BUDGET_MIB, "{added} MiB");
}

#[test]
fn a_hundred_thousand_acls_survive_a_crash_of_all_nodes() {
    let configs = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                   super.users=User:ANONYMOUS\n";
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, configs);
    cluster.wait_ready();
    let address = cluster.node(1).address();
    let acl = |number: u32| {
        AclCreation::default()
            .with_resource_type(ResourceType::Topic.code())
            .with_resource_name(format!("topic-{number}").into())
            .with_resource_pattern_type(PatternType::Literal.code())
            .with_principal("User:alice".into())
            .with_host("*".into())
            .with_operation(Operation::Read.code())
            .with_permission_type(PermissionType::Deny.code())
    };
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = Client::connect(&Runtime::real(), &address, "test", TIMEOUT).await.unwrap();
        for first in (0..100_000).step_by(10_000) {
            let request =
                CreateAclsRequest::default().with_creations((first..first + 10_000).map(acl).collect());
            let results = client.call(&request, TIMEOUT).await.unwrap().results;
            assert_eq!(results.iter().find(|result| result.error_code != 0), None);
        }
    });
    cluster.ids().into_iter().for_each(|id| cluster.node(id).kill());
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    let listed = quorate(&["acl", "list", "-b", &address], "");
    assert_eq!(listed.stdout.matches("topic-").count(), 100_000, "{}", listed.stderr);
}
