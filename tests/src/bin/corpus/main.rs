//! `make corpus`: records the requests of real clients as seeds for the fuzz test in `core/tests/hostile_frames`.

mod recorder;

use std::{fs, path::Path, process::Command, time::Duration};

use quorate_tests::{
    clients::{CODECS, Client, Record, java, kcat_produce, python},
    cluster::{Backend, Cluster, run},
    scenarios,
};

use recorder::{Recorder, TOPIC};

const CORPUS: &str = "../core/tests/hostile_frames/corpus.txt";
const TIMEOUT: Duration = Duration::from_secs(180);

fn main() {
    let mut cluster = Cluster::prepare_with(1, &Backend::Raftrs, scenarios::PROPERTIES);
    let node = cluster.node(1);
    let recorder = Recorder::start(node.address());
    let proxy = recorder.address.to_string();
    node.set(
        "advertised.listeners",
        &format!("PLAINTEXT://{proxy},INTERNAL://127.0.0.1:{}", node.port() + 3),
    );
    node.start();
    node.wait_ready();
    cluster.create_topic(TOPIC, 1, 1);

    recorder.set_source("kcat");
    kcat_produce(&proxy, TOPIC, 0, &[], "key:value\n");
    assert_eq!(Client::Kcat.consume(&proxy, TOPIC, 0, 1).len(), 1);
    record_groups(&recorder, &proxy);
    record_codecs(&recorder, &proxy);
    recorder.set_source("librdkafka");
    succeed(python("admin.py").args([&proxy, "admin"]));
    recorder.set_source("scenarios");
    assert!(scenarios::run("Run", [recorder.address.port().to_string()]));

    fs::write(Path::new(env!("CARGO_MANIFEST_DIR")).join(CORPUS), recorder.corpus()).expect(CORPUS);
}

fn record_groups(recorder: &Recorder, proxy: &str) {
    recorder.set_source("kcat");
    succeed(Command::new("kcat").args([
        "-b",
        proxy,
        "-X",
        "auto.offset.reset=earliest",
        "-c",
        "1",
        "-G",
        "kcat",
        TOPIC,
    ]));
    recorder.set_source("java");
    for protocol in ["classic", "consumer"] {
        let mut consumer = java("org.apache.kafka.tools.consumer.ConsoleConsumer");
        consumer.args(["--bootstrap-server", proxy, "--topic", TOPIC, "--group", protocol]);
        consumer.args(["--command-property", &format!("group.protocol={protocol}")]);
        succeed(consumer.args(["--from-beginning", "--max-messages", "1"]));
    }
}

fn record_codecs(recorder: &Recorder, proxy: &str) {
    let headers = vec![("header".to_owned(), None)];
    let records =
        [Record { offset: None, key: None, value: Some("v".repeat(150)), headers, timestamp: 1000 }];
    for (source, client) in [("java", Client::Java), ("librdkafka", Client::Python), ("franz-go", Client::Go)]
    {
        recorder.set_source(source);
        assert_eq!(client.consume(proxy, TOPIC, 0, 1).len(), 1);
        for codec in CODECS {
            recorder.set_source(&format!("{source}-{codec}"));
            client.produce(proxy, TOPIC, 0, codec, &records);
        }
    }
}

fn succeed(program: &mut Command) {
    let output = run(program, "", TIMEOUT);
    assert!(output.ok, "{program:?}: {output:?}");
}
