//! Runs the browser flows of `tests/console`, and starts their clusters.
//!
//! A connection to a Unix socket owns one cluster. It sends a [`Setup`] and then [`Request`]s, each as a line of JSON with
//! one line as its response.

use std::{
    collections::BTreeMap,
    fs,
    io::{BufRead as _, BufReader, Write as _},
    os::unix::{
        fs::symlink,
        net::{UnixListener, UnixStream},
    },
    process::Stdio,
    thread,
    time::Duration,
};

use quorate_tests::{
    browser::{ENABLE_CONSOLE, node_js},
    cluster::{Backend, Background, Cluster, binary, installed, wait_within},
    security::{Login, USERS, password},
};
use rustix::process::Signal;
use serde::Deserialize;
use serde_json::{Value, json};

/// Playwright's own timeouts end a flow that hangs.
const RUN_TIMEOUT: Duration = Duration::from_mins(30);

/// Groups and transactions start without a delay, and create few files.
const QUICK_COORDINATORS: [(&str, &str); 3] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.num.partitions", "3"),
];

#[derive(Deserialize)]
struct Setup {
    secured: bool,
    properties: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Request {
    Start(Vec<u32>),
    Kill(u32),
    Stop(u32),
    Pause(u32),
    Resume(u32),
    Controller,
}

/// Runs the main flows, or those that the arguments of Playwright in `CONSOLE_FLOWS` select.
#[test]
fn the_flows_pass_in_chromium() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("control");
    let listener = UnixListener::bind(&socket).unwrap();
    listener.set_nonblocking(true).unwrap();
    let flows = std::env::var_os("CONSOLE_FLOWS").unwrap_or_default();
    let mut command = node_js();
    command.arg(installed("console/node_modules/@playwright/test/cli.js")).arg("test");
    command.args(flows.to_string_lossy().split_whitespace()).env("CONSOLE_CONTROL", socket);
    let status = thread::scope(|threads| {
        let mut playwright = Background(command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap());
        let report = BufReader::new(playwright.0.stdout.take().unwrap());
        // Printed lines become a part of the test's captured output.
        threads.spawn(|| report.lines().map_while(Result::ok).for_each(|line| println!("{line}")));
        wait_within(RUN_TIMEOUT, || {
            if let Ok((connection, _)) = listener.accept() {
                threads.spawn(move || serve(&connection));
            }
            playwright.0.try_wait().unwrap()
        })
    });
    assert!(status.is_some_and(|status| status.success()), "Playwright has ended with {status:?}");
}

fn serve(mut connection: &UnixStream) {
    let mut lines = BufReader::new(connection).lines().map_while(Result::ok);
    let Some(setup) = lines.next() else { return };
    let mut cluster = prepare(&serde_json::from_str(&setup).expect(&setup));
    let mut response = describe(&mut cluster);
    while writeln!(connection, "{response}").is_ok()
        && let Some(request) = lines.next()
    {
        response = perform(&mut cluster, serde_json::from_str(&request).expect(&request));
    }
}

fn prepare(setup: &Setup) -> Cluster {
    let mut cluster = Cluster::prepare_with(3, &Backend::Raftrs, ENABLE_CONSOLE);
    let properties = setup.properties.lines().filter_map(|line| line.split_once('='));
    for (key, value) in QUICK_COORDINATORS.into_iter().chain(properties) {
        for id in cluster.ids() {
            cluster.node(id).set(key, &value.replace("{id}", &id.to_string()));
        }
    }
    // The directory is in the `PATH` of the clients.
    let binary = binary().canonicalize().expect("the binary");
    symlink(binary, cluster.directory().join("quorate")).expect("a link");
    if setup.secured { cluster.secured() } else { cluster }
}

fn describe(cluster: &mut Cluster) -> Value {
    let (ids, users) = (cluster.ids(), BTreeMap::from(USERS.map(|user| (user, user_files(cluster, user)))));
    let url = |id| (id, format!("http://127.0.0.1:{}", cluster.node(id).http_port()));
    let urls: BTreeMap<_, _> = ids.into_iter().map(url).collect();
    json!({
        "secured": cluster.is_secured(),
        "bootstrap": cluster.bootstrap(),
        "directory": cluster.directory(),
        "urls": urls,
        "users": users,
    })
}

/// The file for `quorate` has the bootstrap servers, so that a command without flags reaches this cluster.
fn user_files(cluster: &Cluster, user: &str) -> Value {
    let files = cluster.is_secured().then(|| cluster.credentials().client_files(&Login::scram(user)));
    let login = files.as_ref().map(|files| fs::read_to_string(&files.java).expect("a client file"));
    let java = cluster.directory().join(format!("{user}.properties"));
    let text = format!("bootstrap.servers={}\n{}", cluster.bootstrap(), login.unwrap_or_default());
    fs::write(&java, text).expect("a client file");
    let librdkafka = files.map_or_else(|| java.clone(), |files| files.librdkafka);
    json!({ "password": password(user), "java": java, "librdkafka": librdkafka })
}

fn perform(cluster: &mut Cluster, request: Request) -> Value {
    match request {
        Request::Start(ids) => {
            for &id in &ids {
                if !cluster.node(id).is_running() {
                    cluster.node(id).start();
                }
            }
            ids.into_iter().for_each(|id| cluster.node(id).wait_ready());
        }
        Request::Kill(id) => cluster.node(id).kill(),
        Request::Stop(id) => return cluster.node(id).terminate().into(),
        Request::Pause(id) => cluster.node(id).signal(Signal::STOP),
        Request::Resume(id) if cluster.node(id).is_running() => cluster.node(id).signal(Signal::CONT),
        Request::Resume(_) => {}
        Request::Controller => return cluster.controller().into(),
    }
    Value::Null
}
