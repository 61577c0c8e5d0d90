//! No procedure and no remedy needs one of Kafka's Java tools.

use super::{is_test, production, tracked};

/// The pages about Kafka's tools, its images and its results.
const PAGES_ABOUT_KAFKA: [&str; 9] = [
    "docs/benchmarks.md",
    "docs/clients.md",
    "docs/container.md",
    "docs/differences.md",
    "docs/performance.md",
    "docs/protocol.md",
    "docs/rack-awareness.md",
    "docs/tools.md",
    "docs/upgrading.md",
];

/// The code that serves Kafka's scripts, or reads their output.
const CODE_ABOUT_KAFKA: [&str; 4] = [
    "server/client/src/commands/args/user.rs",
    "server/client/src/commands/tools/",
    "server/client/src/users/export_file.rs",
    "server/src/commands/tool/",
];

/// Only the tools of the Kafka cluster that has the users can export them.
const SECTION_ON_KAFKA: &str = "Importing users";

/// Remarks that are no steps, and the scripts that need no Java.
const PERMITTED: [&str; 4] = ["works too", "work too", "in the format of ", "quorate tool "];

/// The beginnings of the names of Kafka's scripts, after `kafka-`.
const TOOLS: &str = "acls broker-api-versions client-metrics cluster.sh configs console- consumer-groups delegation-tokens \
    delete-records dump-log features get-offsets groups leader-election log-dirs metadata- reassign-partitions replica-verification \
    share-groups storage streams-application-reset streams-groups topics transactions";

fn needs_java(line: &str) -> bool {
    let names_tool =
        line.split("kafka-").skip(1).any(|rest| TOOLS.split(' ').any(|tool| rest.starts_with(tool)));
    names_tool && !PERMITTED.iter().any(|remark| line.contains(remark))
}

#[test]
fn no_procedure_or_alert_needs_a_java_tool() {
    let mut wrong = Vec::new();
    for (name, text) in tracked(&[".md", "alerts.yml"]) {
        let is_procedure = name.starts_with("docs/") || name.starts_with("packaging/monitoring/");
        if is_procedure && !PAGES_ABOUT_KAFKA.contains(&name.as_str()) {
            let sections = text.split("\n## ").filter(|section| !section.starts_with(SECTION_ON_KAFKA));
            let lines = sections.flat_map(str::lines).filter(|line| needs_java(line));
            wrong.extend(lines.map(|line| format!("{name}: {line}")));
        }
    }
    assert!(wrong.is_empty(), "give these steps a quorate command:\n{}", wrong.join("\n"));
}

#[test]
fn no_remedy_needs_a_java_tool() {
    let mut wrong = Vec::new();
    for (name, text) in tracked(&[".rs"]) {
        let is_about_kafka = CODE_ABOUT_KAFKA.iter().any(|start| name.starts_with(start));
        if name.starts_with("server/") && !name.contains("/tests/") && !is_test(&name) && !is_about_kafka {
            let code = production(&text).lines().filter(|line| !line.trim_start().starts_with("//"));
            wrong.extend(code.filter(|line| needs_java(line)).map(|line| format!("{name}: {}", line.trim())));
        }
    }
    assert!(wrong.is_empty(), "give these remedies a quorate command:\n{}", wrong.join("\n"));
}

#[test]
fn a_step_differs_from_a_remark() {
    assert!(needs_java("1. Run `kafka-log-dirs.sh --describe`."));
    for line in
        ["`kafka-configs.sh` works too.", "quorate tool kafka-topics --list", "kafka-1:9093, kafka-python"]
    {
        assert!(!needs_java(line), "{line}");
    }
}
