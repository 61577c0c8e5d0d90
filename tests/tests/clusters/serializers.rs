//! `quorate consume` and `produce` exchange records with confluent-kafka's serializers.

use std::{fs, time::Duration};

use quorate_tests::{
    certificates::Certificates,
    clients::{python, script},
    cluster::{Backend, Cluster, binary, run},
    schema_registry::{SchemaRegistry, Serializers},
};
use serde_json::{Value, json};

// The samples of `serializers.py`.
const AVRO: &str = r#"{"id":9223372036854775807,"state":"PAID","total":12345678901234567890.1234,"tax":-0.05,"placed":"2026-01-31T12:00:00.123Z","shipped":"1969-12-31T23:59:59.999999Z","due":"2026-02-28","trace":"0b7e4a52-6c1d-4f0e-9a35-7d2c8e1f4b60","address":{"city":"Zürich","zip":8001},"note":"ring <b>twice</b>\n","items":[{"sku":"tea","weight":0.25},{"sku":"cup","weight":-1.5}],"flags":{"gift":true},"signature":"AP8Q"}
"#;
const AVRO_WITH_NOTE: &str = r#"{"id":-1,"state":"OPEN","total":-1.5000,"tax":null,"placed":"2026-01-31T12:00:00.123Z","shipped":null,"due":"2026-02-28","trace":"0b7e4a52-6c1d-4f0e-9a35-7d2c8e1f4b60","address":{"city":"","zip":null},"note":NOTE,"items":[],"flags":{},"signature":""}
"#;
const PROTOBUF: &str = r#"{"id":-9223372036854775808,"state":"PAID","placed_at":"2026-01-31T12:00:00.123Z","address":{"city":"Zürich","zip":8001},"items":[{"sku":"tea","weight":0.25},{"sku":"cup","weight":-1.5}],"flags":{"gift":true},"signature":"AP8Q","ticket":18446744073709551615}
{"id":0,"state":"OPEN","items":[],"flags":{},"signature":"","text":""}
"#;
const PROTOBUF_NESTED: &str = "{\"sku\":\"tea\",\"weight\":0.25}\n";
const JSON: &str = r#"{"id":9223372036854775807,"state":"PAID","total":19.99,"address":{"city":"Zürich","zip":null}}
"#;

fn avro() -> String {
    let notes = ["null", "7", r#"{"city":"Oslo","zip":null}"#];
    AVRO.to_owned() + &notes.map(|note| AVRO_WITH_NOTE.replace("NOTE", note)).concat()
}

struct Exchange {
    cluster: Cluster,
    serializers: Serializers,
    registry: SchemaRegistry,
}

impl Exchange {
    fn start(registry: SchemaRegistry) -> Self {
        let mut cluster = Cluster::start(1, &Backend::Raftrs);
        cluster.wait_ready();
        Self { serializers: Serializers::start(&cluster.bootstrap(), registry.url()), cluster, registry }
    }

    /// The arguments are separated by spaces.
    #[track_caller]
    fn quorate(&self, arguments: &str, input: &str) -> String {
        let arguments = arguments.replace("URL", self.registry.url());
        let output = self.cluster.quorate(&arguments.split(' ').collect::<Vec<_>>(), input);
        assert!(output.ok, "{arguments}: {output:?}");
        output.stdout
    }

    /// The topic `KIND` gets their records, and `KIND-ours` the same values from us.
    #[track_caller]
    fn both_ways(&mut self, kind: &str, message: &str, values: &str) {
        assert_eq!(self.serializers.run(&format!("write {kind} {kind}")), "ok");
        assert_eq!(self.quorate(&format!("consume {kind} --schema-registry URL"), ""), values);
        let format = format!("subject:{kind}-value{message}");
        self.quorate(&format!("produce {kind}-ours --schema-registry URL --value-format {format}"), values);
        assert_eq!(self.serializers.run(&format!("read {kind}-ours {kind}")), "ok");
    }
}

#[test]
fn records_of_confluent_kafka_decode_and_its_deserializers_read_ours() {
    let is_apicurio = std::env::var_os("SCHEMA_REGISTRY").is_some_and(|name| name == "apicurio");
    let mut exchange =
        Exchange::start(if is_apicurio { SchemaRegistry::apicurio() } else { SchemaRegistry::start(&[]) });
    exchange.both_ways("avro", "", &avro());
    exchange.both_ways("protobuf", "", PROTOBUF);
    exchange.both_ways("protobuf-nested", "#shop.Shipment.Item", PROTOBUF_NESTED);
    exchange.both_ways("json", "", JSON);
    // Apicurio's schemas have no GUIDs.
    if !is_apicurio {
        exchange.both_ways("avro-guid", "", &avro());
    }

    let filter = "value.total>1e19&&value.address.city=='Zürich'";
    assert_eq!(exchange.quorate(&format!("consume avro --schema-registry URL --filter {filter}"), ""), AVRO);
    assert_eq!(exchange.quorate("consume avro --schema-registry URL --contains ZÜRICH", ""), AVRO);

    // An export is read back without the registry.
    let export = exchange.quorate("consume avro --schema-registry URL --json", "");
    exchange.quorate("produce copy --input jsonl", &export);
    assert_eq!(exchange.serializers.run("read copy avro"), "ok");

    for (kind, file, values) in [("avro", "order.avsc", &*avro()), ("protobuf", "order.proto", PROTOBUF)] {
        let path = script("schemas").join(file);
        let output =
            exchange.cluster.quorate(&["consume", kind, "--value-format", path.to_str().unwrap()], "");
        assert_eq!(output.stdout, values, "{output:?}");
    }
}

#[test]
fn values_of_generated_schemas_survive_a_round_trip_and_an_edit() {
    let (mut cluster, registry) = (Cluster::start(1, &Backend::Raftrs), SchemaRegistry::start(&[]));
    cluster.wait_ready();
    let mut command = python("round_trips.py");
    command.arg(binary()).args([&cluster.bootstrap(), registry.url(), "0", "20"]);
    let output = run(&mut command, "", Duration::from_secs(300));
    assert!(output.ok, "{}{}", output.stdout, output.stderr);
}

#[test]
fn keys_are_encoded_by_their_subject_and_keep_no_id_of_another_registry() {
    let (mut cluster, [old, new]) =
        (Cluster::start(1, &Backend::Raftrs), [(); 2].map(|()| SchemaRegistry::start(&[])));
    new.register("other-key", &json!({"schema": r#""boolean""#}));
    for (registry, topic) in [(&old, "users"), (&new, "copy")] {
        registry.register(&format!("{topic}-key"), &json!({"schema": r#""int""#}));
        registry.register(&format!("{topic}-value"), &json!({"schema": r#""string""#}));
    }
    cluster.wait_ready();
    let quorate = |registry: &SchemaRegistry, line: &str, input: &str| {
        cluster.quorate(&Vec::from_iter(line.split(' ').chain(["--schema-registry", registry.url()])), input)
    };
    assert!(quorate(&old, "produce users --input jsonl", r#"{"key":1,"value":"ann"}"#).ok);
    assert!(quorate(&old, "produce users --key 1 --tombstone", "").ok);
    let export = quorate(&old, "consume users --json", "").stdout;
    assert_eq!(export.matches(r#""key":1,"key_format":"avro""#).count(), 2, "{export}");
    assert!(quorate(&old, "produce users --input jsonl --value-format registry", &export).ok);
    assert!(!quorate(&new, "produce copy --input jsonl", &export).ok);
    let refused = quorate(&new, "produce copy --input jsonl --value-format registry", &export);
    assert!(!refused.ok && refused.stderr.contains("use --key-format registry"), "{refused:?}");
    assert!(
        quorate(&new, "produce copy --input jsonl --value-format registry --key-format registry", &export).ok
    );
    assert_eq!(quorate(&new, "consume copy --filter key==1", "").stdout, "\"ann\"\n\n");
}

#[test]
fn a_registry_takes_basic_and_bearer_logins_over_tls() {
    let (authority, mut cluster) = (Certificates::authority(), Cluster::start(1, &Backend::Raftrs));
    let server = authority.sign("registry");
    let [certificate, key] = [&server.cert, &server.key].map(|path| path.to_str().unwrap());
    let flags =
        ["--basic", "ann:p@ss:word", "--bearer", "a-token", "--certificate", certificate, "--key", key];
    let registry = SchemaRegistry::start(&flags);
    cluster.wait_ready();
    let record = json!({"value_base64": "AAAAAAcC"}).to_string();
    assert!(cluster.quorate(&["produce", "orders", "--input", "jsonl"], &record).ok);

    let trust = format!(
        "schema.registry.ssl.truststore.type=PEM\nschema.registry.ssl.truststore.location={}\n",
        authority.authority_file().display()
    );
    let basic = "basic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=ann:p@ss:word\n";
    let bearer = "bearer.auth.credentials.source=STATIC_TOKEN\nbearer.auth.token=a-token\n";
    // Only a client that has logged in learns that the id is unknown.
    for (settings, problem) in [
        (format!("{trust}{basic}"), "not found"),
        (format!("{trust}{bearer}"), "not found"),
        (format!("{trust}{}", basic.replace("p@ss", "wr@ng")), "401"),
        (basic.to_owned(), "certificate"),
    ] {
        let file = cluster.directory().join("registry.properties");
        fs::write(&file, &settings).unwrap();
        let flags =
            ["--json", "--schema-registry", registry.url(), "--command-config", file.to_str().unwrap()];
        let output = cluster.quorate(&[&["consume", "orders"], &flags[..]].concat(), "");
        let line: Value = serde_json::from_str(&output.stdout).expect(&output.stderr);
        assert_eq!((&line["value_schema_id"], &line["value"]), (&json!(7), &json!("AAAAAAcC")));
        assert!(line["value_problem"].as_str().unwrap().contains(problem), "{settings}: {line}");
        assert!(!format!("{output:?}").contains(":word"), "{output:?}");
    }
}
