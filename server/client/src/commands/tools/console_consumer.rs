//! `kafka-console-consumer`: its command line, and the printing of records.

use std::{
    collections::BTreeSet,
    io::{IsTerminal as _, Write as _, stdout},
    time::Duration,
};

use quorate_protocol::{batch::Batch, bodies::text, re2};

use super::{
    client::{
        BOOTSTRAP_SERVER, COMMAND_CONFIG, COMMAND_PROPERTY, CONSUMER_KEYS, check_restricted_keys,
        milliseconds, new_client, property,
    },
    consumer::{Consumer, Settings, Topics},
    line_format::Formatter,
    options::{Failure, Options, Outcome, Rule, is_true, number, usage},
    tool::{Tool, report_on_stderr},
};
use crate::{
    cluster::{AttemptError, ClusterClient},
    groups::member::{Member, ServerAssignment},
    offsets::{EARLIEST, Isolation, LATEST, TopicPartition},
    records::{self, invalid_records, records_of, visible_records},
    terminal::signals::Signals,
};

/// For the last commit, and for leaving the group.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
const FORMATTERS: [&str; 2] =
    ["org.apache.kafka.tools.consumer.DefaultMessageFormatter", "kafka.tools.DefaultMessageFormatter"];
/// Flags with their successors, in the order of Kafka's warnings.
const DEPRECATED: [(&str, &str); 3] = [
    ("consumer-property", "command-property"),
    ("consumer.config", "command-config"),
    ("property", "formatter-property"),
];

pub(super) const TOOL: Tool = Tool {
    name: "kafka-console-consumer",
    about: "Print the records of topics.",
    subcommand: None,
    flags: &[
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        COMMAND_PROPERTY,
        ("topic TOPIC", "The topic, which the broker may create"),
        ("include|whitelist REGEX", "Read all topics whose names match"),
        ("group ID", "Read as a member of this group, and commit offsets"),
        ("partition INDEX", "Read only this partition"),
        ("offset OFFSET", "The start in --partition: a number, earliest or latest [default: latest]"),
        ("from-beginning", "Read partitions without a committed offset from their start"),
        ("max-messages COUNT", "Exit after this number of records"),
        ("timeout-ms MS", "Exit after this time without a record"),
        ("isolation-level LEVEL", "read_committed or read_uncommitted, the default"),
        (
            "formatter-property KEY=VALUE…",
            "print.timestamp, print.partition, print.offset, print.headers, print.key, print.value, key.separator, \
             line.separator, headers.separator, null.literal, key.deserializer, value.deserializer or headers.deserializer",
        ),
        ("formatter-config FILE", "A file with such properties"),
        ("formatter CLASS", "Only Kafka's DefaultMessageFormatter"),
        ("key-deserializer CLASS", "Kafka's deserializer for String, Short, Integer, Long, Float or Double"),
        ("value-deserializer CLASS", "The same for values"),
        ("skip-message-on-error", "Continue after a record that a deserializer rejects"),
        ("property KEY=VALUE…", "The earlier name of --formatter-property"),
        ("consumer-property KEY=VALUE…", "The earlier name of --command-property"),
        ("consumer.config FILE", "The earlier name of --command-config"),
    ],
    rules: &[
        Rule::ExactlyOne("topic include"),
        Rule::ExactlyOne("bootstrap-server"),
        Rule::Needs("partition", "topic"),
        Rule::Needs("offset", "partition"),
        Rule::AtMostOne("from-beginning offset"),
        Rule::AtMostOne("command-config consumer.config"),
        Rule::AtMostOne("command-property consumer-property"),
        Rule::AtMostOne("formatter-property property"),
    ],
    run: |options| Box::pin(run(options)),
    report: report_on_stderr,
};

async fn run(options: &Options) -> Outcome {
    for (flag, successor) in DEPRECATED.into_iter().filter(|(flag, _)| options.has(flag)) {
        outputln!(
            "Option --{flag} is deprecated and will be removed in a future version. Use --{successor} instead."
        );
    }
    // The consumer waits for a broker without end.
    let mut cluster = new_client(options, "console-consumer", "default.api.timeout.ms")?
        .with_timeout(milliseconds(u64::MAX));
    check_restricted_keys(&cluster, CONSUMER_KEYS)?;
    let mut consumer = Consumer::new(settings(options, &cluster)?, cluster.runtime.clock.now());
    let mut printer = Printer::new(options)?;
    let idle_timeout =
        options.number::<i64>("timeout-ms")?.and_then(|ms| u64::try_from(ms).ok()).map(milliseconds);
    let mut signals = Signals::new().map_err(|error| format!("cannot install signal handlers: {error}"))?;
    let outcome = tokio::select! { biased;
        code = signals.next_exit_code() => Err(Failure::Exit(code)),
        outcome = printer.consume(&mut consumer, &mut cluster, idle_timeout) => outcome,
    };
    // As in Kafka, an error of the consumer or a timeout does not change the exit code.
    if let Err(Failure::Request(problem)) = &outcome {
        errorln!("ERROR Error processing message, terminating consumer process: {problem}");
    }
    let mut cluster = cluster.with_timeout(CLOSE_TIMEOUT);
    tokio::select! { biased;
        _ = signals.next() => {}
        closed = consumer.close(&mut cluster) => closed.unwrap_or_else(|problem| errorln!("WARN {problem}")),
    }
    errorln!("Processed a total of {} messages", printer.count);
    outcome.or_else(|failure| if matches!(failure, Failure::Request(_)) { Ok(()) } else { Err(failure) })
}

fn settings(options: &Options, cluster: &ClusterClient) -> Outcome<Settings> {
    let is_enabled = |key| property(cluster, key).is_none_or(is_true);
    let mut groups =
        BTreeSet::from_iter(options.value("group").into_iter().chain(property(cluster, "group.id")));
    if groups.len() + usize::from(options.has("partition")) > 1 {
        return usage("--group and group.id must be equal, and cannot be used with --partition");
    }
    let reset = match (property(cluster, "auto.offset.reset"), options.has("from-beginning")) {
        (Some("earliest"), _) | (None, true) => Some(EARLIEST),
        (Some(other), true) => {
            return usage(format!("--from-beginning cannot be used with auto.offset.reset={other}"));
        }
        (None | Some("latest"), false) => Some(LATEST),
        (Some("none"), false) => None,
        (Some(other), false) => {
            return usage(format!("auto.offset.reset is earliest, latest or none, not '{other}'"));
        }
    };
    let start = match options.value("offset").map(str::to_lowercase).as_deref() {
        None if options.has("from-beginning") => EARLIEST,
        None | Some("latest") => LATEST,
        Some("earliest") => EARLIEST,
        Some(_) => {
            options.number::<u64>("offset")?.and_then(|offset| offset.try_into().ok()).unwrap_or(i64::MAX)
        }
    };
    let isolation = match options.value("isolation-level").or_else(|| property(cluster, "isolation.level")) {
        None | Some("read_uncommitted") => Isolation::ReadUncommitted,
        Some("read_committed") => Isolation::ReadCommitted,
        Some(other) => {
            return usage(format!(
                "the isolation level is read_committed or read_uncommitted, not '{other}'"
            ));
        }
    };
    let topics = match options.value("include") {
        Some(pattern) => Topics::Matching {
            pattern: re2::compile(pattern)
                .or_else(|_| usage(format!("--include: '{pattern}' is no regular expression")))?,
            excludes_internal: is_enabled("exclude.internal.topics"),
        },
        None => Topics::Named {
            name: options.value("topic").unwrap_or_default().to_owned(),
            auto_create: is_enabled("allow.auto.create.topics"),
        },
    };
    let partition = options.number("partition")?.map(|index| (index, start));
    let is_consumer_protocol = match property(cluster, "group.protocol").map(str::to_lowercase).as_deref() {
        None | Some("" | "classic") => false,
        Some("consumer") => true,
        Some(other) => return usage(format!("group.protocol is classic or consumer, not '{other}'")),
    };
    let member = groups.pop_first().map(|group| member(cluster, group, is_consumer_protocol)).transpose()?;
    Ok(Settings { topics, partition, member, commits: is_enabled("enable.auto.commit"), reset, isolation })
}

fn member(cluster: &ClusterClient, group: &str, is_consumer_protocol: bool) -> Outcome<Member> {
    let mut member = Member::new(group, "");
    member.instance = property(cluster, "group.instance.id").filter(|id| !id.is_empty()).map(text);
    if is_consumer_protocol {
        member.server_assignment = Some(ServerAssignment::new(property(cluster, "group.remote.assignor")));
    } else if let Some(timeout) = property(cluster, "session.timeout.ms") {
        member.session_timeout_ms = number("session.timeout.ms", timeout)?;
    }
    Ok(member)
}

struct Printer {
    formatter: Formatter,
    skips_errors: bool,
    count: u64,
    count_max: u64,
}

impl Printer {
    fn new(options: &Options) -> Outcome<Self> {
        if let Some(class) = options.value("formatter").filter(|class| !FORMATTERS.contains(class)) {
            return usage(format!("the formatter {class} is not supported: only the default one is"));
        }
        let mut properties = options.properties("formatter-config", "")?;
        for part in ["key", "value"] {
            let class = options.value(&format!("{part}-deserializer")).filter(|class| !class.is_empty());
            properties.extend(class.map(|class| (format!("{part}.deserializer"), class.to_owned())));
        }
        properties.extend(options.pairs("formatter-property property"));
        let formatter = Formatter::new(properties, stdout().is_terminal())?;
        let max = options.number::<i64>("max-messages")?;
        let count_max = max.and_then(|max| max.try_into().ok()).unwrap_or(u64::MAX);
        Ok(Self { formatter, skips_errors: options.has("skip-message-on-error"), count: 0, count_max })
    }

    async fn consume(
        &mut self,
        consumer: &mut Consumer,
        cluster: &mut ClusterClient,
        idle_timeout: Option<Duration>,
    ) -> Outcome {
        let clock = cluster.runtime.clock.clone();
        let (mut last_record, mut last_problem) = (clock.now(), String::new());
        while self.count < self.count_max {
            let poll = cluster.with_retries(async |cluster| {
                let polled = consumer.poll(cluster).await;
                if let Err(AttemptError::Retriable(problem)) = &polled
                    && *problem != std::mem::replace(&mut last_problem, problem.clone())
                {
                    errorln!("WARN {problem}");
                }
                polled
            });
            let left = idle_timeout.map(|timeout| timeout.saturating_sub(clock.now().since(last_record)));
            let polled = match left {
                Some(left) => clock.timeout(left, poll).await.ok(),
                None => Some(poll.await),
            };
            let timed_out = || {
                "org.apache.kafka.common.errors.TimeoutException: no record within --timeout-ms".to_owned()
            };
            let before = self.count;
            for (partition, fetched) in polled.ok_or_else(timed_out)?? {
                let Some(position) = consumer.positions.get_mut(&partition) else { continue };
                for (batch, outcome) in fetched.to_vec() {
                    self.print_batch(&partition, &batch, outcome, position).await?;
                    if self.count == self.count_max {
                        break;
                    }
                    *position = batch.header().next_offset().0.max(*position);
                }
            }
            if self.count > before {
                last_record = clock.now();
            }
        }
        Ok(())
    }

    /// Advances `position` only over records that are printed, as the group commits it.
    async fn print_batch(
        &mut self,
        (topic, index): &TopicPartition,
        batch: &Batch<'_>,
        outcome: records::Outcome,
        position: &mut i64,
    ) -> Outcome {
        let payload = visible_records(batch, outcome != records::Outcome::Committed).await;
        let Some(payload) = payload.map_err(|error| invalid_records(topic, *index, error))? else {
            return Ok(());
        };
        let (mut lines, mut next, mut outcome) = (Vec::new(), *position, Ok(()));
        for stored in records_of(batch.header(), &payload) {
            let stored = stored.map_err(|error| invalid_records(topic, *index, error))?;
            if stored.offset < next || self.count == self.count_max || outcome.is_err() {
                continue;
            }
            (self.count, next) = (self.count + 1, stored.offset.saturating_add(1));
            match self.formatter.line(*index, &stored, batch.header().attributes.is_log_append_time()) {
                Some(line) => lines.extend(line),
                None => {
                    let offset = stored.offset;
                    errorln!(
                        "ERROR offset {offset} of {topic}-{index} has the wrong size for its deserializer"
                    );
                    outcome = if self.skips_errors { Ok(()) } else { Err(Failure::Exit(1)) };
                }
            }
        }
        if stdout().write_all(&lines).and_then(|()| stdout().flush()).is_err() {
            errorln!("cannot write to standard output");
            return Err(Failure::Exit(0));
        }
        *position = next;
        outcome
    }
}
