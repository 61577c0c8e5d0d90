use std::{collections::BTreeMap, ffi::OsString};

use quorate_consensus::runtime::Rng;
use quorate_protocol::{
    batch::Batch,
    builder::{BatchBuilder, NewRecord},
    compression::Codec,
};

use super::{
    TOOLS,
    client::{CONSUMER_KEYS, addresses, check_restricted_keys, new_client},
    client_configs::parse_credential,
    configs::{self, parse_configs},
    format::{class_name, constant_name, decimal, table},
    line_format::{Formatter, LineParser},
    offset_reset::{parse_csv, quoted},
    options::{Failure, Options, Outcome, Rule, command, name_of},
    run_tool,
};
use crate::records::records_of;

fn parse(line: &str) -> Outcome<Options> {
    let (name, args) = line.split_once(' ').unwrap();
    let args = Vec::from_iter(args.split(' ').map(OsString::from));
    TOOLS.iter().find(|tool| tool.name == name).unwrap().parse(&args)
}

fn usage_error<T>(outcome: Outcome<T>) -> String {
    match outcome {
        Err(Failure::Usage(message)) => message,
        _ => panic!("no usage error"),
    }
}

fn properties(list: &str) -> BTreeMap<String, String> {
    let pairs = list.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn random_text(rng: &Rng, pieces: &[&str], count_max: u64) -> String {
    (0..rng.below(count_max + 1)).map(|_| pieces[rng.below(pieces.len() as u64) as usize]).collect()
}

fn formatted(list: &str, record: &NewRecord, is_for_terminal: bool) -> Option<Vec<u8>> {
    let batch = BatchBuilder::new(Codec::None.into()).record(record).build().unwrap();
    let (batch, _) = Batch::split_first(&batch).unwrap();
    let stored = records_of(batch.header(), batch.payload()).next().unwrap().unwrap();
    Formatter::new(properties(list), is_for_terminal).unwrap().line(3, &stored, false)
}

#[test]
fn rules_name_only_flags_of_their_tool() {
    for tool in &TOOLS {
        let lists = tool.rules.iter().flat_map(|rule| match *rule {
            Rule::ExactlyOne(names) | Rule::AtMostOne(names) => [names, names],
            Rule::Needs(names, others) | Rule::Excludes(names, others) => [names, others],
        });
        for name in lists.flat_map(|names| names.split(' ')) {
            assert!(tool.flags.iter().any(|flag| name_of(flag) == name), "{}: {name}", tool.name);
        }
    }
    assert_eq!(run_tool("kafka-jmx", &[]), None);
}

#[test]
fn flags_have_the_syntax_of_kafkas_parsers() {
    let options = parse("kafka-topics -create --boot=a:1 -topic -list --config a=1 -config=b=2").unwrap();
    let expected = [
        ("create", ""),
        ("bootstrap-server", "a:1"),
        ("topic", "-list"),
        ("config", "a=1"),
        ("config", "b=2"),
    ];
    assert_eq!(Vec::from_iter(options.all()), expected);
    let options = parse("kafka-consumer-groups --list --state -type classic --broker-list a:1").unwrap();
    assert_eq!([options.value("state"), options.value("type")], [Some(""), Some("classic")]);
    assert_eq!(parse("kafka-cluster cluster-id -b a:1").unwrap().value("bootstrap-server"), Some("a:1"));
}

#[test]
fn a_wrong_command_line_names_its_fault() {
    for (line, expected) in [
        ("kafka-topics --list --zookeeper z:2181", "use --bootstrap-server"),
        ("kafka-topics --list", "--bootstrap-server is required"),
        ("kafka-topics --list --describe --bootstrap-server a:1", "exactly one of --list, --describe"),
        ("kafka-topics --alter --topic t --bootstrap-server a:1", "--alter needs --partitions"),
        ("kafka-topics --list --topic a --topic b --bootstrap-server a:1", "--topic"),
        ("kafka-topics --list --colour --bootstrap-server a:1", "--colour"),
        ("kafka-acls --list --producer --bootstrap-server a:1", "--list cannot be used with --producer"),
        ("kafka-consumer-groups --delete --group g --dry-run --bootstrap-server a:1", "--dry-run needs"),
        ("kafka-cluster unregister -b a:1", "only the subcommand cluster-id"),
    ] {
        let message = usage_error(parse(line));
        assert!(message.contains(expected), "{line}: {message}");
    }
}

#[tokio::test]
async fn a_removal_of_acls_ignores_no_selector() {
    let options =
        parse("kafka-acls --remove --force --topic t --operation Write --bootstrap-server none").unwrap();
    assert!(
        usage_error((super::acls::TOOL.run)(&options).await).contains("--operation needs --allow-principal")
    );
}

#[test]
fn no_command_line_panics() {
    let rng = Rng::seeded(1);
    for tool in &TOOLS {
        let mut pieces = vec!["-", "--", "=", "ä", "1", " ", " -", " --", " --"];
        pieces.extend(tool.flags.iter().map(name_of));
        for _ in 0..30 {
            let line = format!("--{}", random_text(&rng, &pieces, 8));
            drop(Options::parse(
                command(tool.name, "", tool.flags),
                tool.flags,
                &Vec::from_iter(line.split(' ')),
            ));
        }
    }
}

#[test]
fn addresses_lose_their_listener_names() {
    assert_eq!(addresses("PLAINTEXT://a:1, :2,[::1]:3").unwrap(), "a:1,localhost:2,[::1]:3");
    for list in ["", "kafka", "a:1,SSL://b", "a:65536"] {
        assert!(addresses(list).is_err(), "{list}");
    }
}

#[tokio::test]
async fn a_property_that_cannot_be_honoured_is_an_error() {
    let check = |property: &str| {
        let line =
            format!("kafka-console-consumer --topic t --bootstrap-server a:1 --command-property {property}");
        check_restricted_keys(&new_client(&parse(&line)?, "test", "max.block.ms")?, CONSUMER_KEYS)
    };
    assert_eq!(
        ["linger.ms=5", "group.protocol=CLASSIC", "transactional.id=t"].map(check),
        [Ok(()), Ok(()), Ok(())]
    );
    for property in
        ["partition.assignment.strategy=StickyAssignor", "interceptor.classes=i", "print.key=true"]
    {
        assert!(usage_error(check(property)).contains("is not supported"), "{property}");
    }
    assert!(Formatter::new(properties("parse.key=true"), false).is_ok());
    assert!(usage_error(Formatter::new(properties("value.deserializer=Avro"), false)).contains("Avro"));
}

#[test]
fn entity_names_belong_to_the_types_in_their_order() {
    let entities = |flags: &str| {
        let options = parse(&format!("kafka-configs --describe --bootstrap-server a:1 {flags}"))?;
        Ok::<_, Failure>(format!("{:?}", configs::entities(&options)?))
    };
    let mixed = entities("--entity-type users --entity-type clients --entity-default --entity-name c");
    assert_eq!(mixed.unwrap(), r#"[("users", Some("")), ("clients", Some("c"))]"#);
    assert_eq!(entities("--client-metrics m").unwrap(), r#"[("client-metrics", Some("m"))]"#);
    for flags in
        ["--topic t --user u", "--broker one", "--entity-type topic", "--entity-type topics --entity-default"]
    {
        assert!(entities(flags).is_err(), "{flags}");
    }
}

#[test]
fn brackets_protect_separators_and_errors_contain_no_password() {
    let parsed = parse_configs("a = 1,b=[x,y],SCRAM-SHA-256=[iterations=8192,password=p=q]").unwrap();
    assert_eq!(parsed, properties("a=1 b=x,y SCRAM-SHA-256=iterations=8192,password=p=q"));
    assert_eq!(parse_credential(&parsed["SCRAM-SHA-256"]), Some((8192, "p=q")));
    assert_eq!(
        ["password=a,b", "iterations=1,password=a", "a"].map(parse_credential),
        [Some((4096, "a,b")), None, None]
    );
    assert!(!usage_error(parse_configs("SCRAM-SHA-256=password=secret")).contains("secret"));
}

#[test]
fn a_line_is_printed_as_it_was_read() {
    let parser = LineParser::new(properties("parse.key=true parse.headers=true null.marker=null")).unwrap();
    let rng = Rng::seeded(2);
    for _ in 0..500 {
        let word = || random_text(&rng, &["a", "ä", " ", "null", "\\"], 2);
        let line = format!("h{}:{},i:{}:\t{}\t{}\t,", word(), word(), word(), word(), word());
        let record = parser.parse(line.as_bytes()).unwrap();
        assert_eq!(record.headers.len(), 2);
        assert_eq!(
            formatted("print.headers=true print.key=true", &record, false).unwrap(),
            (line + "\n").into_bytes()
        );
        drop(parser.parse(random_text(&rng, &["\t", ":", ",", "null", "a"], 6).as_bytes()));
    }
    assert_eq!(parser.parse(b"null\tnull\tnull"), Ok(NewRecord::default()));
    assert_eq!(parser.parse(b"h:1\tvalue"), Err("key separator"));
}

#[test]
fn a_record_is_deserialized_and_is_text_on_a_terminal() {
    let value = Some(7_i64.to_be_bytes().to_vec());
    let record = NewRecord { timestamp: 5, key: Some(b"\x1b".to_vec()), value, headers: Vec::new() };
    let class = "value.deserializer=org.apache.kafka.common.serialization";
    let list = format!(
        "print.timestamp=true print.partition=true print.key=true key.separator=| {class}.LongDeserializer"
    );
    assert_eq!(formatted(&list, &record, true).unwrap(), b"CreateTime:5|Partition:3|\\u{1b}|7\n");
    assert_eq!(formatted(&format!("{class}.IntegerDeserializer"), &record, false), None);
}

#[test]
fn exported_offsets_are_read_again() {
    let rng = Rng::seeded(3);
    for _ in 0..300 {
        let group = random_text(&rng, &["g", ",", "\"", " ", "ä", "0123456789"], 5);
        let plan = parse_csv(&format!("{},t,1,9\r\n\r\n", quoted(&group)), &[]).unwrap();
        assert_eq!(plan, [(group, [(("t".to_owned(), 1), 9)].into())].into());
    }
    assert!(parse_csv("t,1,9", &["g"]).unwrap().contains_key("g"));
    assert!(parse_csv("t,1,9", &["g", "h"]).is_err());
}

#[test]
fn numbers_names_and_tables_have_javas_formats() {
    let numbers = [0.0, 1024.0, 12.5, 1e7, 10_485_760.0, 0.0005, f64::NEG_INFINITY].map(decimal);
    assert_eq!(numbers, ["0.0", "1024.0", "12.5", "1.0E7", "1.048576E7", "5.0E-4", "-Infinity"]);
    assert_eq!([constant_name("TransactionalId"), class_name("END_TXN")], ["TRANSACTIONAL_ID", "EndTxn"]);
    let rows = [vec!["a\nb".to_owned(), "long".to_owned()]];
    assert_eq!(table(&[("A", 2), ("B", 2)], &rows), "A    B \na\\nb long\n");
}
