use super::*;

fn gather(text: &str, environment: &[(&str, &str)], overrides: &[&str]) -> Result<Settings, ConfigErrors> {
    let environment = environment.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    let overrides: Vec<String> = overrides.iter().map(|o| (*o).to_owned()).collect();
    let file = Some((Path::new("s.properties"), text));
    Settings::gather(&Sources { file, environment, overrides: &overrides })
}

#[test]
fn flag_wins_over_environment_over_file_over_default() {
    let text = "broker.rack=file\nnode.id=1\nlog.dirs=/f";
    let environment = [("QUORATE_BROKER_RACK", "env"), ("QUORATE_NODE_ID", "2"), ("KAFKA_NODE_ID", "3")];
    let settings = gather(text, &environment, &["broker.rack=flag"]).unwrap();
    let value = |key| settings.get(key).map(|setting| (setting.value, setting.origin)).unwrap();
    assert_eq!(value("broker.rack"), ("flag".to_owned(), Origin::Flag));
    assert_eq!(value("node.id"), ("2".to_owned(), Origin::Environment("QUORATE_NODE_ID".to_owned())));
    assert_eq!(value("log.dirs"), ("/f".to_owned(), Origin::File("s.properties".to_owned(), 3)));
    assert_eq!(value("consensus"), ("raftrs".to_owned(), Origin::Default));
}

#[test]
fn every_mistyped_key_of_a_protection_is_an_error_with_its_line_and_a_suggestion() {
    let errors = gather("node.id=1\nlog.dir.s=/f\nLOG_DIRS=/f", &[], &["lsiteners=x"]).unwrap_err();
    assert_eq!(
        errors.to_string(),
        "s.properties:2: unknown key 'log.dir.s'; did you mean 'log.dirs'?\n\
         s.properties:3: unknown key 'LOG_DIRS'; did you mean 'log.dirs'?\n\
         command line: unknown key 'lsiteners'; did you mean 'listeners'?"
    );
}

#[test]
fn a_key_that_another_one_makes_ineffective_is_a_warning() {
    let notes = |overrides| gather("broker.id=2\nconsensus.etcd.prefix=/a", &[], overrides).unwrap().notes;
    let expected = [
        "s.properties:2: consensus.etcd.prefix has no effect with consensus=raftrs, until a switch",
        "s.properties:1: broker.id has no effect: node.id is 1",
    ];
    assert_eq!(notes(&["node.id=1"]), expected);
    assert_eq!(notes(&["consensus=etcd"]), [""; 0]);
}

#[test]
fn an_unknown_key_is_a_warning_except_on_the_command_line() {
    let notes = gather("num.partition=1", &[("KAFKA_FROBNICATE", "1")], &[]).unwrap().notes;
    let expected = [
        "environment KAFKA_FROBNICATE: unknown key 'frobnicate'; ignored",
        "s.properties:1: unknown key 'num.partition'; did you mean 'num.partitions'?; ignored",
    ];
    assert_eq!(notes, expected);
    assert!(gather("", &[], &["frobnicate=1"]).is_err());
}

#[test]
fn overrides_that_the_first_release_accepted_are_warnings() {
    for (overrides, note) in [
        (&["offsets.commit.required.acks=-1"][..], "was removed"),
        (&["metadata.log.any=1"], "unknown key"),
        (&["num.io.threads=0"], "has no effect"),
        (&["quorate.durability=replicated", "log.flush.interval.ms=5"], "set flush.messages=1"),
    ] {
        let notes = gather("", &[], overrides).unwrap().notes;
        assert!(notes.iter().any(|have| have.contains(note)), "{notes:?}");
    }
}

#[test]
fn a_value_that_is_not_supported_is_replaced_with_a_warning() {
    for (key, value, effective) in [
        ("group.consumer.assignors", "com.example.Assignor,range", Some("range")),
        ("group.consumer.assignors", "com.example.Assignor", Some("uniform,range")),
        ("replica.selector.class", "com.example.Selector", None),
        ("request.timeout.ms", "-1", Some("30000")),
        ("log.retention.hours", "-7", Some("-1")),
        ("broker.heartbeat.interval.ms", "1", Some("10")),
        ("broker.heartbeat.interval.ms", "900\nbroker.session.timeout.ms=400", Some("200")),
    ] {
        let settings = gather(&format!("{key}={value}"), &[], &[]).unwrap();
        assert_eq!(settings.get(key).map(|setting| setting.value).as_deref(), effective);
        assert!(matches!(&settings.notes[..], [note] if note.contains(key)), "{:?}", settings.notes);
    }
}

#[test]
fn a_protection_is_an_error_only_for_the_role_that_applies_it() {
    for (line, on_broker, on_controller) in [
        ("create.topic.policy.class.name=A", false, true),
        ("remote.log.storage.system.enable=true", true, false),
    ] {
        let is_error = |role| gather(&format!("{line}\nprocess.roles={role}"), &[], &[]).is_err();
        assert_eq!(["broker", "controller"].map(is_error), [on_broker, on_controller], "{line}");
    }
}

#[test]
fn a_missing_protection_is_an_error_also_in_the_environment() {
    let error = gather("", &[("KAFKA_CREATE_TOPIC_POLICY_CLASS_NAME", "A")], &[]).unwrap_err().to_string();
    assert!(error.contains("create.topic.policy.class.name=A is not supported"), "{error}");
}

#[test]
fn the_advertised_listeners_of_the_image_are_the_default_of_the_listeners() {
    let environment = [("KAFKA_ADVERTISED_LISTENERS", "A://h:1,B://[::1]:2")];
    let listeners = |file| gather(file, &environment, &[]).unwrap().get("listeners").unwrap().value;
    assert_eq!(listeners(""), "A://0.0.0.0:1,B://0.0.0.0:2");
    assert_eq!(listeners("listeners=A://h:3"), "A://h:3");
}

#[test]
fn a_controller_that_creates_one_replica_despite_its_min_isr_is_a_warning() {
    let notes = |more| gather(&format!("min.insync.replicas=2\n{more}"), &[], &[]).unwrap().notes;
    assert!(matches!(&notes("")[..], [note] if note.contains("new topics get one replica")));
    assert!(notes("default.replication.factor=3").is_empty());
    assert!(notes("process.roles=broker").is_empty());
}

#[test]
fn a_key_of_the_controller_is_a_warning_on_a_broker() {
    let notes = |roles| gather(&format!("process.roles={roles}\nnum.partitions=6"), &[], &[]).unwrap().notes;
    assert!(notes("broker,controller").is_empty());
    assert!(matches!(&notes("broker")[..], [note] if note.contains("num.partitions applies only to")));
}

/// Container images write such keys, one for each environment variable.
#[test]
fn keys_of_clients_plug_ins_and_former_brokers_are_ignored_with_a_warning() {
    for (key, note) in [
        ("max.partition.fetch.bytes", "is a client config"),
        ("max.request.size", "is a client config"),
        ("confluent.support.metrics.enable", "is a config of a Java plug-in"),
        ("zookeeper.connect", "was removed from Kafka's broker configs"),
        ("inter.broker.protocol.version", "was removed from Kafka's broker configs"),
    ] {
        let settings = gather(&format!("{key}=x"), &[], &[]).unwrap();
        assert!(settings.notes.len() == 1 && settings.notes[0].contains(note), "{:?}", settings.notes);
        assert!(settings.explicit(key).is_none());
    }
}

const PROVIDERS: &str = "config.providers=env,file,dir\n\
    config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
    config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n\
    config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n";

#[test]
fn placeholders_are_replaced_by_variables_keys_of_files_and_files() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().display();
    std::fs::write(dir.path().join("node.properties"), "zone=south\nport:1=x").unwrap();
    std::fs::write(dir.path().join("zone"), "east\n").unwrap();
    for (value, expected) in [
        ("${env:ZONE}-${env:ZONE}", "north-north".to_owned()),
        ("${env:NESTED}", "${env:ZONE}".to_owned()),
        (&format!("a${{file:{path}/node.properties:zone}}b"), "asouthb".to_owned()),
        (&format!("${{dir:{path}:zone}}"), "east".to_owned()),
        ("$1 ${x} ${", "$1 ${x} ${".to_owned()),
    ] {
        let environment = [("ZONE", "north"), ("NESTED", "${env:ZONE}")];
        let settings = gather(&format!("broker.rack={value}\n{PROVIDERS}"), &environment, &[]).unwrap();
        assert_eq!(settings.get("broker.rack").unwrap().value, expected);
    }
}

#[test]
fn an_unresolvable_placeholder_is_an_error_with_key_and_placeholder() {
    let dir = tempfile::tempdir().unwrap();
    let limits = format!(
        "config.providers.env.param.allowlist.pattern=Z.*\nconfig.providers.dir.param.allowed.paths={}\n",
        dir.path().display()
    );
    for (value, problem) in [
        ("${env:ZONES}", "${env:ZONES}: the environment has no variable ZONES"),
        ("${env:XZ}", "${env:XZ}: allowlist.pattern does not allow the variable XZ"),
        ("${vault:a:b}", "${vault:a:b}: unknown config provider 'vault': declare it in config.providers"),
        ("${file:/no/such:a}", "${file:/no/such:a}: /no/such: No such file"),
        ("${file:/etc/passwd:a}", "${file:/etc/passwd:a}: /etc/passwd has no key 'a'"),
        ("${dir:/etc:passwd}", "${dir:/etc:passwd}: allowed.paths does not allow /etc/passwd"),
        ("${dir:/etc:../etc/passwd}", "expected ${name:directory:file}"),
    ] {
        let text = format!("broker.rack={value}\n{PROVIDERS}{limits}");
        let error = gather(&text, &[("XZ", "1")], &[]).unwrap_err().to_string();
        assert!(error.starts_with("s.properties:1: broker.rack: ") && error.contains(problem), "{error}");
    }
    let class = "config.providers=v\nconfig.providers.v.class=com.example.Vault";
    assert!(gather(class, &[], &["ssl.key.password=${v:a}"]).is_ok());
    let error = gather(class, &[], &["broker.rack=${v:a}"]).unwrap_err().to_string();
    assert!(
        error.contains("config.providers.v.class: unsupported config provider 'com.example.Vault'"),
        "{error}"
    );
}

#[test]
fn a_kafka_key_without_effect_is_accepted_with_a_warning() {
    let settings = gather("num.io.threads=8\nzookeeper.connect=h:1", &[], &[]).unwrap();
    assert_eq!(settings.notes.len(), 2);
    assert!(
        settings.notes[0].starts_with("s.properties:1: num.io.threads has no effect: "),
        "{:?}",
        settings.notes
    );
    assert!(settings.explicit("num.io.threads").is_some(), "DescribeConfigs answers it");
}

#[test]
fn log_preallocate_is_accepted_with_a_warning() {
    let settings = gather("log.preallocate=true", &[], &[]).unwrap();
    assert!(
        settings.notes[0].contains("log.preallocate has no effect: a segment has the length of its batches"),
        "{:?}",
        settings.notes
    );
    assert!(settings.explicit("log.preallocate").is_some(), "DescribeConfigs answers it");
}

#[test]
fn environment_variables_need_the_prefix_only_once() {
    let environment = [("QUORATE_HTTP_LISTENER", "none"), ("QUORATE_PORT_9092_TCP", "tcp://10.0.0.1:9092")];
    let settings = gather("", &environment, &[]).unwrap();
    assert_eq!(settings.get("quorate.http.listener").unwrap().value, "none");
    assert!(settings.notes.is_empty(), "{:?}", settings.notes);
    let settings = gather("", &[("QUORATE_NUM_PARTITION", "1")], &[]).unwrap();
    assert!(settings.notes[0].contains("did you mean 'num.partitions'"), "{:?}", settings.notes);
}

#[test]
fn keys_of_the_backend_are_kept_for_it() {
    let settings = gather("consensus=etcd\nconsensus.etcd.endpoints=http://e:2379", &[], &[]).unwrap();
    assert_eq!(settings.explicit("consensus.etcd.endpoints").unwrap().value, "http://e:2379");
}

#[test]
fn the_error_of_an_invalid_value_names_the_valid_range() {
    let errors =
        gather("node.id=-1\nquorate.log.format=xml\nquorate.shards=many", &[], &["node.id"]).unwrap_err();
    assert_eq!(
        errors.to_string(),
        "s.properties:1: invalid value '-1' for config 'node.id': expected an integer from 0 to 2147483647\n\
         s.properties:2: invalid value 'xml' for config 'quorate.log.format': expected one of text, json\n\
         s.properties:3: invalid value 'many' for config 'quorate.shards': expected an integer from 1 to 1024\n\
         command line: 'node.id' is not key=value"
    );
}

#[test]
fn the_last_of_two_equal_keys_wins_with_a_warning() {
    let settings = gather("node.id=1\nnode.id=2", &[], &[]).unwrap();
    assert_eq!(settings.get("node.id").unwrap().value, "2");
    assert!(settings.notes[0].contains("s.properties:1"), "{:?}", settings.notes);
}
