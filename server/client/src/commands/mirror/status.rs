//! `quorate mirror status`.

use std::time::Duration;

use quorate_metadata::mirror::MirrorState;

use super::{json, operator::Terminal};
use crate::{
    Error,
    commands::{Context, args::MirrorStatusArgs},
    mirror::{
        Session, catch_up,
        status::{self, MirrorStatus, Overview, TopicStatus},
        wording::{self, counted, some_of, topics_named},
    },
    terminal::{
        table::{cell_or, table},
        units::{byte_rate, duration},
    },
};

/// An idle source responds twice a second.
const SOURCE_AGE_MS_MAX: u64 = 2000;

pub(super) async fn run(args: &MirrorStatusArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let mut terminal = Terminal::new(cx.cluster.runtime.clock.clone(), false, cx.out);
    terminal.uses_stderr = args.cluster.json;
    let mut session = Session::new(cx.cluster, "", &mut terminal);
    session.flags = args.cluster.flags();
    let mut overview = Overview::default();
    if let Some(name) = &args.source {
        name.clone_into(&mut session.name);
        overview.mirrors.push(session.try_status().await?);
    } else {
        overview =
            session.cluster.with_retries(async |cluster| status::overview(cluster, None).await).await?;
    }
    let mut outcome = Ok(());
    for mirror in overview.mirrors.iter_mut().filter(|_| args.wait) {
        mirror.spec.name.clone_into(&mut session.name);
        let waited = catch_up::try_wait(&mut session, &[], args.wait_timeout).await;
        // A partition that is copied under a halt gets no offsets of groups.
        outcome = outcome.and(waited.and_then(|status| Ok(session.check_halts(&status.topics)?)));
        *mirror = if outcome.is_ok() {
            catch_up::try_offsets(&mut session).await?
        } else {
            session.try_status().await?
        };
        // A consumer that is started now would begin at its `auto.offset.reset`.
        if let Some(problem) = mirror.groups.error.as_ref().filter(|_| mirror.copies().next().is_some()) {
            outcome = outcome.and(Err(format!("the offsets of groups are not imported: {problem}").into()));
        }
    }
    drop(session);
    drop(terminal);
    if args.cluster.json {
        outputln!("{}", json::text(&overview));
    } else {
        print(&overview, args);
    }
    if args.wait && overview.mirrors.is_empty() {
        return Err("there is no mirror to wait for".into());
    }
    outcome
}

fn print(overview: &Overview, args: &MirrorStatusArgs) {
    let flags = args.cluster.flags();
    for (index, mirror) in overview.mirrors.iter().enumerate() {
        if index > 0 {
            outputln!("");
        }
        outputln!(
            "mirror '{}': cluster {} at {}",
            mirror.spec.name,
            mirror.source_cluster,
            mirror.bootstrap_servers.join(",")
        );
        if !mirror.topics.is_empty() {
            output!("{}", if args.partitions { partition_table(mirror) } else { topic_table(mirror) });
        }
        summary(mirror).iter().for_each(|line| outputln!("{line}"));
        let command =
            |verb: &str, arguments: &str| wording::command(verb, &mirror.spec.name, &flags, arguments);
        problems(mirror, &command).iter().for_each(|line| outputln!("warning: {line}"));
    }
    for name in &overview.unused_sources {
        outputln!(
            "source '{name}' has no mirror: {} examines it",
            wording::command("check", name, &flags, "")
        );
    }
    if overview.mirrors.is_empty() && overview.unused_sources.is_empty() {
        outputln!(
            "no mirrors and no sources: a source is a file NAME.properties in quorate.mirror.sources.dir on each node"
        );
    }
}

fn topic_table(mirror: &MirrorStatus) -> String {
    let rows = mirror.topics.iter().map(|topic| {
        let state = match topic.halts().count() {
            0 => state(topic),
            halted if halted == topic.partitions.len() => "halted".to_owned(),
            halted => format!("{}, {halted} halted", state(topic)),
        };
        let lag = if topic.state.is_copy() { wording::topic_lag(topic) } else { "-".to_owned() };
        [topic.name.clone(), topic.partitions.len().to_string(), state, lag]
    });
    table(["TOPIC", "PARTITIONS", "STATE", "LAG"], &Vec::from_iter(rows))
}

fn partition_table(mirror: &MirrorStatus) -> String {
    let rows = status::partitions(&mirror.topics).map(|(topic, partition)| {
        let cell = |value: Option<i64>| cell_or(value, "-");
        let (led, is_copy) = (partition.progress.as_ref(), topic.state.is_copy());
        [
            topic.name.clone(),
            partition.index.to_string(),
            if partition.mirrored.halt.is_some() { "halted".to_owned() } else { state(topic) },
            cell(partition.leader.map(i64::from)),
            cell(led.map(|led| led.log_start)),
            cell(led.map(|led| led.high_watermark)),
            cell(led.and_then(|led| led.source_end).filter(|_| is_copy)),
            cell(partition.lag().filter(|_| is_copy)),
            cell(partition.mirrored.promotion.map(|promotion| promotion.end)),
        ]
    });
    let header =
        ["TOPIC", "PARTITION", "STATE", "LEADER", "START", "END", "SOURCE END", "LAG", "PROMOTED AT"];
    table(header, &Vec::from_iter(rows))
}

fn state(topic: &TopicStatus) -> String {
    format!("{}{}", topic.state.name(), if topic.has_fence_acls() { ", source fenced" } else { "" })
}

fn summary(mirror: &MirrorStatus) -> Vec<String> {
    if mirror.copies().next().is_none() {
        return Vec::from_iter(mirror.topics.is_empty().then(|| "no topics".to_owned()));
    }
    let is_current = catch_up::problem(mirror).is_none() && mirror.copies().all(is_current);
    let mut lag = match (is_current, mirror.lag()) {
        (true, 0) => "caught up".to_owned(),
        (true, _) => wording::lag(mirror),
        (false, _) => format!("last known: {}", wording::lag(mirror)),
    };
    if mirror.spec.throttle > 0 {
        lag += &format!("; each broker is throttled to {}", byte_rate(mirror.spec.throttle as f64));
    }
    let groups = &mirror.groups;
    let mut lines = vec![lag];
    lines.extend(groups.age_ms.map(|age| {
        format!("{}, imported {} ago", counted(groups.count, "group"), duration(Duration::from_millis(age)))
    }));
    if !groups.moved.is_empty() {
        lines.push(format!(
            "groups that have moved here, and keep their own offsets: {}",
            some_of(&groups.moved)
        ));
    }
    lines
}

/// Returns whether the source has just reported the ends of all partitions, except of those that are known to lag.
fn is_current(topic: &TopicStatus) -> bool {
    topic.partitions.iter().all(|partition| {
        let led =
            partition.progress.as_ref().filter(|led| led.is_verified && partition.mirrored.halt.is_none());
        let age_ms = led.and_then(|led| led.source_age_ms);
        age_ms.is_some_and(|age_ms| age_ms <= SOURCE_AGE_MS_MAX || partition.lag() > Some(0))
    })
}

fn problems(mirror: &MirrorStatus, command: &dyn Fn(&str, &str) -> String) -> Vec<String> {
    let mut lines = wording::halts(&mirror.topics, command);
    let named = |is_meant: fn(&TopicStatus) -> bool| {
        let names =
            Vec::from_iter(mirror.topics.iter().filter(|topic| is_meant(topic)).map(|topic| &topic.name));
        (!names.is_empty()).then(|| topics_named(names))
    };
    let unfinished = [
        (named(TopicStatus::is_being_promoted), "promotion", "promote", ", and --abort undoes it"),
        (named(|topic| topic.state == MirrorState::FailingOver), "failover", "failover", ""),
        (named(TopicStatus::is_being_returned), "return", "return", ", and --abort undoes it"),
    ];
    for (topics, noun, verb, abort) in unfinished {
        lines.extend(topics.map(|topics| {
            format!("the {noun} of {topics} is unfinished: {} continues it{abort}", command(verb, ""))
        }));
    }
    if !mirror.leftovers.is_empty() {
        let names = Vec::from_iter(mirror.leftovers.keys().map(String::as_str)).join(",");
        let (topics, undo) =
            (topics_named(mirror.leftovers.keys()), command("promote", &format!("--abort --topics {names}")));
        lines.push(format!("the mirror no longer has {topics}, whose fence or temporary configs remain in the source: {undo} removes them"));
    }
    let brokers = mirror.errors.iter().chain(&mirror.absent_brokers);
    lines.extend(brokers.map(|(node, error)| format!("broker {node}: {error}")));
    lines.extend(mirror.copies().filter_map(catch_up::partition_problem));
    let groups_error = mirror.groups.error.as_ref().filter(|_| mirror.copies().next().is_some());
    lines.extend(groups_error.map(|error| format!("the offsets of groups: {error}")));
    lines.extend(wording::skipped(&mirror.topics));
    lines.extend(wording::grouped(mirror.notices.iter().map(|notice| (&notice.topic, &notice.text))));
    lines
}

#[cfg(test)]
mod tests {
    use quorate_metadata::mirror::Leftover;

    use super::*;

    #[test]
    fn the_suggested_command_removes_all_leftovers() {
        let leftovers = ["a", "b"].map(|name| (name.to_owned(), Leftover::default())).into();
        let mirror = MirrorStatus { leftovers, ..MirrorStatus::default() };
        let lines = problems(&mirror, &|verb, arguments| format!("{verb} {arguments}")).concat();
        assert!(lines.contains("promote --abort --topics a,b removes them"), "{lines}");
    }
}
