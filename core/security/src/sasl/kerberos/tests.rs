use quorate_consensus::runtime::Rng;

use super::*;
use crate::{
    InvalidProperty, Properties,
    jaas::FILE_KEY,
    sasl::{ListenerSettings, login_module::KERBEROS_CLASS},
};

fn rules(text: &str) -> Result<Rules, InvalidProperty> {
    Rules::read(
        &Properties::from_iter([("sasl.kerberos.principal.to.local.rules", text)]),
        Some("A.TEST".to_owned()),
    )
}

fn properties(lines: &str) -> Properties {
    let lines = lines.replace("MODULE", &format!("{KERBEROS_CLASS} required"));
    lines.lines().filter_map(|line| line.split_once('=')).collect()
}

#[test]
fn rules_give_the_names_that_kafka_gives() {
    for (text, principal, expected) in [
        ("DEFAULT", "Zoë@A.TEST", Some("Zoë")),
        ("DEFAULT", "kafka/h@A.TEST", Some("kafka")),
        ("DEFAULT", "ann@B.TEST", None),
        ("DEFAULT", "ann@a.test", None),
        ("DEFAULT", "a/b/c@A.TEST", None),
        ("DEFAULT", r"a\@b@A.TEST", None),
        ("RULE:[1:$1]", "a/h@A.TEST", None),
        ("RULE:[1:$1]/U", "zoë@B.TEST", Some("ZOË")),
        ("RULE:[2:$2-$1.$0]L", "a/h@B", Some("h-a.b")),
        ("RULE:[1:$1](an)s/a/x/ , DEFAULT", "ann@A.TEST", Some("ann")),
        ("RULE:[1:$1@$0],DEFAULT", "ann@A.TEST", None),
        ("RULE:[1:$1]s/n/x/", "ann@B", Some("axn")),
        ("RULE:[1:$1]s/n/x/g/U", "ann@B", Some("AXX")),
        ("RULE:[1:$1]s/.*/x/", "ann@B", Some("x")),
        ("RULE:[1:$1]s/.*/x/g", "ann@B", Some("xx")),
        ("RULE:[1:$1]s/(a)(n+)/$2$10/", "ann@B", Some("nna0")),
        (r"RULE:[1:$1@$0](.*@\QB.TEST\E$)s/@\QB.TEST\E$//", "ann@B.TEST", Some("ann")),
        (r"RULE:[1:$1@$0](.*@\QB.TEST\E$)s/@.*//", "ann@BxTEST", None),
        ("RULE:[1:$1]s/(.+)/$1/", "$0@B", Some("$0")),
    ] {
        assert_eq!(rules(text).unwrap().apply(principal).ok().as_deref(), expected, "{text} {principal}");
    }
}

#[test]
fn an_invalid_rule_is_refused_with_its_fault() {
    for (text, fault) in [
        ("default", "expected DEFAULT"),
        ("RULE:[1:$1] DEFAULT", "expected DEFAULT"),
        ("RULE:[:$1]", "expected DEFAULT"),
        ("RULE:[1:$1]s/a/b", "expected DEFAULT"),
        ("RULE:[1:$2]", "names no component"),
        ("RULE:[1:$1](*)", "a pattern is invalid"),
        ("RULE:[1:$1]s/a/$1/", "names no group"),
    ] {
        assert!(rules(text).unwrap_err().reason.contains(fault), "{text}");
    }
}

#[test]
fn no_rule_leaves_a_separator_in_a_name() {
    let (rng, mut names) = (Rng::seeded(1), 0);
    let draw = |words: &str, count: u64| -> String {
        let words: Vec<&str> = words.split(' ').collect();
        (0..rng.below(count + 1)).map(|_| words[rng.below(words.len() as u64) as usize]).collect()
    };
    for _ in 0..2000 {
        let (format, pattern) = (draw("$0 $1 $1 $ @ é", 3), draw(r". (.) * é @ \Q \E \", 2));
        let text = format!("RULE:[1:{format}]s/{pattern}/{}/{}", draw(r"$1 é \", 1), draw("g / L", 2));
        if let Ok(Ok(name)) = rules(&text).map(|rules| rules.apply(&format!("{}@B", draw("a é / @ $", 3)))) {
            assert!(!name.contains(['/', '@']), "{text}: {name}");
            names += 1;
        }
    }
    assert!(names > 100, "{names}");
}

#[test]
fn a_client_has_a_keytab_or_a_cache_in_both_notations() {
    let read = |lines: &str| Account::of_client(&properties(lines), "sasl.mechanism");
    for (java, librdkafka) in [
        ("useKeyTab=TRUE keyTab='file:/k' principal=a", "sasl.kerberos.keytab=/k\nsasl.kerberos.principal=a"),
        ("useTicketCache=true keyTab='/k'", "sasl.mechanism=gssapi\nsasl.kerberos.principal=a"),
        ("useTicketCache=true serviceName=s", "sasl.kerberos.service.name=s"),
    ] {
        let account = read(&format!("sasl.jaas.config=MODULE {java};")).unwrap().unwrap();
        assert_eq!(read(librdkafka), Ok(Some(account)));
    }
    assert_eq!([read(""), read("sasl.mechanism=PLAIN\nsasl.kerberos.keytab=/k")], [Ok(None), Ok(None)]);
    for (lines, fault) in [
        ("sasl.jaas.config=MODULE keyTab=k principal=a;", "useKeyTab=true"),
        (
            "sasl.jaas.config=MODULE useTicketCache=true serviceName=a;\nsasl.kerberos.service.name=b",
            "differs",
        ),
        ("sasl.kerberos.service.name=kafka/h", "without host"),
        ("sasl.mechanism=GSSAPI\nsasl.jaas.config=x.Y required;", KERBEROS_CLASS),
    ] {
        assert!(read(lines).unwrap_err().reason.contains(fault), "{lines}");
    }
}

#[test]
fn a_jaas_section_serves_kerberos_beside_other_mechanisms() {
    let listener = |lines: &str| {
        let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=b;";
        let file = format!("KafkaServer {{ {plain} MODULE useKeyTab=true keyTab=k principal=p; }};");
        properties(&format!("{FILE_KEY}={file}\n{lines}")).of_listener("L")
    };
    let others = |lines| ListenerSettings::read(&listener(lines)).unwrap().mechanisms.len();
    assert_eq!([others(""), others("sasl.enabled.mechanisms=GSSAPI,PLAIN")], [0, 1]);
    assert_eq!(Account::of_listener(&listener("")).unwrap().keytab.as_deref(), Some("k"));
    for line in ["sasl.login.class=x.Y", "sasl.jaas.config=MODULE useTicketCache=true;"] {
        assert!(
            Account::of_listener(&listener(&format!("listener.name.l.gssapi.{line}"))).is_err(),
            "{line}"
        );
    }
}
